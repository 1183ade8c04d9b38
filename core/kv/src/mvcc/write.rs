//! MVCC writes: every change of a key, with its effects on the history, the leases and the revision.

use std::ops::Bound::{Excluded, Included};
use std::ops::Range;

use bytes::Bytes;
use quorate_core::{StateMut, Work, probe};

use super::history::{self, HistoryEntry, Previous, TOMBSTONE};
use super::range_tombstone::{Fragment, RangeTombstone};
use super::record::{Record, Revision, SkipLinks};
use super::sweep::{self, Allowance};
use super::visible::Visible;
use crate::api::PutRequest;
use crate::quota::weight;
use crate::rows::{RECORD, RevisionCounter, key_of, lease_of, reattach, row};

/// The changes of one revision.
pub(crate) struct WriteTxn<'a> {
    state: &'a mut dyn StateMut,
    /// The revision and sub-revision of the next change.
    next: Revision,
    counter: RevisionCounter,
    /// What range deletes may still remove directly. They leave the rest to range tombstones.
    allowance: Allowance,
}

impl<'a> WriteTxn<'a> {
    /// Begins the revision after `current`.
    pub(crate) fn new(state: &'a mut dyn StateMut, current: RevisionCounter) -> Self {
        Self::within(state, current, Work::UNLIMITED)
    }

    /// As [`new`](Self::new), for a revision that may delete more than a [step](sweep::step_size).
    pub(crate) fn within(state: &'a mut dyn StateMut, current: RevisionCounter, step: Work) -> Self {
        let next = Revision { main: current.revision + 1, sub: 0 };
        Self { state, next, counter: current, allowance: Allowance(step) }
    }

    /// The state with the changes so far.
    pub(crate) fn state(&self) -> &dyn StateMut {
        self.state
    }

    /// The store's revision, with the changes so far.
    pub(crate) fn revision(&self) -> u64 {
        self.counter.revision
    }

    /// How many more rows range deletes may visit.
    pub(crate) fn rows_left(&self) -> u64 {
        self.allowance.0.rows
    }

    /// Applies a validated put. Returns the key's new record and its previous one.
    pub(crate) fn put(&mut self, request: &PutRequest, is_json: bool) -> (Record, Option<Record>) {
        let key = &request.key;
        let kept = (request.ignore_value || request.ignore_lease).then(|| history::current(self.state, key)).flatten();
        let lease = kept.as_ref().filter(|_| request.ignore_lease).map_or(request.lease, |kept| kept.lease);
        let (value, is_json) = match kept.filter(|_| request.ignore_value) {
            Some(kept) => (kept.value, kept.is_json),
            None => (request.value.clone().into(), is_json),
        };
        if self.counter.is_sweeping {
            sweep::release(self.state, &mut self.counter, key, lease);
        }
        let old = history::stored_record(self.state, key);
        let tombstone = if old.is_none() { history::tombstone(self.state, key) } else { None };
        let at = self.next;
        let (create_revision, version) =
            old.as_ref().map_or((at.main, 1), |old| (old.create_revision, old.version + 1));
        let links = match (&old, &tombstone) {
            (Some(old), _) => old.links.next(old.at),
            (None, Some(tombstone)) => tombstone.links.next(tombstone.at),
            (None, None) => SkipLinks::FIRST,
        };
        self.counter.added = self.counter.added.map(|added| added + weight(key, &value));
        let record = Record { create_revision, at, version, lease, is_json, links, value };
        if tombstone.is_some() {
            self.state.delete(&row(TOMBSTONE, key));
        }
        self.state.put_value(row(RECORD, key).into(), record.encode());
        reattach(self.state, key, old.as_ref().map_or(0, |old| old.lease), lease);
        let before = match (old, tombstone) {
            (Some(old), _) => Previous::Record(old),
            (None, Some(tombstone)) => Previous::Deleted(tombstone),
            (None, None) => Previous::Nothing,
        };
        let change = HistoryEntry { key: key.clone(), deletes: false, before };
        change.write(self.state, &mut self.counter, at);
        self.next.sub += 1;
        (record, if let Previous::Record(old) = change.before { Some(old) } else { None })
    }

    /// Deletes a key, and returns the length of its value.
    pub(crate) fn delete(&mut self, key: &Bytes) -> Option<usize> {
        let visible = Visible::with(self.state, self.counter);
        let old = history::stored_record(self.state, key).filter(|old| visible.is_visible(key, old))?;
        let len = old.value.len();
        history::write_delete(self.state, &mut self.counter, self.next, key, old);
        self.next.sub += 1;
        Some(len)
    }

    /// Deletes the keys in a range of records or of a lease's attachments. Returns their number.
    pub(crate) fn delete_rows(&mut self, rows: Range<&[u8]>) -> u64 {
        let mut first_rows = Vec::new();
        let mut deleted = 0;
        Visible::with(self.state, self.counter).each_row(rows.clone(), &mut |row, _| {
            first_rows.push(row.clone());
            first_rows.len() as u64 <= self.allowance.0.rows
        });
        for row in first_rows {
            if self.allowance.is_used_up() {
                return deleted + self.add_range_tombstone(row..Bytes::copy_from_slice(rows.end));
            }
            let key = key_of(&row).unwrap_or_default();
            let len = self.delete(&key);
            deleted += u64::from(len.is_some());
            self.allowance.charge(key.len() + len.unwrap_or(0));
        }
        deleted
    }

    fn add_range_tombstone(&mut self, mut rows: Range<Bytes>) -> u64 {
        if lease_of(&rows.start).is_some() {
            // End at the last key, so that watchers of later keys need not wait.
            self.state.range_back(Included(&rows.start.clone()), Excluded(&rows.end.clone()), &mut |last, _| {
                rows.end = [&last[..], &[0]].concat().into();
                false
            });
        }
        let visible = Visible::with(self.state, self.counter);
        let at = self.next;
        let keys = visible.count(&rows.start[..]..&rows.end);
        if keys == 0 {
            return 0;
        }
        let mut fragments = Vec::new();
        let mut reserved = 0;
        visible.each_gap(&rows.start[..]..&rows.end, &mut |gap| {
            let count = self.state.count(Included(gap.start), Excluded(gap.end)) as u32;
            let rows = Bytes::copy_from_slice(gap.start)..Bytes::copy_from_slice(gap.end);
            fragments.extend((count > 0).then_some(Fragment { tombstone: at, sub: at.sub + reserved, rows }));
            reserved += count;
            true
        });
        probe!("sweep: a range delete leaves a tombstone", lease_of(&rows.start).is_none());
        probe!("sweep: the end of a lease leaves a tombstone", lease_of(&rows.start).is_some());
        probe!("sweep: a new tombstone surrounds an earlier one", fragments.len() > 1);
        for fragment in &fragments {
            fragment.write(self.state);
        }
        RangeTombstone { at, keys, rows }.write(self.state);
        self.counter.revision = at.main;
        self.counter.is_sweeping = true;
        self.counter.write(self.state);
        self.next.sub += reserved;
        keys
    }
}

/// Puts a JSON document into a store that keeps no history, before machine version 9.
pub(crate) fn put_without_history(state: &mut dyn StateMut, current: RevisionCounter, request: &PutRequest) -> Record {
    let revision = current.revision + 1;
    let old = history::current(state, &request.key);
    let (create_revision, version) = old.map_or((revision, 1), |old| (old.create_revision, old.version + 1));
    let at = Revision { main: revision, sub: 0 };
    let links = SkipLinks::short(version);
    let record =
        Record { create_revision, at, version, lease: 0, is_json: true, links, value: request.value.clone().into() };
    state.put_value(row(RECORD, &request.key).into(), record.encode());
    RevisionCounter { revision, ..RevisionCounter::default() }.write(state);
    record
}

/// Deletes a key from a store that keeps no history, before machine version 9. Returns whether it existed.
pub(crate) fn delete_without_history(state: &mut dyn StateMut, current: RevisionCounter, key: &[u8]) -> bool {
    let exists = history::current(state, key).is_some();
    if exists {
        state.delete(&row(RECORD, key));
        RevisionCounter { revision: current.revision + 1, ..RevisionCounter::default() }.write(state);
    }
    exists
}
