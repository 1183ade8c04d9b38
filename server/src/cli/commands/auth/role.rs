//! `quorate role …`: manages roles and their permissions.

use axum::http::Method;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use quorate_store::inside::responses::{PermissionInfo, RoleInfo, RolesResponse};
use serde_json::json;

use super::auth_client::{AuthClient, role_path};
use super::permission::{KeyFlags, ROLE_HEAD, describe_keys, keys_query, role_rows};
use crate::cli::common::{ClientArgs, CmdResult, Console, table};

pub(super) const EXAMPLES: &str = "Examples:
  quorate role add shop
  quorate role grant shop readwrite shop/ --prefix
  quorate user grant alice shop

Exit codes:
  20  there is no such role or permission
  21  the role exists already";

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum RoleCmd {
    /// Create a role without permissions
    #[command(after_help = "Examples:\n  quorate role add shop")]
    Add(RoleArgs),
    /// Print all roles with their permissions
    #[command(after_help = "Examples:\n  quorate role list")]
    List(ClientArgs),
    /// Print the permissions of a role
    #[command(alias = "get", after_help = "Examples:\n  quorate role show shop")]
    Show(RoleArgs),
    /// Delete a role and revoke it from its users
    #[command(after_help = "Examples:\n  quorate role delete shop")]
    Delete(RoleArgs),
    /// Grant a role access to a key, a prefix or a range
    #[command(after_help = "Examples:
  quorate role grant shop readwrite shop/ --prefix
  quorate role grant shop read config/mode
  quorate role grant archive read logs/2024 --to logs/2026")]
    Grant {
        /// Role name
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        role: String,
        /// Type of access
        #[arg(value_parser = ["read", "write", "readwrite"])]
        access: String,
        #[command(flatten)]
        keys: KeyFlags,
        #[command(flatten)]
        args: ClientArgs,
    },
    /// Revoke a permission from a role; specify the keys as they were granted
    #[command(after_help = "Examples:\n  quorate role revoke shop shop/ --prefix")]
    Revoke {
        /// Role name
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        role: String,
        #[command(flatten)]
        keys: KeyFlags,
        #[command(flatten)]
        args: ClientArgs,
    },
}

#[derive(Clone, Debug, Args)]
pub(crate) struct RoleArgs {
    /// Role name
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    role: String,
    #[command(flatten)]
    args: ClientArgs,
}

impl RoleCmd {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult<()> {
        let (Self::List(args)
        | Self::Add(RoleArgs { args, .. })
        | Self::Show(RoleArgs { args, .. })
        | Self::Delete(RoleArgs { args, .. })
        | Self::Grant { args, .. }
        | Self::Revoke { args, .. }) = &self;
        let mut client = AuthClient::new(args, console);
        match self {
            Self::Add(RoleArgs { role, .. }) => {
                client.send_once(Method::POST, "/auth/roles", Some(json!({ "name": role }))).await?;
                client.print_done(&format!("added the role {role}"), &json!({ "role": role }))
            }
            Self::List(_) => {
                let RolesResponse { roles } = client.get("/auth/roles").await?;
                let rows: Vec<_> = roles.iter().flat_map(role_rows).collect();
                let text = if rows.is_empty() { String::new() } else { table(&ROLE_HEAD, &rows) };
                let names: String = roles.iter().map(|role| format!("{}\n", role.name)).collect();
                client.print(&text, &json!({ "roles": roles }), &names)
            }
            Self::Show(RoleArgs { role, .. }) => {
                let role: RoleInfo = client.get(&role_path(&role)).await?;
                let raw: String = role_rows(&role).iter().map(|row| row[1..].join("\t") + "\n").collect();
                client.print(&table(&ROLE_HEAD, &role_rows(&role)), &json!(role), &raw)
            }
            Self::Delete(RoleArgs { role, .. }) => {
                client.send_once(Method::DELETE, &role_path(&role), None).await?;
                client.print_done(&format!("deleted the role {role}"), &json!({ "role": role }))
            }
            Self::Grant { role, access, keys, .. } => {
                let keys = keys.keys()?;
                let target = format!("{}/permissions?{}", role_path(&role), keys_query(&keys));
                client.send_once(Method::PUT, &target, Some(json!({ "access": access }))).await?;
                let verb = if access == "readwrite" { "read and write" } else { &access };
                let line = format!("the role {role} may {verb} {}", describe_keys(&keys));
                client.print_done(&line, &json!({ "role": role, "permission": PermissionInfo { access, keys } }))
            }
            Self::Revoke { role, keys, .. } => {
                let keys = keys.keys()?;
                let target = format!("{}/permissions?{}", role_path(&role), keys_query(&keys));
                client.send_once(Method::DELETE, &target, None).await?;
                let line = format!("revoked the permission of the role {role} for {}", describe_keys(&keys));
                client.print_done(&line, &json!({ "role": role, "permission": keys }))
            }
        }
    }
}
