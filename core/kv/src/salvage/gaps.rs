//! The ranges of unreadable rows, and what they mean to a user.

use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::RangeBounds;

use bytes::Bytes;
use quorate_core::StateRef;

use crate::auth::{AUTH_STATUS, ROLE, USER};
use crate::lease::LEASE;
use crate::mvcc::history::CHANGE;
use crate::mvcc::range_tombstone::FRAGMENT;
use crate::mvcc::retention::RETENTION;
use crate::mvcc::state::HISTORY_STATE;
use crate::rows::RECORD;

/// A range of rows, or of the keys or names in them.
pub type RowRange = (Bound<Bytes>, Bound<Bytes>);

/// Something that a salvaged store lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Loss {
    /// A current value. Its key is removed.
    Value {
        /// The key.
        key: Bytes,
        /// The revision that wrote the value.
        revision: u64,
    },
    /// A value in the history.
    PastValue {
        /// The key.
        key: Bytes,
        /// The revision that wrote the value.
        revision: u64,
    },
    /// A key that is removed because its lease is lost.
    LeasedKey {
        /// The key.
        key: Bytes,
        /// The revision that wrote its value.
        revision: u64,
        /// The id of the lease.
        lease: i64,
    },
    /// All keys in a range.
    Keys(RowRange),
    /// All users with a name in a range.
    Users(RowRange),
    /// All roles with a name in a range.
    Roles(RowRange),
    /// Something else, and what replaces it.
    Metadata(&'static str),
}

/// The rows that are lost.
pub(super) struct Gaps(Vec<RowRange>);

impl Gaps {
    pub(super) fn new(ranges: &[RowRange]) -> Self {
        Self(ranges.to_vec())
    }

    pub(super) fn add_row(&mut self, row: &Bytes) {
        self.0.push((Included(row.clone()), Included(row.clone())));
    }

    /// Whether the state lacks a row that it may have had.
    pub(super) fn has_lost(&self, state: &dyn StateRef, row: &[u8]) -> bool {
        let key = Bytes::copy_from_slice(row);
        state.get(row).is_none() && self.0.iter().any(|gap| gap.contains(&key))
    }

    /// Whether a row with this prefix may be lost.
    pub(super) fn overlap(&self, prefix: &[u8]) -> bool {
        self.below(prefix).next().is_some()
    }

    /// Rows of the other kinds are derived again, or are not in the salvaged store.
    pub(super) fn losses(&self, state: &dyn StateRef, may_be_sweeping: bool) -> Vec<Loss> {
        let mut losses: Vec<_> = self.below(&[RECORD]).map(Loss::Keys).collect();
        losses.extend(self.below(&[USER]).map(Loss::Users));
        losses.extend(self.below(&[ROLE]).map(Loss::Roles));
        let metadata = [
            (self.has_lost(state, AUTH_STATUS), "whether authentication is enabled; it is now if there is a user root"),
            (self.has_lost(state, HISTORY_STATE), "the quota and the transaction limits; set them again"),
            (self.has_lost(state, RETENTION), "the history retention, if one was set; set it again"),
            (self.overlap(&[LEASE]), "some leases, if there were any"),
            (self.overlap(&[CHANGE]), "a part of the history"),
            (
                may_be_sweeping && self.overlap(&[FRAGMENT]),
                "large deletes in progress, if there were any; some of their keys exist again",
            ),
        ];
        losses.extend(metadata.into_iter().filter(|(is_lost, _)| *is_lost).map(|(_, what)| Loss::Metadata(what)));
        losses
    }

    /// The parts of the gaps that have this prefix, without it.
    fn below<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = RowRange> + 'a {
        let strip = move |bound: &Bound<Bytes>, is_outside: fn(&[u8], &[u8]) -> bool| match bound {
            Included(row) | Excluded(row) if row.starts_with(prefix) => {
                Some(bound.as_ref().map(|row| row.slice(prefix.len()..)))
            }
            Included(row) | Excluded(row) if is_outside(row, prefix) => None,
            _ => Some(Unbounded),
        };
        self.0.iter().filter_map(move |(from, to)| {
            let range = (strip(from, |row, prefix| row > prefix)?, strip(to, |row, prefix| row < prefix)?);
            // A gap may end at the bare prefix.
            (range.1 != Excluded(Bytes::new())).then_some(range)
        })
    }
}
