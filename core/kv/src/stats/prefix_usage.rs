//! Which prefixes have how much of the store, and which grow. It takes one pass over the keys below a prefix and one over the history, and
//! bounded memory however many prefixes there are.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

use quorate_core::StateRef;

use crate::mvcc::history::{CHANGE, HistoryEntry, Previous, revision_of};
use crate::mvcc::record::Record;
use crate::mvcc::state::keeps_history;
use crate::mvcc::visible::Visible;
use crate::quota::weight;
use crate::rows::{RECORD, after_prefix, row};

/// What some keys have. Bytes are counted as for the quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PrefixUsage {
    /// How many there are.
    pub keys: u64,
    /// Of these keys and their values.
    pub bytes: u64,
    /// Of the values that were replaced or deleted, and that the history still has.
    pub history_bytes: u64,
    /// How many more `bytes` there are than at the earlier revision. Without a history only the keys that were created since count.
    pub growth_bytes: i64,
}

/// The result of [`prefixes`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UsageByPrefix {
    /// Those that grow most come first, then the largest.
    pub prefixes: Vec<(Vec<u8>, PrefixUsage)>,
    /// The sum of those for which there is no room in the list.
    pub others: Option<PrefixUsage>,
}

/// The shares of up to `prefixes_max` prefixes that go on from `prefix` up to the next `/`. Keys without another `/` count for `prefix` itself.
/// Growth is that since the revision `since`, which must not be compacted if there is a history.
pub fn prefix_usage(state: &(impl StateRef + ?Sized), prefix: &[u8], since: u64, prefixes_max: usize) -> UsageByPrefix {
    let mut tally = Tally { prefix, prefixes_max, prefixes: BTreeMap::new(), others: None };
    let (first, is_exact) = (row(RECORD, prefix), keeps_history(state));
    Visible::now(state).each_record(&first[..]..&after_prefix(&first), &mut |row, value| {
        if let Some(record) = Record::decode(value) {
            let (key, bytes) = (&row[1..], weight(&row[1..], &record.value));
            let is_new = since < if is_exact { record.at.main } else { record.create_revision };
            let growth_bytes = if is_new { bytes.cast_signed() } else { 0 };
            tally.add_in_order(key, PrefixUsage { keys: 1, bytes, history_bytes: 0, growth_bytes });
        }
        true
    });
    state.range_values(Included(&[CHANGE]), Unbounded, &mut |row, value| {
        if let Some((at, HistoryEntry { key, before: Previous::Record(old), .. })) =
            revision_of(row).zip(HistoryEntry::decode(value))
            && key.starts_with(prefix)
        {
            let history_bytes = weight(&key, &old.value);
            let was_there = old.at.main <= since && since < at.main;
            let growth_bytes = if was_there { -history_bytes.cast_signed() } else { 0 };
            tally.add(&key, PrefixUsage { history_bytes, growth_bytes, ..PrefixUsage::default() });
        }
        true
    });
    UsageByPrefix { prefixes: tally.take_first(), others: tally.others }
}

/// A prefix is in `prefixes` with all that it has, or not at all.
struct Tally<'a> {
    prefix: &'a [u8],
    prefixes_max: usize,
    prefixes: BTreeMap<Vec<u8>, PrefixUsage>,
    others: Option<PrefixUsage>,
}

impl Tally<'_> {
    /// Keys come in their order. So when a new prefix begins, the earlier ones have all their keys, and the least of them can make room.
    fn add_in_order(&mut self, key: &[u8], usage: PrefixUsage) {
        let prefix = self.prefix_of(key);
        if let Some(known) = self.prefixes.get_mut(prefix) {
            return known.add(usage);
        }
        if self.is_full() {
            // Its keys are between those of the others.
            let own = self.prefixes.remove_entry(self.prefix);
            self.prefixes = self.take_first().into_iter().chain(own).collect();
        }
        self.prefixes.insert(prefix.to_vec(), usage);
    }

    fn add(&mut self, key: &[u8], usage: PrefixUsage) {
        let prefix = self.prefix_of(key);
        if let Some(known) = self.prefixes.get_mut(prefix) {
            known.add(usage);
        } else if self.others.is_some() || self.is_full() {
            self.others.get_or_insert_default().add(usage);
        } else {
            self.prefixes.insert(prefix.to_vec(), usage);
        }
    }

    fn prefix_of<'k>(&self, key: &'k [u8]) -> &'k [u8] {
        let slash = key[self.prefix.len()..].iter().position(|byte| *byte == b'/');
        &key[..self.prefix.len() + slash.map_or(0, |at| at + 1)]
    }

    fn is_full(&self) -> bool {
        self.prefixes.len() > self.prefixes_max.saturating_mul(2)
    }

    /// Takes out those that belong in the result, and adds the rest to the others.
    fn take_first(&mut self) -> Vec<(Vec<u8>, PrefixUsage)> {
        let mut all = Vec::from_iter(std::mem::take(&mut self.prefixes));
        all.sort_by_key(|(_, usage)| Reverse((usage.growth_bytes, usage.bytes + usage.history_bytes)));
        for (_, usage) in all.drain(self.prefixes_max.min(all.len())..) {
            self.others.get_or_insert_default().add(usage);
        }
        all
    }
}

impl PrefixUsage {
    fn add(&mut self, more: Self) {
        self.keys += more.keys;
        self.bytes += more.bytes;
        self.history_bytes += more.history_bytes;
        self.growth_bytes += more.growth_bytes;
    }
}
