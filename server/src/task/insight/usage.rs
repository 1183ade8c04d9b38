//! `quorate usage`.

use std::ffi::OsString;

use clap::Args;
use serde::Deserialize;

use super::report::{consistency, fetch, rows};
use crate::task::data::item::key_text;
use crate::task::frame::{AdminError, Ask, Console, Format};
use crate::{percent, units};

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  quorate usage\n  quorate usage /registry/\n  quorate usage --timeout 2m -o json")]
pub(crate) struct Usage {
    /// Show the prefixes that go on from this one up to the next / [default: all keys]
    prefix: Option<OsString>,
    /// Show so many, those that grow most first; JSON has up to 1000
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Read the node's own state, which needs no quorum
    #[arg(long)]
    stale: bool,
    #[command(flatten)]
    ask: Ask,
}

#[derive(Deserialize)]
struct Answer {
    window_seconds: u64,
    exact: bool,
    prefixes: Vec<Share>,
    others: Option<Share>,
}

#[derive(Deserialize)]
struct Share {
    #[serde(default)]
    prefix: String,
    keys: u64,
    bytes: u64,
    history_bytes: u64,
    growth_bytes: i64,
}

impl Usage {
    pub(super) async fn run(self, console: &mut Console) -> Result<(), AdminError> {
        let prefix = percent::encode(self.prefix.as_deref().unwrap_or_default().as_encoded_bytes());
        let target = format!("/cluster/usage?prefix={prefix}&consistency={}", consistency(self.stale));
        let Some(mut answer) = fetch::<Answer>(&self.ask, &target, console).await? else { return Ok(()) };
        let rest = answer.prefixes.split_off(answer.prefixes.len().min(self.limit as usize));
        let others = rest.into_iter().chain(answer.others).reduce(Share::with);
        let name = |share: &Share| match self.ask.output {
            Format::Text if share.prefix == prefix => {
                format!("{} (keys without a further /)", key_text(&prefix)).trim().to_owned()
            }
            Format::Text => key_text(&share.prefix),
            _ => share.prefix.clone(),
        };
        let shown = answer.prefixes.iter().map(|share| self.row(name(share), share));
        let shown = Vec::from_iter(shown.chain(others.map(|others| self.row("(others)".to_owned(), &others))));
        let window = units::age(answer.window_seconds);
        let sentence = match answer.exact {
            true => format!("Growth is that of the last {window}."),
            false => {
                format!("Growth is the size of the keys that are new in the last {window}: the store has no history.")
            }
        };
        console.write(rows(&self.ask, ["PREFIX", "KEYS", "SIZE", "GROWTH", "HISTORY"], &shown, &sentence))
    }

    fn row(&self, name: String, share: &Share) -> [String; 5] {
        let bytes = |bytes: u64| if self.ask.output == Format::Raw { bytes.to_string() } else { units::bytes(bytes) };
        let sign = match share.growth_bytes {
            ..0 => "-",
            0 => "",
            1.. => "+",
        };
        let growth = format!("{sign}{}", bytes(share.growth_bytes.unsigned_abs()));
        [name, share.keys.to_string(), bytes(share.bytes), growth, bytes(share.history_bytes)]
    }
}

impl Share {
    fn with(self, more: Self) -> Self {
        Self {
            prefix: String::new(),
            keys: self.keys.saturating_add(more.keys),
            bytes: self.bytes.saturating_add(more.bytes),
            history_bytes: self.history_bytes.saturating_add(more.history_bytes),
            growth_bytes: self.growth_bytes.saturating_add(more.growth_bytes),
        }
    }
}
