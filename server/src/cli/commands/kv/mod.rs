//! The commands for keys, transactions, watches and leases: thin wrappers around the REST API.

mod conditions;
mod delete;
pub(super) mod fence;
mod get;
mod history;
pub(super) mod input;
pub(super) mod item;
pub(super) mod lease;
mod list;
mod put;
mod resume;
pub(super) mod txn;
mod watch;

use clap::Subcommand;

use crate::cli::common::{CmdResult, Console, SignalPolicy};

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum KvCmd {
    /// Print the value of a key
    Get(get::Get),
    /// Write the value of a key
    Put(put::Put),
    /// Delete a key, or all keys with a prefix
    #[command(alias = "delete")]
    Del(delete::Delete),
    /// Print keys and their values, all at one revision
    #[command(alias = "ls")]
    List(list::List),
    /// Print the changes of a key, newest first
    History(history::History),
    /// Compare, then read and write several keys atomically
    Txn(txn::Txn),
    /// Print changes as they happen, or run a command for each
    Watch(watch::Watch),
    /// Grant, show, renew or revoke leases; attached keys are deleted when a lease ends
    #[command(subcommand, arg_required_else_help = false, after_help = lease::EXAMPLES)]
    Lease(lease::LeaseCmd),
}

impl KvCmd {
    pub(super) fn on_signal(&self) -> SignalPolicy {
        match self {
            Self::Watch(_) | Self::Lease(lease::LeaseCmd::Keep(_)) => SignalPolicy::Succeed,
            _ => SignalPolicy::Fail,
        }
    }

    pub(super) async fn run(self, console: &mut Console) -> CmdResult {
        match self {
            Self::Get(command) => command.run(console).await,
            Self::Put(command) => command.run(console).await,
            Self::Del(command) => command.run(console).await,
            Self::List(command) => command.run(console).await,
            Self::History(command) => command.run(console).await,
            Self::Txn(command) => command.run(console).await,
            Self::Watch(command) => command.run(console).await,
            Self::Lease(command) => command.run(console).await,
        }
    }
}
