//! `quorate auth …`.

use std::io::Write;
use std::path::Path;

use axum::http::Method;
use clap::{Args, Subcommand};
use quorate_kv::access::ROOT;
use serde::Deserialize;
use serde_json::json;

use super::password::NewPassword;
use super::session::{Session, shown, user_at};
use super::user::{self, User};
use crate::client::{Password, Question, Secret};
use crate::task::frame::{AdminError, Ask, Console, UserName, code};
use crate::task::new_file::NewFile;

pub(super) const EXAMPLES: &str = "Examples:
  quorate auth enable
  quorate auth whoami --user root
  quorate auth login alice --token-file token

Exit codes:
  26  a login is needed, or this one is refused
  27  the user has no right to this";

const OFF: &str = "logins are off: whoever reaches a node may do everything";

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum AuthTask {
    /// Demand a login from now on; makes the user root, and asks for its password, if need be
    #[command(after_help = "Examples:
  quorate auth enable
  quorate auth enable --new-password-file root.password
  quorate auth enable --tls-dir tls --no-password")]
    Enable(Enable),
    /// Let everybody do everything again; users and roles are kept
    #[command(after_help = "Examples:\n  quorate auth disable --user root")]
    Disable(Ask),
    /// Print whether a login is demanded
    #[command(after_help = "Examples:\n  quorate auth status")]
    Status(Ask),
    /// Get a token for a password: write it to --token-file, or else print it
    #[command(after_help = "Examples:
  quorate auth login alice --token-file token
  quorate get shop/mode --token-file token
  token=$(quorate auth login alice)")]
    Login(Login),
    /// Print as which user the cluster takes you, and what you may do
    #[command(after_help = "Examples:\n  quorate auth whoami --user alice\n  quorate auth whoami --tls-dir tls")]
    Whoami(Ask),
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Enable {
    #[command(flatten)]
    password: NewPassword,
    /// Give root no password: it comes with a client certificate, which this command must show
    #[arg(long, conflicts_with = "new_password_file")]
    no_password: bool,
    #[command(flatten)]
    ask: Ask,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Login {
    /// The name of the user [default: that of --user]
    #[arg(value_parser = UserName)]
    name: Option<String>,
    #[command(flatten)]
    ask: Ask,
}

#[derive(Deserialize)]
struct Token {
    token: String,
    idle_s: u64,
}

impl AuthTask {
    pub(super) async fn run(self, console: &mut Console) -> Result<(), AdminError> {
        match self {
            Self::Enable(task) => task.run(console).await,
            Self::Login(task) => task.run(console).await,
            Self::Disable(ask) => {
                let mut session = Session::new(&ask, console);
                if session.is_enabled().await? {
                    session.change(Method::PUT, "/auth", Some(json!({ "enabled": false }))).await?;
                }
                session.done(OFF, &json!({ "enabled": false }))
            }
            Self::Status(ask) => {
                let mut session = Session::new(&ask, console);
                let state = session.state().await?;
                match state["enabled"] == true {
                    true => session.print("logins are on\n", &state, "on\n"),
                    false => session.print(&format!("{OFF}; `quorate auth enable` changes that\n"), &state, "off\n"),
                }
            }
            Self::Whoami(ask) => {
                let mut session = Session::new(&ask, console);
                if !session.is_enabled().await? {
                    return session.print(&format!("{OFF}\n"), &json!({ "name": null, "roles": [] }), "");
                }
                let me: User = session.get("/auth/me").await?;
                let text = me.described(&mut session).await?;
                session.print(&text, &json!(me), &(shown(&me.name) + "\n"))
            }
        }
    }
}

impl Enable {
    /// Each step may be done already, so this goes on where an earlier attempt has stopped.
    async fn run(self, console: &mut Console) -> Result<(), AdminError> {
        let mut ask = self.ask.clone();
        ask.api.access = ask.api.access.without_login();
        let (mut session, on) = (Session::new(&ask, console), json!({ "enabled": true }));
        if session.is_enabled().await? {
            return session.done("logins are on already; nothing was changed", &on);
        }
        let root = session.find::<User>(&user_at(ROOT)).await?;
        let has_password = root.as_ref().is_some_and(|root| root.has_password == Some(true));
        let keeps = self.no_password || has_password && self.password.new_password_file.is_none();
        let password = if keeps { None } else { Some(self.new_password().await?) };
        match (&root, &password) {
            (None, _) => user::create(&mut session, ROOT, password.as_ref()).await?,
            (Some(_), Some(password)) => user::set_password(&mut session, ROOT, password).await?,
            (Some(_), None) => {}
        }
        if root.is_none_or(|root| !root.roles.iter().any(|role| role == ROOT)) {
            session.change(Method::PUT, &user::role_of(ROOT, ROOT), None).await?;
        }
        session.change(Method::PUT, "/auth", Some(on.clone())).await?;
        let (how, flag) = match (password, has_password) {
            (Some(_), _) => ("this password", " --user root"),
            (None, true) => ("the password that it had before", " --user root"),
            (None, false) => ("its certificate", ""),
        };
        let next = format!("Next: quorate user add NAME{flag}");
        session.done(&format!("logins are on; root may do everything, with {how}\n{next}"), &on)
    }

    /// Who has a password at hand for the login means that one.
    async fn new_password(&self) -> Result<Secret, AdminError> {
        let access = &self.ask.api.access;
        let is_for_root = access.user().is_none_or(|user| user == ROOT) && self.password.new_password_file.is_none();
        match access.password() {
            given if is_for_root && given != Password::Asked => given.of(ROOT).await.map_err(usage),
            _ => self.password.of(ROOT).await,
        }
    }
}

impl Login {
    async fn run(self, console: &mut Console) -> Result<(), AdminError> {
        let access = &self.ask.api.access;
        let name =
            self.name.as_deref().or(access.user()).ok_or_else(|| usage("name the user: quorate auth login NAME"))?;
        let mut session = Session::new(&self.ask, console);
        if !session.is_enabled().await? {
            return Err(AdminError::new(format!("{OFF}, without a token")).with_code(code::CONFLICT));
        }
        let password = access.password().of(name).await.map_err(usage)?;
        let body = json!({ "name": name, "password": password.text() }).to_string();
        let question = Question::new(Method::POST, "/auth/login").json(body).anonymous().harmless();
        let Token { token, idle_s } = session.ask(&question).await?;
        let line = format!("{token}\n");
        let Some(file) = access.token_file().filter(|file| *file != Path::new("-")) else {
            return session.print(&line, &json!({ "token": token, "idle_s": idle_s }), &line);
        };
        let written = NewFile::replacing(file).and_then(|mut new| {
            new.file.write_all(line.as_bytes())?;
            new.complete()
        });
        written.map_err(|error| AdminError::new(format!("cannot write the token to {}: {error}", file.display())))?;
        let said = format!("{} has a token of {name}; it ends after {idle_s} s without use", file.display());
        session.done(&said, &json!({ "file": file.to_string_lossy(), "idle_s": idle_s }))
    }
}

fn usage(line: impl ToString) -> AdminError {
    AdminError::new(line).with_code(code::USAGE)
}
