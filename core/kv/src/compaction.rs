//! Removes the rows of the history that a compaction has dropped, in steps of bounded work.
//!
//! ```text
//! 'm' "removing"   the next row to visit: revision u64 | place u32 | the writes since the last deadline, u32 | the weight of the
//!                  compacted revision's rows before it, u64, if there are any
//! ```
//!
//! The row exists between the first and the last step. The rows of the compacted revision itself stay for watches. They are visited last,
//! to sum what they would count against the quota. No step is made during a [sweep](crate::sweep), which still adds rows to earlier revisions.

use std::ops::Bound;

use bytes::{Buf, Bytes};
use quorate_core::{StateMut, StateRef, Work};

use crate::beginning::Beginning;
use crate::history::{Change, TOMBSTONE, change_row, place_of, tombstone};
use crate::record::Place;
use crate::rows::{Counter, row};
use crate::{BOUNDED, sweep};

const CURSOR: &[u8] = b"mremoving";
/// The step before each write.
const WRITE_STEP: Work = Work { rows: 4, bytes: 256 << 10 };
/// The step at a deadline. It is less if the work budget is small, and while clients write: their own steps keep pace, and they would wait for it.
const TICK_STEP: Work = Work { rows: 1_000, bytes: 16 << 20 };

/// When a step is made.
#[derive(Clone, Copy)]
pub(crate) enum Step {
    Write,
    Tick,
}

/// Makes one step. Only what [is behind](Beginning::is_behind) needs one.
pub(crate) fn step(state: &mut dyn StateMut, version: u32, beginning: &mut Beginning, step: Step) {
    let limit = match step {
        Step::Write => WRITE_STEP,
        Step::Tick if version < BOUNDED => TICK_STEP,
        Step::Tick => Work { rows: TICK_STEP.rows.min(beginning.guard.work_max().rows / 8), ..TICK_STEP },
    };
    if version < BOUNDED { restart(state, beginning, limit.rows) } else { resume(state, beginning, step, limit) }
}

/// After a write that has added several rows to the history, sweeps or removes twice as many: old rows go faster than new ones come, and a write
/// pays only for its own size. `before` is the counter before that write.
pub(crate) fn keep_pace(state: &mut dyn StateMut, before: Counter) {
    let after = Counter::read(state).unwrap_or_default();
    let [first, last] = [0, u32::MAX].map(|sub| change_row(Place { revision: before.revision + 1, sub }));
    let mut added = 0;
    state.range_back(Bound::Included(&first), Bound::Included(&last), &mut |row, _| {
        added = place_of(row).map_or(0, |at| u64::from(at.sub) + 1);
        false
    });
    let Some(mut beginning) = Beginning::read(state).filter(|_| 2 * added > WRITE_STEP.rows) else { return };
    let bytes = (2 * after.written.saturating_sub(before.written)).max(WRITE_STEP.bytes);
    // A large delete is long enough by itself.
    let most = beginning.guard.work_max();
    let limit = Work { rows: (2 * added).min(most.rows / 4), bytes: bytes.min(most.bytes) };
    if before.is_sweeping {
        sweep::step(state, limit);
    } else if beginning.is_behind() {
        resume(state, &mut beginning, Step::Write, limit);
        beginning.write(state);
    }
}

/// Goes on where the last step has ended.
fn resume(state: &mut dyn StateMut, beginning: &mut Beginning, step: Step, mut limit: Work) {
    let stored = Cursor::read(state);
    let mut cursor = match stored {
        // The revision that was being summed is compacted now, too.
        Some(cursor) if cursor.excused.is_some() && cursor.next.revision < beginning.compacted => {
            Cursor::at(cursor.next.revision)
        }
        Some(cursor) => cursor,
        None => Cursor::at(beginning.removed),
    };
    match step {
        Step::Write => cursor.writes = cursor.writes.saturating_add(1),
        Step::Tick => limit.rows /= 1 + u64::from(std::mem::take(&mut cursor.writes)) / WRITE_STEP.rows,
    }
    let sums = beginning.guard.settings.is_some();
    let end = Place { revision: beginning.compacted + u64::from(sums), sub: 0 };
    let (changes, is_all) = changes(state, cursor.next, end, limit);
    for old in &changes {
        if old.at.revision < beginning.compacted {
            old.remove(state, beginning);
        } else {
            *cursor.excused.get_or_insert(0) += old.weight;
        }
        cursor.next = old.at.next();
    }
    if !is_all {
        return cursor.write(state);
    }
    (beginning.removed, beginning.guard.excused) = (beginning.compacted, cursor.excused.unwrap_or(0));
    if stored.is_some() {
        state.delete(CURSOR);
    }
}

/// What versions before [`BOUNDED`] do: each step starts at the first row of a revision, and the last one sums all of the compacted revision.
fn restart(state: &mut dyn StateMut, beginning: &mut Beginning, rows: u64) {
    let [first, end] = [beginning.removed, beginning.compacted].map(|revision| Place { revision, sub: 0 });
    let (changes, is_all) = changes(state, first, end, Work { rows, ..Work::UNLIMITED });
    changes.iter().for_each(|old| old.remove(state, beginning));
    beginning.removed = changes.last().filter(|_| !is_all).map_or(beginning.compacted, |last| last.at.revision);
    excuse(state, beginning);
}

/// Once all older rows are removed, those of the compacted revision count against no quota.
pub(crate) fn excuse(state: &(impl StateRef + ?Sized), beginning: &mut Beginning) {
    if beginning.is_behind() || beginning.guard.settings.is_none() {
        return;
    }
    let [first, last] = [0, u32::MAX].map(|sub| change_row(Place { revision: beginning.compacted, sub }));
    beginning.guard.excused = 0;
    state.range_values(Bound::Included(&first), Bound::Included(&last), &mut |_, change| {
        beginning.guard.excused += Change::decode(change).as_ref().map_or(0, Change::weight);
        true
    });
}

/// The first changes from `from` to before `end`, until they reach the limit, and whether they stayed below it.
fn changes(state: &dyn StateMut, from: Place, end: Place, limit: Work) -> (Vec<OldChange>, bool) {
    let (mut changes, mut used, mut is_below) = (Vec::new(), Work::default(), true);
    if from < end {
        state.range_values(Bound::Included(&change_row(from)), Bound::Excluded(&change_row(end)), &mut |row, value| {
            used += Work::row(value.len());
            let change = Change::decode(value);
            let weight = change.as_ref().map_or(0, Change::weight);
            // A copy, so that the value is not kept.
            let deleted = change.filter(|change| change.deletes).map(|change| change.key.to_vec());
            changes.extend(place_of(row).map(|at| OldChange { at, weight, deleted }));
            is_below = used.rows < limit.rows && used.bytes < limit.bytes;
            is_below
        });
    }
    (changes, is_below)
}

/// What is needed of a change to remove it.
struct OldChange {
    at: Place,
    weight: u64,
    /// Its key, if it deleted that.
    deleted: Option<Vec<u8>>,
}

impl OldChange {
    fn remove(&self, state: &mut dyn StateMut, beginning: &mut Beginning) {
        beginning.guard.free(self.weight);
        if let Some(key) = &self.deleted
            && tombstone(state, key).is_some_and(|tombstone| tombstone.at == self.at)
        {
            state.delete(&row(TOMBSTONE, key));
        }
        state.delete(&change_row(self.at));
    }
}

/// See the module.
#[derive(Clone, Copy)]
struct Cursor {
    next: Place,
    writes: u32,
    excused: Option<u64>,
}

impl Cursor {
    fn at(revision: u64) -> Self {
        Self { next: Place { revision, sub: 0 }, writes: 0, excused: None }
    }

    fn read(state: &dyn StateMut) -> Option<Self> {
        let mut bytes = state.get(CURSOR)?;
        let next = Place { revision: bytes.try_get_u64_le().ok()?, sub: bytes.try_get_u32_le().ok()? };
        Some(Self { next, writes: bytes.try_get_u32_le().ok()?, excused: bytes.try_get_u64_le().ok() })
    }

    fn write(self, state: &mut dyn StateMut) {
        let Place { revision, sub } = self.next;
        let mut bytes = [&revision.to_le_bytes()[..], &sub.to_le_bytes(), &self.writes.to_le_bytes()].concat();
        bytes.extend(self.excused.iter().flat_map(|excused| excused.to_le_bytes()));
        state.put(Bytes::from_static(CURSOR), bytes.into());
    }
}
