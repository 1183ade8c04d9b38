//! The commands for the limits, space and integrity of the store. Without arguments, each only shows the current state.

mod alarm;
mod compact;
mod defrag;
mod quota;
pub(super) mod retention;
mod scrub;
mod values;

use clap::Subcommand;

use crate::cli::common::{CmdResult, Console, code};

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum MaintenanceCmd {
    /// Show or change the storage quota and the transaction limits
    Quota(quota::Quota),
    /// Show or change how much history automatic compaction keeps
    Retention(retention::RetentionCmd),
    /// Show which revisions can be read, or discard the history before a revision
    Compact(compact::Compact),
    /// Show the unused disk space of the members, or return it to the file system
    Defrag(defrag::Defrag),
    /// Show the progress of the scrubber, or verify and repair the data of all members now
    Scrub(scrub::Scrub),
    /// Show or disarm the alarms NOSPACE and CORRUPT
    Alarm(Box<alarm::AlarmCmd>),
}

impl MaintenanceCmd {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult {
        match self {
            Self::Quota(command) => command.run(console).await,
            Self::Retention(command) => command.run(console).await,
            Self::Compact(command) => command.run(console).await,
            Self::Defrag(command) => command.run(console).await,
            Self::Scrub(command) => command.run(console).await,
            Self::Alarm(command) => command.run(console).await,
        }?;
        Ok(code::OK)
    }
}
