//! Size and growth by key prefix. It takes one scan of the keys under a prefix and one of the history, with bounded
//! memory for any number of prefixes.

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

/// The usage of a prefix. Bytes are counted as for the quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PrefixUsage {
    /// The number of keys.
    pub keys: u64,
    /// The size of the keys and their values.
    pub bytes: u64,
    /// The size of the replaced or deleted values that are still in the history.
    pub history_bytes: u64,
    /// The growth of `bytes` since the earlier revision. Without a history, only keys created since then count.
    pub growth_bytes: i64,
}

/// The result of [`prefix_usage()`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UsageByPrefix {
    /// The prefixes, sorted by growth and then by size, both descending.
    pub prefixes: Vec<(Vec<u8>, PrefixUsage)>,
    /// The sum of the prefixes that do not fit into the list.
    pub others: Option<PrefixUsage>,
}

/// The usage of up to `prefixes_max` prefixes that extend `prefix` to the next `/`. Keys without another `/` count for
/// `prefix` itself. Growth is measured from the revision `since`, which must not be compacted if there is a history.
pub fn prefix_usage(state: &(impl StateRef + ?Sized), prefix: &[u8], since: u64, prefixes_max: usize) -> UsageByPrefix {
    let mut tally = Tally { prefix, prefixes_max, prefixes: BTreeMap::new(), others: None };
    let first = row(RECORD, prefix);
    let is_exact = keeps_history(state);
    Visible::now(state).each_record(&first[..]..&after_prefix(&first), &mut |row, value| {
        if let Some(record) = Record::decode(value) {
            let key = &row[1..];
            let bytes = weight(&row[1..], &record.value);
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

/// A prefix is in `prefixes` with its complete usage, or not at all.
struct Tally<'a> {
    prefix: &'a [u8],
    prefixes_max: usize,
    prefixes: BTreeMap<Vec<u8>, PrefixUsage>,
    others: Option<PrefixUsage>,
}

impl Tally<'_> {
    /// Keys arrive in order: when a new prefix starts, the earlier ones are complete and the smallest can be evicted.
    fn add_in_order(&mut self, key: &[u8], usage: PrefixUsage) {
        let prefix = self.prefix_of(key);
        if let Some(known) = self.prefixes.get_mut(prefix) {
            return known.add(usage);
        }
        if self.is_full() {
            // The keys of `prefix` itself are interleaved with the others, so it is never complete.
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

    /// Removes and returns the top prefixes, and adds the rest to `others`.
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
