//! `quorate user …`.

use axum::http::Method;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use quorate_kv::auth::ROOT;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::auth_client::{AuthClient, escape, role_path, user_path};
use super::password::NewPasswordArgs;
use super::permission::RoleInfo;
use crate::cli::commands::admin::path_segment;
use crate::cli::common::{AdminError, ClientArgs, Console, UserNameParser, code, table};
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
    /// Create a user; asks for the password
    #[command(after_help = "Examples:
  quorate user add alice --role shop
  quorate user add deploy --new-password-file deploy.password
  quorate user add backup --no-password --role root")]
    Add(AddUser),
    /// Print all users with their roles
    #[command(after_help = "Examples:\n  quorate user list")]
    List(ClientArgs),
    /// Print the roles of a user, and what they allow
    #[command(alias = "get", after_help = "Examples:\n  quorate user show alice")]
    Show(UserNameArgs),
    /// Delete a user
    #[command(after_help = "Examples:\n  quorate user delete alice")]
    Delete(UserNameArgs),
    /// Set the password of a user, and end the tokens of that user
    #[command(after_help = "Examples:\n  quorate user passwd alice --user root\n  quorate user passwd --user alice")]
    Passwd {
        #[command(flatten)]
        password: NewPasswordArgs,
        #[command(flatten)]
        user: OptionalUserArgs,
    },
    /// Give a role to a user
    #[command(alias = "grant-role", after_help = "Examples:\n  quorate user grant alice shop")]
    Grant(UserRoleArgs),
    /// Take a role from a user
    #[command(alias = "revoke-role", after_help = "Examples:\n  quorate user revoke alice shop")]
    Revoke(UserRoleArgs),
    /// End all tokens of a user; the password stays
    #[command(after_help = "Examples:\n  quorate user logout alice\n  quorate user logout --token-file token")]
    Logout(OptionalUserArgs),
}

#[derive(Clone, Debug, Args)]
pub(crate) struct AddUser {
    /// A role of the user; may be repeated
    #[arg(long = "role", value_name = "ROLE", value_parser = NonEmptyStringValueParser::new())]
    roles: Vec<String>,
    #[command(flatten)]
    password: NewPasswordArgs,
    /// The user has no password, and comes with a client certificate of this name
    #[arg(long, conflicts_with = "new_password_file")]
    no_password: bool,
    #[command(flatten)]
    user: UserNameArgs,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct UserNameArgs {
    /// The name of the user
    #[arg(value_parser = UserNameParser)]
    name: String,
    #[command(flatten)]
    args: ClientArgs,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct OptionalUserArgs {
    /// The name of the user [default: yourself]
    #[arg(value_parser = UserNameParser)]
    name: Option<String>,
    #[command(flatten)]
    args: ClientArgs,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct UserRoleArgs {
    /// The name of the user
    #[arg(value_parser = UserNameParser)]
    name: String,
    /// The name of the role; root may do everything
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    role: String,
    #[command(flatten)]
    args: ClientArgs,
}

#[derive(Debug, Deserialize, Serialize)]
pub(super) struct UserInfo {
    pub(super) name: String,
    pub(super) roles: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) has_password: Option<bool>,
}

#[derive(Deserialize)]
struct UsersResponse {
    users: Vec<UserInfo>,
}

impl UserCmd {
    pub(super) async fn run(self, console: &mut Console) -> Result<(), AdminError> {
        let mut session = AuthClient::new(self.client_args(), console);
        match self {
            Self::Add(add) => add.run(&mut session).await,
            Self::List(_) => {
                let UsersResponse { users } = session.get("/auth/users").await?;
                let rows: Vec<_> = users.iter().map(UserInfo::row).collect();
                let text = if rows.is_empty() { String::new() } else { table(&["USER", "PASSWORD", "ROLES"], &rows) };
                let names: String = users.iter().map(|user| escape(&user.name) + "\n").collect();
                session.print(&text, &json!({ "users": users }), &names)
            }
            Self::Show(UserNameArgs { name, .. }) => {
                let user: UserInfo = session.get(&user_path(&name)).await?;
                let text = user.describe(&mut session).await?;
                session.print(
                    &text,
                    &json!(user),
                    &user.roles.iter().map(|role| escape(role) + "\n").collect::<String>(),
                )
            }
            Self::Delete(UserNameArgs { name, .. }) => {
                session.send_once(Method::DELETE, &user_path(&name), None).await?;
                session.print_done(&format!("deleted the user {name}"), &json!({ "user": name }))
            }
            Self::Passwd { password, user: of } => {
                let name = of.name(&mut session).await?;
                set_password(&mut session, &name, &password.read(&name).await?).await?;
                session.print_done(&format!("changed the password of {name}"), &json!({ "user": name }))
            }
            Self::Grant(UserRoleArgs { name, role, .. }) => {
                session.send_once(Method::PUT, &user_role_path(&name, &role), None).await?;
                session.print_done(&format!("{name} has the role {role}"), &json!({ "user": name, "role": role }))
            }
            Self::Revoke(UserRoleArgs { name, role, .. }) => {
                session.send_once(Method::DELETE, &user_role_path(&name, &role), None).await?;
                session.print_done(&format!("{name} has lost the role {role}"), &json!({ "user": name, "role": role }))
            }
            Self::Logout(of) => {
                let name = of.name(&mut session).await?;
                session.send_once(Method::DELETE, &format!("{}/tokens", user_path(&name)), None).await?;
                session.print_done(&format!("ended the tokens of {name}"), &json!({ "user": name }))
            }
        }
    }

    fn client_args(&self) -> &ClientArgs {
        match self {
            Self::List(args) => args,
            Self::Add(AddUser { user: of, .. }) | Self::Show(of) | Self::Delete(of) => &of.args,
            Self::Grant(with) | Self::Revoke(with) => &with.args,
            Self::Passwd { user: of, .. } | Self::Logout(of) => &of.args,
        }
    }
}

impl AddUser {
    async fn run(self, session: &mut AuthClient<'_>) -> Result<(), AdminError> {
        let name = &self.user.name;
        // Before anybody types a password in vain, and before half of the work is done.
        if session.find::<UserInfo>(&user_path(name)).await?.is_some() {
            let line =
                format!("the user {name} exists already; `quorate user passwd` and `quorate user grant` change it");
            return Err(AdminError::new(line).with_code(code::CONFLICT));
        }
        for role in self.roles.iter().filter(|role| *role != ROOT) {
            session.get::<RoleInfo>(&role_path(role)).await?;
        }
        let password = if self.no_password { None } else { Some(self.password.read(name).await?) };
        create(session, name, password.as_ref()).await?;
        for role in &self.roles {
            session.send_once(Method::PUT, &user_role_path(name, role), None).await.map_err(|error| {
                AdminError::new(format!("{name} is added, but not given the role {role}: {error}"))
                    .with_code(error.exit_code())
            })?;
        }
        session.print_done(&format!("added the user {name}"), &json!({ "user": name, "roles": self.roles }))
    }
}

impl OptionalUserArgs {
    /// Logs in first, so that the question for a new password is the last one.
    async fn name(self, session: &mut AuthClient<'_>) -> Result<String, AdminError> {
        let me = if session.is_enabled().await? { Some(session.get::<UserInfo>("/auth/me").await?.name) } else { None };
        self.name
            .or(me)
            .ok_or_else(|| AdminError::new("logins are off, so you are nobody; name the user").with_code(code::USAGE))
    }
}

impl UserInfo {
    fn row(&self) -> [String; 3] {
        let roles = if self.roles.is_empty() { "-".to_owned() } else { escape(&self.roles.join(",")) };
        [escape(&self.name), if self.has_password == Some(true) { "yes" } else { "no" }.to_owned(), roles]
    }

    /// The name, and all that its roles allow.
    pub(super) async fn describe(&self, session: &mut AuthClient<'_>) -> Result<String, AdminError> {
        let mut rows = Vec::new();
        for role in &self.roles {
            rows.extend(session.find::<RoleInfo>(&role_path(role)).await?.iter().flat_map(RoleInfo::rows));
        }
        let how = if self.has_password == Some(false) { ", without a password" } else { "" };
        let permissions =
            if rows.is_empty() { "no role, and so no keys\n".to_owned() } else { table(&RoleInfo::HEAD, &rows) };
        Ok(format!("{}{how}\n{permissions}", escape(&self.name)))
    }
}

pub(super) async fn create(
    session: &mut AuthClient<'_>,
    name: &str,
    password: Option<&Secret>,
) -> Result<(), AdminError> {
    let mut body = json!({ "name": name });
    if let Some(password) = password {
        body["password"] = password.text().into();
    }
    session.send_once(Method::POST, "/auth/users", Some(body)).await
}

pub(super) async fn set_password(
    session: &mut AuthClient<'_>,
    name: &str,
    password: &Secret,
) -> Result<(), AdminError> {
    let body = json!({ "password": password.text() });
    session.send_once(Method::PUT, &format!("{}/password", user_path(name)), Some(body)).await
}

pub(super) fn user_role_path(user: &str, role: &str) -> String {
    format!("{}/roles/{}", user_path(user), path_segment(role))
}
