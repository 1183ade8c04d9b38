//! Range tombstones: large deletes that are in effect, but whose rows are not swept yet. From machine version 4 on.
//!
//! ```text
//! 'y' revision | sub     a range tombstone: its unswept keys, u64 | rows. Both numbers are big-endian
//! 'x' end of its rows    a fragment: its tombstone's revision u64 and sub u32 | the first sub u32 | the first row
//!
//! rows                   the length of the first row, u32 | the first row | the exclusive end
//! ```
//!
//! A tombstone consists of fragments, which cover records or the attachment rows of a revoked lease. Fragments never
//! overlap, and every row within one is deleted: a put splits the fragment around its key. A fragment reserves a
//! sub-revision for each of its rows, so the events of a delete are in key order whenever they are written.
//!
//! A key is in two fragments if its range was deleted and its lease revoked. The earlier fragment deletes the key, and
//! the sub-revision that the later one reserved stays unused.

use std::ops::Bound::{Excluded, Included};
use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use quorate_core::{StateMut, StateRef, probe};

use super::record::Revision;
use crate::KeyRange;
use crate::rows::{RevisionCounter, key_of, row};

pub(crate) const FRAGMENT: u8 = b'x';
pub(crate) const RANGE_TOMBSTONE: u8 = b'y';

/// A delete that is in effect, and whose events are not all in the history yet.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PendingDelete {
    /// The revision of the delete.
    pub revision: u64,
    /// The keys of the missing events are within this range.
    pub range: KeyRange,
}

/// The pending deletes from a revision on, in revision order.
pub fn pending_deletes(state: &(impl StateRef + ?Sized), from: u64) -> Vec<PendingDelete> {
    let mut pending = Vec::new();
    if RevisionCounter::read(state).is_some_and(|counter| counter.is_sweeping) {
        RangeTombstone::each(state, from, &mut |RangeTombstone { at, rows, .. }| {
            let first = key_of(&rows.start).unwrap_or_default();
            let range = key_of(&rows.end).map_or(KeyRange::From(first.clone()), |end| KeyRange::Between(first, end));
            pending.push(PendingDelete { revision: at.main, range });
            true
        });
    }
    pending
}

/// The unswept part of one large delete.
pub(crate) struct RangeTombstone {
    /// The first reserved sub-revision.
    pub(crate) at: Revision,
    /// The number of deleted keys that still have records.
    pub(crate) keys: u64,
    /// These rows contain its fragments, and possibly those of later tombstones.
    pub(crate) rows: Range<Bytes>,
}

impl RangeTombstone {
    pub(crate) fn oldest(state: &(impl StateRef + ?Sized)) -> Option<Self> {
        let mut oldest = None;
        Self::each(state, 0, &mut |tombstone| oldest.replace(tombstone).is_some());
        oldest
    }

    fn each(state: &(impl StateRef + ?Sized), revision: u64, each: &mut dyn FnMut(Self) -> bool) {
        let first = Self::row(Revision { main: revision, sub: 0 });
        state.range(Included(&first), Excluded(&[RANGE_TOMBSTONE + 1]), &mut |row, value| {
            Self::decode(row, value.clone()).is_none_or(&mut *each)
        });
    }

    pub(crate) fn read(state: &(impl StateRef + ?Sized), at: Revision) -> Option<Self> {
        let row = Self::row(at);
        Self::decode(&row, state.get(&row)?)
    }

    pub(crate) fn decode(row: &[u8], mut value: Bytes) -> Option<Self> {
        let mut position = row.get(1..)?;
        let at = Revision { main: position.try_get_u64().ok()?, sub: position.try_get_u32().ok()? };
        let keys = value.try_get_u64_le().ok()?;
        let first_len = value.try_get_u32_le().ok()? as usize;
        (first_len <= value.len()).then(|| Self { at, keys, rows: value.split_to(first_len)..value })
    }

    pub(crate) fn write(&self, state: &mut dyn StateMut) {
        let Range { start, end } = &self.rows;
        let value = [&self.keys.to_le_bytes()[..], &(start.len() as u32).to_le_bytes(), start, end].concat();
        state.put(Self::row(self.at), value.into());
    }

    pub(crate) fn remove(&self, state: &mut dyn StateMut) {
        state.delete(&Self::row(self.at));
    }

    fn row(at: Revision) -> Bytes {
        [&[RANGE_TOMBSTONE][..], &at.main.to_be_bytes(), &at.sub.to_be_bytes()].concat().into()
    }
}

/// A contiguous range of rows that a tombstone has deleted.
#[derive(Clone)]
pub(crate) struct Fragment {
    /// The revision and first sub-revision of the fragment's tombstone.
    pub(crate) tombstone: Revision,
    /// The sub-revision of the first row.
    pub(crate) sub: u32,
    pub(crate) rows: Range<Bytes>,
}

impl Fragment {
    /// The first fragment that overlaps these rows.
    pub(crate) fn first_in(state: &(impl StateRef + ?Sized), rows: Range<&[u8]>) -> Option<Self> {
        let mut first = None;
        if rows.start < rows.end {
            state.range(Excluded(&row(FRAGMENT, rows.start)), Excluded(&[FRAGMENT + 1]), &mut |row, value| {
                first = Self::decode(row, value.clone());
                false
            });
        }
        first.filter(|first| first.rows.start[..] < *rows.end)
    }

    pub(crate) fn covering(state: &(impl StateRef + ?Sized), row: &[u8]) -> Option<Self> {
        Self::first_in(state, row..&[row, &[0]].concat())
    }

    fn decode(row: &Bytes, mut value: Bytes) -> Option<Self> {
        let tombstone = Revision { main: value.try_get_u64_le().ok()?, sub: value.try_get_u32_le().ok()? };
        Some(Self { tombstone, sub: value.try_get_u32_le().ok()?, rows: value..row.slice(1..) })
    }

    /// Replaces the fragment that has the same end. An empty fragment only removes it.
    pub(crate) fn write(&self, state: &mut dyn StateMut) {
        let row = row(FRAGMENT, &self.rows.end);
        if self.rows.is_empty() {
            return state.delete(&row);
        }
        let mut value = Vec::with_capacity(16 + self.rows.start.len());
        value.put_u64_le(self.tombstone.main);
        value.put_u32_le(self.tombstone.sub);
        value.put_u32_le(self.sub);
        value.put_slice(&self.rows.start);
        state.put(row.into(), value.into());
    }

    /// Excludes a row from the fragment. Returns the sub-revision reserved for that row, if it `exists`.
    pub(crate) fn split(self, state: &mut dyn StateMut, row: &[u8], exists: bool) -> Revision {
        let Self { tombstone, sub, rows } = self;
        let before = if rows.start[..] < *row { state.count(Included(&rows.start), Excluded(row)) as u32 } else { 0 };
        probe!("sweep: a put replaces a deleted key that is not swept yet", exists);
        probe!("sweep: a put of a new key splits a fragment", !exists);
        if before > 0 {
            probe!("sweep: a split leaves deleted keys before the put");
            Self { tombstone, sub, rows: rows.start..Bytes::copy_from_slice(row) }.write(state);
        }
        let after = [row, &[0]].concat().into()..rows.end;
        Self { tombstone, sub: sub + before + u32::from(exists), rows: after }.write(state);
        Revision { main: tombstone.main, sub: sub + before }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::{Bytes, FRAGMENT, Fragment, RANGE_TOMBSTONE, RangeTombstone, row};

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(0), ..ProptestConfig::default() })]

        #[test]
        fn any_row_is_rejected_or_encodes_to_the_same_bytes(
            key in vec(any::<u8>(), 10..=12),
            value in vec(prop_oneof![4 => Just(0), 1 => any::<u8>()], 0..32),
        ) {
            let mut state = BTreeMap::<Bytes, Bytes>::new();
            let value = Bytes::from(value);
            let [of_tombstone, of_fragment] = [RANGE_TOMBSTONE, FRAGMENT].map(|kind| Bytes::from(row(kind, &key)));
            if let Some(tombstone) = RangeTombstone::decode(&of_tombstone, value.clone()) {
                tombstone.write(&mut state);
                prop_assert_eq!(&state[&of_tombstone], &value);
            }
            if let Some(fragment) = Fragment::decode(&of_fragment, value.clone()).filter(|it| !it.rows.is_empty()) {
                fragment.write(&mut state);
                prop_assert_eq!(&state[&of_fragment], &value);
            }
        }
    }
}
