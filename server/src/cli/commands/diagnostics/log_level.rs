//! `quorate log-level`.

use axum::http::Method;
use clap::Args;
use serde::Deserialize;
use serde_json::json;

use crate::cli::common::{AdminError, ClientArgs, ClusterClient, Console, OutputFormat, eprint_line};
use crate::client::{Endpoints, RestRequest};
use crate::config::LogLevel;
use crate::observability::logging::name_of;

const TARGET: &str = "/cluster/log-level";

#[derive(Clone, Debug, Args)]
#[command(
    after_help = "Examples:\n  quorate log-level\n  quorate log-level debug\n  quorate log-level info --api 10.0.0.1:8080,10.0.0.2:8080"
)]
pub(crate) struct LogLevelCmd {
    /// The new level of every node in --api, until that node starts again
    #[arg(ignore_case = true)]
    level: Option<LogLevel>,
    #[command(flatten)]
    args: ClientArgs,
}

#[derive(Deserialize)]
struct LogLevelResponse {
    node: String,
    level: String,
    before: Option<String>,
}

impl LogLevelCmd {
    /// Each node has its own level, so none stands in for another. One that fails does not keep the others from their change.
    pub(super) async fn run(self, console: &mut Console) -> Result<(), AdminError> {
        let mut result = Ok(());
        for address in Endpoints::from(self.args.api.clone()).addresses() {
            if let Err(error) =
                self.run_at(ClusterClient::new(&Endpoints::only(address), self.args.timeout), console).await
                && let Err(earlier) = std::mem::replace(&mut result, Err(error))
            {
                eprint_line(&format!("quorate: {earlier}"));
            }
        }
        result
    }

    async fn run_at(&self, mut cluster: ClusterClient, console: &mut Console) -> Result<(), AdminError> {
        let change = |level| RestRequest::new(Method::PUT, TARGET).json(json!({ "level": name_of(level) }).to_string());
        let response = cluster.call(&self.level.map_or_else(|| RestRequest::get(TARGET), change)).await?;
        let LogLevelResponse { node, level, before } = cluster.parse(&response.body)?;
        match (self.args.output, before) {
            (OutputFormat::Json, _) => console.json(&response.body),
            (OutputFormat::Raw, _) => console.line(level),
            (OutputFormat::Text, None) => console.line(format!("{node} logs at the level {level}")),
            (OutputFormat::Text, Some(before)) => {
                console.line(format!("{node} logs at the level {level}; it was {before}"))
            }
        }
    }
}
