//! The requests and the output of the `auth`, `user` and `role` commands.

use axum::http::Method;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::cli::commands::admin::path_segment;
use crate::cli::commands::kv::item::one_line;
use crate::cli::common::{
    AdminError, ClientArgs, ClusterClient, CmdResult, Console, OUTCOME_UNKNOWN, OutputFormat, bail, code,
};
use crate::client::{self, ClientError, RestRequest, RestResponse};

pub(super) struct AuthClient<'a> {
    cluster: ClusterClient,
    format: OutputFormat,
    console: &'a mut Console,
}

impl<'a> AuthClient<'a> {
    pub(super) fn new(args: &ClientArgs, console: &'a mut Console) -> Self {
        Self { cluster: args.cluster(), format: args.output, console }
    }

    /// The response of `GET /auth`, which needs no credentials.
    pub(super) async fn status(&mut self) -> CmdResult<Value> {
        match self.call(&RestRequest::get("/auth").anonymous()).await {
            Err(error) if error.is_not_found() => {
                bail!("{} runs a version without authentication; upgrade it", self.cluster.node())
            }
            status => status,
        }
    }

    pub(super) async fn is_enabled(&mut self) -> CmdResult<bool> {
        Ok(self.status().await?["enabled"] == true)
    }

    pub(super) async fn get<T: DeserializeOwned>(&mut self, target: &str) -> CmdResult<T> {
        self.call(&RestRequest::get(target)).await
    }

    pub(super) async fn find<T: DeserializeOwned>(&mut self, target: &str) -> CmdResult<Option<T>> {
        match self.get(target).await {
            Err(error) if error.is_not_found() => Ok(None),
            found => found.map(Some),
        }
    }

    /// Sends a request that is safe to retry.
    pub(super) async fn call<T: DeserializeOwned>(&mut self, request: &RestRequest) -> CmdResult<T> {
        let response = self.cluster.send(request).await?;
        if response.is_success() { self.cluster.parse(&response.body) } else { Err(to_error(&response)) }
    }

    /// Sends a write once, to a node that has just responded. A retry could fail because the first attempt succeeded.
    pub(super) async fn send_once(&mut self, method: Method, target: &str, body: Option<Value>) -> CmdResult<()> {
        self.status().await?;
        let request = body.into_iter().fold(RestRequest::new(method, target), |it, body| it.json(body.to_string()));
        let unknown = |line: String| AdminError::new(format!("{line}; {OUTCOME_UNKNOWN}")).with_code(code::UNKNOWN);
        match client::send(self.cluster.node(), &request, client::TIMEOUT).await {
            Ok(response) if response.is_success() => Ok(()),
            Ok(response) if response.status < 500 => Err(to_error(&response)),
            Ok(response) if response.is_not_applied() => bail!(code::UNAVAILABLE, "{}", response.detail()),
            Ok(response) => Err(unknown(response.detail())),
            Err(error @ (ClientError::Disconnected(..) | ClientError::Timeout(..))) => Err(unknown(error.to_string())),
            Err(error @ ClientError::Connect(..)) => Err(AdminError::new(error).with_code(code::UNAVAILABLE)),
            Err(error) => Err(AdminError::from_client(error)),
        }
    }

    /// Prints the form that `-o` selects. `text` and `raw` include their newlines.
    pub(super) fn print(&mut self, text: &str, json: &Value, raw: &str) -> CmdResult<()> {
        match self.format {
            OutputFormat::Text => self.console.write(text),
            OutputFormat::Json => self.console.line(json.to_string()),
            OutputFormat::Raw => self.console.write(raw),
        }
    }

    /// Reports a completed change.
    pub(super) fn print_done(&mut self, line: &str, json: &Value) -> CmdResult<()> {
        self.print(&format!("{line}\n"), json, "")
    }
}

fn to_error(response: &RestResponse) -> AdminError {
    match (AdminError::from(response), response.status) {
        (error, 404) if !response.kind().is_empty() => {
            let line = error.to_string().replace("GET /auth/users", "`quorate user list`");
            AdminError::new(line.replace("GET /auth/roles", "`quorate role list`")).with_code(code::NOT_FOUND)
        }
        (error, 409) => error.with_code(code::CONFLICT),
        (error, _) => error,
    }
}

pub(super) fn user_path(name: &str) -> String {
    format!("/auth/users/{}", path_segment(name))
}

pub(super) fn role_path(name: &str) -> String {
    format!("/auth/roles/{}", path_segment(name))
}

/// Escapes a stored name for the terminal.
pub(super) fn escape(name: &str) -> String {
    one_line(name.as_bytes())
}
