//! `quorate ready`: a readiness probe for images without a shell.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use tokio::time::Instant;

use crate::cli::common::{AdminError, ApiFlag, CmdResult, OutputFlag, Report, duration};
use crate::client::{self, Endpoints, RestRequest};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  quorate ready --api localhost:8081\n  quorate ready --wait 5m")]
pub(crate) struct Ready {
    /// Keep probing for this long until the node is ready [default: probe once]
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) wait: Option<Duration>,
    #[command(flatten)]
    pub(crate) output: OutputFlag,
    #[command(flatten)]
    pub(crate) api: ApiFlag,
}

impl Ready {
    /// Returns the text to print.
    pub(super) async fn run(self) -> CmdResult<String> {
        let api = self.api.into();
        let started = Instant::now();
        let text = loop {
            match ready(&api).await {
                Err(_) if self.wait.is_some_and(|wait| started.elapsed() < wait) => {}
                result => break result?,
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        Ok(Report { raw: text.clone(), text, json: json!({ "ready": true }) }.render(self.output.format))
    }
}

/// Checks a node's readiness probe. Returns the text to print.
///
/// # Errors
/// The node is not ready, or does not respond.
pub async fn ready(api: &Endpoints) -> Result<String, AdminError> {
    let response =
        client::send(&api.first_reachable().await, &RestRequest::get("/readyz").anonymous(), client::TIMEOUT).await;
    // A Docker health check may only exit with 0 or 1.
    let response = response.map_err(|error| match AdminError::from_credentials(&error) {
        Some(_) => AdminError::new(error),
        None => AdminError::new(format!("{error}; set --api to the API of the node")),
    })?;
    if response.is_success() {
        Ok("ready\n".to_owned())
    } else {
        Err(AdminError::new(format!("not ready: {}", response.detail())))
    }
}
