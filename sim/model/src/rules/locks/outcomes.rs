//! A state within its window justifies the outcome of a call that waits for a lock.

use quorate_check::history::Violation;

use super::attempt::{Attempt, HOLDER_IS_FIRST, JUSTIFIED, PERMITTED, is_permitted, is_rejected};
use crate::api::kv::KeyValue;
use crate::api::lease::LeaseRequest;
use crate::api::lock::{AcquireMethod, LockResponse, entry_key};
use crate::api::{Rejection, Request};
use crate::call::Outcome;
use crate::coverage::{Coverage, Goal, PROBE};
use crate::state::locks::read_queue;
use crate::text::{joined, list, or_none};
use crate::timeline::Step;

pub(super) const ENTRY_IS_OWN: &str = "a holder's entry has the value and the lease of its request";
pub(super) const LEAVES_QUEUE: &str = "a client that stops waiting leaves the queue";
pub(super) const GETS_FREE_LOCK: &str =
    "after the faults, a waiter gets a free lock and a candidate wins a vacant election";

/// After the faults, a call learns within this time that its entry is first.
const WAKES_WITHIN_NS: u64 = 2_000_000_000;
/// After the faults, a queue advances within this time: a holder releases the lock, or its short lease expires.
const ADVANCES_WITHIN_NS: u64 = 3_500_000_000;
/// A call that is cancelled within this time of its entry's creation may leave the entry behind.
const FIRST_MOMENT_NS: u64 = 200_000_000;

pub(super) const HELD: Goal = ("locks and elections won", 700);
pub(super) const WAITED: Goal = ("locks and elections won after waiting", 100);
pub(super) const ACROSS_APIS: Goal = ("locks won after a client of the other API", 70);
pub(super) const TAKEN_OVER: Goal = ("locks won with the entry of an earlier attempt", 10);
pub(super) const TIMED_OUT: Goal = ("waits for a lock that timed out", 100);
pub(super) const GAVE_UP: Goal = ("clients that gave up waiting", 500);
pub(super) const LOST: Goal = ("waiters that lost their entry", 80);
pub(super) const DENIED: Goal = ("locks denied for lack of permission", 50);
pub(super) const WAITED_AFTER_FAULTS: Goal = ("locks won by waiting after the faults", 100);
pub(super) const ABANDONED_AFTER_FAULTS: Goal = ("entries abandoned after the faults", PROBE);

pub(super) fn check(attempt: Attempt<'_>, coverage: &mut Coverage) -> Result<(), Violation> {
    match (attempt.response(), &attempt.call.outcome) {
        (Some(&LockResponse::TimedOut { token, waited_ms }), _) => {
            coverage.count(TIMED_OUT);
            check_timeout(attempt, token, waited_ms)
        }
        (Some(response), _) => check_grant(attempt, response, coverage),
        (_, Outcome::Rejected(rejection)) => {
            coverage.add(LOST, (*rejection == Rejection::NotInQueue).into());
            coverage.add(DENIED, (*rejection == Rejection::PermissionDenied).into());
            check_rejection(attempt, *rejection)
        }
        (_, outcome) => {
            coverage.add(GAVE_UP, (*outcome == Outcome::Closed).into());
            if attempt.call.is_after_faults { check_progress(attempt, coverage) } else { Ok(()) }
        }
    }
}

fn check_grant(attempt: Attempt<'_>, response: &LockResponse, coverage: &mut Coverage) -> Result<(), Violation> {
    let Attempt { run, call, request } = attempt;
    let window = attempt.window();
    let holder = |step| first(attempt, step);
    let is_reported = |step: &&Step| match response {
        LockResponse::Locked { revision, .. } | LockResponse::Elected { revision, .. } => {
            *revision == step.state.mvcc.revision
        }
        _ => true,
    };
    let holding = window.iter().filter(is_reported).filter_map(|step| Some((step, holder(step)?)));
    let holding: Vec<_> = holding.filter(|(_, kv)| attempt.is_granted_entry(kv)).collect();
    let Some(&(granted, entry)) = holding.first() else {
        let mut holders: Vec<_> = window.iter().map(holder).collect();
        holders.dedup();
        let holders = joined(holders.into_iter().map(or_none), ", then ");
        return Err(call.violates(HOLDER_IS_FIRST, format!("the oldest key was {holders}")));
    };
    if !holding.iter().any(|(step, _)| is_permitted(run, call, step, read_queue(&request.name)))
        || !window.iter().any(|step| is_permitted(run, call, step, attempt.enqueue()))
    {
        return Err(call.violates(PERMITTED, "its user could not read and write the queue"));
    }

    // The REST API always writes the entry. So does every call that cannot share one.
    let revision = window[0].state.mvcc.revision;
    let is_own = |step: &Step| {
        let kv = step.state.mvcc.keys().get(&entry.key).filter(|kv| kv.create_revision == entry.create_revision);
        kv.is_some_and(|kv| {
            let is_shared = request.lease != 0 || call.idempotency_key.is_some();
            let is_described = match *response {
                LockResponse::Held { ttl_s, is_replayed, .. } => {
                    kv.mod_revision > revision
                        && is_replayed == (call.idempotency_key.is_some() && kv.version > 1)
                        && window.iter().any(|it| it.state.leases.get(kv.lease).is_some_and(|it| it.ttl_s == ttl_s))
                }
                _ => true,
            };
            is_described && (is_shared || kv.create_revision > revision) && attempt.may_have_written(&step.state, kv)
        })
    };
    if !window.iter().any(is_own) {
        return Err(call.violates(ENTRY_IS_OWN, format!("the entry is {entry}")));
    }

    let before = window.iter().take_while(|step| step.index < granted.index).last();
    let previous = before.filter(|step| step.state.mvcc.keys().contains_key(&entry.key)).and_then(holder);
    let previous = previous.filter(|kv| kv.key != entry.key);
    let is_other_api =
        |kv| Attempt::all(run).any(|it| it.request.is_rest() != request.is_rest() && it.is_granted_entry(kv));
    coverage.count(HELD);
    coverage.add(if call.is_after_faults { WAITED_AFTER_FAULTS } else { WAITED }, previous.is_some().into());
    coverage.add(ACROSS_APIS, previous.is_some_and(is_other_api).into());
    coverage.add(TAKEN_OVER, matches!(response, LockResponse::Held { is_replayed: true, .. }).into());
    Ok(())
}

fn check_timeout(attempt: Attempt<'_>, token: i64, waited_ms: u64) -> Result<(), Violation> {
    let Attempt { run, call, request } = attempt;
    let window = attempt.window();
    if !matches!(request.method, AcquireMethod::Post { wait_ms: Some(wait_ms), .. } if wait_ms <= waited_ms) {
        return Err(call.violates(JUSTIFIED, "its timeout had not elapsed"));
    }
    let is_held = |step: &Step| {
        first(attempt, step)
            .is_some_and(|kv| kv.create_revision == token && kv.key != entry_key(&request.name, request.lease))
            && is_permitted(run, call, step, read_queue(&request.name))
    };
    if !window.iter().any(is_held) {
        return Err(call.violates(JUSTIFIED, "it saw no other holder with this token"));
    }
    match left_behind(attempt, &window[window.len() - 1]) {
        Some(kv) => Err(call.violates(LEAVES_QUEUE, format!("{kv} still exists"))),
        None => Ok(()),
    }
}

fn check_rejection(attempt: Attempt<'_>, rejection: Rejection) -> Result<(), Violation> {
    let Attempt { run, call, request } = attempt;
    let window = attempt.window();
    let mut steps = window.iter().zip(&window[1..]).map(|(before, after)| (&before.state, &after.state));
    let is_justified = match (rejection, request.new_ttl_s()) {
        // The REST API renews its lease while the call waits.
        (Rejection::NotInQueue | Rejection::LeaseNotFound, Some(_)) if call.is_after_faults && request.is_rest() => {
            false
        }
        (Rejection::NotInQueue, _) => steps.any(|(before, after)| {
            let mut entries = before.queue(&request.name, false).into_iter();
            entries.any(|kv| attempt.may_own(before, kv) && !after.mvcc.keys().contains_key(&kv.key))
        }),
        (Rejection::LeaseNotFound, Some(ttl_s)) => {
            steps.any(|(before, after)| before.leases.iter().any(|it| it.ttl_s == ttl_s && !after.leases.exists(it.id)))
        }
        (Rejection::LeaseNotFound, None) => window.iter().any(|step| !step.state.leases.exists(request.lease)),
        (_, ttl_s) => {
            let grant = ttl_s.map(|ttl_s| Request::Lease(LeaseRequest::Grant { id: 0, ttl_s }));
            let parts = [read_queue(&request.name), attempt.enqueue()].map(Request::Kv).into_iter().chain(grant);
            rejection != Rejection::LeaseExists && is_rejected(run, call, &Vec::from_iter(parts), rejection)
        }
    };
    if is_justified { Ok(()) } else { Err(call.violates(JUSTIFIED, "no state of its window has this error")) }
}

/// Checks a call after the faults that has no response.
fn check_progress(attempt: Attempt<'_>, coverage: &mut Coverage) -> Result<(), Violation> {
    let Attempt { run, call, request } = attempt;
    // The run has ended before a slow cluster could respond.
    if call.completed_ns == u64::MAX {
        return Ok(());
    }
    let ago = |ns| &run.timeline.steps[run.timeline.before(call.completed_ns.saturating_sub(ns))];
    let queue = |ns| ago(ns).state.queue(&request.name, request.is_rest());
    let is_own = |kv: &KeyValue| attempt.may_have_written(&ago(0).state, kv);
    let is_starting =
        run.environment.raft.may_be_starting(call, call.completed_ns) && !queue(0).into_iter().any(is_own);
    let is_stuck = |ns| !is_starting && call.completed_ns - call.sent_ns >= ns && queue(ns) == queue(0);
    let is_free = matches!(queue(0)[..], [kv] if is_own(kv));
    if call.outcome != Outcome::Closed || is_stuck(if is_free { WAKES_WITHIN_NS } else { ADVANCES_WITHIN_NS }) {
        return Err(call.violates(GETS_FREE_LOCK, format!("the queue was {}", list(queue(0)))));
    }
    // Only a client that disconnects early leaves its entry enough of the run to go.
    if call.completed_ns - call.sent_ns >= WAKES_WITHIN_NS {
        return Ok(());
    }
    let Some(kv) = left_behind(attempt, ago(FIRST_MOMENT_NS)) else { return Ok(()) };
    coverage.count(ABANDONED_AFTER_FAULTS);
    if run.timeline.last().mvcc.keys().contains_key(&kv.key) {
        return Err(call.violates(LEAVES_QUEUE, format!("{kv} exists at the end of the run")));
    }
    Ok(())
}

fn first<'a>(attempt: Attempt<'_>, step: &'a Step) -> Option<&'a KeyValue> {
    step.state.queue(&attempt.request.name, attempt.request.is_rest()).first().copied()
}

/// An entry that the call has written, and no other call can have.
fn left_behind<'a>(attempt: Attempt<'_>, step: &'a Step) -> Option<&'a KeyValue> {
    let Step { state, applied_ns, .. } = step;
    // An older entry belongs to an earlier attempt with the same value, or comes from a backup.
    let is_new = |kv: &KeyValue| kv.version == 1 && kv.create_revision > attempt.window()[0].state.mvcc.revision;
    let writers = |kv| {
        Attempt::all(attempt.run).filter(move |it| it.call.sent_ns <= *applied_ns && it.may_have_written(state, kv))
    };
    let mut entries = state.queue(&attempt.request.name, attempt.request.is_rest()).into_iter();
    entries.find(|kv| is_new(kv) && attempt.may_have_written(state, kv) && writers(kv).count() == 1)
}
