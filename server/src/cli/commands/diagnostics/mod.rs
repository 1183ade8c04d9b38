//! The commands that look for the cause of a trouble.

mod clients;
mod log_level;
mod report;
mod slow;
mod usage;
mod who;

use clap::Subcommand;

use crate::cli::common::{CmdResult, Console, code};

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum DiagnosticsCmd {
    /// Show the latest slow requests of all nodes, and what they waited for
    Slow(slow::Slow),
    /// Show which clients send the most
    Clients(clients::Clients),
    /// Show which prefixes are large, and which grow
    Usage(usage::Usage),
    /// Show which client has changed a key last
    Who(who::Who),
    /// Show or change the level of a running node's log
    LogLevel(log_level::LogLevelCmd),
}

impl DiagnosticsCmd {
    pub(crate) async fn run(self, console: &mut Console) -> CmdResult {
        match self {
            Self::Slow(command) => command.run(console).await,
            Self::Clients(command) => command.run(console).await,
            Self::Usage(command) => command.run(console).await,
            Self::Who(command) => command.run(console).await,
            Self::LogLevel(command) => command.run(console).await,
        }?;
        Ok(code::OK)
    }
}
