//! Which revision has made a key what it is.

use quorate_core::StateRef;

use crate::history::{Before, Change, change_row, current, tombstone};
use crate::record::Place;

/// The latest change of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LastChange {
    /// The revision that made it.
    pub revision: u64,
    /// Whether it deleted the key.
    pub deletes: bool,
}

/// `None` if the key is not there, and the history does not have its deletion.
pub fn last_change(state: &(impl StateRef + ?Sized), key: &[u8]) -> Option<LastChange> {
    let put = current(state, key).map(|record| LastChange { revision: record.at.revision, deletes: false });
    put.or_else(|| tombstone(state, key).map(|tombstone| LastChange { revision: tombstone.at.revision, deletes: true }))
}

/// The lease whose end may be what made a revision: that of the key which it deleted first. `None` if the history does not have the revision.
pub fn lease_deleted_at(state: &(impl StateRef + ?Sized), revision: u64) -> Option<i64> {
    match Change::decode(state.get_value(&change_row(Place { revision, sub: 0 }))?)? {
        Change { deletes: true, before: Before::Record(record), .. } if record.lease != 0 => Some(record.lease),
        _ => None,
    }
}
