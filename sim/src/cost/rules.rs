//! Checks the clients' outcomes, and counts coverage. The meter enforces [`limits`](super::limits) during the
//! run.

use std::collections::BTreeMap;

use quorate_check::history::Violation;
use quorate_kv::KvError;
use quorate_sim::subject::{Applied, CheckResult, VersionsByIndex};

use super::limits::{BUDGET, DATA_KEYS, READ_ONLY_ROWS};
use super::mvcc::{CHANGES_NOTHING, EventHistory, RuleError};
use super::op::{KeySet, Op, OpKind, Operation, Outcome, ScanMode, ScanTxn, WatcherLog, revision};
use super::watchers;

/// The minimum of each coverage counter per thousand seeds.
pub const COVERAGE_MIN: [(&str, u64); 15] = [
    (AT_BUDGET, 300),
    (REJECTED_BY_NODE, 500),
    (REJECTED_BY_APPLY, 200),
    (LARGE_READS, 300),
    (OVER_MEMORY, 200),
    (LARGE_DELETES, 200),
    (PUTS_IN_SWEEP, 1_000),
    (DELETES_IN_SWEEP, 20),
    (COMPACTIONS, 300),
    (DEFRAGMENTED, 200),
    (PACED, 300),
    (REVOKED, 200),
    (UP_TO_DATE, 2_000),
    (FRAGMENTS, 200),
    (LARGE_REVISIONS, 20),
];

const AT_BUDGET: &str = "transactions that used the whole work budget";
const REJECTED_BY_NODE: &str = "transactions that a node refused for the work budget";
const REJECTED_BY_APPLY: &str = "transactions that apply refused for the work budget";
const LARGE_READS: &str = "reads of all keys";
const OVER_MEMORY: &str = "reads refused for their memory";
const OLD_READS_OVER_BUDGET: &str = "reads of an old revision refused for the work budget";
const LARGE_DELETES: &str = "revisions that deleted hundreds of keys";
const PUTS_IN_SWEEP: &str = "keys put into the range of a pending delete";
const DELETES_IN_SWEEP: &str = "deletes in the range of a pending delete";
const COMPACTIONS: &str = "compactions after a range delete";
const DEFRAGMENTED: &str = "defragmentations";
const PACED: &str = "batches that removed compacted rows";
const REVOKED: &str = "revoked leases";
const UP_TO_DATE: &str = "resuming watchers that caught up";
const FRAGMENTS: &str = "fragments of revisions";
const LARGE_REVISIONS: &str = "watchers that got a revision of hundreds of keys";

const REJECTS_AT_LIMIT: &str = "a request is refused for a limit exactly if it exceeds it";
const LISTS_ARE_COMPLETE: &str = "a list has and counts exactly the keys of its revision";

/// A revision with this many events has more rows than a node publishes on the consensus thread.
const LARGE_EVENTS: usize = DATA_KEYS as usize / 2;
/// Errors that other clients, or a client's own retries, can cause.
const EXPECTED: [KvError; 3] = [KvError::Compacted, KvError::FutureRevision, KvError::LeaseNotFound];

pub(super) fn check_run(history: &[Operation], log: &Applied, versions: &VersionsByIndex) -> CheckResult {
    let mut reached = COVERAGE_MIN.iter().map(|(what, _)| (*what, 0)).collect();
    let checked = EventHistory::of(log, versions).and_then(|mvcc| {
        count(&mvcc, history, &mut reached);
        let loaded_ns = history.iter().filter(|it| has_loaded_fixed_keys(it)).filter_map(|it| it.complete_ns).min();
        history.iter().enumerate().try_for_each(|(index, Operation { op, outcome, invoke_ns, complete_ns, .. })| {
            let is_loaded = loaded_ns.is_some_and(|loaded_ns| loaded_ns < *invoke_ns);
            check(&mvcc, op, outcome, is_loaded, || revision_max_at(history, *complete_ns))
                .map_err(|(property, what)| Violation::new(property, what, [index]))
        })
    });
    CheckResult { violation: checked.err(), reached, written: Vec::new() }
}

fn has_loaded_fixed_keys(Operation { op, outcome, .. }: &Operation) -> bool {
    matches!((&op.kind, outcome), (OpKind::Load { keys: KeySet::Fixed(_), .. }, Outcome::Done { .. }))
}

/// An upper bound for the store's revision at a time: the lowest revision of any operation that started later.
fn revision_max_at(history: &[Operation], time_ns: Option<u64>) -> u64 {
    let later = history.iter().filter(|later| time_ns.is_some_and(|time_ns| time_ns < later.invoke_ns));
    let revisions = later.filter_map(|later| match later.outcome {
        Outcome::Done { revision: revision @ 1.. } => Some(revision),
        _ => None,
    });
    revisions.min().unwrap_or(u64::MAX)
}

fn check(
    mvcc: &EventHistory,
    op: &Op,
    outcome: &Outcome,
    is_loaded: bool,
    revision_max: impl Fn() -> u64,
) -> Result<(), RuleError> {
    let wrong = |what: &str| Err((REJECTS_AT_LIMIT, format!("{what}; the work budget is {BUDGET}")));
    match (&op.kind, outcome) {
        (OpKind::Scan(scan), Outcome::Done { .. }) if is_loaded && scan.rows > BUDGET.rows => wrong("it was applied"),
        (OpKind::Scan(ScanTxn { rows, mode, .. }), Outcome::OverBudget)
            if *rows > BUDGET.rows || matches!(mode, ScanMode::AtRevision(_)) =>
        {
            let key = op.own_key();
            let put = mvcc.events.iter().find(|event| event.kv.as_ref().is_some_and(|kv| kv.key == key));
            put.map_or(Ok(()), |put| Err((CHANGES_NOTHING, format!("its key was put at revision {}", revision(put)))))
        }
        (OpKind::List { limit, .. }, Outcome::Listed { revision, keys, count }) => {
            let all = mvcc.keys_at(*revision);
            let is_whole = (*keys, *count) == (if *limit > 0 { all.min(*limit) } else { all }, all);
            is_whole.then_some(()).ok_or_else(|| (LISTS_ARE_COMPLETE, format!("the store had {all} keys")))
        }
        (OpKind::Read { .. }, Outcome::OverMemory) => Ok(()),
        (OpKind::Read { times, revision: revision @ 1.. }, Outcome::OverBudget)
            if *times as u64 * mvcc.rows_to_read(*revision, revision_max()) > READ_ONLY_ROWS =>
        {
            Ok(())
        }
        (_, Outcome::OverBudget) => wrong("it was rejected for its work"),
        (_, Outcome::OverMemory) => wrong("it was rejected for its memory"),
        (_, Outcome::Rejected(why)) if !EXPECTED.iter().any(|error| error.to_string() == *why) => wrong(why),
        (OpKind::Watch(herd), Outcome::Watched { received, progress }) => {
            herd.watchers.iter().zip(received.iter()).try_for_each(|(watcher, received)| {
                let checked = watchers::check(mvcc, watcher, received, *progress);
                checked.map_err(|(property, what)| (property, format!("{watcher:?}: {what}")))
            })
        }
        _ => Ok(()),
    }
}

fn count(mvcc: &EventHistory, history: &[Operation], reached: &mut BTreeMap<&'static str, u64>) {
    let mut add = |what, count: u64| *reached.entry(what).or_default() += count;
    let large = |events: &[_]| {
        events.chunk_by(|a, b| revision(a) == revision(b)).filter(|events| events.len() >= LARGE_EVENTS).count() as u64
    };
    add(PACED, mvcc.paced_batches);
    add(PUTS_IN_SWEEP, mvcc.puts_in_sweep);
    add(DELETES_IN_SWEEP, mvcc.deletes_in_sweep);
    add(REVOKED, mvcc.revoked_leases);
    add(LARGE_DELETES, large(&mvcc.events));
    for Operation { op, outcome, .. } in history {
        match (&op.kind, outcome) {
            (OpKind::Scan(scan), Outcome::Done { .. }) => add(AT_BUDGET, (scan.rows == BUDGET.rows).into()),
            (OpKind::Scan(scan), Outcome::OverBudget) => {
                add(if scan.is_direct { REJECTED_BY_APPLY } else { REJECTED_BY_NODE }, 1)
            }
            (OpKind::Read { .. }, Outcome::Done { .. }) | (_, Outcome::Listed { .. }) => add(LARGE_READS, 1),
            (OpKind::Read { .. }, Outcome::OverMemory) => add(OVER_MEMORY, 1),
            (OpKind::Read { .. }, Outcome::OverBudget) => add(OLD_READS_OVER_BUDGET, 1),
            (OpKind::Compact { .. }, Outcome::Done { .. }) => add(COMPACTIONS, op.is_follow_up.into()),
            (OpKind::Defragment, Outcome::Done { .. }) => add(DEFRAGMENTED, 1),
            (_, Outcome::Watched { received, progress }) => {
                for WatcherLog { events, fragments, end, .. } in received.iter() {
                    add(UP_TO_DATE, (progress.is_some() && end.is_none()).into());
                    add(FRAGMENTS, *fragments);
                    add(LARGE_REVISIONS, large(events).min(1));
                }
            }
            _ => {}
        }
    }
}
