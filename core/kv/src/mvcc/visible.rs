//! Reads records and lease attachments, hiding those that a [range tombstone](super::range_tombstone) has deleted.

use std::ops::Bound::{Excluded, Included};
use std::ops::Range;

use bytes::Bytes;
use quorate_core::{MeteredState, StateRef, Value, probe};

use super::range_tombstone::Fragment;
use super::record::Record;
use crate::KeyRange;
use crate::rows::{ATTACHED, RECORD, RevisionCounter, after_prefix, attached_row, key_of, lease_of, row};

/// A state as a reader at some revision sees it.
pub(crate) struct Visible<'a, S: ?Sized, F: ?Sized = S> {
    state: &'a S,
    /// The same state, from which the fragments are read.
    fragments: &'a F,
    /// Range tombstones up to this revision apply; `None` if there are none.
    up_to: Option<u64>,
}

impl<'a, S: StateRef + ?Sized> Visible<'a, S> {
    pub(crate) fn now(state: &'a S) -> Self {
        Self::at(state, None)
    }

    /// The records are the current ones, but later range tombstones do not hide them.
    pub(crate) fn at(state: &'a S, revision: Option<u64>) -> Self {
        let up_to =
            RevisionCounter::read(state).filter(|counter| counter.is_sweeping).map(|_| revision.unwrap_or(u64::MAX));
        Self { state, fragments: state, up_to }
    }

    /// The same as [`now`](Self::now), for a caller that has the counter.
    pub(crate) fn with(state: &'a S, counter: RevisionCounter) -> Self {
        Self { state, fragments: state, up_to: counter.is_sweeping.then_some(u64::MAX) }
    }

    /// Meters the visited rows but not the fragments: a sweep of other keys must not change a transaction's cost.
    pub(crate) fn metered(self, meter: &'a MeteredState<'a, S>) -> Visible<'a, MeteredState<'a, S>, S> {
        Visible { state: meter, fragments: self.fragments, up_to: self.up_to }
    }
}

impl<S: StateRef + ?Sized, F: StateRef + ?Sized> Visible<'_, S, F> {
    /// The revision at which a range tombstone has deleted a record.
    pub(crate) fn deleted_at(&self, key: &[u8], record: &Record) -> Option<u64> {
        self.up_to?;
        let by_lease = (record.lease != 0).then(|| self.covering(&attached_row(record.lease, key))).flatten();
        self.covering(&row(RECORD, key)).into_iter().chain(by_lease).map(|it| it.tombstone.main).min()
    }

    pub(crate) fn is_visible(&self, key: &[u8], record: &Record) -> bool {
        self.deleted_at(key, record).is_none()
    }

    /// Calls `each` for the keys of a range in order, until it returns `false`. A single key is a point lookup.
    pub(crate) fn each_key(&self, range: &KeyRange, each: &mut dyn FnMut(Bytes, Record) -> bool) {
        let Some(key) = range.one() else {
            let rows = range.rows(RECORD);
            return self.each_record(&rows.start[..]..&rows.end, &mut |row, value| {
                Record::decode(value).is_none_or(|record| each(row.slice(1..), record))
            });
        };
        let record = self.state.get_value(&row(RECORD, key)).and_then(Record::decode);
        record.filter(|record| self.is_visible(key, record)).map(|record| each(key.clone(), record));
    }

    /// Calls `each` for the records in these rows, until it returns `false`.
    pub(crate) fn each_record(&self, rows: Range<&[u8]>, each: &mut dyn FnMut(&Bytes, Value) -> bool) {
        let has_ended_leases =
            self.up_to.is_some() && Fragment::first_in(self.fragments, &[ATTACHED][..]..&[ATTACHED + 1]).is_some();
        if !has_ended_leases {
            return self.each_row(rows, each);
        }
        probe!("sweep: a scan checks its keys against the tombstones of leases");
        self.each_row(rows, &mut |row, value| {
            let lease = Record::decode(value.clone()).map(|record| record.lease).filter(|lease| *lease != 0);
            lease.is_some_and(|lease| self.covering(&attached_row(lease, &row[1..])).is_some()) || each(row, value)
        });
    }

    /// Calls `each` for the keys that are attached to a lease, from a key on, until it returns `false`.
    pub(crate) fn each_attached(&self, lease: i64, from: &[u8], each: &mut dyn FnMut(Bytes) -> bool) {
        let end = after_prefix(&attached_row(lease, &[]));
        let mut next = Some(attached_row(lease, from));
        while let Some(from) = next.take() {
            self.each_row(&from[..]..&end, &mut |attached, _| {
                let key = key_of(attached).unwrap_or_default();
                let Some(deleted) = self.up_to.and_then(|_| self.covering(&row(RECORD, &key))) else {
                    return each(key);
                };
                next = key_of(&deleted.rows.end).map(|key| attached_row(lease, &key));
                false
            });
        }
    }

    /// Calls `each` for the uncovered rows, until it returns `false`. A fragment of the other kind may still hide them.
    pub(crate) fn each_row(&self, rows: Range<&[u8]>, each: &mut dyn FnMut(&Bytes, Value) -> bool) {
        let mut is_wanted = true;
        self.each_gap(rows, &mut |gap| {
            self.state.range_values(Included(gap.start), Excluded(gap.end), &mut |row, value| {
                is_wanted = each(row, value);
                is_wanted
            });
            is_wanted
        });
    }

    /// The number of keys in these rows of records, or of one lease's attachments.
    pub(crate) fn count(&self, rows: Range<&[u8]>) -> u64 {
        let mut count = 0;
        self.each_gap(rows.clone(), &mut |gap| {
            count += match lease_of(gap.start) {
                Some(lease) => self.count_attached(lease, record_row(gap.start)..record_row(gap.end)),
                None => self.state.count(Included(gap.start), Excluded(gap.end)),
            };
            true
        });
        if lease_of(rows.start).is_some() {
            return count;
        }
        let mut from = Bytes::from_static(&[ATTACHED]);
        while let Some(ended) = self.up_to.and_then(|_| Fragment::first_in(self.fragments, &from[..]..&[ATTACHED + 1]))
        {
            if let Some(lease) = lease_of(&ended.rows.start).filter(|_| self.is_in_effect(&ended)) {
                let first = record_row(&ended.rows.start);
                let end = record_row(&ended.rows.end);
                let both = first.max(rows.start.to_vec())..end.min(rows.end.to_vec());
                count = count.saturating_sub(self.count_attached(lease, both));
            }
            from = ended.rows.end;
        }
        count
    }

    /// How many of these records are attached to a lease and not covered by a fragment.
    fn count_attached(&self, lease: i64, records: Range<Vec<u8>>) -> u64 {
        let mut count = 0;
        self.each_gap(&records.start[..]..&records.end, &mut |gap| {
            let [first, end] = [gap.start, gap.end].map(|record| attached_row(lease, &record[1..]));
            count += self.state.count(Included(&first), Excluded(&end));
            true
        });
        count
    }

    /// Calls `each` for the parts of these rows that are between fragments, until it returns `false`. No part is empty.
    pub(crate) fn each_gap(&self, rows: Range<&[u8]>, each: &mut dyn FnMut(Range<&[u8]>) -> bool) {
        let mut passed: Option<Bytes> = None;
        loop {
            let from = passed.as_deref().unwrap_or(rows.start);
            let fragment = self.up_to.and_then(|_| Fragment::first_in(self.fragments, from..rows.end));
            let end = match &fragment {
                Some(fragment) if self.is_in_effect(fragment) => &fragment.rows.start,
                Some(later) => {
                    probe!("sweep: a read at an earlier revision sees through a tombstone");
                    rows.end.min(&later.rows.end)
                }
                None => rows.end,
            };
            if (from < end && !each(from..end)) || fragment.is_none() {
                return;
            }
            passed = fragment.map(|fragment| fragment.rows.end);
        }
    }

    fn covering(&self, row: &[u8]) -> Option<Fragment> {
        Fragment::covering(self.fragments, row).filter(|fragment| self.is_in_effect(fragment))
    }

    fn is_in_effect(&self, fragment: &Fragment) -> bool {
        Some(fragment.tombstone.main) <= self.up_to
    }
}

/// The record row of an attachment's key.
fn record_row(attached: &[u8]) -> Vec<u8> {
    row(RECORD, &key_of(&Bytes::copy_from_slice(attached)).unwrap_or_default())
}
