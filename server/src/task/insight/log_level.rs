//! `quorate log-level`.

use axum::http::Method;
use clap::Args;
use serde::Deserialize;
use serde_json::json;

use crate::client::{Endpoints, Question};
use crate::config::LogLevel;
use crate::task::frame::{AdminError, Ask, Cluster, Console, Format, tell};
use crate::telemetry::name_of;

const TARGET: &str = "/cluster/log-level";

#[derive(Clone, Debug, Args)]
#[command(
    after_help = "Examples:\n  quorate log-level\n  quorate log-level debug\n  quorate log-level info --api 10.0.0.1:8080,10.0.0.2:8080"
)]
pub(crate) struct Level {
    /// The new level of every node in --api, until that node starts again
    #[arg(ignore_case = true)]
    level: Option<LogLevel>,
    #[command(flatten)]
    ask: Ask,
}

#[derive(Deserialize)]
struct Answer {
    node: String,
    level: String,
    before: Option<String>,
}

impl Level {
    /// Each node has its own level, so none stands in for another. One that fails does not keep the others from their change.
    pub(super) async fn run(self, console: &mut Console) -> Result<(), AdminError> {
        let mut result = Ok(());
        for address in Endpoints::from(self.ask.api.clone()).addresses() {
            if let Err(error) = self.at(Cluster::new(&Endpoints::only(address), self.ask.timeout), console).await
                && let Err(earlier) = std::mem::replace(&mut result, Err(error))
            {
                tell(&format!("quorate: {earlier}"));
            }
        }
        result
    }

    async fn at(&self, mut cluster: Cluster, console: &mut Console) -> Result<(), AdminError> {
        let change = |level| Question::new(Method::PUT, TARGET).json(json!({ "level": name_of(level) }).to_string());
        let answer = cluster.ask(&self.level.map_or_else(|| Question::get(TARGET), change)).await?;
        let Answer { node, level, before } = cluster.parse(&answer.body)?;
        match (self.ask.output, before) {
            (Format::Json, _) => console.json(&answer.body),
            (Format::Raw, _) => console.line(level),
            (Format::Text, None) => console.line(format!("{node} logs at the level {level}")),
            (Format::Text, Some(before)) => console.line(format!("{node} logs at the level {level}; it was {before}")),
        }
    }
}
