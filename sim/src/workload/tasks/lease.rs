//! Grants, renewals, revocations and reads of leases.

use model::api::lease::{LeaseRequest, LeaseResponse};
use model::api::{Rejection, Request, Response};
use model::call::{Call, Outcome};

use super::{Draw, Task};
use crate::workload::client::Session;
use crate::workload::features::Feature;

/// Ids that all clients choose, so that they collide, and reuse the id of a lease that has ended.
const SHARED_IDS: [i64; 4] = [1, 2, -2, i64::MAX];
/// How many leases a client remembers.
const REMEMBERED_MAX: usize = 4;

#[derive(Clone, Debug)]
pub(crate) enum Flow {}

impl Flow {
    pub(super) async fn run(&self, _session: &Session) {}

    pub(super) fn may_write(&self) -> bool {
        true
    }
}

#[derive(Debug, Default)]
pub(super) struct Memory {
    /// The leases that the client believes to exist, the newest last.
    ids: Vec<i64>,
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

pub(super) fn draw(_draw: &mut Draw<'_>) -> Option<Task> {
    None
}
