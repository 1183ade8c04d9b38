//! The history of the store: what each change replaced, in the order of the changes.
//!
//! ```text
//! ff revision | place    the key, and what the change replaced. Both numbers are big-endian, so that the rows are in their order
//! 'd' key                of a deleted key: the tombstone
//! ```
//!
//! The current record of a key has the place of the change that wrote it. The row of that change has the record before it, and so on. So an old
//! value is found by going back from the current one; the [trail](crate::record::Trail) of a key that is changed often shortens the way.
//! This order costs no random write: the new rows are always the last ones, and compaction removes the first ones. No row of the store comes after
//! them, because a B-tree fills its pages only if it grows at its very end; elsewhere they would stay half empty.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use quorate_core::{StateMut, StateRef};

use crate::beginning::{Beginning, compacted};
use crate::guard::weight;
use crate::record::{Place, Record, Tombstone};
use crate::rows::{RECORD, row};
use crate::{Refusal, Span};

pub(crate) const CHANGE: u8 = 0xff;
pub(crate) const TOMBSTONE: u8 = b'd';

/// What a change replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Before {
    /// The key was not there, as far as the history goes back.
    Nothing,
    /// The key was there.
    Record(Record),
    /// The key had been deleted.
    Deleted(Tombstone),
}

/// A row of the history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Change {
    pub(crate) key: Bytes,
    /// Whether it deleted the key.
    pub(crate) deletes: bool,
    pub(crate) before: Before,
}

impl Change {
    /// That of the value that it replaced.
    fn weight(&self) -> u64 {
        if let Before::Record(record) = &self.before { weight(&self.key, &record.value) } else { 0 }
    }

    pub(crate) fn encode(&self) -> Bytes {
        let (kind, before) = match &self.before {
            Before::Nothing => (0, Bytes::new()),
            Before::Deleted(tombstone) => (1, tombstone.encode()),
            Before::Record(record) => (if self.deletes { 3 } else { 2 }, record.encode()),
        };
        let mut bytes = BytesMut::with_capacity(5 + self.key.len() + before.len());
        bytes.put_u8(kind);
        bytes.put_u32_le(self.key.len() as u32);
        bytes.put_slice(&self.key);
        bytes.put_slice(&before);
        bytes.freeze()
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Option<Self> {
        let kind = bytes.try_get_u8().ok()?;
        let key_len = bytes.try_get_u32_le().ok()? as usize;
        if bytes.len() < key_len {
            return None;
        }
        let key = bytes.split_to(key_len);
        let before = match kind {
            0 => Before::Nothing,
            1 => Before::Deleted(Tombstone::decode(bytes)?),
            2 | 3 => Before::Record(Record::decode(bytes)?),
            _ => return None,
        };
        Some(Self { key, deletes: kind == 3, before })
    }
}

pub(crate) fn change_row(at: Place) -> [u8; 13] {
    let mut row = [CHANGE; 13];
    row[1..9].copy_from_slice(&at.revision.to_be_bytes());
    row[9..].copy_from_slice(&at.sub.to_be_bytes());
    row
}

pub(crate) fn place_of(row: &[u8]) -> Option<Place> {
    let (revision, sub) = row.get(1..)?.split_at_checked(8)?;
    Some(Place {
        revision: u64::from_be_bytes(revision.try_into().ok()?),
        sub: u32::from_be_bytes(sub.try_into().ok()?),
    })
}

/// The record of a key, now.
pub(crate) fn current(state: &(impl StateRef + ?Sized), key: &[u8]) -> Option<Record> {
    Record::decode(state.get(&row(RECORD, key))?)
}

/// The tombstone of a key that was deleted.
pub(crate) fn tombstone(state: &(impl StateRef + ?Sized), key: &[u8]) -> Option<Tombstone> {
    Tombstone::decode(state.get(&row(TOMBSTONE, key))?)
}

/// What the last change of a key has left.
pub(crate) fn latest(state: &(impl StateRef + ?Sized), key: &[u8]) -> Before {
    let deleted = || tombstone(state, key).map_or(Before::Nothing, Before::Deleted);
    current(state, key).map_or_else(deleted, Before::Record)
}

/// What a change replaced. Every change after a revision that can be read has its row.
pub(crate) fn replaced_at(state: &(impl StateRef + ?Sized), at: Place) -> Before {
    state.get(&change_row(at)).and_then(Change::decode).map_or(Before::Nothing, |change| change.before)
}

/// What the last change of a key up to a revision has left, from what it has now. The store must be readable at that revision.
pub(crate) fn last_change(state: &(impl StateRef + ?Sized), revision: u64, now: Before) -> Before {
    let mut known = now;
    loop {
        let (at, trail) = match &known {
            Before::Record(record) if record.at.revision > revision => (record.at, record.trail),
            Before::Deleted(tombstone) if tombstone.at.revision > revision => (tombstone.at, tombstone.trail),
            _ => return known,
        };
        known = replaced_at(state, trail.back_to(revision).unwrap_or(at));
    }
}

/// The record that a key had at a revision at which the store can be read, from what it has now.
pub(crate) fn back_to(state: &(impl StateRef + ?Sized), revision: u64, now: Before) -> Option<Record> {
    if let Before::Record(record) = last_change(state, revision, now) { Some(record) } else { None }
}

/// Removes up to `rows_max` rows that nothing needs any more.
pub(crate) fn remove_old(state: &mut (impl StateMut + ?Sized), beginning: &mut Beginning, rows_max: usize) {
    let (first, end) = (Place { revision: beginning.removed, sub: 0 }, Place { revision: beginning.compacted, sub: 0 });
    let mut rows = Vec::new();
    state.range(Bound::Included(&change_row(first)), Bound::Excluded(&change_row(end)), &mut |row, value| {
        rows.push((row.clone(), value.clone()));
        rows.len() < rows_max
    });
    for (old, value) in &rows {
        let change = Change::decode(value.clone());
        beginning.guard.free(change.as_ref().map_or(0, Change::weight));
        let deleted = change.filter(|change| change.deletes);
        if let (Some(Change { key, .. }), Some(at)) = (deleted, place_of(old))
            && tombstone(state, &key).is_some_and(|tombstone| tombstone.at == at)
        {
            state.delete(&row(TOMBSTONE, &key));
        }
        state.delete(old);
    }
    beginning.removed = match rows.last().and_then(|(row, _)| place_of(row)) {
        // A revision whose rows are removed only in part is looked at again.
        Some(last) if rows.len() >= rows_max => last.revision,
        _ => beginning.compacted,
    };
    excuse(state, beginning);
}

/// Once all older rows are removed, those of the compacted revision count against no quota.
pub(crate) fn excuse(state: &(impl StateRef + ?Sized), beginning: &mut Beginning) {
    if beginning.is_behind() || beginning.guard.settings.is_none() {
        return;
    }
    let [first, last] = [0, u32::MAX].map(|sub| change_row(Place { revision: beginning.compacted, sub }));
    beginning.guard.excused = 0;
    state.range(Bound::Included(&first), Bound::Included(&last), &mut |_, change| {
        beginning.guard.excused += Change::decode(change.clone()).as_ref().map_or(0, Change::weight);
        true
    });
}

/// The changes of some revisions, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Each with its revision and the key's record after it; `None` if it deleted the key.
    pub(crate) changes: Vec<(Place, Change, Option<Record>)>,
    /// The last revision whose changes are all here.
    pub(crate) upto: u64,
}

/// The changes from a revision on, of whole revisions only, until they have more than `bytes_max` bytes, with what was there before and after.
///
/// # Errors
/// That revision is older than the history.
pub(crate) fn changes(
    state: &(impl StateRef + ?Sized),
    current_revision: u64,
    from: u64,
    bytes_max: usize,
) -> Result<Changes, Refusal> {
    if from < compacted(state, current_revision) {
        return Err(Refusal::Compacted);
    }
    let (mut rows, mut bytes, mut upto) = (Vec::new(), 0, current_revision);
    let mut now = BTreeMap::new();
    let first = change_row(Place { revision: from, sub: 0 });
    state.range(Bound::Included(&first), Bound::Unbounded, &mut |place, value| {
        let Some((at, change)) = place_of(place).zip(Change::decode(value.clone())) else { return true };
        if bytes > bytes_max && at.sub == 0 {
            upto = at.revision - 1;
            return false;
        }
        bytes += value.len();
        // What the last change of a key wrote is in none of these rows.
        now.entry(change.key.clone()).or_insert_with(|| {
            let record = state.get(&row(RECORD, &change.key));
            bytes += record.as_ref().map_or(0, Bytes::len);
            record
        });
        rows.push((at, change));
        true
    });
    // What a change wrote is what the next change of that key replaced; after the last one it is what the key had then.
    let mut next = BTreeMap::new();
    let mut changes: Vec<_> = rows
        .into_iter()
        .rev()
        .map(|(at, change)| {
            let replaced = next.insert(change.key.clone(), change.before.clone());
            let after = match (change.deletes, replaced) {
                (true, _) => None,
                (false, Some(Before::Record(record))) => Some(record),
                (false, _) => record_at(state, upto, &change.key, now.get(&change.key).cloned().flatten()),
            };
            (at, change, after)
        })
        .collect();
    changes.reverse();
    Ok(Changes { changes, upto })
}

/// All changes of some keys from a revision on at which the store can be read; `None` if they have more than `bytes_max` bytes. It goes back
/// from what each key is now, so the changes of other keys cost nothing.
pub(crate) fn changes_in(
    state: &(impl StateRef + ?Sized),
    current_revision: u64,
    span: &Span,
    from: u64,
    bytes_max: usize,
) -> Option<Changes> {
    let (mut changes, mut bytes) = (Vec::new(), 0);
    let mut go_back = |mut known: Before| {
        while bytes <= bytes_max {
            let (at, after) = match known {
                Before::Record(record) if record.at.revision >= from => (record.at, Some(record)),
                Before::Deleted(tombstone) if tombstone.at.revision >= from => (tombstone.at, None),
                _ => return true,
            };
            // The revision at which a store began to keep a history has no rows.
            let Some(stored) = state.get(&change_row(at)) else { return true };
            bytes += stored.len() + after.as_ref().map_or(0, |record| record.value.len());
            let Some(change) = Change::decode(stored) else { return true };
            known = change.before.clone();
            changes.push((at, change, after));
        }
        false
    };
    span.scan(state, RECORD, &mut |_, now| {
        go_back(Record::decode(now.clone()).map_or(Before::Nothing, Before::Record))
    });
    span.scan(state, TOMBSTONE, &mut |_, now| {
        go_back(Tombstone::decode(now.clone()).map_or(Before::Nothing, Before::Deleted))
    });
    (bytes <= bytes_max).then(|| {
        changes.sort_unstable_by_key(|(at, ..)| *at);
        Changes { changes, upto: current_revision.max(from.saturating_sub(1)) }
    })
}

/// The record that a key had at a revision at which the store can be read. `now` is the row of its current one.
fn record_at(state: &(impl StateRef + ?Sized), revision: u64, key: &[u8], now: Option<Bytes>) -> Option<Record> {
    let now = match now.and_then(Record::decode) {
        Some(record) => Before::Record(record),
        None => Before::Deleted(tombstone(state, key)?),
    };
    back_to(state, revision, now)
}
