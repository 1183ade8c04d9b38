//! The requests and the output of the `auth`, `user` and `role` commands.

use axum::http::Method;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::cli::commands::admin::path_segment;
use crate::cli::common::{AdminError, ClientArgs, ClusterClient, CmdResult, Console, OutputFormat, bail, code};
use crate::client::{self, RestRequest, RestResponse};
use crate::escape::{lines, one_line};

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
        let response = self.cluster.send_once(&request, client::TIMEOUT).await?;
        if response.is_success() { Ok(()) } else { Err(to_error(&response)) }
    }

    /// Prints the form that `-o` selects. `text` and `raw` include their newlines.
    pub(super) fn print(&mut self, text: &str, json: &Value, raw: &str) -> CmdResult<()> {
        match self.format {
            OutputFormat::Text => self.console.write(text),
            OutputFormat::Json => self.console.json(json.to_string()),
            OutputFormat::Raw => self.console.write(raw),
        }
    }

    /// Reports a completed change.
    pub(super) fn print_done(&mut self, line: &str, json: &Value) -> CmdResult<()> {
        self.print(&lines(line.as_bytes()), json, "")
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
