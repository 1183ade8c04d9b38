//! `quorate list`: lists keys page by page. Any node can serve the next page.

use clap::{Args, value_parser};
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::input::{self, ReadArgs};
use super::item::{self, KvItem};
use crate::cli::common::{ClientArgs, ClusterClient, CmdResult, Console, OutputFormat, code, table};
use crate::client::RestRequest;
use crate::escape::{json_line, one_line, without_final_newline};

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
    /// Group keys that are equal up to the next / into one line
    #[arg(long)]
    folders: bool,
    /// Maximum number of lines
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    limit: Option<u64>,
    #[command(flatten)]
    read: ReadArgs,
    #[command(flatten)]
    args: ClientArgs,
}

#[derive(Deserialize)]
struct KeysPage {
    items: Vec<Box<RawValue>>,
    #[serde(default)]
    prefixes: Vec<String>,
    next: Option<String>,
}

/// A key or a folder.
struct ListEntry {
    key: Vec<u8>,
    json: String,
    item: Option<KvItem>,
}

impl List {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult {
        let mut cluster = self.args.cluster();
        let mut left = self.limit.unwrap_or(u64::MAX);
        let mut after = None;
        // Pinning a revision may have to start the history, which needs a quorum.
        let mut pin = if self.read.revision.is_some() || self.read.stale { "" } else { "&revision=now" };
        loop {
            let page: KeysPage = cluster.fetch(&RestRequest::get(self.target(left, after.as_deref()) + pin)).await?;
            let entries = entries(&cluster, &page)?;
            self.print(&entries, after.is_none(), console)?;
            left = left.saturating_sub(entries.len() as u64);
            after = page.next;
            pin = "";
            if after.is_none() || left == 0 || console.is_closed() {
                return Ok(code::OK);
            }
        }
    }

    fn target(&self, left: u64, after: Option<&str>) -> String {
        let prefix = self.prefix.as_deref().unwrap_or_default();
        let limit = left.min(PAGE_ITEMS);
        let folders = if self.folders { "&delimiter=/" } else { "" };
        let after = after.map(|after| format!("&after={after}")).unwrap_or_default();
        format!("/kv?prefix={prefix}&limit={limit}&keys_only={}&{}{folders}{after}", self.keys_only, self.read.query())
    }

    fn print(&self, entries: &[ListEntry], is_first: bool, console: &mut Console) -> CmdResult<()> {
        let is_terminal = console.is_terminal();
        let line = |entry: &ListEntry| match (self.args.output, &entry.item) {
            (OutputFormat::Json, _) => json_line(entry.json.as_bytes()).trim_end().into(),
            (OutputFormat::Raw, Some(item)) if !self.keys_only => without_final_newline(&item.value()).to_vec(),
            // A key with a newline would pass for two keys.
            (OutputFormat::Text, _) if is_terminal || entry.key.contains(&b'\n') => one_line(&entry.key).into_bytes(),
            (OutputFormat::Text | OutputFormat::Raw, _) => entry.key.clone(),
        };
        if self.args.output != OutputFormat::Text || self.keys_only {
            return console
                .write(entries.iter().flat_map(|entry| [line(entry), b"\n".into()]).collect::<Vec<_>>().concat());
        }
        let row = |entry: &ListEntry| {
            let rest = entry.item.iter().flat_map(|item| [item.mod_revision.to_string(), item.cell()]);
            std::iter::once(one_line(&entry.key)).chain(rest).collect::<Vec<_>>()
        };
        let head: &[&str] = if is_first && !entries.is_empty() { &["KEY", "REVISION", "VALUE"] } else { &[] };
        console.write(table(head, &entries.iter().map(row).collect::<Vec<_>>()))
    }
}

/// Merges keys and folders in key order.
fn entries(cluster: &ClusterClient, page: &KeysPage) -> CmdResult<Vec<ListEntry>> {
    let folder =
        |key: &String| ListEntry { key: item::key_bytes(key), json: json!({ "prefix": key }).to_string(), item: None };
    let mut entries: Vec<_> = page.prefixes.iter().map(folder).collect();
    for json in &page.items {
        let item: KvItem = cluster.parse(json.get().as_bytes())?;
        entries.push(ListEntry { key: item::key_bytes(&item.key), json: json.get().to_owned(), item: Some(item) });
    }
    entries.sort_by(|a, b| a.key.cmp(&b.key));
    Ok(entries)
}
