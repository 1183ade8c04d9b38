//! The rules for locks and elections. The first two together imply mutual exclusion.

use quorate_check::history::Violation;
use quorate_check::log_order::REAL_TIME;
use quorate_kv::KvCommand;
use quorate_kv::api::KeyValue;

use super::mvcc::RevisionHistory;
use super::op::{ELECTION, HolderKey, LOCK, Op, Operation, Outcome};

const HOLDER_IS_FIRST: &str = "whoever is said to hold has the oldest key of the queue";
const HOLDER_STAYS: &str = "the oldest key of a queue goes only by its client or its lease";
const OBSERVES_ALL: &str = "an observer sees every holder once and in order";

pub(super) fn check(mvcc: &RevisionHistory, history: &[Operation]) -> Result<(), Violation> {
    for (index, operation) in history.iter().enumerate() {
        match (&operation.op, &operation.outcome) {
            (Op::Acquire(request), Outcome::Acquired(held)) => {
                check_first(mvcc, request.name, held, index)?;
                check_recent(history, held, index)?;
            }
            (Op::Observe { name, .. }, Outcome::Observed(all)) => {
                all.iter().try_for_each(|held| check_first(mvcc, name, held, index))?;
                all.windows(2).try_for_each(|two| check_next(mvcc, name, [two[0].revision, two[1].revision], index))?;
            }
            _ => {}
        }
    }
    [LOCK, ELECTION].into_iter().try_for_each(|name| check_holders(mvcc, name, history))
}

fn is_key_of(held: &HolderKey, kv: &KeyValue) -> bool {
    kv.key == held.key
        && kv.lease.unsigned_abs() == held.lease
        && held.created.is_none_or(|created| created == kv.create_revision.unsigned_abs())
}

fn check_first(mvcc: &RevisionHistory, name: &str, held: &HolderKey, index: usize) -> Result<(), Violation> {
    match mvcc.revisions.get(&held.revision).and_then(|revision| revision.first(name)) {
        Some(first) if is_key_of(held, first) => Ok(()),
        first => Err(Violation::new(HOLDER_IS_FIRST, format!("{held:?}, and the oldest key was {first:?}"), [index])),
    }
}

/// Having held the lock only before the call is not enough.
fn check_recent(history: &[Operation], held: &HolderKey, index: usize) -> Result<(), Violation> {
    let knew_more = |other: &Operation| {
        other.complete_ns.is_some_and(|at| at < history[index].invoke_ns) && other.outcome.revision() > held.revision
    };
    let Some(other) = history.iter().position(knew_more) else { return Ok(()) };
    Err(Violation::new(REAL_TIME, "a later revision had been seen before".to_owned(), [other, index]))
}

fn check_next(mvcc: &RevisionHistory, name: &str, [last, reported]: [u64; 2], index: usize) -> Result<(), Violation> {
    let known = mvcc.revisions[&last].first(name);
    let is_new = |first| Some(first) != known;
    let next = mvcc.revisions.range(last..).find(|(_, it)| it.first(name).is_some_and(is_new)).map(|(at, _)| *at);
    let may_skip = mvcc.revisions[&reported].compacted > last;
    if next.is_some_and(|next| next == reported || (next < reported && may_skip)) {
        return Ok(());
    }
    Err(Violation::new(
        OBSERVES_ALL,
        format!("after revision {last} the observer got {reported}; expected {next:?}"),
        [index],
    ))
}

/// Also applies to a holder that has not been notified yet: no node can know that another is not notifying it.
fn check_holders(mvcc: &RevisionHistory, name: &str, history: &[Operation]) -> Result<(), Violation> {
    for (before, (at, after)) in mvcc.revisions.values().zip(mvcc.revisions.iter().skip(1)) {
        let (Some(holder), Some(KvCommand::Txn(txn))) = (before.first(name), &after.cause) else { continue };
        let releases_it = |operation: &Operation| match &operation.op {
            Op::Unlock(key) => holder.key == *key && txn.compare.is_empty(),
            Op::Resign(held) => is_key_of(held, holder),
            _ => false,
        };
        if after.first(name).is_none_or(|first| first.key != holder.key) && !history.iter().any(releases_it) {
            return Err(Violation::new(HOLDER_STAYS, format!("revision {at} removed {holder:?}"), []));
        }
    }
    Ok(())
}
