//! The output of `quorate repair`.

use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::path::Path;

use bytes::Bytes;
use quorate::inside::store::salvage::{LostEntry, Replayed};
use quorate_kv::Contents;
use quorate_kv::salvage::{GivenUp, Loss, RowRange};
use quorate_store::inside::util::percent;
use serde_json::{Value, json};

use crate::cli::common::{OutputFormat, Report, pluralize};

/// What a repair has written, and what is lost.
pub(super) struct RepairReport {
    pub(super) contents: Contents,
    pub(super) is_auth_enabled: bool,
    pub(super) is_wal_torn: bool,
    pub(super) replayed: Replayed,
    pub(super) given_up: GivenUp,
}

/// One line of the list.
struct LostItem {
    text: String,
    json: Value,
}

impl RepairReport {
    pub(super) fn is_complete(&self) -> bool {
        self.given_up.losses.is_empty() && self.replayed.lost.is_empty()
    }

    pub(super) fn render(&self, file: &Path, format: OutputFormat) -> String {
        let items = self.given_up.losses.iter().map(of_store).chain(self.replayed.lost.iter().map(of_wal));
        let mut report = Report { text: String::new(), json: Value::Null, raw: String::new() };
        match format {
            OutputFormat::Json => report.json = self.json(file, items.map(|item| item.json).collect()),
            OutputFormat::Raw => report.raw = items.map(|item| item.text).collect::<Vec<_>>().join("\n"),
            OutputFormat::Text => {
                let lost = items.map(|item| format!("lost: {}", item.text));
                let warnings = self.warnings().into_iter().map(|warning| format!("warning: {warning}"));
                report.text = lost.chain(warnings).chain([self.summary(file)]).collect::<Vec<_>>().join("\n");
            }
        }
        report.render(format)
    }

    fn json(&self, file: &Path, lost: Vec<Value>) -> Value {
        let mut json = json!({
            "file": file.to_string_lossy(),
            "complete": self.is_complete(),
            "revision": self.given_up.revision,
            "keys": self.contents.keys,
            "leases": self.contents.leases,
            "users": self.contents.users,
            "auth_enabled": self.is_auth_enabled,
            "applied_entries": self.replayed.applied,
            "warnings": self.warnings(),
        });
        json["lost"] = lost.into();
        json
    }

    fn warnings(&self) -> Vec<String> {
        let obstacle = self.replayed.obstacle.as_ref().filter(|_| !self.replayed.lost.is_empty());
        let stopped = obstacle.map(|obstacle| {
            format!(
                "{obstacle}, so the backup has the state before it. The lost entries may have changed or deleted \
                 keys, and changed users or permissions: check these before clients connect"
            )
        });
        let torn = "the last batch of the WAL is invalid. After a crash that is a write that was never acknowledged; \
                    otherwise the last writes may be lost";
        stopped.into_iter().chain(self.is_wal_torn.then(|| torn.to_owned())).collect()
    }

    fn summary(&self, file: &Path) -> String {
        let file = file.display();
        let keys = pluralize(self.contents.keys, "key");
        let leases = pluralize(self.contents.leases, "lease");
        let users = pluralize(self.contents.users, "user");
        let authentication = if self.is_auth_enabled { "enabled" } else { "disabled" };
        let verdict = match (self.is_complete(), self.is_wal_torn) {
            (true, false) => "nothing is lost",
            (true, true) => "it lacks at most that batch",
            (false, _) => "it lacks what is listed above",
        };
        format!(
            "wrote {keys}, {leases} and {users} (authentication is {authentication}) as of revision {} to {file}; \
             {verdict}\ncreate a new cluster from it with `quorate restore {file}`, in an empty data directory",
            self.given_up.revision
        )
    }
}

fn of_store(loss: &Loss) -> LostItem {
    let of_key = |kind: &str, key: &Bytes, revision: u64, text: String| LostItem {
        text,
        json: json!({ "kind": kind, "key": percent::encode(key), "revision": revision }),
    };
    match loss {
        Loss::Value { key, revision } => {
            let text = format!("the current value of key \"{}\", of revision {revision}", escaped(key));
            of_key("value", key, *revision, text)
        }
        Loss::PastValue { key, revision } => {
            let text = format!("a past value of key \"{}\", of revision {revision}", escaped(key));
            of_key("past_value", key, *revision, text)
        }
        Loss::LeasedKey { key, revision, lease } => {
            let text = format!("key \"{}\", of revision {revision}, with its lease {lease:016x}", escaped(key));
            of_key("leased_key", key, *revision, text)
        }
        Loss::Keys(range) => of_range("keys", range),
        Loss::Users(range) => of_range("users", range),
        Loss::Roles(range) => of_range("roles", range),
        Loss::Metadata(what) => {
            LostItem { text: (*what).to_owned(), json: json!({ "kind": "metadata", "what": what }) }
        }
    }
}

fn of_range(kind: &str, (start, end): &RowRange) -> LostItem {
    let mut item = LostItem { text: format!("any {kind}"), json: json!({ "kind": kind }) };
    let mut add = |bound: &Bound<Bytes>, inclusive: &str, exclusive: &str| {
        let (word, key) = match bound {
            Included(key) => (inclusive, key),
            Excluded(key) => (exclusive, key),
            Unbounded => return,
        };
        item.text += &format!(" {word} \"{}\"", escaped(key));
        item.json[word] = percent::encode(key).into();
    };
    add(start, "from", "after");
    add(end, "through", "before");
    item
}

fn of_wal(entry: &LostEntry) -> LostItem {
    match entry {
        LostEntry::Unreadable { first, last } => LostItem {
            text: match last {
                Some(last) if last == first => format!("WAL entry {first}, which is unreadable"),
                Some(last) => format!("WAL entries {first} to {last}, which are unreadable"),
                None => format!("any WAL entries from {first} on, which are unreadable"),
            },
            json: json!({ "kind": "unreadable_entries", "first": first, "last": last }),
        },
        LostEntry::NotApplied { index, command } => LostItem {
            text: format!("WAL entry {index}, which is not applied: {command}"),
            json: json!({ "kind": "entry", "index": index, "command": command }),
        },
    }
}

/// A key as in the errors about corrupt values: any byte but printable ASCII is escaped.
fn escaped(key: &[u8]) -> String {
    key.escape_ascii().to_string()
}
