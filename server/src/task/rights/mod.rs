//! `quorate user …`, `quorate role …` and `quorate auth …`: who may do what. Each is thin over the routes under `/auth`.

mod auth;
mod password;
mod permission;
mod role;
mod session;
mod user;

use clap::Subcommand;

use super::frame::{Console, Ended, code};

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum RightsTask {
    /// Turn logins on or off, log in, or see who you are
    #[command(subcommand, disable_help_subcommand = true, arg_required_else_help = false, after_help = auth::EXAMPLES)]
    Auth(auth::AuthTask),
    /// Add, list or delete users, and set their passwords and roles
    #[command(subcommand, disable_help_subcommand = true, arg_required_else_help = false, after_help = user::EXAMPLES)]
    User(user::UserTask),
    /// Add, list or delete roles, and set which keys they may read and write
    #[command(subcommand, disable_help_subcommand = true, arg_required_else_help = false, after_help = role::EXAMPLES)]
    Role(role::RoleTask),
}

impl RightsTask {
    pub(super) async fn run(self, console: &mut Console) -> Ended {
        match self {
            Self::Auth(task) => task.run(console).await,
            Self::User(task) => task.run(console).await,
            Self::Role(task) => task.run(console).await,
        }?;
        Ok(code::OK)
    }
}
