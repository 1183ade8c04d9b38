//! Grants, renewals, revocations and reads of leases.

use std::time::Duration;

use model::api::lease::{LeaseRequest, LeaseResponse};
use model::api::{Rejection, Request, Response};
use model::call::{Call, Outcome};
use model::state::leases::TTL_S_MAX;
use openraft_rt::AsyncRuntime;
use quorate_sim::platform::SimRuntime;

use super::{Draw, Task};
use crate::workload::client::Session;
use crate::workload::features::Feature;

/// Ids that all clients choose, so that they collide, and reuse the id of a lease that has ended.
const SHARED_IDS: [i64; 4] = [1, 2, -2, i64::MAX];
/// How many leases a client remembers.
const REMEMBERED_MAX: usize = 4;
const POLL_INTERVAL: Duration = Duration::from_millis(400);

#[derive(Clone, Debug)]
pub(crate) enum Flow {
    /// Grants a lease for a second, and reads it until it is gone.
    AwaitExpiry,
}

impl Flow {
    pub(super) async fn run(&self, session: &Session) {
        let granted = session.send(Request::Lease(LeaseRequest::Grant { id: 0, ttl_s: 1 })).await;
        let Outcome::Ok(Response::Lease(LeaseResponse::Ttl { id, .. })) = granted else { return };
        while is_punctual(session) {
            SimRuntime::sleep(POLL_INTERVAL).await;
            let found = session.send(Request::Lease(LeaseRequest::TimeToLive { id, keys: true })).await;
            if !matches!(found, Outcome::Ok(Response::Lease(LeaseResponse::TimeToLive { lease: Some(_), .. }))) {
                return;
            }
        }
    }

    pub(super) fn may_write(&self) -> bool {
        true
    }
}

#[derive(Debug, Default)]
pub(super) struct Memory {
    /// The leases that the client believes to exist, the newest last.
    ids: Vec<i64>,
    next_page: i64,
}

impl Memory {
    pub(super) fn remember(&mut self, call: &Call) {
        for response in call.messages.iter().map(|(_, message)| message).chain(call.response()) {
            if let Response::Lease(LeaseResponse::Ttl { id, ttl_s, .. }) = response {
                self.ids.retain(|it| it != id);
                self.ids.extend((*ttl_s > 0).then_some(*id));
            }
        }
        match (&call.request, &call.outcome) {
            (Request::Lease(LeaseRequest::Revoke { id }), _) => self.ids.retain(|it| it != id),
            (_, Outcome::Ok(Response::Lease(LeaseResponse::Page { next, .. }))) => self.next_page = next.unwrap_or(0),
            (_, Outcome::Rejected(Rejection::LeaseNotFound)) => self.ids.clear(),
            _ => drop(self.ids.drain(..self.ids.len().saturating_sub(REMEMBERED_MAX))),
        }
    }
}

impl Draw<'_> {
    /// A lease to attach a key to: usually one of the client's, which may have expired. 0 if it knows none.
    pub(super) fn lease(&mut self) -> i64 {
        match &self.memory.lease.ids[..] {
            _ if self.has(Feature::Leases) && self.chance(50) => self.one_of(&SHARED_IDS),
            [] => 0,
            ids => self.one_of(ids),
        }
    }
}

pub(super) fn draw(draw: &mut Draw<'_>) -> Option<Task> {
    let request = match draw.rng.below(20) {
        _ if draw.memory.lease.ids.is_empty() && draw.chance(600) => grant(draw),
        0..5 => grant(draw),
        5..8 if !draw.is_rest() => {
            LeaseRequest::KeepAlive { ids: (0..draw.rng.between(1, 4)).map(|_| id(draw)).collect() }
        }
        5..11 => LeaseRequest::Renew { id: id(draw) },
        11..14 => LeaseRequest::Revoke { id: id(draw) },
        14..18 => LeaseRequest::TimeToLive { id: id(draw), keys: draw.is_rest() || draw.chance(700) },
        _ if !draw.is_rest() => LeaseRequest::List,
        _ => {
            let after = if draw.chance(700) { draw.memory.lease.next_page } else { id(draw) };
            LeaseRequest::Page { after, limit: draw.one_of(&[None, Some(1), Some(1), Some(2), Some(1000)]) }
        }
    };
    Some(Task::Send(Request::Lease(request)))
}

fn grant(draw: &mut Draw<'_>) -> LeaseRequest {
    let id = match draw.rng.below(3) {
        _ if draw.is_rest() => 0,
        0 => 0,
        1 => draw.one_of(&SHARED_IDS),
        _ => (draw.id.0 << 32 | draw.id.1).cast_signed(),
    };
    let ttl_s = match draw.rng.below(10) {
        _ if draw.is_invalid() => draw.one_of(&[TTL_S_MAX + 1, i64::MAX]),
        0 if !draw.is_rest() => draw.one_of(&[0, -1, i64::MIN]),
        1 => draw.one_of(&[60, TTL_S_MAX]),
        _ => draw.rng.between(1, 4).cast_signed(),
    };
    LeaseRequest::Grant { id, ttl_s }
}

fn id(draw: &mut Draw<'_>) -> i64 {
    match draw.lease() {
        _ if draw.is_invalid() => 0,
        0 => draw.one_of(&SHARED_IDS),
        id => id,
    }
}

/// Few runs wait for an expiry, because that takes a second.
pub(super) fn final_tasks(draw: &mut Draw<'_>) -> Vec<Task> {
    Vec::from_iter((draw.has(Feature::Leases) && draw.chance(150)).then_some(Task::Lease(Flow::AwaitExpiry)))
}

/// Whether a task can rely on time: it stands still until all members support it, and on a slow cluster a few writes
/// outlast a short lease.
pub(super) fn is_punctual(session: &Session) -> bool {
    let setup = &session.server.setup.plan.setup;
    let view = session.server.node.store().view();
    view.membership().membership.feature_level() >= quorate_core::FEATURE_LEVEL
        && setup.latency_us <= 5_000
        && setup.sync_us_max <= 20_000
        && setup.sync_stall_per_mille == 0
}
