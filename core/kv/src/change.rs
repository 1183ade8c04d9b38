//! Changing the store: every way to write goes through here, so that the history, the leases and the revision always fit.

use bytes::Bytes;

use quorate_core::{StateMut, Value};

use crate::guard::weight;
use crate::history::{self, Before, Change, TOMBSTONE};
use crate::lease;
use crate::record::{Place, Record, Tombstone, Trail};
use crate::rows::{Counter, RECORD, row};

/// The changes of one revision.
pub(crate) struct Changing<'a> {
    state: &'a mut dyn StateMut,
    /// The revision that they make, and the place of the next one.
    next: Place,
    /// See [`Counter`].
    written: u64,
    added: Option<u64>,
}

/// What a put writes.
pub(crate) struct New {
    pub(crate) value: Value,
    /// 0: none.
    pub(crate) lease: i64,
    pub(crate) is_json: bool,
}

impl<'a> Changing<'a> {
    /// Begins the revision after `current`.
    pub(crate) fn new(state: &'a mut dyn StateMut, current: Counter) -> Self {
        Self {
            state,
            next: Place { revision: current.revision + 1, sub: 0 },
            written: current.written,
            added: current.added,
        }
    }

    /// The state with the changes so far.
    pub(crate) fn state(&self) -> &dyn StateMut {
        self.state
    }

    /// The store's revision, with the changes so far.
    pub(crate) fn revision(&self) -> u64 {
        self.next.revision - u64::from(self.next.sub == 0)
    }

    /// Sets a key. Returns its record, and the one before.
    pub(crate) fn put(&mut self, key: &Bytes, new: New) -> (Record, Option<Record>) {
        let old = history::current(self.state, key);
        let tombstone = if old.is_none() { history::tombstone(self.state, key) } else { None };
        let at = self.next;
        let (create_revision, version) =
            old.as_ref().map_or((at.revision, 1), |old| (old.create_revision, old.version + 1));
        let trail = match (&old, &tombstone) {
            (Some(old), _) => old.trail.next(old.at),
            (None, Some(tombstone)) => tombstone.trail.next(tombstone.at),
            (None, None) => Trail::FIRST,
        };
        let New { value, lease, is_json } = new;
        self.added = self.added.map(|added| added + weight(key, &value));
        let record = Record { create_revision, at, version, lease, is_json, trail, value };
        if tombstone.is_some() {
            self.state.delete(&row(TOMBSTONE, key));
        }
        self.state.put_value(row(RECORD, key).into(), record.encode());
        lease::moves(self.state, key, old.as_ref().map_or(0, |old| old.lease), lease);
        let before = match (&old, tombstone) {
            (Some(old), _) => Before::Record(old.clone()),
            (None, Some(tombstone)) => Before::Deleted(tombstone),
            (None, None) => Before::Nothing,
        };
        self.note(Change { key: key.clone(), deletes: false, before });
        (record, old)
    }

    /// Removes a key, and returns what it was.
    pub(crate) fn delete(&mut self, key: &Bytes) -> Option<Record> {
        let old = history::current(self.state, key)?;
        let tombstone = Tombstone { at: self.next, trail: old.trail.next(old.at) };
        self.state.delete(&row(RECORD, key));
        self.state.put(row(TOMBSTONE, key).into(), tombstone.encode());
        lease::moves(self.state, key, old.lease, 0);
        self.note(Change { key: key.clone(), deletes: true, before: Before::Record(old.clone()) });
        Some(old)
    }

    fn note(&mut self, change: Change) {
        let (row, change) = (history::change_row(self.next), change.encode());
        self.written += (row.len() + change.len()) as u64;
        Counter { revision: self.next.revision, written: self.written, added: self.added }.write(self.state);
        self.state.put_value(row.to_vec().into(), change);
        self.next.sub += 1;
    }
}
