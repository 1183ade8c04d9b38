//! `quorate role …`.

use axum::http::Method;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use serde::Deserialize;
use serde_json::json;

use super::permission::{KeyFlags, Permission, Role};
use super::session::{Session, role_at, shown};
use crate::task::frame::{AdminError, Ask, Console, table};

pub(super) const EXAMPLES: &str = "Examples:
  quorate role add shop
  quorate role grant shop readwrite shop/ --prefix
  quorate user grant alice shop

Exit codes:
  20  there is no such role or permission
  21  the role exists already";

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum RoleTask {
    /// Create a role that may do nothing yet
    #[command(after_help = "Examples:\n  quorate role add shop")]
    Add(OfRole),
    /// Print all roles with their permissions
    #[command(after_help = "Examples:\n  quorate role list")]
    List(Ask),
    /// Print the permissions of a role
    #[command(alias = "get", after_help = "Examples:\n  quorate role show shop")]
    Show(OfRole),
    /// Delete a role; its users lose it
    #[command(after_help = "Examples:\n  quorate role delete shop")]
    Delete(OfRole),
    /// Let a role read or write a key, a prefix or a range
    #[command(after_help = "Examples:
  quorate role grant shop readwrite shop/ --prefix
  quorate role grant shop read config/mode
  quorate role grant archive read logs/2024 --to logs/2026")]
    Grant {
        /// The name of the role
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        role: String,
        /// What it may do
        #[arg(value_parser = ["read", "write", "readwrite"])]
        access: String,
        #[command(flatten)]
        keys: KeyFlags,
        #[command(flatten)]
        ask: Ask,
    },
    /// Take a permission from a role; name the keys as they were granted
    #[command(after_help = "Examples:\n  quorate role revoke shop shop/ --prefix")]
    Revoke {
        /// The name of the role
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        role: String,
        #[command(flatten)]
        keys: KeyFlags,
        #[command(flatten)]
        ask: Ask,
    },
}

#[derive(Clone, Debug, Args)]
pub(crate) struct OfRole {
    /// The name of the role
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    role: String,
    #[command(flatten)]
    ask: Ask,
}

#[derive(Deserialize)]
struct Roles {
    roles: Vec<Role>,
}

impl RoleTask {
    pub(super) async fn run(self, console: &mut Console) -> Result<(), AdminError> {
        let (Self::List(ask)
        | Self::Add(OfRole { ask, .. })
        | Self::Show(OfRole { ask, .. })
        | Self::Delete(OfRole { ask, .. })
        | Self::Grant { ask, .. }
        | Self::Revoke { ask, .. }) = &self;
        let mut session = Session::new(ask, console);
        match self {
            Self::Add(OfRole { role, .. }) => {
                session.change(Method::POST, "/auth/roles", Some(json!({ "name": role }))).await?;
                session.done(&format!("added the role {role}"), &json!({ "role": role }))
            }
            Self::List(_) => {
                let Roles { roles } = session.get("/auth/roles").await?;
                let rows: Vec<_> = roles.iter().flat_map(Role::rows).collect();
                let text = if rows.is_empty() { String::new() } else { table(&Role::HEAD, &rows) };
                let names: String = roles.iter().map(|role| shown(&role.name) + "\n").collect();
                session.print(&text, &json!({ "roles": roles }), &names)
            }
            Self::Show(OfRole { role, .. }) => {
                let role: Role = session.get(&role_at(&role)).await?;
                let raw: String = role.rows().iter().map(|row| row[1..].join("\t") + "\n").collect();
                session.print(&table(&Role::HEAD, &role.rows()), &json!(role), &raw)
            }
            Self::Delete(OfRole { role, .. }) => {
                session.change(Method::DELETE, &role_at(&role), None).await?;
                session.done(&format!("deleted the role {role}"), &json!({ "role": role }))
            }
            Self::Grant { role, access, keys, .. } => {
                let keys = keys.keys()?;
                let target = format!("{}/permissions?{}", role_at(&role), keys.query());
                session.change(Method::PUT, &target, Some(json!({ "access": access }))).await?;
                let verb = if access == "readwrite" { "read and write" } else { &access };
                let line = format!("the role {role} may {verb} {}", keys.in_words());
                session.done(&line, &json!({ "role": role, "permission": Permission { access, keys } }))
            }
            Self::Revoke { role, keys, .. } => {
                let keys = keys.keys()?;
                session
                    .change(Method::DELETE, &format!("{}/permissions?{}", role_at(&role), keys.query()), None)
                    .await?;
                let line = format!("the role {role} has lost its permission for {}", keys.in_words());
                session.done(&line, &json!({ "role": role, "permission": keys }))
            }
        }
    }
}
