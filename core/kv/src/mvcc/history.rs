//! The MVCC history, an undo log: what each change replaced, in revision order.
//!
//! ```text
//! ff revision | sub      the key, and what the change replaced. Both numbers are big-endian, to order the rows
//! 'd' key                the tombstone of a deleted key
//! ```
//!
//! A key's current record has the revision of the change that wrote it, and the row of that change has the previous
//! record. An old value is found by following this chain; [skip links](super::record::SkipLinks) shorten it for keys
//! that change often. This order needs no random writes: new rows are appended, except those of a
//! [sweep](super::sweep), and compaction removes the first rows. History rows sort last in the store, because a B-tree
//! fills its pages only when it grows at its end; elsewhere they would stay half empty.

use std::ops::Bound::Included;

use bytes::{BufMut, Bytes};
use quorate_core::{StateMut, StateRef, Value, probe};

use super::record::{Record, Revision, Tombstone};
use super::visible::Visible;
use crate::quota::weight;
use crate::rows::{RECORD, RevisionCounter, reattach, row};

pub(crate) const CHANGE: u8 = 0xff;
pub(crate) const TOMBSTONE: u8 = b'd';

/// What a change replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Previous {
    /// The key did not exist, as far as the history goes back.
    Nothing,
    /// The key existed.
    Record(Record),
    /// The key had been deleted.
    Deleted(Tombstone),
    /// The key existed, and a compaction to the change's revision has dropped its record. From machine version 7 on.
    Dropped,
}

/// A row of the history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HistoryEntry {
    pub(crate) key: Bytes,
    /// Whether the change is a delete.
    pub(crate) deletes: bool,
    pub(crate) before: Previous,
}

impl HistoryEntry {
    /// The quota weight of the replaced value.
    pub(crate) fn weight(&self) -> u64 {
        if let Previous::Record(record) = &self.before { weight(&self.key, &record.value) } else { 0 }
    }

    /// Appends the entry and writes the counter. The order of all writes is part of the replicas' digest.
    pub(crate) fn write(&self, state: &mut dyn StateMut, counter: &mut RevisionCounter, at: Revision) {
        let row = change_row(at);
        let change = self.encode();
        counter.written += (row.len() + change.len()) as u64;
        counter.revision = counter.revision.max(at.main);
        counter.write(state);
        state.put_value(row.to_vec().into(), change);
    }

    /// The first stored entry of a revision.
    pub(crate) fn first_of(state: &(impl StateRef + ?Sized), revision: u64) -> Option<Self> {
        let [first, last] = [0, u32::MAX].map(|sub| change_row(Revision { main: revision, sub }));
        let mut found = None;
        state.range_values(Included(&first), Included(&last), &mut |_, row| {
            found = Self::decode(row);
            false
        });
        found
    }

    /// The row shares the value that was replaced.
    pub(crate) fn encode(&self) -> Value {
        let (kind, before_len, value) = match &self.before {
            Previous::Nothing => (0, 0, &Value::default()),
            Previous::Dropped => (if self.deletes { 5 } else { 4 }, 0, &Value::default()),
            Previous::Deleted(tombstone) => (1, tombstone.encoded_len(), &Value::default()),
            Previous::Record(record) => (if self.deletes { 3 } else { 2 }, record.header_len(), &record.value),
        };
        value.prefixed_with(5 + self.key.len() + before_len, |bytes| {
            bytes.put_u8(kind);
            bytes.put_u32_le(self.key.len() as u32);
            bytes.put_slice(&self.key);
            match &self.before {
                Previous::Nothing | Previous::Dropped => {}
                Previous::Deleted(tombstone) => tombstone.append_to(bytes),
                Previous::Record(record) => record.append_header(bytes),
            }
        })
    }

    pub(crate) fn decode(mut bytes: Value) -> Option<Self> {
        let [kind] = bytes.take()?;
        let key_len = u32::from_le_bytes(bytes.take()?) as usize;
        let key = bytes.split_to(key_len)?;
        let before = match kind {
            0 => Previous::Nothing,
            1 => Previous::Deleted(Tombstone::decode(bytes)?),
            2 | 3 => Previous::Record(Record::decode(bytes)?),
            4 | 5 => Previous::Dropped,
            _ => return None,
        };
        Some(Self { key, deletes: matches!(kind, 3 | 5), before })
    }
}

pub(crate) fn change_row(at: Revision) -> [u8; 13] {
    let mut row = [CHANGE; 13];
    row[1..9].copy_from_slice(&at.main.to_be_bytes());
    row[9..].copy_from_slice(&at.sub.to_be_bytes());
    row
}

pub(crate) fn revision_of(row: &[u8]) -> Option<Revision> {
    let (main, sub) = row.get(1..)?.split_first_chunk()?;
    Some(Revision { main: u64::from_be_bytes(*main), sub: u32::from_be_bytes(sub.try_into().ok()?) })
}

/// Replaces a record by a tombstone, and adds that change to the history.
pub(crate) fn write_delete(
    state: &mut dyn StateMut,
    counter: &mut RevisionCounter,
    at: Revision,
    key: &Bytes,
    old: Record,
) {
    state.delete(&row(RECORD, key));
    state.put(row(TOMBSTONE, key).into(), Tombstone { at, links: old.links.next(old.at) }.encode());
    reattach(state, key, old.lease, 0);
    HistoryEntry { key: key.clone(), deletes: true, before: Previous::Record(old) }.write(state, counter, at);
}

/// The current record of a key.
pub(crate) fn current(state: &(impl StateRef + ?Sized), key: &[u8]) -> Option<Record> {
    stored_record(state, key).filter(|record| Visible::now(state).is_visible(key, record))
}

/// The record of a key at a readable revision.
pub(crate) fn record_at(state: &(impl StateRef + ?Sized), key: &[u8], revision: u64) -> Option<Record> {
    let record = record_as_of(state, revision, latest(state, key));
    record.filter(|record| Visible::at(state, Some(revision)).is_visible(key, record))
}

/// The stored record of a key, even if a range tombstone covers it.
pub(crate) fn stored_record(state: &(impl StateRef + ?Sized), key: &[u8]) -> Option<Record> {
    Record::decode(state.get_value(&row(RECORD, key))?)
}

/// The tombstone of a deleted key.
pub(crate) fn tombstone(state: &(impl StateRef + ?Sized), key: &[u8]) -> Option<Tombstone> {
    Tombstone::decode(state.get_value(&row(TOMBSTONE, key))?)
}

/// A key's latest record or tombstone.
pub(crate) fn latest(state: &(impl StateRef + ?Sized), key: &[u8]) -> Previous {
    let deleted = || tombstone(state, key).map_or(Previous::Nothing, Previous::Deleted);
    stored_record(state, key).map_or_else(deleted, Previous::Record)
}

/// What a change replaced. Every change after a readable revision has a row.
pub(crate) fn replaced_at(state: &(impl StateRef + ?Sized), at: Revision) -> Previous {
    state.get_value(&change_row(at)).and_then(HistoryEntry::decode).map_or(Previous::Nothing, |change| change.before)
}

/// A key's record or tombstone at a readable revision, found from its latest one.
pub(crate) fn last_change(state: &(impl StateRef + ?Sized), revision: u64, now: Previous) -> Previous {
    let mut known = now;
    loop {
        let (at, links) = match &known {
            Previous::Record(record) if record.at.main > revision => (record.at, record.links),
            Previous::Deleted(tombstone) if tombstone.at.main > revision => (tombstone.at, tombstone.links),
            _ => return known,
        };
        let link = links.back_to(revision);
        probe!("history: a read follows a skip link", link.is_some());
        known = replaced_at(state, link.unwrap_or(at));
    }
}

/// A key's record at a readable revision, found from its latest record or tombstone.
pub(crate) fn record_as_of(state: &(impl StateRef + ?Sized), revision: u64, now: Previous) -> Option<Record> {
    if let Previous::Record(record) = last_change(state, revision, now) { Some(record) } else { None }
}

/// The record that a put has written, found from a later record or tombstone of its key. In a history from etcd, one
/// revision can change a key several times.
pub(crate) fn written_at(state: &(impl StateRef + ?Sized), put: Revision, later: Previous) -> Option<Record> {
    let mut known = last_change(state, put.main, later);
    loop {
        known = match known {
            Previous::Record(Record { at, .. }) | Previous::Deleted(Tombstone { at, .. }) if at > put => {
                replaced_at(state, at)
            }
            Previous::Record(record) => return Some(record),
            _ => return None,
        };
    }
}
