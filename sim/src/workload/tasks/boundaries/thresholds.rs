//! Values and batches whose size is that of a knob.

use model::api::kv::{Delete, KvRequest, List, Put, Txn, TxnOp};
use model::api::lease::LeaseRequest;
use model::api::{ByteString, KeyRange};

use super::{around, chooses_lease_ids, lease, lease_id, put};
use crate::workload::features::Feature;
use crate::workload::tasks::{Draw, Task, kv, watch};

/// The keys of a batch.
pub(super) const PREFIX: &str = "a/n";
/// A threshold may count the key and the headers of a row, an entry or a message. They take at most this much.
const OVERHEAD_BYTES_MAX: u64 = 80;

/// A put whose value, alone or with its overhead, is about as long as a threshold.
pub(super) fn draw_size(draw: &mut Draw<'_>) -> Option<Task> {
    let thresholds = Some(&draw.thresholds.bytes).filter(|all| !all.is_empty())?;
    let threshold = draw.one_of(thresholds);
    let overhead = if draw.chance(400) { 0 } else { draw.rng.below(OVERHEAD_BYTES_MAX) };
    let bytes = around(draw, threshold.saturating_sub(overhead) as usize);
    let key = draw.key();
    let value = draw.value_of(bytes);
    Some(put(draw, key, value, 0))
}

/// About as many keys, leases, watchers or concurrent requests as a threshold.
pub(super) fn draw_count(draw: &mut Draw<'_>) -> Option<Task> {
    let thresholds = Some(&draw.thresholds.counts).filter(|all| !all.is_empty())?;
    let threshold = draw.one_of(thresholds);
    let count = around(draw, threshold as usize).max(1);
    Some(match draw.rng.below(8) {
        0..3 if chooses_lease_ids(draw) => leases(draw, count.max(2)),
        3 if chooses_lease_ids(draw) => keys_of_a_lease(draw, count),
        4 if draw.has(Feature::Watches) && !draw.is_rest() => {
            let writes = write_keys(draw, count, 0);
            let watchers = watch::herd(draw, vec![KeyRange::prefix(PREFIX); count], count as u64 + 1);
            Task::Sequence(vec![writes, watchers])
        }
        _ => {
            let writes = write_keys(draw, count, 0);
            Task::Sequence(vec![writes, use_keys(draw, count)])
        }
    })
}

/// Writes keys in one revision, or in concurrent requests.
pub(super) fn write_keys(draw: &mut Draw<'_>, count: usize, lease: i64) -> Task {
    let is_atomic = draw.has(Feature::Transactions) && draw.chance(600);
    let mut puts = Vec::new();
    for number in 0..count {
        let key = ByteString::from(format!("{PREFIX}{number}"));
        puts.push(Put { key, value: draw.value_of(0), lease, ..Put::default() });
    }
    if is_atomic {
        return KvRequest::Txn(Txn::of(puts.into_iter().map(TxnOp::Put))).into();
    }
    let puts = puts.into_iter().map(|it| put(draw, it.key, it.value, lease)).collect();
    together(draw, puts)
}

/// Concurrent requests, which the server may batch. Some of their clients give up while the batch is in flight.
fn together(draw: &mut Draw<'_>, requests: Vec<Task>) -> Task {
    let impatient_per_mille = draw.one_of(&[0, 400]);
    let requests = requests.into_iter().map(|task| match task {
        Task::Send(request) if draw.chance(impatient_per_mille) => Task::SendFor(request, draw.rng.skewed(1, 15)),
        task => task,
    });
    Task::Concurrent(requests.collect())
}

/// Deletes the keys of a batch at once, or lists them in pages of about their number.
fn use_keys(draw: &mut Draw<'_>, count: usize) -> Task {
    if draw.allows_history() && draw.chance(600) {
        let prev_kv = !draw.is_rest() && draw.chance(500);
        return KvRequest::Delete(Delete { range: KeyRange::prefix(PREFIX), prev_kv }).into();
    }
    let limit = Some(around(draw, count).max(1));
    Task::Kv(kv::Flow::Pages(KvRequest::List(List { prefix: PREFIX.into(), limit, ..List::default() })))
}

/// Leases that are renewed together. Their TTLs differ, so that a response for another lease shows.
fn leases(draw: &mut Draw<'_>, count: usize) -> Task {
    let ids: Vec<i64> = (0..count as i64).map(|number| lease_id(draw) + number).collect();
    let grants = ids.iter().map(|id| lease(LeaseRequest::Grant { id: *id, ttl_s: 1 + id % 2 }));
    let renewals = ids.iter().map(|id| lease(LeaseRequest::Renew { id: *id }));
    Task::Sequence(vec![Task::Concurrent(grants.collect()), together(draw, renewals.collect())])
}

/// A lease whose keys go with it, when it is revoked or expires.
fn keys_of_a_lease(draw: &mut Draw<'_>, count: usize) -> Task {
    let id = lease_id(draw);
    let mut tasks = vec![lease(LeaseRequest::Grant { id, ttl_s: 1 }), write_keys(draw, count, id)];
    tasks.extend(draw.chance(500).then(|| lease(LeaseRequest::Revoke { id })));
    Task::Sequence(tasks)
}
