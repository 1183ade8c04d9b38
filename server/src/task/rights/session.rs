//! The requests and the output of one of these commands.

use axum::http::Method;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::client::{self, Answer, ClientError, Question};
use crate::task::admin::segment;
use crate::task::data::item::one_line;
use crate::task::frame::{AdminError, Ask, Cluster, Console, Format, PERHAPS_MADE, code};

pub(super) struct Session<'a> {
    cluster: Cluster,
    format: Format,
    console: &'a mut Console,
}

impl<'a> Session<'a> {
    pub(super) fn new(ask: &Ask, console: &'a mut Console) -> Self {
        Self { cluster: ask.cluster(), format: ask.output, console }
    }

    /// Whether the cluster demands logins, as JSON. Anybody may ask this.
    pub(super) async fn state(&mut self) -> Result<Value, AdminError> {
        let state = self.ask(&Question::get("/auth").anonymous()).await;
        state.map_err(|error| match error.exit_code() {
            code::NOT_FOUND => {
                AdminError::new(format!("{} runs a program without users; upgrade it", self.cluster.node()))
            }
            _ => error,
        })
    }

    pub(super) async fn is_enabled(&mut self) -> Result<bool, AdminError> {
        Ok(self.state().await?["enabled"] == true)
    }

    pub(super) async fn get<T: DeserializeOwned>(&mut self, target: &str) -> Result<T, AdminError> {
        self.ask(&Question::get(target)).await
    }

    pub(super) async fn find<T: DeserializeOwned>(&mut self, target: &str) -> Result<Option<T>, AdminError> {
        match self.get(target).await {
            Err(error) if error.exit_code() == code::NOT_FOUND => Ok(None),
            found => found.map(Some),
        }
    }

    /// For a request that may be repeated.
    pub(super) async fn ask<T: DeserializeOwned>(&mut self, question: &Question) -> Result<T, AdminError> {
        let answer = self.cluster.send(question).await?;
        if answer.is_success() { self.cluster.parse(&answer.body) } else { Err(refusal(&answer)) }
    }

    /// Sends a change once, to a node that has just answered. A repeat would find that the user exists, or that its own password is wrong.
    pub(super) async fn change(&mut self, method: Method, target: &str, body: Option<Value>) -> Result<(), AdminError> {
        self.state().await?;
        let question = body.into_iter().fold(Question::new(method, target), |it, body| it.json(body.to_string()));
        let open = |line: String| AdminError::new(format!("{line}; {PERHAPS_MADE}")).with_code(code::UNKNOWN);
        match client::ask(self.cluster.node(), &question, client::TIMEOUT).await {
            Ok(answer) if answer.is_success() => Ok(()),
            Ok(answer) if answer.status < 500 => Err(refusal(&answer)),
            Ok(answer) if answer.is_not_applied() => {
                Err(AdminError::new(answer.complaint()).with_code(code::UNAVAILABLE))
            }
            Ok(answer) => Err(open(answer.complaint())),
            Err(error @ (ClientError::Lost(..) | ClientError::Timeout(..))) => Err(open(error.to_string())),
            Err(error @ ClientError::Connect(..)) => Err(AdminError::new(error).with_code(code::UNAVAILABLE)),
            Err(error) => Err(AdminError::of_access(&error).unwrap_or_else(|| AdminError::new(error))),
        }
    }

    /// Prints the one of the three that `-o` asks for. `text` and `raw` have their line ends.
    pub(super) fn print(&mut self, text: &str, json: &Value, raw: &str) -> Result<(), AdminError> {
        match self.format {
            Format::Text => self.console.write(text),
            Format::Json => self.console.line(json.to_string()),
            Format::Raw => self.console.write(raw),
        }
    }

    /// Says what was changed.
    pub(super) fn done(&mut self, line: &str, json: &Value) -> Result<(), AdminError> {
        self.print(&format!("{line}\n"), json, "")
    }
}

fn refusal(answer: &Answer) -> AdminError {
    match (AdminError::from(answer), answer.status) {
        (error, 404) if !answer.kind().is_empty() => {
            let line = error.to_string().replace("GET /auth/users", "`quorate user list`");
            AdminError::new(line.replace("GET /auth/roles", "`quorate role list`")).with_code(code::NOT_FOUND)
        }
        (error, 409) => error.with_code(code::CONFLICT),
        (error, _) => error,
    }
}

pub(super) fn user_at(name: &str) -> String {
    format!("/auth/users/{}", segment(name))
}

pub(super) fn role_at(name: &str) -> String {
    format!("/auth/roles/{}", segment(name))
}

/// A name from the cluster, for a terminal.
pub(super) fn shown(name: &str) -> String {
    one_line(name.as_bytes())
}
