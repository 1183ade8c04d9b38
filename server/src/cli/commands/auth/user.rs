//! `quorate user …`: manages users, their passwords and their roles.

use axum::http::Method;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use quorate_kv::auth::ROOT;
use quorate_store::inside::responses::RoleInfo;
use quorate_store::inside::responses::{UserInfo, UsersResponse};
use serde_json::json;

use super::auth_client::{AuthClient, escape, role_path, user_path};
use super::password::NewPasswordArgs;
use super::permission::{ROLE_HEAD, role_rows};
use crate::cli::commands::admin::path_segment;
use crate::cli::common::{AdminError, ClientArgs, CmdResult, Console, UserNameParser, bail, code, table};
use crate::client::Secret;

pub(super) const EXAMPLES: &str = "Examples:
  quorate user add alice --role shop
  quorate user passwd alice
  quorate user list

Exit codes:
  20  there is no such user or role
  21  the user exists already, or the change would lock root out";

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum UserCmd {
    /// Create a user; prompts for the password
    #[command(after_help = "Examples:
  quorate user add alice --role shop
  quorate user add deploy --new-password-file deploy.password
  quorate user add backup --no-password --role root")]
    Add(AddUser),
    /// Print all users with their roles
    #[command(after_help = "Examples:\n  quorate user list")]
    List(ClientArgs),
    /// Print the roles and permissions of a user
    #[command(alias = "get", after_help = "Examples:\n  quorate user show alice")]
    Show(UserNameArgs),
    /// Delete a user
    #[command(after_help = "Examples:\n  quorate user delete alice")]
    Delete(UserNameArgs),
    /// Set a user's password and revoke the user's tokens
    #[command(after_help = "Examples:\n  quorate user passwd alice --user root\n  quorate user passwd --user alice")]
    Passwd {
        #[command(flatten)]
        password: NewPasswordArgs,
        #[command(flatten)]
        user: OptionalUserArgs,
    },
    /// Grant a role to a user
    #[command(alias = "grant-role", after_help = "Examples:\n  quorate user grant alice shop")]
    Grant(UserRoleArgs),
    /// Revoke a role from a user
    #[command(alias = "revoke-role", after_help = "Examples:\n  quorate user revoke alice shop")]
    Revoke(UserRoleArgs),
    /// Revoke all tokens of a user; the password is unchanged
    #[command(after_help = "Examples:\n  quorate user logout alice\n  quorate user logout --token-file token")]
    Logout(OptionalUserArgs),
}

#[derive(Clone, Debug, Args)]
pub(crate) struct AddUser {
    /// Role to grant; may be repeated
    #[arg(long = "role", value_name = "ROLE", value_parser = NonEmptyStringValueParser::new())]
    roles: Vec<String>,
    #[command(flatten)]
    password: NewPasswordArgs,
    /// Set no password: the user authenticates with a client certificate of this name
    #[arg(long, conflicts_with = "new_password_file")]
    no_password: bool,
    #[command(flatten)]
    user: UserNameArgs,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct UserNameArgs {
    /// User name
    #[arg(value_parser = UserNameParser)]
    name: String,
    #[command(flatten)]
    args: ClientArgs,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct OptionalUserArgs {
    /// User name [default: the current user]
    #[arg(value_parser = UserNameParser)]
    name: Option<String>,
    #[command(flatten)]
    args: ClientArgs,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct UserRoleArgs {
    /// User name
    #[arg(value_parser = UserNameParser)]
    name: String,
    /// Role name; root has all permissions
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    role: String,
    #[command(flatten)]
    args: ClientArgs,
}

impl UserCmd {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult<()> {
        let mut client = AuthClient::new(self.client_args(), console);
        match self {
            Self::Add(add) => add.run(&mut client).await,
            Self::List(_) => {
                let UsersResponse { users } = client.get("/auth/users").await?;
                let rows: Vec<_> = users.iter().map(row).collect();
                let text = if rows.is_empty() { String::new() } else { table(&["USER", "PASSWORD", "ROLES"], &rows) };
                let names: String = users.iter().map(|user| format!("{}\n", user.name)).collect();
                client.print(&text, &json!({ "users": users }), &names)
            }
            Self::Show(UserNameArgs { name, .. }) => {
                let user: UserInfo = client.get(&user_path(&name)).await?;
                let text = describe(&user, &mut client).await?;
                let roles: String = user.roles.iter().map(|role| format!("{role}\n")).collect();
                client.print(&text, &json!(user), &roles)
            }
            Self::Delete(UserNameArgs { name, .. }) => {
                client.send_once(Method::DELETE, &user_path(&name), None).await?;
                client.print_done(&format!("deleted the user {name}"), &json!({ "user": name }))
            }
            Self::Passwd { password, user } => {
                let name = user.name(&mut client).await?;
                set_password(&mut client, &name, &password.read(&name).await?).await?;
                client.print_done(&format!("changed the password of {name}"), &json!({ "user": name }))
            }
            Self::Grant(UserRoleArgs { name, role, .. }) => {
                client.send_once(Method::PUT, &user_role_path(&name, &role), None).await?;
                client.print_done(&format!("{name} has the role {role}"), &json!({ "user": name, "role": role }))
            }
            Self::Revoke(UserRoleArgs { name, role, .. }) => {
                client.send_once(Method::DELETE, &user_role_path(&name, &role), None).await?;
                client
                    .print_done(&format!("revoked the role {role} from {name}"), &json!({ "user": name, "role": role }))
            }
            Self::Logout(user) => {
                let name = user.name(&mut client).await?;
                client.send_once(Method::DELETE, &format!("{}/tokens", user_path(&name)), None).await?;
                client.print_done(&format!("revoked the tokens of {name}"), &json!({ "user": name }))
            }
        }
    }

    fn client_args(&self) -> &ClientArgs {
        match self {
            Self::List(args) => args,
            Self::Add(AddUser { user, .. }) | Self::Show(user) | Self::Delete(user) => &user.args,
            Self::Grant(grant) | Self::Revoke(grant) => &grant.args,
            Self::Passwd { user, .. } | Self::Logout(user) => &user.args,
        }
    }
}

impl AddUser {
    async fn run(self, client: &mut AuthClient<'_>) -> CmdResult<()> {
        let name = &self.user.name;
        // Validate before prompting for a password and before any change.
        if client.find::<UserInfo>(&user_path(name)).await?.is_some() {
            bail!(code::CONFLICT, "the user {name} exists already; use `quorate user passwd` or `quorate user grant`");
        }
        for role in self.roles.iter().filter(|role| *role != ROOT) {
            client.get::<RoleInfo>(&role_path(role)).await?;
        }
        let password = if self.no_password { None } else { Some(self.password.read(name).await?) };
        create(client, name, password.as_ref()).await?;
        for role in &self.roles {
            if let Err(error) = client.send_once(Method::PUT, &user_role_path(name, role), None).await {
                bail!(error.exit_code(), "{name} was added, but not granted the role {role}: {error}");
            }
        }
        client.print_done(&format!("added the user {name}"), &json!({ "user": name, "roles": self.roles }))
    }
}

impl OptionalUserArgs {
    /// Authenticates first, so that the prompt for a new password comes last.
    async fn name(self, client: &mut AuthClient<'_>) -> CmdResult<String> {
        let me = if client.is_enabled().await? { Some(client.get::<UserInfo>("/auth/me").await?.name) } else { None };
        self.name.or(me).ok_or_else(|| AdminError::usage("authentication is disabled, so you must name the user"))
    }
}

fn row(user: &UserInfo) -> [String; 3] {
    let roles = if user.roles.is_empty() { "-".to_owned() } else { escape(&user.roles.join(",")) };
    [escape(&user.name), if user.has_password == Some(true) { "yes" } else { "no" }.to_owned(), roles]
}

/// The user's name and the permissions of all its roles.
pub(super) async fn describe(user: &UserInfo, client: &mut AuthClient<'_>) -> CmdResult<String> {
    let mut rows = Vec::new();
    for role in &user.roles {
        rows.extend(client.find::<RoleInfo>(&role_path(role)).await?.iter().flat_map(role_rows));
    }
    let how = if user.has_password == Some(false) { ", without a password" } else { "" };
    let permissions = if rows.is_empty() { "no role, and so no keys\n".to_owned() } else { table(&ROLE_HEAD, &rows) };
    Ok(format!("{}{how}\n{permissions}", escape(&user.name)))
}

pub(super) async fn create(client: &mut AuthClient<'_>, name: &str, password: Option<&Secret>) -> CmdResult<()> {
    let mut body = json!({ "name": name });
    if let Some(password) = password {
        body["password"] = password.text().into();
    }
    client.send_once(Method::POST, "/auth/users", Some(body)).await
}

pub(super) async fn set_password(client: &mut AuthClient<'_>, name: &str, password: &Secret) -> CmdResult<()> {
    let body = json!({ "password": password.text() });
    client.send_once(Method::PUT, &format!("{}/password", user_path(name)), Some(body)).await
}

pub(super) fn user_role_path(user: &str, role: &str) -> String {
    format!("{}/roles/{}", user_path(user), path_segment(role))
}
