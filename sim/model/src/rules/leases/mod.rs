//! A lease lives for its TTL after the last renewal, and not much longer. The rules use cluster time, which advances
//! only while there is a leader; the simulator checks that it never runs fast.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_check::history::Violation;
use quorate_check::log_order::FOLLOWS;

use super::Run;
use crate::api::kv::KvRequest;
use crate::api::lease::{LeaseRequest, LeaseResponse, LeaseStatus};
use crate::api::{Request, Response};
use crate::call::{Call, Outcome};
use crate::coverage::{Coverage, Goal};
use crate::log::{Entry, ModelCommand};
use crate::state::State;
use crate::text::{joined, time};
use crate::timeline::Step;

const NEVER_EARLY: &str = "a lease does not expire before its TTL";
const NOT_LATE: &str = "a lease expires soon after its TTL";
const RESPONDS_IN_ORDER: &str = "a stream responds to each renewal once and in order";
const REMAINING_TIME: &str = "the remaining time of a lease is not understated";

/// Once a leader has applied a command after a lease's expiry, it must revoke the lease within this time per tick.
const EXPIRY_DELAY_MAX: Duration = Duration::from_secs(2);
/// A tick may spend this much of its limit on the deadlines of renewed and revoked leases, which the model lacks.
const HIDDEN_TICK_WORK: usize = 900;
/// After the faults, a lease is gone this long after its TTL.
const EXPIRES_WITHIN: Duration = Duration::from_millis(2_500);

const RENEWED: Goal = ("leases granted or renewed", 1_000);
const FOUND_EXPIRED: Goal = ("renewals of expired or revoked leases", 10);
const BATCHED: Goal = ("streams that renewed several leases", 10);
const EXPIRED: Goal = ("leases that expired with keys", 700);
const EXPIRED_TOGETHER: Goal = ("ticks at which several leases expired", 200);
const PAGED: Goal = ("pages of leases with a next page", 10);
const AWAITED: Goal = ("leases that expired after the faults", 10);
pub(super) const GOALS: &[Goal] = &[RENEWED, FOUND_EXPIRED, BATCHED, EXPIRED, EXPIRED_TOGETHER, PAGED, AWAITED];

/// The lease that an entry grants; 0 for none.
pub(super) fn granted_by(entry: &Entry) -> i64 {
    match &entry.command {
        ModelCommand::Request(Request::Lease(LeaseRequest::Grant { id, .. }), _) => *id,
        ModelCommand::Request(Request::Kv(KvRequest::Set(set)), _) if set.ttl_s != 0 => set.lease,
        _ => 0,
    }
}

/// Revokes the leases that a tick has expired, in the order of their expiry.
pub(super) fn expire(state: &mut State, tick: &Entry, coverage: &mut Coverage) -> Result<(), Violation> {
    let mut left = BTreeSet::from_iter(&tick.observed.leases);
    let mut leases: Vec<_> = state.leases.iter().copied().collect();
    leases.sort_by_key(|lease| (lease.expiry, lease.id));
    let mut work = 0;
    let mut expired = 0;
    // Among leases with equal expiry, a tick may leave any.
    let mut postponed = Duration::MAX;
    for lease in leases {
        let violation = |property, what| {
            let explanation = format!("the tick at index {} and {} {what} {lease}", tick.index, time(tick.time));
            Err(Violation::new(property, explanation, []))
        };
        match (left.remove(&lease.id), lease.expiry <= tick.time) {
            (true, true) if work + HIDDEN_TICK_WORK < state.thresholds.expiry_due_max => {
                return violation(NOT_LATE, "left");
            }
            (true, _) => postponed = postponed.min(lease.expiry),
            (false, false) => return violation(NEVER_EARLY, "revoked"),
            (false, true) if postponed < lease.expiry => {
                return violation(NOT_LATE, "left an earlier lease, but revoked");
            }
            (false, true) => {
                let keys = state.lease_keys(lease.id).count();
                work += 1 + keys;
                expired += 1;
                coverage.add(EXPIRED, (keys > 0).into());
                state.revoke(lease.id).expect("the lease exists");
            }
        }
    }
    coverage.add(EXPIRED_TOGETHER, (expired > 1).into());
    let unknown = |id| Violation::new(FOLLOWS, format!("at index {}, the lease {id} exists", tick.index), []);
    left.first().map(unknown).map_or(Ok(()), Err)
}

/// The atomic calls of a stream of renewals: the server may batch them in any way.
pub(super) fn renewals(stream: &Call) -> Vec<Call> {
    let Request::Lease(LeaseRequest::KeepAlive { ids }) = &stream.request else { return Vec::new() };
    let renewal = |id, completed_ns, outcome| {
        let request = Request::Lease(LeaseRequest::Renew { id });
        Call { request, completed_ns, outcome, messages: Vec::new(), ..stream.clone() }
    };
    let mut calls = Vec::new();
    let mut pending = ids.clone();
    for (received_ns, response) in &stream.messages {
        let at = pending.iter().position(|id| Some(*id) == renewed_id(response));
        calls.extend(at.map(|at| renewal(pending.remove(at), *received_ns, Outcome::Ok(response.clone()))));
    }
    // An error is that of the first renewal without a response.
    let outcomes = std::iter::once(stream.outcome.clone()).chain(std::iter::repeat(Outcome::Unknown));
    calls.extend(pending.into_iter().zip(outcomes).map(|(id, outcome)| renewal(id, stream.completed_ns, outcome)));
    calls
}

fn renewed_id(response: &Response) -> Option<i64> {
    if let Response::Lease(LeaseResponse::Ttl { id, .. }) = response { Some(*id) } else { None }
}

pub(super) fn check(run: &Run<'_>, coverage: &mut Coverage) -> Result<(), Violation> {
    let writes: Vec<_> = run.calls.iter().filter_map(|call| Write::of(run, call)).collect();
    writes.iter().try_for_each(|write| check_overdue(write, &writes))?;
    for call in run.calls {
        if let (Request::Lease(LeaseRequest::KeepAlive { ids }), Outcome::Ok(_)) = (&call.request, &call.outcome) {
            if !call.messages.iter().map(|(_, response)| renewed_id(response)).eq(ids.iter().copied().map(Some)) {
                let received = joined(call.messages.iter().map(|(_, message)| message), "; ");
                return Err(call.violates(RESPONDS_IN_ORDER, format!("it received {received}")));
            }
            coverage.add(BATCHED, (ids.len() > 1).into());
        }
        for response in call.messages.iter().map(|(_, message)| message).chain(call.response()) {
            let Response::Lease(response) = response else { continue };
            response.statuses().iter().try_for_each(|status| check_status(run, call, status, &writes))?;
            match response {
                LeaseResponse::Ttl { ttl_s: 1.., .. } => coverage.count(RENEWED),
                LeaseResponse::Ttl { id, .. } => {
                    coverage.add(FOUND_EXPIRED, run.timeline.steps.iter().any(|it| it.state.leases.exists(*id)).into());
                }
                LeaseResponse::Page { next: Some(_), .. } => coverage.count(PAGED),
                LeaseResponse::TimeToLive { lease: None, .. } if call.is_after_faults => coverage.count(AWAITED),
                _ => {}
            }
        }
    }
    Ok(())
}

/// An acknowledged call that certainly has a log entry, which is one of the steps from `first` to `last`.
struct Write<'a> {
    call: &'a Call,
    first: &'a Step,
    last: &'a Step,
}

impl<'a> Write<'a> {
    fn of(run: &Run<'a>, call: &'a Call) -> Option<Self> {
        let is_logged = match &call.request {
            Request::Lease(LeaseRequest::KeepAlive { ids }) => !ids.is_empty(),
            request => matches!(request, Request::Kv(KvRequest::Put(_) | KvRequest::Set(_)) | Request::Lease(_)),
        };
        let window =
            (is_logged && call.request.is_write() && call.response().is_some()).then(|| run.timeline.window(call))?;
        let steps = &run.timeline.steps[window][1..];
        Some(Self { call, first: steps.first()?, last: steps.last()? })
    }

    /// Whether this was sent after the response to `call`, and no later leader than that of `term` appended it.
    fn follows(&self, call: &Call, term: u64) -> bool {
        self.call.sent_ns > call.completed_ns && self.last.term == term
    }
}

/// The leader has applied `write`, so it knows which leases are overdue. A new leader has to detect that itself. Only
/// later calls count: while a slow command is applied, others queue before the tick.
fn check_overdue(write: &Write<'_>, writes: &[Write<'_>]) -> Result<(), Violation> {
    let Write { call, first, last } = write;
    let Some(lease) = first.state.leases.iter().filter(|it| it.expiry <= first.context.time).min_by_key(|it| it.expiry)
    else {
        return Ok(());
    };
    let late = writes.iter().find(|later| {
        later.follows(call, first.term)
            && later.first.context.time > last.context.time + EXPIRY_DELAY_MAX * first.state.expiry_ticks()
            && later.last.state.leases.get(lease.id) == Some(lease)
    });
    late.map_or(Ok(()), |Write { call, last, .. }| {
        let explanation = format!("{lease} was overdue at index {}, and still exists at {}", first.index, last.index);
        Err(call.violates(NOT_LATE, explanation))
    })
}

fn check_status(run: &Run<'_>, call: &Call, status: &LeaseStatus, writes: &[Write<'_>]) -> Result<(), Violation> {
    let window = &run.timeline.steps[run.timeline.window(call)];
    let leases = || window.iter().filter_map(|step| step.state.leases.get(status.id));
    // The time of the read is at most that of a later write by the same leader.
    if let Some(later) = writes.iter().find(|later| later.follows(call, window[0].term))
        && leases().all(|lease| lease.status(later.last.context.time).remaining_s > status.remaining_s)
    {
        return Err(call.violates(REMAINING_TIME, format!("more remains at index {}", later.last.index)));
    }
    let lease = leases().next_back().filter(|_| call.is_after_faults);
    let renewed = lease.and_then(|it| run.timeline.steps.iter().find(|step| step.state.leases.get(it.id) == Some(it)));
    let lifetime = Duration::from_secs(status.ttl_s.unsigned_abs()) + EXPIRES_WITHIN;
    match renewed.filter(|step| Duration::from_nanos(call.sent_ns.saturating_sub(step.applied_ns)) >= lifetime) {
        Some(step) => Err(call.violates(NOT_LATE, format!("it has not been renewed since index {}", step.index))),
        None => Ok(()),
    }
}
