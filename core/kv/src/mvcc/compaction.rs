//! MVCC compaction: removes the history rows before the compacted revision, in steps of bounded work.
//!
//! ```text
//! 'm' "removing"   the next row to visit: revision u64 | sub u32 | the writes since the last deadline, u32 |
//!                  the weight of the compacted revision's rows before it, u64, if there are any
//! ```
//!
//! This cursor exists between the first and the last step. The rows of the compacted revision itself stay for watches;
//! they are visited last, to sum the weight that is exempt from the quota. From machine version 7 on, that visit drops
//! the values that they replaced beyond `APPLY.compaction_kept_bytes`: otherwise compacting to a large delete would
//! free no disk space. Compaction pauses during a [sweep](super::sweep), which still adds rows to earlier revisions.

use std::ops::Bound;

use bytes::{Buf, Bytes};
use quorate_core::{StateMut, StateRef, Work, probe};

use super::history::{HistoryEntry, Previous, TOMBSTONE, change_row, revision_of, tombstone};
use super::record::Revision;
use super::removal_delay::delayed_revision;
use super::state::HistoryState;
use super::sweep;
use crate::rows::{RevisionCounter, row};
use crate::tuning::APPLY;
use crate::{V4_WORK_BUDGET, V7_COMPACTION_PACE};

pub(crate) const CURSOR: &[u8] = b"mremoving";

/// What triggers a step.
#[derive(Clone, Copy)]
pub(crate) enum Trigger {
    Write,
    Tick,
}

/// What the pace of a write depends on, besides the rows that it adds.
#[derive(Clone, Copy)]
pub(crate) struct CommandSize {
    pub(crate) bytes: u64,
    /// Its work budget, which may be a multiple of the cluster's.
    pub(crate) work_max: Work,
}

/// Makes one step, while the history [is compacting](HistoryState::is_compacting).
pub(crate) fn step(state: &mut dyn StateMut, version: u32, history: &mut HistoryState, trigger: Trigger) {
    let (rows, bytes) = match trigger {
        Trigger::Write => (APPLY.compaction_write_rows, APPLY.compaction_write_bytes),
        Trigger::Tick => (APPLY.compaction_tick_rows, APPLY.compaction_tick_bytes),
    };
    if version < V4_WORK_BUDGET {
        return restart(state, history, rows.get());
    }
    let mut limit = Work { rows: rows.get(), bytes: bytes.get() };
    if matches!(trigger, Trigger::Tick) {
        limit.rows = limit.rows.min(history.quota.work_max().rows / 8);
    }
    let used = resume(state, version, history, trigger, limit);
    rows.record(used.rows >= rows.get());
    bytes.record(used.bytes >= bytes.get());
}

/// After a write that added several history rows, does as much background work as the write can cause, so that the
/// backlog is bounded even without ticks. `before` is the counter before the write.
///
/// A put can cause four rows of work: the sweep of its key, the removal of its own row and of the delete's, and the
/// visit of the compacted revision. These rows hold the value of the put, which so far is only in its command.
pub(crate) fn keep_pace(state: &mut dyn StateMut, version: u32, before: RevisionCounter, command: CommandSize) {
    let (factor, new_bytes) = if version < V7_COMPACTION_PACE { (2, 0) } else { (4, command.bytes) };
    let after = RevisionCounter::read(state).unwrap_or_default();
    let [first, last] = [0, u32::MAX].map(|sub| change_row(Revision { main: before.revision + 1, sub }));
    // That row holds the replaced value, which may be corrupt on all nodes.
    let newest = state.last_key(Bound::Included(&first), Bound::Included(&last));
    let added = newest.and_then(|row| revision_of(&row)).map_or(0, |at| u64::from(at.sub) + 1);
    let is_batch = factor * added > APPLY.compaction_write_rows.get();
    let Some(mut history) = HistoryState::read(state).filter(|_| is_batch) else { return };
    let written = after.written.saturating_sub(before.written) + new_bytes;
    let bytes = (factor * written).max(APPLY.compaction_write_bytes.get());
    // The cap keeps a large delete from taking even longer.
    let work_max = if version < V7_COMPACTION_PACE { history.quota.work_max() } else { command.work_max };
    let limit = Work { rows: (factor * added).min(work_max.rows / 4), bytes: bytes.min(work_max.bytes) };
    if before.is_sweeping {
        probe!("sweep: a large write sweeps to keep pace");
        sweep::step(state, limit);
    } else if history.is_compacting() {
        probe!("compaction: a large write compacts to keep pace");
        resume(state, version, &mut history, Trigger::Write, limit);
        history.write(state);
    }
}

/// Continues from the cursor. Returns the work that it did.
fn resume(
    state: &mut dyn StateMut,
    version: u32,
    history: &mut HistoryState,
    trigger: Trigger,
    mut limit: Work,
) -> Work {
    let stored = CompactionCursor::read(state);
    let mut cursor = match stored {
        // The revision that was being summed is compacted now, too.
        Some(cursor) if cursor.exempt.is_some() && cursor.next.main < history.compacted => {
            probe!("compaction: the revision that was being summed is compacted too");
            CompactionCursor::at(cursor.next.main)
        }
        Some(cursor) => cursor,
        None => CompactionCursor::at(history.removed),
    };
    match trigger {
        Trigger::Write => cursor.writes = cursor.writes.saturating_add(1),
        Trigger::Tick => {
            let divisor = 1 + u64::from(std::mem::take(&mut cursor.writes)) / APPLY.compaction_write_rows.get();
            probe!("compaction: a tick does less because writes keep pace", divisor > 1);
            limit.rows /= divisor;
        }
    }
    let sums = history.quota.settings.is_some();
    let drops = version >= V7_COMPACTION_PACE;
    let delayed = delayed_revision(state);
    let end = Revision { main: delayed.unwrap_or(history.compacted + u64::from(sums || drops)), sub: 0 };
    let OldChanges { changes, used, is_all } = changes(state, cursor.next, end, limit);
    probe!("compaction: a step resumes within a revision", changes.first().is_some_and(|first| first.at.sub > 0));
    for old in &changes {
        if old.at.main < history.compacted {
            old.remove(state, history);
        } else if drops && old.weight > 0 && APPLY.compaction_kept_bytes.is_reached_by(cursor.exempt.unwrap_or(0)) {
            old.drop_previous(state, history);
        } else {
            *cursor.exempt.get_or_insert(0) += old.weight;
        }
        cursor.next = old.at.next();
    }
    // A tick that writes nothing is not followed by another one at once.
    if delayed.is_some() && changes.is_empty() {
        return used;
    }
    if !is_all || delayed.is_some() {
        cursor.write(state);
        return used;
    }
    history.removed = history.compacted;
    history.quota.exempt = cursor.exempt.filter(|_| sums).unwrap_or(0);
    if stored.is_some() {
        state.delete(CURSOR);
    }
    used
}

/// Before [`V4_WORK_BUDGET`], a step starts at a revision's first row, and the last step sums the whole compacted
/// revision.
fn restart(state: &mut dyn StateMut, history: &mut HistoryState, rows: u64) {
    let [first, end] = [history.removed, history.compacted].map(|revision| Revision { main: revision, sub: 0 });
    let OldChanges { changes, is_all, .. } = changes(state, first, end, Work { rows, ..Work::UNLIMITED });
    probe!("compaction: it takes several steps before machine version 4", !is_all);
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

/// The changes in `from..end` up to the limit.
fn changes(state: &dyn StateMut, from: Revision, end: Revision, limit: Work) -> OldChanges {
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
    OldChanges { changes, used, is_all: is_below }
}

/// The changes of one step.
struct OldChanges {
    changes: Vec<OldChange>,
    used: Work,
    /// Whether they stayed below the limit, so that none is left.
    is_all: bool,
}

/// The parts of a change that are needed to remove it.
struct OldChange {
    at: Revision,
    weight: u64,
    /// The key, if the change is a delete.
    deleted: Option<Vec<u8>>,
}

impl OldChange {
    fn drop_previous(&self, state: &mut dyn StateMut, history: &mut HistoryState) {
        let row = change_row(self.at);
        if let Some(change) = state.get_value(&row).and_then(HistoryEntry::decode) {
            history.quota.free(self.weight);
            state.put_value(row.to_vec().into(), HistoryEntry { before: Previous::Dropped, ..change }.encode());
        }
    }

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
