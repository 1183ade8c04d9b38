//! The troubleshooting commands, over the diagnostics routes under `/cluster`.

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
    /// Show the latest slow requests of all nodes, and where they spent their time
    Slow(slow::Slow),
    /// Show the busiest clients
    Clients(clients::Clients),
    /// Show the size and growth of key prefixes
    Usage(usage::UsageCmd),
    /// Show which client last changed a key
    Who(who::Who),
    /// Show or change the log level of a running node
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
