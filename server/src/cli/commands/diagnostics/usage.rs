//! `quorate usage`: storage use by key prefix.

use std::ffi::OsString;

use clap::Args;
use quorate_store::inside::responses::{UsageResponse, UsageRow};
use quorate_store::inside::util::{percent, units};

use super::report::{bytes, fetch, rows};
use crate::cli::commands::kv::input::consistency;
use crate::cli::commands::kv::item::key_text;
use crate::cli::common::{ClientArgs, CmdResult, Console, OutputFormat};

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  quorate usage\n  quorate usage /registry/\n  quorate usage --timeout 2m -o json")]
pub(crate) struct UsageCmd {
    /// Group the keys under this prefix up to the next / [default: all keys]
    prefix: Option<OsString>,
    /// Maximum number of prefixes, fastest growing first; JSON output has up to 1000
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Read the node's local state, which needs no quorum
    #[arg(long)]
    stale: bool,
    #[command(flatten)]
    args: ClientArgs,
}

impl UsageCmd {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult<()> {
        let prefix = percent::encode(self.prefix.as_deref().unwrap_or_default().as_encoded_bytes());
        let target = format!("/cluster/usage?prefix={prefix}&consistency={}", consistency(self.stale));
        let Some(mut response) = fetch::<UsageResponse>(&self.args, &target, console).await? else { return Ok(()) };
        let rest = response.prefixes.split_off(response.prefixes.len().min(self.limit as usize));
        let others = rest.into_iter().chain(response.others).reduce(merge);
        let name = |usage: &UsageRow| match (self.args.output, usage.prefix.as_deref().unwrap_or_default()) {
            (OutputFormat::Text, own) if own == prefix => {
                format!("{} (keys without a further /)", key_text(&prefix)).trim().to_owned()
            }
            (OutputFormat::Text, own) => key_text(own),
            (_, own) => own.to_owned(),
        };
        let shown = response.prefixes.iter().map(|usage| self.row(name(usage), usage));
        let shown = Vec::from_iter(shown.chain(others.map(|others| self.row("(others)".to_owned(), &others))));
        let window = units::age(response.window_seconds);
        let sentence = if response.exact {
            format!("Growth is that of the last {window}.")
        } else {
            format!("Growth is the size of the keys that are new in the last {window}: the store has no history.")
        };
        console.write(rows(&self.args, ["PREFIX", "KEYS", "SIZE", "GROWTH", "HISTORY"], &shown, &sentence))
    }

    fn row(&self, name: String, usage: &UsageRow) -> [String; 5] {
        let bytes = |count| bytes(&self.args, count);
        let sign = match usage.growth_bytes {
            ..0 => "-",
            0 => "",
            1.. => "+",
        };
        let growth = format!("{sign}{}", bytes(usage.growth_bytes.unsigned_abs()));
        [name, usage.keys.to_string(), bytes(usage.bytes), growth, bytes(usage.history_bytes)]
    }
}

fn merge(row: UsageRow, more: UsageRow) -> UsageRow {
    UsageRow {
        prefix: None,
        keys: row.keys.saturating_add(more.keys),
        bytes: row.bytes.saturating_add(more.bytes),
        history_bytes: row.history_bytes.saturating_add(more.history_bytes),
        growth_bytes: row.growth_bytes.saturating_add(more.growth_bytes),
    }
}
