//! What a revert would change and what it has skipped: the totals, and the first keys of each kind.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_store::inside::util::percent;
use serde_json::{Map, Value, json};

use super::change::{Action, Change, SkipReason};
use crate::cli::common::{Report, pluralize};
use crate::escape::one_line;

const ACTIONS: [Action; 3] = [Action::Create, Action::Update, Action::Delete];
const REASONS: [SkipReason; 5] =
    [SkipReason::Conflict, SkipReason::LeaseEnded, SkipReason::Leased, SkipReason::TooLarge, SkipReason::Forbidden];

pub(super) struct RevertReport {
    to_revision: u64,
    /// The revision at which the comparison began.
    from_revision: u64,
    listed_max: usize,
    planned: BTreeMap<Action, KeyTally>,
    skipped: BTreeMap<SkipReason, KeyTally>,
    pub(super) reverted: u64,
}

#[derive(Default)]
struct KeyTally {
    count: u64,
    first_keys: Vec<Bytes>,
}

impl RevertReport {
    pub(super) fn new(to_revision: u64, from_revision: u64, listed_max: usize) -> Self {
        let planned = ACTIONS.into_iter().map(|action| (action, KeyTally::default())).collect();
        let skipped = REASONS.into_iter().map(|reason| (reason, KeyTally::default())).collect();
        Self { to_revision, from_revision, listed_max, planned, skipped, reverted: 0 }
    }

    pub(super) fn add_planned(&mut self, change: &Change) {
        self.planned.entry(change.action()).or_default().add(&change.key, self.listed_max);
    }

    pub(super) fn add_skipped(&mut self, change: &Change, reason: SkipReason) {
        self.skipped.entry(reason).or_default().add(&change.key, self.listed_max);
    }

    pub(super) fn planned(&self) -> u64 {
        self.planned.values().map(|tally| tally.count).sum()
    }

    pub(super) fn skipped(&self) -> u64 {
        self.skipped.values().map(|tally| tally.count).sum()
    }

    /// The difference, without a final newline.
    pub(super) fn difference_text(&self) -> String {
        let mut text = String::new();
        let mut totals = Vec::new();
        for (action, tally) in &self.planned {
            text += &tally.text(&format!("to {}", action_name(*action)));
            totals.push(format!("{} to {}", tally.count, action_name(*action)));
        }
        text += &self.skipped_text();
        totals.push(format!("{} skipped", self.skipped()));
        format!("{text}from revision {} back to {}: {}", self.from_revision, self.to_revision, totals.join(", "))
    }

    pub(super) fn of_dry_run(&self) -> Report {
        let text = format!("{}\nThis was a dry run: nothing was changed.", self.difference_text());
        Report { text, json: self.json(true), raw: self.planned().to_string() }
    }

    /// The result after the writes. Its text follows [`Self::difference_text`].
    pub(super) fn of_writes(&self) -> Report {
        let text = if self.planned() == 0 {
            "nothing was changed".to_owned()
        } else {
            let reverted = pluralize(self.reverted, "key");
            format!("{}reverted {reverted}, skipped {}", self.skipped_text(), self.skipped())
        };
        Report { text, json: self.json(false), raw: self.reverted.to_string() }
    }

    fn skipped_text(&self) -> String {
        self.skipped.iter().map(|(reason, tally)| tally.text(&format!("skipped ({})", reason_text(*reason)))).collect()
    }

    fn json(&self, is_dry_run: bool) -> Value {
        let planned = self.planned.iter().map(|(action, tally)| (action_name(*action).to_owned(), tally.json()));
        let skipped = self.skipped.iter().map(|(reason, tally)| (reason_name(*reason).to_owned(), tally.json()));
        json!({
            "from_revision": self.from_revision,
            "to_revision": self.to_revision,
            "dry_run": is_dry_run,
            "planned": Map::from_iter(planned),
            "reverted": self.reverted,
            "skipped": Map::from_iter(skipped),
        })
    }
}

impl KeyTally {
    fn add(&mut self, key: &[u8], listed_max: usize) {
        self.count += 1;
        if self.first_keys.len() < listed_max {
            // A copy, because a slice would keep its whole page or chunk in memory.
            self.first_keys.push(Bytes::copy_from_slice(key));
        }
    }

    /// A heading and a line for each key; nothing if there are no keys.
    fn text(&self, heading: &str) -> String {
        if self.count == 0 {
            return String::new();
        }
        let mut text = format!("{} {heading}:\n", pluralize(self.count, "key"));
        for key in &self.first_keys {
            text += &format!("  {}\n", one_line(key));
        }
        let unlisted = self.count - self.first_keys.len() as u64;
        if unlisted > 0 {
            text += &format!("  … and {unlisted} more\n");
        }
        text
    }

    fn json(&self) -> Value {
        let keys: Vec<_> = self.first_keys.iter().map(|key| percent::encode(key)).collect();
        json!({ "count": self.count, "keys": keys })
    }
}

fn action_name(action: Action) -> &'static str {
    match action {
        Action::Create => "create",
        Action::Update => "update",
        Action::Delete => "delete",
    }
}

fn reason_name(reason: SkipReason) -> &'static str {
    match reason {
        SkipReason::Conflict => "conflict",
        SkipReason::LeaseEnded => "lease_ended",
        SkipReason::Leased => "leased",
        SkipReason::TooLarge => "too_large",
        SkipReason::Forbidden => "forbidden",
    }
}

fn reason_text(reason: SkipReason) -> &'static str {
    match reason {
        SkipReason::Conflict => "changed by another client meanwhile",
        SkipReason::LeaseEnded => "the lease has ended",
        SkipReason::Leased => "may be a lock that was acquired or released since; see --override-leases",
        SkipReason::TooLarge => "too large for a request",
        SkipReason::Forbidden => "permission denied",
    }
}
