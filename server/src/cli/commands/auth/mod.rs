//! `quorate user …`, `quorate role …` and `quorate auth …`: authentication and RBAC, over the `/auth` routes.

mod auth_client;
mod authentication;
mod password;
mod permission;
mod role;
mod user;

use clap::Subcommand;

use crate::cli::common::{CmdResult, Console, code};

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum RbacCmd {
    /// Enable or disable authentication, get a token, or show the current user
    #[command(subcommand, arg_required_else_help = false)]
    #[command(after_help = authentication::EXAMPLES)]
    Auth(authentication::AuthCmd),
    /// Add, list or delete users, and set their passwords and roles
    #[command(subcommand, arg_required_else_help = false, after_help = user::EXAMPLES)]
    User(user::UserCmd),
    /// Add, list or delete roles, and set their permissions
    #[command(subcommand, arg_required_else_help = false, after_help = role::EXAMPLES)]
    Role(role::RoleCmd),
}

impl RbacCmd {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult {
        match self {
            Self::Auth(command) => command.run(console).await,
            Self::User(command) => command.run(console).await,
            Self::Role(command) => command.run(console).await,
        }?;
        Ok(code::OK)
    }
}
