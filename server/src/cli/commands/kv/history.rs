//! `quorate history`: the MVCC history of one key.

use clap::{Args, value_parser};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::input;
use super::item::{self, KvItem};
use crate::cli::common::{ClientArgs, CmdResult, Console, OutputFormat, bail, code, table};
use crate::client::RestRequest;

const PAGE_CHANGES: u64 = 100;

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  quorate history config/mode
  quorate history config/mode --limit 2 -o json

Exit codes:
  20  the key does not exist, and the history has no change of it")]
pub(crate) struct History {
    /// The key
    #[arg(value_parser = input::key())]
    key: String,
    /// Maximum number of changes
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    limit: Option<u64>,
    #[command(flatten)]
    args: ClientArgs,
}

#[derive(Deserialize)]
struct HistoryPage {
    begins: u64,
    changes: Vec<Box<RawValue>>,
    next: Option<u64>,
}

impl History {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult {
        let mut cluster = self.args.cluster();
        let mut left = self.limit.unwrap_or(u64::MAX);
        let mut before = String::new();
        loop {
            let target = format!("/history/{}?limit={}{before}", self.key, left.min(PAGE_CHANGES));
            let page: HistoryPage = cluster.fetch(&RestRequest::get(target)).await?;
            if before.is_empty() && page.changes.is_empty() && page.next.is_none() {
                let key = item::key_text(&self.key);
                bail!(code::NOT_FOUND, "there is no change of {key} since revision {}", page.begins);
            }
            let mut rows = Vec::new();
            for json in &page.changes {
                let change: KvItem = cluster.parse(json.get().as_bytes())?;
                match self.args.output {
                    OutputFormat::Text => {
                        rows.push([change.mod_revision.to_string(), change.kind.clone(), change.cell()])
                    }
                    OutputFormat::Json => console.json(json.get())?,
                    OutputFormat::Raw => console.value_line(&change.value())?,
                }
            }
            let has_head = before.is_empty() && self.args.output == OutputFormat::Text;
            console.write(table(if has_head { &["REVISION", "CHANGE", "VALUE"] } else { &[] }, &rows))?;
            left = left.saturating_sub(page.changes.len() as u64);
            let Some(next) = page.next.filter(|_| left > 0 && !console.is_closed()) else { return Ok(code::OK) };
            before = format!("&before={next}");
        }
    }
}
