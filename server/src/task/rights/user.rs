//! `quorate user …`.

use axum::http::Method;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use quorate_kv::access::ROOT;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::password::NewPassword;
use super::permission::Role;
use super::session::{Session, role_at, shown, user_at};
use crate::client::Secret;
use crate::task::admin::segment;
use crate::task::frame::{AdminError, Ask, Console, UserName, code, table};

pub(super) const EXAMPLES: &str = "Examples:
  quorate user add alice --role shop
  quorate user passwd alice
  quorate user list

Exit codes:
  20  there is no such user or role
  21  the user exists already, or the change would lock root out";

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum UserTask {
    /// Create a user; asks for the password
    #[command(after_help = "Examples:
  quorate user add alice --role shop
  quorate user add deploy --new-password-file deploy.password
  quorate user add backup --no-password --role root")]
    Add(Add),
    /// Print all users with their roles
    #[command(after_help = "Examples:\n  quorate user list")]
    List(Ask),
    /// Print the roles of a user, and what they allow
    #[command(alias = "get", after_help = "Examples:\n  quorate user show alice")]
    Show(OfUser),
    /// Delete a user
    #[command(after_help = "Examples:\n  quorate user delete alice")]
    Delete(OfUser),
    /// Set the password of a user, and end the tokens of that user
    #[command(after_help = "Examples:\n  quorate user passwd alice --user root\n  quorate user passwd --user alice")]
    Passwd {
        #[command(flatten)]
        password: NewPassword,
        #[command(flatten)]
        of: OfSelf,
    },
    /// Give a role to a user
    #[command(alias = "grant-role", after_help = "Examples:\n  quorate user grant alice shop")]
    Grant(WithRole),
    /// Take a role from a user
    #[command(alias = "revoke-role", after_help = "Examples:\n  quorate user revoke alice shop")]
    Revoke(WithRole),
    /// End all tokens of a user; the password stays
    #[command(after_help = "Examples:\n  quorate user logout alice\n  quorate user logout --token-file token")]
    Logout(OfSelf),
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Add {
    /// A role of the user; may be repeated
    #[arg(long = "role", value_name = "ROLE", value_parser = NonEmptyStringValueParser::new())]
    roles: Vec<String>,
    #[command(flatten)]
    password: NewPassword,
    /// The user has no password, and comes with a client certificate of this name
    #[arg(long, conflicts_with = "new_password_file")]
    no_password: bool,
    #[command(flatten)]
    of: OfUser,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct OfUser {
    /// The name of the user
    #[arg(value_parser = UserName)]
    name: String,
    #[command(flatten)]
    ask: Ask,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct OfSelf {
    /// The name of the user [default: yourself]
    #[arg(value_parser = UserName)]
    name: Option<String>,
    #[command(flatten)]
    ask: Ask,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct WithRole {
    /// The name of the user
    #[arg(value_parser = UserName)]
    name: String,
    /// The name of the role; root may do everything
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    role: String,
    #[command(flatten)]
    ask: Ask,
}

#[derive(Debug, Deserialize, Serialize)]
pub(super) struct User {
    pub(super) name: String,
    pub(super) roles: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) has_password: Option<bool>,
}

#[derive(Deserialize)]
struct Users {
    users: Vec<User>,
}

impl UserTask {
    pub(super) async fn run(self, console: &mut Console) -> Result<(), AdminError> {
        let mut session = Session::new(self.ask(), console);
        match self {
            Self::Add(add) => add.run(&mut session).await,
            Self::List(_) => {
                let Users { users } = session.get("/auth/users").await?;
                let rows: Vec<_> = users.iter().map(User::row).collect();
                let text = if rows.is_empty() { String::new() } else { table(&["USER", "PASSWORD", "ROLES"], &rows) };
                let names: String = users.iter().map(|user| shown(&user.name) + "\n").collect();
                session.print(&text, &json!({ "users": users }), &names)
            }
            Self::Show(OfUser { name, .. }) => {
                let user: User = session.get(&user_at(&name)).await?;
                let text = user.described(&mut session).await?;
                session.print(
                    &text,
                    &json!(user),
                    &user.roles.iter().map(|role| shown(role) + "\n").collect::<String>(),
                )
            }
            Self::Delete(OfUser { name, .. }) => {
                session.change(Method::DELETE, &user_at(&name), None).await?;
                session.done(&format!("deleted the user {name}"), &json!({ "user": name }))
            }
            Self::Passwd { password, of } => {
                let name = of.name(&mut session).await?;
                set_password(&mut session, &name, &password.of(&name).await?).await?;
                session.done(&format!("changed the password of {name}"), &json!({ "user": name }))
            }
            Self::Grant(WithRole { name, role, .. }) => {
                session.change(Method::PUT, &role_of(&name, &role), None).await?;
                session.done(&format!("{name} has the role {role}"), &json!({ "user": name, "role": role }))
            }
            Self::Revoke(WithRole { name, role, .. }) => {
                session.change(Method::DELETE, &role_of(&name, &role), None).await?;
                session.done(&format!("{name} has lost the role {role}"), &json!({ "user": name, "role": role }))
            }
            Self::Logout(of) => {
                let name = of.name(&mut session).await?;
                session.change(Method::DELETE, &format!("{}/tokens", user_at(&name)), None).await?;
                session.done(&format!("ended the tokens of {name}"), &json!({ "user": name }))
            }
        }
    }

    fn ask(&self) -> &Ask {
        match self {
            Self::List(ask) => ask,
            Self::Add(Add { of, .. }) | Self::Show(of) | Self::Delete(of) => &of.ask,
            Self::Grant(with) | Self::Revoke(with) => &with.ask,
            Self::Passwd { of, .. } | Self::Logout(of) => &of.ask,
        }
    }
}

impl Add {
    async fn run(self, session: &mut Session<'_>) -> Result<(), AdminError> {
        let name = &self.of.name;
        // Before anybody types a password in vain, and before half of the work is done.
        if session.find::<User>(&user_at(name)).await?.is_some() {
            let line =
                format!("the user {name} exists already; `quorate user passwd` and `quorate user grant` change it");
            return Err(AdminError::new(line).with_code(code::CONFLICT));
        }
        for role in self.roles.iter().filter(|role| *role != ROOT) {
            session.get::<Role>(&role_at(role)).await?;
        }
        let password = if self.no_password { None } else { Some(self.password.of(name).await?) };
        create(session, name, password.as_ref()).await?;
        for role in &self.roles {
            session.change(Method::PUT, &role_of(name, role), None).await.map_err(|error| {
                AdminError::new(format!("{name} is added, but not given the role {role}: {error}"))
                    .with_code(error.exit_code())
            })?;
        }
        session.done(&format!("added the user {name}"), &json!({ "user": name, "roles": self.roles }))
    }
}

impl OfSelf {
    /// Logs in first, so that the question for a new password is the last one.
    async fn name(self, session: &mut Session<'_>) -> Result<String, AdminError> {
        let me = if session.is_enabled().await? { Some(session.get::<User>("/auth/me").await?.name) } else { None };
        self.name
            .or(me)
            .ok_or_else(|| AdminError::new("logins are off, so you are nobody; name the user").with_code(code::USAGE))
    }
}

impl User {
    fn row(&self) -> [String; 3] {
        let roles = if self.roles.is_empty() { "-".to_owned() } else { shown(&self.roles.join(",")) };
        [shown(&self.name), if self.has_password == Some(true) { "yes" } else { "no" }.to_owned(), roles]
    }

    /// The name, and all that its roles allow.
    pub(super) async fn described(&self, session: &mut Session<'_>) -> Result<String, AdminError> {
        let mut rows = Vec::new();
        for role in &self.roles {
            rows.extend(session.find::<Role>(&role_at(role)).await?.iter().flat_map(Role::rows));
        }
        let how = if self.has_password == Some(false) { ", without a password" } else { "" };
        let rights = if rows.is_empty() { "no role, and so no keys\n".to_owned() } else { table(&Role::HEAD, &rows) };
        Ok(format!("{}{how}\n{rights}", shown(&self.name)))
    }
}

pub(super) async fn create(session: &mut Session<'_>, name: &str, password: Option<&Secret>) -> Result<(), AdminError> {
    let mut body = json!({ "name": name });
    if let Some(password) = password {
        body["password"] = password.text().into();
    }
    session.change(Method::POST, "/auth/users", Some(body)).await
}

pub(super) async fn set_password(session: &mut Session<'_>, name: &str, password: &Secret) -> Result<(), AdminError> {
    let body = json!({ "password": password.text() });
    session.change(Method::PUT, &format!("{}/password", user_at(name)), Some(body)).await
}

pub(super) fn role_of(user: &str, role: &str) -> String {
    format!("{}/roles/{}", user_at(user), segment(role))
}
