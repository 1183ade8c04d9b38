//! What a store holds, from its rows one at a time, as a backup has them.

use bytes::Bytes;

use crate::lease::LEASE;
use crate::mvcc::history::CHANGE;
use crate::mvcc::range_tombstone::{RANGE_TOMBSTONE, RangeTombstone};
use crate::rows::{RECORD, REVISION, RevisionCounter};

/// The sums of the rows that were [added](Self::add).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contents {
    /// The revision of the store.
    pub revision: u64,
    /// The keys that exist.
    pub keys: u64,
    /// The leases.
    pub leases: u64,
    /// The changes that the history keeps.
    pub changes: u64,
}

impl Contents {
    /// Counts one pair of the state. Pairs must come in their order.
    pub fn add(&mut self, row: &[u8], value: &Bytes) {
        match row.first() {
            Some(&RECORD) => self.keys += 1,
            // These rows come after the records.
            Some(&RANGE_TOMBSTONE) => {
                let deleted = RangeTombstone::decode(row, value.clone()).map_or(0, |tombstone| tombstone.keys);
                (self.keys, self.changes) = (self.keys.saturating_sub(deleted), self.changes.saturating_add(deleted));
            }
            Some(&LEASE) => self.leases += 1,
            Some(&CHANGE) => self.changes += 1,
            _ if row == REVISION => self.revision = RevisionCounter::decode(value.clone()).unwrap_or_default().revision,
            _ => {}
        }
    }
}
