//! `quorate log-level`: reads or sets the log level of running nodes.

use axum::http::Method;
use clap::Args;
use quorate_store::inside::responses::LogLevelResponse;
use serde_json::json;

use crate::cli::common::{ClientArgs, ClusterClient, CmdResult, Console, OutputFormat, eprint_line};
use crate::client::{Endpoints, RestRequest};
use crate::config::LogLevel;
use crate::logging::name_of;

const TARGET: &str = "/cluster/log-level";

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  quorate log-level
  quorate log-level debug
  quorate log-level info --api 10.0.0.1:8080,10.0.0.2:8080")]
pub(crate) struct LogLevelCmd {
    /// New level for every node in --api, until the node restarts
    #[arg(ignore_case = true)]
    level: Option<LogLevel>,
    #[command(flatten)]
    args: ClientArgs,
}

impl LogLevelCmd {
    /// Each node has its own level, so there is no failover. A failure at one node does not stop the others.
    pub(super) async fn run(self, console: &mut Console) -> CmdResult<()> {
        let mut result = Ok(());
        for address in Endpoints::from(self.args.api.clone()).addresses() {
            let cluster = ClusterClient::new(&Endpoints::only(address), self.args.timeout);
            if let Err(error) = self.run_at(cluster, console).await
                && let Err(earlier) = std::mem::replace(&mut result, Err(error))
            {
                eprint_line(&format!("quorate: {earlier}"));
            }
        }
        result
    }

    async fn run_at(&self, mut cluster: ClusterClient, console: &mut Console) -> CmdResult<()> {
        let change = |level| RestRequest::new(Method::PUT, TARGET).json(json!({ "level": name_of(level) }).to_string());
        let response = cluster.call(&self.level.map_or_else(|| RestRequest::get(TARGET), change)).await?;
        let LogLevelResponse { node, level, before } = cluster.parse(&response.body)?;
        let before = before.map(|before| format!("; it was {before}")).unwrap_or_default();
        match self.args.output {
            OutputFormat::Json => console.json(&response.body),
            OutputFormat::Raw => console.line(level),
            OutputFormat::Text => console.line(format!("{node} logs at the level {level}{before}")),
        }
    }
}
