//! Counts a store's contents from a stream of its rows, such as a backup.

use bytes::Bytes;

use crate::auth::USER;
use crate::lease::LEASE;
use crate::mvcc::history::CHANGE;
use crate::mvcc::range_tombstone::{RANGE_TOMBSTONE, RangeTombstone};
use crate::rows::{RECORD, REVISION, RevisionCounter};

/// The totals of the [added](Self::add) rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contents {
    /// The revision of the store.
    pub revision: u64,
    /// The number of live keys.
    pub keys: u64,
    /// The number of leases.
    pub leases: u64,
    /// The number of changes in the history.
    pub changes: u64,
    /// The number of users.
    pub users: u64,
}

impl Contents {
    /// Counts one row. Rows must be added in order.
    pub fn add(&mut self, row: &[u8], value: &Bytes) {
        match row.first() {
            Some(&RECORD) => self.keys += 1,
            // These rows come after the records.
            Some(&RANGE_TOMBSTONE) => {
                let deleted = RangeTombstone::decode(row, value.clone()).map_or(0, |tombstone| tombstone.keys);
                self.keys = self.keys.saturating_sub(deleted);
                self.changes = self.changes.saturating_add(deleted);
            }
            Some(&LEASE) => self.leases += 1,
            Some(&USER) => self.users += 1,
            Some(&CHANGE) => self.changes += 1,
            _ if row == REVISION => self.revision = RevisionCounter::decode(value.clone()).unwrap_or_default().revision,
            _ => {}
        }
    }
}
