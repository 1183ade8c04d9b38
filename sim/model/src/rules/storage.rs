//! The store counts the bytes that it keeps, and removes the rows that it no longer needs.
//!
//! It removes compacted and deleted keys in steps. The model takes their progress from [`Observed`], within bounds.

use quorate_check::history::Violation;

use super::retention::STAYS_NEAR_LIMIT;
use crate::api::kv::Event;
use crate::api::lease::LeaseRequest;
use crate::api::{Rejection, Request};
use crate::coverage::{Coverage, Goal, PROBE};
use crate::log::{Entry, ModelCommand, Observed};
use crate::state::State;
use crate::state::settings::{BUDGET_VERSION, PACE_VERSION};
use crate::text::or_none;

const COUNTS_BYTES: &str = "a store's reported size matches its data";
const LEAVES_NO_ROWS: &str = "a revoked lease leaves no rows";
const STAYS_BOUNDED: &str = "the history stays bounded under sustained load";

const COUNTED_AFTER_COMPACTION: Goal = ("sizes compared after a compaction", 590);
const LARGE_DELETES: Goal = ("revisions that deleted hundreds of keys", PROBE);
const PUTS_IN_SWEEP: Goal = ("keys put into the range of a pending delete", 1_200);
const DELETES_IN_SWEEP: Goal = ("deletes in the range of a pending delete", PROBE);
const LARGE_COMPACTIONS: Goal = ("compactions after a range delete", 25);
const PACED: Goal = ("batches that removed compacted rows", 55);
const PACED_SWEEP: Goal = ("batches that swept deleted keys", PROBE);
const REVOKED: Goal = ("revoked leases", 600);
pub(super) const GOALS: &[Goal] = &[
    COUNTED_AFTER_COMPACTION,
    LARGE_DELETES,
    PUTS_IN_SWEEP,
    DELETES_IN_SWEEP,
    LARGE_COMPACTIONS,
    PACED,
    PACED_SWEEP,
    REVOKED,
];

/// A revision with this many events has more rows than a node publishes on its consensus thread.
const LARGE_EVENTS: usize = 250;
/// A write of this many keys is a batch.
const BATCH_KEYS: usize = 32;
/// The most background work that a put causes: its key is swept, and its row and that of the delete are removed.
const ROWS_PER_PUT: u64 = 3;

#[derive(Default)]
pub(super) struct Storage {
    /// What the previous entry left.
    previous: Observed,
    /// The store has removed the values that ended before this revision.
    removed: i64,
    /// Versions without a work budget leave the deadline of a revoked lease behind.
    had_old_version: bool,
}

/// A write first removes some compacted values, so the quota sees a smaller backlog than the previous entry left. If
/// the write is rejected, the backlog is what it leaves. Otherwise it may have been none.
pub(super) fn before(state: &mut State, entry: &Entry) {
    match entry.command {
        ModelCommand::Request(_, Some(Rejection::NoSpace)) => {
            state.settings.backlog_bytes = backlog_bytes(state, entry)
        }
        ModelCommand::Request(..) if state.settings.backlog_bytes > Some(0) && state.is_over_quota() => {
            state.settings.backlog_bytes = Some(0);
        }
        _ => {}
    }
}

impl Storage {
    /// Checks an entry that led from `before` to `after`. Returns the state with the progress of the removals.
    pub(super) fn after(
        &mut self,
        before: &State,
        after: &State,
        entry: &Entry,
        coverage: &mut Coverage,
    ) -> Result<State, Violation> {
        let violation = |property, what| Violation::new(property, format!("at index {}, {what}", entry.index), []);
        let observed = &entry.observed;
        let previous = std::mem::replace(&mut self.previous, entry.observed.clone());
        let events = after.mvcc.revisions_from(before.mvcc.revision + 1).flat_map(|revision| &revision.events);
        let events: Vec<_> = events.collect();
        count(&previous, entry, &events, coverage);
        self.check_size(after, observed, coverage).map_err(|what| violation(COUNTS_BYTES, what))?;
        self.had_old_version |= entry.version < BUDGET_VERSION;
        if !self.had_old_version {
            check_pace(&previous, observed, after, &events, coverage).map_err(|it| violation(STAYS_NEAR_LIMIT, it))?;
            if entry.version >= PACE_VERSION {
                check_backlog(&previous, observed, after, &events, coverage)
                    .map_err(|it| violation(STAYS_BOUNDED, it))?;
            }
            if let Some(row) = &observed.orphaned_lease_row {
                return Err(violation(LEAVES_NO_ROWS, format!("the row {row} is left")));
            }
        }
        let mut next = after.clone();
        next.settings.backlog_bytes = backlog_bytes(after, entry);
        next.settings.unswept = observed.pending_deletes.iter().map(|(revision, _)| *revision).min();
        Ok(next)
    }

    fn check_size(&mut self, state: &State, observed: &Observed, coverage: &mut Coverage) -> Result<(), String> {
        let compacted = state.mvcc.compacted;
        if !observed.is_compacting && std::mem::replace(&mut self.removed, compacted) < compacted {
            coverage.add(COUNTED_AFTER_COMPACTION, observed.used_bytes.is_some().into());
        }
        let (least, most) = match state.settings.limits {
            None => (None, None),
            Some(_)
                if observed.used_bytes.is_none() && state.bytes_from(0) > state.thresholds.counted_at_once_bytes =>
            {
                (None, None)
            }
            Some(_) if observed.is_compacting => {
                (Some(state.bytes_from(compacted)), Some(state.bytes_from(self.removed - 1)))
            }
            Some(_) => [Some(state.bytes_from(compacted)); 2].into(),
        };
        let revisions = || format!("revisions {compacted} to {}", state.mvcc.revision);
        if (least..=most).contains(&observed.used_bytes) {
            Ok(())
        } else {
            let [least, counted] = [least, observed.used_bytes].map(|bytes| or_none(bytes.map(|it| format!("{it} B"))));
            Err(format!("the store counts {counted}, but the model counts {least} for the {}", revisions()))
        }
    }
}

fn backlog_bytes(state: &State, entry: &Entry) -> Option<u64> {
    Some(entry.observed.used_bytes?.saturating_sub(state.bytes_from(state.mvcc.compacted)))
}

/// A batch of puts removes at least as many compacted rows as it adds, up to a quarter of the work budget.
fn check_pace(
    before: &Observed,
    after: &Observed,
    state: &State,
    events: &[&Event],
    coverage: &mut Coverage,
) -> Result<(), String> {
    let is_paused = !before.pending_deletes.is_empty() || after.is_removal_delayed;
    if !is_batch(events) || is_paused || before.compacted != after.compacted {
        return Ok(());
    }
    let due = before.compacted_rows.min(events.len() as u64).min(state.settings.limits().txn_rows_max / 4);
    coverage.add(PACED, due.min(1));
    if after.compacted_rows + due <= before.compacted_rows {
        Ok(())
    } else {
        Err(format!("{} puts left {} of {} compacted rows", events.len(), after.compacted_rows, before.compacted_rows))
    }
}

/// A batch of puts does as much background work as it can cause, so no sequence of batches outgrows the retention,
/// however few ticks are between them. A sweep comes first, and may spend a quarter of its limit on range tombstones.
fn check_backlog(
    before: &Observed,
    after: &Observed,
    state: &State,
    events: &[&Event],
    coverage: &mut Coverage,
) -> Result<(), String> {
    let is_paused = before.pending_deletes.is_empty() && after.is_removal_delayed;
    if !is_batch(events) || is_paused || before.compacted != after.compacted {
        return Ok(());
    }
    let (what, backlog, left) = if before.pending_deletes.is_empty() {
        ("compacted rows", before.compacted_rows, after.compacted_rows)
    } else {
        coverage.count(PACED_SWEEP);
        ("unswept keys", before.unswept_keys, after.unswept_keys)
    };
    let rows_max = state.settings.limits().txn_rows_max / 4;
    let due = backlog.min(ROWS_PER_PUT * events.len() as u64).min(rows_max / 4 * 3);
    if left + due <= backlog { Ok(()) } else { Err(format!("{} puts left {left} of {backlog} {what}", events.len())) }
}

fn is_batch(events: &[&Event]) -> bool {
    events.len() >= BATCH_KEYS && events.iter().all(|event| event.kv.is_some())
}

fn count(previous: &Observed, entry: &Entry, events: &[&Event], coverage: &mut Coverage) {
    let is_in_sweep = |event: &&&Event| previous.pending_deletes.iter().any(|(_, range)| range.contains(&event.key));
    let (puts, deletes): (Vec<&Event>, Vec<_>) = events.iter().filter(is_in_sweep).partition(|it| it.kv.is_some());
    let is_large = |rows| rows >= LARGE_EVENTS as u64;
    let is_revocation =
        matches!(entry.command, ModelCommand::Request(Request::Lease(LeaseRequest::Revoke { .. }), None));
    coverage.add(PUTS_IN_SWEEP, puts.len() as u64);
    coverage.add(DELETES_IN_SWEEP, (!deletes.is_empty()).into());
    coverage.add(LARGE_DELETES, is_large(events.len() as u64).into());
    coverage
        .add(LARGE_COMPACTIONS, (is_large(entry.observed.compacted_rows) && !is_large(previous.compacted_rows)).into());
    coverage.add(REVOKED, is_revocation.into());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::KeyRange;
    use crate::api::kv::{KvRequest, Put, Txn, TxnOp};
    use crate::api::settings::Limits;
    use crate::testing::{TestRun, put};

    /// `alter` gets the observations after a compaction, and after the batch that follows it.
    fn violated(alter: impl FnOnce(&mut Observed, &mut Observed)) -> Option<&'static str> {
        let mut run = TestRun::new();
        run.call(Request::Settings(Limits::default().into()));
        for value in ["1", "2", "3"] {
            run.call(put("a", value));
        }
        run.call(KvRequest::Compact { revision: 4, physical: false }.into());
        let puts = (0..40).map(|key| TxnOp::Put(Put { key: key.to_string().into(), ..Put::default() }));
        run.call(KvRequest::Txn(Txn::of(puts)).into());
        let [.., compaction, batch] = &mut run.log[..] else { unreachable!() };
        assert_eq!(compaction.observed.used_bytes, Some(66));
        alter(&mut compaction.observed, &mut batch.observed);
        run.violated()
    }

    #[test]
    fn compacted_values_count_only_until_they_are_removed() {
        let while_compacting = |bytes| {
            violated(|it, _| {
                it.used_bytes = Some(bytes);
                it.is_compacting = true;
            })
        };
        assert_eq!(while_compacting(3 * 66), None);
        assert_eq!(while_compacting(3 * 66 + 1), Some(COUNTS_BYTES));
        assert_eq!(violated(|it, _| it.used_bytes = Some(67)), Some(COUNTS_BYTES));
        assert_eq!(violated(|it, _| it.used_bytes = None), Some(COUNTS_BYTES));
    }

    #[test]
    fn batches_sweep() {
        let with_keys_left = |keys| {
            violated(|a, b| {
                a.pending_deletes = vec![(4, KeyRange::all())];
                a.unswept_keys = 200;
                b.unswept_keys = keys;
            })
        };
        assert_eq!(with_keys_left(80), None);
        assert_eq!(with_keys_left(81), Some(STAYS_BOUNDED));
    }

    #[test]
    fn rows_are_removed() {
        let with_rows_left = |rows| {
            violated(|a, b| {
                a.compacted_rows = 200;
                b.compacted_rows = rows;
            })
        };
        assert_eq!(with_rows_left(80), None);
        assert_eq!(with_rows_left(81), Some(STAYS_BOUNDED));
        assert_eq!(with_rows_left(160), Some(STAYS_BOUNDED));
        assert_eq!(with_rows_left(161), Some(STAYS_NEAR_LIMIT));
        assert_eq!(violated(|it, _| it.orphaned_lease_row = Some("t".into())), Some(LEAVES_NO_ROWS));
    }
}
