//! `quorate retention`: the limits of automatic compaction.

use clap::Args;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::values::{age_limit, age_limit_text, read_or_change, size_limit, size_limit_text};
use crate::cli::common::{ClientArgs, CmdResult, Console, Report, table};

pub(crate) const HISTORY: &str = "/cluster/history";

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  quorate retention
  quorate retention --age 12h --size 2GiB
  quorate retention --age none --size none")]
pub(crate) struct RetentionCmd {
    /// Compact the history that is older than this: 30m, 12h, 7d, or none
    #[arg(long, value_name = "TIME", value_parser = age_limit)]
    age: Option<u64>,
    /// Compact the oldest history when all of it is larger than this: 512MiB, 2GiB, or none
    #[arg(long, value_name = "SIZE", value_parser = size_limit)]
    size: Option<u64>,
    #[command(flatten)]
    args: ClientArgs,
}

/// The response of [`HISTORY`].
#[derive(Deserialize, Serialize)]
pub(crate) struct HistoryRange {
    pub(crate) revision: u64,
    /// The oldest readable revision; `None` if the store keeps no history yet.
    pub(super) begins: Option<u64>,
    keep_seconds: u64,
    keep_bytes: u64,
}

impl RetentionCmd {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult<()> {
        let fields = [("keep_seconds", self.age), ("keep_bytes", self.size)];
        let history: HistoryRange = read_or_change(&self.args, HISTORY, &fields).await?;
        let rows = [
            ["Age limit".to_owned(), age_limit_text(history.keep_seconds)],
            ["Size limit".to_owned(), size_limit_text(history.keep_bytes)],
            ["History".to_owned(), history.revisions()],
        ];
        let raw = format!("{}\t{}", history.keep_seconds, history.keep_bytes);
        console.write(Report { text: table(&[], &rows), json: json!(history), raw }.render(self.args.output))
    }
}

impl HistoryRange {
    pub(crate) fn revisions(&self) -> String {
        match self.begins {
            Some(begins) => format!("revisions {begins} to {}", self.revision),
            None => format!("only the current revision, {}", self.revision),
        }
    }
}
