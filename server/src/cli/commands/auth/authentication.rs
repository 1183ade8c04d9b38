//! `quorate auth …`: enables and disables authentication, and obtains tokens.

use std::io::Write;
use std::path::Path;

use axum::http::Method;
use clap::{Args, Subcommand};
use quorate_kv::auth::ROOT;
use quorate_store::inside::responses::LoginResponse;
use quorate_store::inside::responses::UserInfo;
use serde_json::json;

use super::auth_client::{AuthClient, user_path};
use super::password::{NewPasswordArgs, checked};
use super::user;
use crate::cli::commands::atomic_file::AtomicFile;
use crate::cli::common::{AdminError, ClientArgs, CmdResult, Console, UserNameParser, bail, code};
use crate::client::{PasswordSource, RestRequest, Secret};

pub(super) const EXAMPLES: &str = "Examples:
  quorate auth enable
  quorate auth whoami --user root
  quorate auth login alice --token-file token

Exit codes:
  26  authentication is required or has failed
  27  permission denied";

const AUTH_DISABLED: &str = "authentication is disabled: every client has full access";

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum AuthCmd {
    /// Enable authentication; creates the user root and prompts for its password if necessary
    #[command(after_help = "Examples:
  quorate auth enable
  quorate auth enable --new-password-file root.password
  quorate auth enable --tls-dir tls --no-password")]
    Enable(Enable),
    /// Disable authentication; users and roles are kept
    #[command(after_help = "Examples:\n  quorate auth disable --user root")]
    Disable(ClientArgs),
    /// Print whether authentication is enabled
    #[command(after_help = "Examples:\n  quorate auth status")]
    Status(ClientArgs),
    /// Exchange a password for a token, and write it to --token-file or print it
    #[command(after_help = "Examples:
  quorate auth login alice --token-file token
  quorate get shop/mode --token-file token
  token=$(quorate auth login alice)")]
    Login(Login),
    /// Print the authenticated user and its permissions
    #[command(after_help = "Examples:\n  quorate auth whoami --user alice\n  quorate auth whoami --tls-dir tls")]
    Whoami(ClientArgs),
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Enable {
    #[command(flatten)]
    password: NewPasswordArgs,
    /// Give root no password: it authenticates with a client certificate, which this command must present
    #[arg(long, conflicts_with = "new_password_file")]
    no_password: bool,
    #[command(flatten)]
    args: ClientArgs,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Login {
    /// User name [default: --user]
    #[arg(value_parser = UserNameParser)]
    name: Option<String>,
    #[command(flatten)]
    args: ClientArgs,
}

impl AuthCmd {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult<()> {
        match self {
            Self::Enable(command) => command.run(console).await,
            Self::Login(command) => command.run(console).await,
            Self::Disable(args) => {
                let mut client = AuthClient::new(&args, console);
                if client.is_enabled().await? {
                    client.send_once(Method::PUT, "/auth", Some(json!({ "enabled": false }))).await?;
                }
                client.print_done(AUTH_DISABLED, &json!({ "enabled": false }))
            }
            Self::Status(args) => {
                let mut client = AuthClient::new(&args, console);
                let state = client.status().await?;
                let disabled = format!("{AUTH_DISABLED}; `quorate auth enable` changes that\n");
                let (text, raw) = if state["enabled"] == true {
                    ("authentication is enabled\n", "on\n")
                } else {
                    (&*disabled, "off\n")
                };
                client.print(text, &state, raw)
            }
            Self::Whoami(args) => {
                let mut client = AuthClient::new(&args, console);
                if !client.is_enabled().await? {
                    return client.print(&format!("{AUTH_DISABLED}\n"), &json!({ "name": null, "roles": [] }), "");
                }
                let me: UserInfo = client.get("/auth/me").await?;
                let text = user::describe(&me, &mut client).await?;
                client.print(&text, &json!(me), &format!("{}\n", me.name))
            }
        }
    }
}

impl Enable {
    /// Skips the steps that are already done, so it resumes an interrupted attempt.
    async fn run(self, console: &mut Console) -> CmdResult<()> {
        let mut args = self.args.clone();
        args.api.auth = args.api.auth.tls_only();
        let mut client = AuthClient::new(&args, console);
        let on = json!({ "enabled": true });
        if client.is_enabled().await? {
            return client.print_done("authentication is already enabled; nothing was changed", &on);
        }
        let root = client.find::<UserInfo>(&user_path(ROOT)).await?;
        let has_password = root.as_ref().is_some_and(|root| root.has_password == Some(true));
        let keeps = self.no_password || has_password && self.password.new_password_file.is_none();
        let password = if keeps { None } else { Some(self.new_password().await?) };
        match (&root, &password) {
            (None, _) => user::create(&mut client, ROOT, password.as_ref()).await?,
            (Some(_), Some(password)) => user::set_password(&mut client, ROOT, password).await?,
            (Some(_), None) => {}
        }
        if root.is_none_or(|root| !root.roles.iter().any(|role| role == ROOT)) {
            client.send_once(Method::PUT, &user::user_role_path(ROOT, ROOT), None).await?;
        }
        client.send_once(Method::PUT, "/auth", Some(on.clone())).await?;
        let (how, flag) = match (password, has_password) {
            (Some(_), _) => ("this password", " --user root"),
            (None, true) => ("the password that it had before", " --user root"),
            (None, false) => ("its certificate", ""),
        };
        let next = format!("Next: quorate user add NAME{flag}");
        client.print_done(&format!("authentication is enabled; root has full access, with {how}\n{next}"), &on)
    }

    /// A login password from a file or a variable also serves as root's new password.
    async fn new_password(&self) -> CmdResult<Secret> {
        let auth = &self.args.api.auth;
        let is_for_root = auth.user().is_none_or(|user| user == ROOT) && self.password.new_password_file.is_none();
        match auth.password() {
            given if is_for_root && given != PasswordSource::Prompt => {
                given.read(ROOT).await.and_then(checked).map_err(AdminError::usage)
            }
            _ => self.password.read(ROOT).await,
        }
    }
}

impl Login {
    async fn run(self, console: &mut Console) -> CmdResult<()> {
        let auth = &self.args.api.auth;
        let name = self.name.as_deref().or(auth.user());
        let name = name.ok_or_else(|| AdminError::usage("name the user: quorate auth login NAME"))?;
        let mut client = AuthClient::new(&self.args, console);
        if !client.is_enabled().await? {
            bail!(code::CONFLICT, "{AUTH_DISABLED}, and needs no token");
        }
        let password = auth.password().read(name).await.map_err(AdminError::usage)?;
        let body = json!({ "name": name, "password": password.text() }).to_string();
        let request = RestRequest::new(Method::POST, "/auth/login").json(body).anonymous().read_only();
        let LoginResponse { token, idle_s } = client.call(&request).await?;
        let line = format!("{token}\n");
        let Some(file) = auth.token_file().filter(|file| *file != Path::new("-")) else {
            return client.print(&line, &json!({ "token": token, "idle_s": idle_s }), &line);
        };
        let written = AtomicFile::replacing(file).and_then(|mut new| {
            new.file.write_all(line.as_bytes())?;
            new.commit()
        });
        written.map_err(|error| AdminError::new(format!("cannot write the token to {}: {error}", file.display())))?;
        let message = format!("{} has a token of {name}; it expires after {idle_s} s without use", file.display());
        client.print_done(&message, &json!({ "file": file.to_string_lossy(), "idle_s": idle_s }))
    }
}
