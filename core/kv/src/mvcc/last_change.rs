//! Which revision has made a key what it is.

use quorate_core::StateRef;

use super::history::{HistoryEntry, Previous, latest};
use super::visible::Visible;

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
    let (revision, deletes) = match latest(state, key) {
        Previous::Record(record) => {
            Visible::now(state).deleted_at(key, &record).map_or((record.at.main, false), |deleted| (deleted, true))
        }
        Previous::Deleted(tombstone) => (tombstone.at.main, true),
        Previous::Nothing => return None,
    };
    Some(LastChange { revision, deletes })
}

/// The lease whose end may be what made a revision: that of the key which it deleted first. `None` if the history does not have the revision.
pub fn lease_deleted_at(state: &(impl StateRef + ?Sized), revision: u64) -> Option<i64> {
    match HistoryEntry::first_of(state, revision)? {
        HistoryEntry { deletes: true, before: Previous::Record(record), .. } if record.lease != 0 => Some(record.lease),
        _ => None,
    }
}
