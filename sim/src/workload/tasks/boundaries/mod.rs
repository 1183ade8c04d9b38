//! Requests just below, at and above the thresholds of the run and the limits of the APIs, names that are reused
//! after their deletion, and requests that race. Random sizes hardly ever meet a threshold exactly.

mod limits;
mod races;
mod reuse;
mod thresholds;

use model::api::ByteString;
use model::api::Request;
use model::api::kv::{KvRequest, Put, Set};
use model::api::lease::LeaseRequest;

use super::{Draw, Task};
use crate::workload::features::Feature;

pub(super) fn draw(draw: &mut Draw<'_>) -> Option<Task> {
    // The meter of bulk data allows only short rows, and that workload has its own requests at the budgets.
    if draw.has(Feature::Bulk) {
        return None;
    }
    match draw.rng.below(14) {
        0..3 => thresholds::draw_size(draw),
        3..6 => thresholds::draw_count(draw),
        6..9 => limits::draw(draw),
        9..11 => races::draw(draw),
        _ => reuse::draw(draw),
    }
}

/// One less than `number`, itself, or one more.
fn around(draw: &mut Draw<'_>, number: usize) -> usize {
    (number + draw.rng.below(3) as usize).saturating_sub(1)
}

/// A put in the protocol of the operation.
fn put(draw: &Draw<'_>, key: ByteString, value: ByteString, lease: i64) -> Task {
    if draw.is_rest() {
        KvRequest::Set(Set { key, value, lease, ..Set::default() }).into()
    } else {
        KvRequest::Put(Put { key, value, lease, ..Put::default() }).into()
    }
}

fn lease(request: LeaseRequest) -> Task {
    Task::Send(Request::Lease(request))
}

/// Only etcd's API lets a client choose the id of a lease.
fn chooses_lease_ids(draw: &Draw<'_>) -> bool {
    draw.has(Feature::Leases) && !draw.is_rest()
}

/// The first of 256 ids that only this operation uses.
fn lease_id(draw: &Draw<'_>) -> i64 {
    let (client, serial) = draw.id;
    (1 << 62 | client << 32 | serial << 8).cast_signed()
}
