//! Looks up the revision that last changed a key.

use quorate_core::StateRef;

use super::history::{HistoryEntry, Previous, latest};
use super::visible::Visible;

/// The latest change of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LastChange {
    /// The revision of the change.
    pub revision: u64,
    /// Whether the change is a delete.
    pub deletes: bool,
}

/// A key's latest change; `None` if the key does not exist and the history lacks its deletion.
pub fn last_change(state: &(impl StateRef + ?Sized), key: &[u8]) -> Option<LastChange> {
    let (revision, deletes) = match latest(state, key) {
        Previous::Record(record) => {
            Visible::now(state).deleted_at(key, &record).map_or((record.at.main, false), |deleted| (deleted, true))
        }
        Previous::Deleted(tombstone) => (tombstone.at.main, true),
        Previous::Nothing | Previous::Dropped => return None,
    };
    Some(LastChange { revision, deletes })
}

/// The lease of the first key that a revision deleted, whose expiry or revocation may have caused the revision. `None`
/// if the history lacks the revision.
pub fn lease_deleted_at(state: &(impl StateRef + ?Sized), revision: u64) -> Option<i64> {
    match HistoryEntry::first_of(state, revision)? {
        HistoryEntry { deletes: true, before: Previous::Record(record), .. } if record.lease != 0 => Some(record.lease),
        _ => None,
    }
}
