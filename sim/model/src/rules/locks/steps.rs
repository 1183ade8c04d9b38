//! The writes that the server makes for a call that waits for a lock.

use quorate_check::history::Violation;
use quorate_check::log_order::EXACTLY_ONCE;

use super::attempt::{Attempt, is_permitted};
use crate::api::Request;
use crate::api::auth::Credential;
use crate::api::kv::{Event, KeyValue, KvRequest, Put};
use crate::api::lease::LeaseRequest;
use crate::api::lock::{AcquireMethod, LockRequest};
use crate::call::{Call, Outcome};
use crate::matching::assign;
use crate::rules::Run;
use crate::timeline::Step;

pub(super) const HOLDER_STAYS: &str = "the oldest key of a queue is deleted only by its client or with its lease";

/// The grant that a call without a lease may cause, once.
pub(in crate::rules) fn lease_grant(call: &Call) -> Option<Call> {
    let Request::Lock(LockRequest::Acquire(request)) = &call.request else { return None };
    let request = Request::Lease(LeaseRequest::Grant { id: 0, ttl_s: request.new_ttl_s()? });
    Some(Call { request, idempotency_key: None, outcome: Outcome::Closed, ..call.clone() })
}

/// Whether a call that waits for a lock may have caused this step.
pub(in crate::rules) fn explains(run: &Run<'_>, step: usize) -> bool {
    Attempt::all(run).any(|attempt| may_cause(attempt, step))
}

/// The violation of a step that no call has caused, if it deletes the key of a holder.
pub(in crate::rules) fn removed_holder(run: &Run<'_>, step: usize) -> Option<Violation> {
    let before = &run.timeline.steps[step - 1];
    let after = &run.timeline.steps[step];
    let Event { kv: None, prev_kv: Some(kv), .. } = only_event(before, after)? else { return None };
    let is_first = |it: &Attempt<'_>| before.state.queue(&it.request.name, it.request.is_rest()).first() == Some(&kv);
    let owners = Attempt::all(run).filter(|it| it.may_own(&before.state, kv) && is_first(it));
    let operations: Vec<_> =
        owners.filter(|it| it.call.sent_ns <= after.applied_ns).map(|it| it.call.operation).collect();
    let explanation = format!("index {} removed {kv}", after.index);
    (!operations.is_empty()).then(|| Violation::new(HOLDER_STAYS, explanation, operations.into_iter().rev().take(4)))
}

/// A call appends at most one entry.
pub(super) fn check_entries(run: &Run<'_>) -> Result<(), Violation> {
    let steps = &run.timeline.steps;
    let attempts = Vec::from_iter(Attempt::all(run));
    let creates = |step: &usize| only_event(&steps[step - 1], &steps[*step]).is_some_and(|it| it.prev_kv.is_none());
    let entries = (1..steps.len()).filter(creates).filter(|step| explains(run, *step));
    let assigned = assign(entries, |_| 0..attempts.len(), |step, call| may_cause(attempts[call], step));
    assigned.map(drop).map_err(|step| {
        Violation::new(EXACTLY_ONCE, format!("no call is left for the entry of index {}", steps[step].index), [])
    })
}

fn may_cause(attempt: Attempt<'_>, step: usize) -> bool {
    let Attempt { run, call, .. } = attempt;
    let before = &run.timeline.steps[step - 1];
    let after = &run.timeline.steps[step];
    if after.applied_ns < call.sent_ns {
        return false;
    }
    let may_write = |kv: &KeyValue, lease| {
        is_permitted(run, call, before, KvRequest::Put(Put { key: kv.key.clone(), lease, ..Put::default() }))
    };
    match (&after.request, only_event(before, after)) {
        (Some(Request::Lease(LeaseRequest::Renew { id })), _) => manages(attempt, *id),
        // The lease of a retry is not needed if it finds the entry of an earlier attempt.
        (Some(Request::Lease(LeaseRequest::Revoke { id })), _) => {
            let mut entries = before.state.queue(&attempt.request.name, true).into_iter().filter(|kv| kv.lease == *id);
            (!attempt.is_granted() || call.idempotency_key.is_some())
                && manages(attempt, *id)
                && !entries.any(|kv| Attempt::all(run).any(|it| it.is_granted_entry(kv)))
        }
        (_, Some(Event { kv: Some(kv), .. })) => {
            may_put(attempt, before, after, kv) && may_write(kv, attempt.request.lease)
        }
        (_, Some(Event { prev_kv: Some(kv), .. })) => may_dequeue(attempt, before, after, kv) && may_write(kv, 0),
        _ => false,
    }
}

/// The change of a transaction that changes one key.
fn only_event<'a>(before: &Step, after: &'a Step) -> Option<&'a Event> {
    let Some(Request::Kv(KvRequest::Txn(_))) = after.request else { return None };
    let revision = after.state.mvcc.revisions_from(before.state.mvcc.revision + 1).next()?;
    if let [event] = &revision.events[..] { Some(event) } else { None }
}

/// Whether the REST API may have granted this lease for the call, or for another attempt of its request.
fn manages(attempt: Attempt<'_>, id: i64) -> bool {
    let Attempt { run, call, request } = attempt;
    let Some(ttl_s) = request.new_ttl_s().filter(|_| request.is_rest()) else { return false };
    let is_same = |other: &&Call| call.idempotency_key.is_some() && other.idempotency_key == call.idempotency_key;
    // The first operation need not send its attempt first: it may still wait for its authentication.
    let sent_ns = run.calls.iter().filter(is_same).map(|other| other.sent_ns).min().unwrap_or(call.sent_ns);
    let grant = Some(Request::Lease(LeaseRequest::Grant { id, ttl_s }));
    run.timeline.steps[run.timeline.before(sent_ns)..].iter().any(|step| step.request == grant)
        && !run.calls.iter().any(|other| Some(&other.request) == grant.as_ref())
}

fn may_put(attempt: Attempt<'_>, before: &Step, after: &Step, kv: &KeyValue) -> bool {
    let Attempt { call, request, .. } = attempt;
    let is_in_time = match call.outcome {
        Outcome::Ok(_) | Outcome::Rejected(_) => after.applied_ns <= call.completed_ns,
        // etcd's API does not tell whether the call had an entry when it failed.
        Outcome::NotApplied | Outcome::DiskFull => !request.is_rest(),
        _ => true,
    };
    // A retry takes over the entry of its request. The idempotency keys of different users are independent.
    let is_second_entry = || {
        let is_same = |other: &Attempt<'_>| other.request == request;
        let is_anonymous_retry = |it: Attempt<'_>| {
            it.call.idempotency_key.is_some()
                && it.call.idempotency_key == call.idempotency_key
                && it.call.credential == Credential::None
        };
        !kv.value.is_empty()
            && before.state.queue(&request.name, true).iter().any(|it| it.value == kv.value && it.key != kv.key)
            && Attempt::all(attempt.run).filter(is_same).all(is_anonymous_retry)
    };
    is_in_time && attempt.may_have_written(&after.state, kv) && !is_second_entry()
}

/// A call that fails removes its entry, unless another call may hold the lock with it.
fn may_dequeue(attempt: Attempt<'_>, before: &Step, after: &Step, kv: &KeyValue) -> bool {
    let Attempt { run, call, request } = attempt;
    let may_time_out = matches!(request.method, AcquireMethod::Post { wait_ms: Some(_), .. });
    let has_left = may_time_out || call.outcome != Outcome::Closed || call.completed_ns <= after.applied_ns;
    if attempt.is_granted() || !has_left || Attempt::all(run).any(|it| it.is_granted_entry(kv)) {
        return false;
    }
    if request.is_rest() {
        attempt.may_have_written(&before.state, kv)
    } else {
        attempt.may_own(&before.state, kv) && before.state.queue(&request.name, false).first() != Some(&kv)
    }
}
