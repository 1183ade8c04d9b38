//! `quorate list`. It holds one page at a time, and any node can give the next one.

use clap::{Args, value_parser};
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::input::{self, When};
use super::item::{self, Item};
use crate::task::frame::{AdminError, Ask, Cluster, Console, Ended, Format, code, table};

const PAGE_ITEMS: u64 = 1000;

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  quorate list
  quorate list users/ --keys-only
  quorate list --folders
  quorate list users/ -o json | jq .value.email

Exit codes:
  24  the history no longer has the revision")]
pub(crate) struct List {
    /// Only keys that begin with this
    #[arg(value_parser = input::prefix())]
    prefix: Option<String>,
    /// Print no values
    #[arg(long)]
    keys_only: bool,
    /// Print one line in place of all keys that are the same up to the next /
    #[arg(long)]
    folders: bool,
    /// Print at most so many lines
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    limit: Option<u64>,
    #[command(flatten)]
    when: When,
    #[command(flatten)]
    ask: Ask,
}

#[derive(Deserialize)]
struct Page {
    items: Vec<Box<RawValue>>,
    #[serde(default)]
    prefixes: Vec<String>,
    next: Option<String>,
}

/// A key or a folder.
struct Entry {
    key: Vec<u8>,
    json: String,
    item: Option<Item>,
}

impl List {
    pub(super) async fn run(self, console: &mut Console) -> Ended {
        let (mut cluster, mut left, mut after) = (self.ask.cluster(), self.limit.unwrap_or(u64::MAX), None);
        // A store may have no history yet, and it takes a quorum to begin one.
        let mut pin = if self.when.revision.is_some() || self.when.stale { "" } else { "&revision=now" };
        loop {
            let page: Page = {
                let answer = cluster.get(&(self.target(left, after.as_deref()) + pin)).await?;
                cluster.parse(&answer.body)?
            };
            let entries = entries(&cluster, &page)?;
            self.print(&entries, after.is_none(), console)?;
            left = left.saturating_sub(entries.len() as u64);
            (after, pin) = (page.next, "");
            if after.is_none() || left == 0 || console.is_closed() {
                return Ok(code::OK);
            }
        }
    }

    fn target(&self, left: u64, after: Option<&str>) -> String {
        let (prefix, limit) = (self.prefix.as_deref().unwrap_or_default(), left.min(PAGE_ITEMS));
        let folders = if self.folders { "&delimiter=/" } else { "" };
        let after = after.map(|after| format!("&after={after}")).unwrap_or_default();
        format!("/kv?prefix={prefix}&limit={limit}&keys_only={}&{}{folders}{after}", self.keys_only, self.when.query())
    }

    fn print(&self, entries: &[Entry], is_first: bool, console: &mut Console) -> Result<(), AdminError> {
        let line = |entry: &Entry| match (self.ask.output, &entry.item) {
            (Format::Json, _) => entry.json.replace(['\n', '\r'], " ").into_bytes(),
            (Format::Raw, Some(item)) if !self.keys_only => item.value(),
            (Format::Raw, _) => entry.key.clone(),
            (Format::Text, _) => item::one_line(&entry.key).into_bytes(),
        };
        if self.ask.output != Format::Text || self.keys_only {
            return console
                .write(entries.iter().flat_map(|entry| [line(entry), b"\n".into()]).collect::<Vec<_>>().concat());
        }
        let row = |entry: &Entry| {
            let rest = entry.item.iter().flat_map(|item| [item.mod_revision.to_string(), item.cell()]);
            std::iter::once(item::one_line(&entry.key)).chain(rest).collect::<Vec<_>>()
        };
        let head: &[&str] = if is_first && !entries.is_empty() { &["KEY", "REVISION", "VALUE"] } else { &[] };
        console.write(table(head, &entries.iter().map(row).collect::<Vec<_>>()))
    }
}

/// Keys and folders in one order.
fn entries(cluster: &Cluster, page: &Page) -> Result<Vec<Entry>, AdminError> {
    let folder =
        |key: &String| Entry { key: item::key_bytes(key), json: json!({ "prefix": key }).to_string(), item: None };
    let mut entries: Vec<_> = page.prefixes.iter().map(folder).collect();
    for json in &page.items {
        let item: Item = cluster.parse(json.get().as_bytes())?;
        entries.push(Entry { key: item::key_bytes(&item.key), json: json.get().to_owned(), item: Some(item) });
    }
    entries.sort_by(|a, b| a.key.cmp(&b.key));
    Ok(entries)
}
