//! MVCC compaction: removes the history rows before the compacted revision, in steps of bounded work.
//!
//! ```text
//! 'm' "removing"   the next row to visit: revision u64 | sub u32 | the writes since the last deadline, u32 |
//!                  the weight of the compacted revision's rows before it, u64, if there are any
//! ```
//!
//! This cursor exists between the first and the last step. The rows of the compacted revision itself stay for watches;
//! they are visited last, to sum the weight that is exempt from the quota. Compaction pauses during a
//! [sweep](super::sweep), which still adds rows to earlier revisions.

use std::ops::Bound;

use bytes::{Buf, Bytes};
use quorate_core::{StateMut, StateRef, Work};

use super::history::{HistoryEntry, TOMBSTONE, change_row, revision_of, tombstone};
use super::record::Revision;
use super::state::HistoryState;
use super::sweep;
use crate::V4_WORK_BUDGET;
use crate::rows::{RevisionCounter, row};

const CURSOR: &[u8] = b"mremoving";
/// The step before each write.
const WRITE_STEP: Work = Work { rows: 4, bytes: 256 << 10 };
/// The step at a deadline. It shrinks with a small work budget, and while writes, which it would delay, keep pace.
const TICK_STEP: Work = Work { rows: 1_000, bytes: 16 << 20 };

/// What triggers a step.
#[derive(Clone, Copy)]
pub(crate) enum Trigger {
    Write,
    Tick,
}

/// Makes one step, while the history [is compacting](HistoryState::is_compacting).
pub(crate) fn step(state: &mut dyn StateMut, version: u32, history: &mut HistoryState, trigger: Trigger) {
    let limit = match trigger {
        Trigger::Write => WRITE_STEP,
        Trigger::Tick if version < V4_WORK_BUDGET => TICK_STEP,
        Trigger::Tick => Work { rows: TICK_STEP.rows.min(history.quota.work_max().rows / 8), ..TICK_STEP },
    };
    if version < V4_WORK_BUDGET { restart(state, history, limit.rows) } else { resume(state, history, trigger, limit) }
}

/// After a write that added several history rows, sweeps or removes twice as many: old rows go faster than new ones
/// arrive, and a write pays only for its own size. `before` is the counter before the write.
pub(crate) fn keep_pace(state: &mut dyn StateMut, before: RevisionCounter) {
    let after = RevisionCounter::read(state).unwrap_or_default();
    let [first, last] = [0, u32::MAX].map(|sub| change_row(Revision { main: before.revision + 1, sub }));
    let mut added = 0;
    state.range_back(Bound::Included(&first), Bound::Included(&last), &mut |row, _| {
        added = revision_of(row).map_or(0, |at| u64::from(at.sub) + 1);
        false
    });
    let Some(mut history) = HistoryState::read(state).filter(|_| 2 * added > WRITE_STEP.rows) else { return };
    let bytes = (2 * after.written.saturating_sub(before.written)).max(WRITE_STEP.bytes);
    // The cap keeps a large delete from taking even longer.
    let work_max = history.quota.work_max();
    let limit = Work { rows: (2 * added).min(work_max.rows / 4), bytes: bytes.min(work_max.bytes) };
    if before.is_sweeping {
        sweep::step(state, limit);
    } else if history.is_compacting() {
        resume(state, &mut history, Trigger::Write, limit);
        history.write(state);
    }
}

/// Continues from the cursor.
fn resume(state: &mut dyn StateMut, history: &mut HistoryState, trigger: Trigger, mut limit: Work) {
    let stored = CompactionCursor::read(state);
    let mut cursor = match stored {
        // The revision that was being summed is compacted now, too.
        Some(cursor) if cursor.exempt.is_some() && cursor.next.main < history.compacted => {
            CompactionCursor::at(cursor.next.main)
        }
        Some(cursor) => cursor,
        None => CompactionCursor::at(history.removed),
    };
    match trigger {
        Trigger::Write => cursor.writes = cursor.writes.saturating_add(1),
        Trigger::Tick => limit.rows /= 1 + u64::from(std::mem::take(&mut cursor.writes)) / WRITE_STEP.rows,
    }
    let sums = history.quota.settings.is_some();
    let end = Revision { main: history.compacted + u64::from(sums), sub: 0 };
    let (changes, is_all) = changes(state, cursor.next, end, limit);
    for old in &changes {
        if old.at.main < history.compacted {
            old.remove(state, history);
        } else {
            *cursor.exempt.get_or_insert(0) += old.weight;
        }
        cursor.next = old.at.next();
    }
    if !is_all {
        return cursor.write(state);
    }
    history.removed = history.compacted;
    history.quota.exempt = cursor.exempt.unwrap_or(0);
    if stored.is_some() {
        state.delete(CURSOR);
    }
}

/// Before [`V4_WORK_BUDGET`], a step starts at a revision's first row, and the last step sums the whole compacted
/// revision.
fn restart(state: &mut dyn StateMut, history: &mut HistoryState, rows: u64) {
    let [first, end] = [history.removed, history.compacted].map(|revision| Revision { main: revision, sub: 0 });
    let (changes, is_all) = changes(state, first, end, Work { rows, ..Work::UNLIMITED });
    for old in &changes {
        old.remove(state, history);
    }
    history.removed = changes.last().filter(|_| !is_all).map_or(history.compacted, |last| last.at.main);
    exempt_compacted(state, history);
}

/// Exempts the rows of the compacted revision from the quota, once all older rows are removed.
pub(crate) fn exempt_compacted(state: &(impl StateRef + ?Sized), history: &mut HistoryState) {
    if history.is_compacting() || history.quota.settings.is_none() {
        return;
    }
    let [first, last] = [0, u32::MAX].map(|sub| change_row(Revision { main: history.compacted, sub }));
    history.quota.exempt = 0;
    state.range_values(Bound::Included(&first), Bound::Included(&last), &mut |_, change| {
        history.quota.exempt += HistoryEntry::decode(change).as_ref().map_or(0, HistoryEntry::weight);
        true
    });
}

/// The changes in `from..end` up to the limit, and whether they stayed below it.
fn changes(state: &dyn StateMut, from: Revision, end: Revision, limit: Work) -> (Vec<OldChange>, bool) {
    let mut changes = Vec::new();
    let mut used = Work::default();
    let mut is_below = true;
    if from < end {
        state.range_values(Bound::Included(&change_row(from)), Bound::Excluded(&change_row(end)), &mut |row, value| {
            used += Work::row(value.len());
            let change = HistoryEntry::decode(value);
            let weight = change.as_ref().map_or(0, HistoryEntry::weight);
            // Copy the key, so that the value is not retained.
            let deleted = change.filter(|change| change.deletes).map(|change| change.key.to_vec());
            changes.extend(revision_of(row).map(|at| OldChange { at, weight, deleted }));
            is_below = used.rows < limit.rows && used.bytes < limit.bytes;
            is_below
        });
    }
    (changes, is_below)
}

/// The parts of a change that are needed to remove it.
struct OldChange {
    at: Revision,
    weight: u64,
    /// The key, if the change is a delete.
    deleted: Option<Vec<u8>>,
}

impl OldChange {
    fn remove(&self, state: &mut dyn StateMut, history: &mut HistoryState) {
        history.quota.free(self.weight);
        if let Some(key) = &self.deleted
            && tombstone(state, key).is_some_and(|tombstone| tombstone.at == self.at)
        {
            state.delete(&row(TOMBSTONE, key));
        }
        state.delete(&change_row(self.at));
    }
}

/// The progress of a compaction.
#[derive(Clone, Copy)]
struct CompactionCursor {
    next: Revision,
    writes: u32,
    exempt: Option<u64>,
}

impl CompactionCursor {
    fn at(revision: u64) -> Self {
        Self { next: Revision { main: revision, sub: 0 }, writes: 0, exempt: None }
    }

    fn read(state: &dyn StateMut) -> Option<Self> {
        let mut bytes = state.get(CURSOR)?;
        let next = Revision { main: bytes.try_get_u64_le().ok()?, sub: bytes.try_get_u32_le().ok()? };
        Some(Self { next, writes: bytes.try_get_u32_le().ok()?, exempt: bytes.try_get_u64_le().ok() })
    }

    fn write(self, state: &mut dyn StateMut) {
        let Revision { main: revision, sub } = self.next;
        let mut bytes = [&revision.to_le_bytes()[..], &sub.to_le_bytes(), &self.writes.to_le_bytes()].concat();
        bytes.extend(self.exempt.iter().flat_map(|exempt| exempt.to_le_bytes()));
        state.put(Bytes::from_static(CURSOR), bytes.into());
    }
}
