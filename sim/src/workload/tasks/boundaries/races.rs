//! Requests that are sent together, so that one arrives between two steps of another.

use model::api::cluster::ClusterRequest;
use model::api::lease::LeaseRequest;
use model::api::lock::{Acquire, AcquireMethod, LockRequest};
use model::api::{ByteString, Request};

use super::{lease, lease_id, put};
use crate::workload::features::Feature;
use crate::workload::tasks::{Draw, Task, auth, lock};

/// How long a client waits for a lock that nobody else wants, or observes it.
const WAIT_MS: u64 = 300;
/// More than any drawn limit on the queries that a member answers at once.
const QUERIES: usize = 5;

pub(super) fn draw(draw: &mut Draw<'_>) -> Option<Task> {
    let task = if !draw.is_rest() {
        (draw.has(Feature::Elections) && draw.has(Feature::History)).then(|| overtaken_observer(draw))?
    } else if draw.has(Feature::Locks) && draw.chance(800) {
        match draw.rng.below(10) {
            0..3 => revoked_winner(draw),
            3..6 => abandoned_attempt(draw),
            6..9 => rest_waiter_leaves_etcd_waiter(draw),
            _ => etcd_waiter_leaves_rest_holder(draw),
        }
    } else {
        draw.has(Feature::Maintenance).then(health_reports)?
    };
    Some(auth::as_root(draw, task))
}

/// Each report queries all members.
fn health_reports() -> Task {
    Task::Concurrent(vec![Task::Send(ClusterRequest::Health.into()); QUERIES])
}

/// A new value of the leader is compacted before its observer reads it.
fn overtaken_observer(draw: &mut Draw<'_>) -> Task {
    let id = lease_id(draw);
    let name = ByteString::from(format!("election/{}", draw.unique_name()));
    let observer = Task::SendFor(Request::Lock(LockRequest::Observe { name: name.clone() }), WAIT_MS);
    let campaign = Acquire { name, lease: id, value: draw.unique_name().into(), method: AcquireMethod::Campaign };
    let values = [(); 2].map(|()| draw.unique_name().into());
    let leader = Task::Lock(lock::Flow::ProclaimAndCompact { campaign, values });
    Task::Sequence(vec![lease(LeaseRequest::Grant { id, ttl_s: 1 }), Task::Concurrent(vec![observer, leader])])
}

/// Two requests share an entry, so the first must write it again when it wins. The lease is revoked just before that.
fn revoked_winner(draw: &mut Draw<'_>) -> Task {
    let id = lease_id(draw);
    let name = format!("lock/{}", draw.unique_name()).into();
    let method = AcquireMethod::Post { ttl_s: None, wait_ms: None };
    let request = Acquire { name, lease: id, value: ByteString::default(), method };
    let waiter = Task::SendFor(Request::Lock(LockRequest::Acquire(request)), WAIT_MS);
    let key = draw.key();
    let value = draw.value_of(0);
    // To enqueue, a waiter also makes a read and a write.
    let revocation = Task::Sequence(vec![
        lease(LeaseRequest::TimeToLive { id, keys: false }),
        put(draw, key, value, 0),
        lease(LeaseRequest::Revoke { id }),
    ]);
    let race = Task::Concurrent(vec![waiter.clone(), waiter, revocation]);
    Task::Sequence(vec![lease(LeaseRequest::Grant { id, ttl_s: 1 }), race])
}

/// Two attempts share an entry. The client of the second leaves while the holder's release is in flight, so its
/// removal of the entry races with the win of the first.
fn abandoned_attempt(draw: &mut Draw<'_>) -> Task {
    let id = lease_id(draw);
    let name = ByteString::from(format!("lock/{}", draw.unique_name()));
    let method = AcquireMethod::Post { ttl_s: None, wait_ms: None };
    let [holder, mut waiter] =
        [id, id + 1].map(|lease| Acquire { name: name.clone(), lease, value: draw.unique_name().into(), method });
    // With a lease of the server, attempts share an entry through their key. The lease outlasts the wait for a retry.
    let idempotency_key = draw.chance(500).then(|| draw.unique_name());
    if idempotency_key.is_some() {
        waiter = Acquire { lease: 0, method: AcquireMethod::Post { ttl_s: Some(5), wait_ms: None }, ..waiter };
    }
    let attempt = |linger_ms| {
        let idempotency_key = idempotency_key.clone();
        Task::Lock(lock::Flow::Wait { request: waiter.clone(), idempotency_key, timeout_ms: 100, linger_ms })
    };
    let attempts = Task::Sequence(vec![attempt(2 * WAIT_MS), attempt(draw.rng.skewed(1, 20))]);
    let grants = [id, id + 1].map(|id| lease(LeaseRequest::Grant { id, ttl_s: 2 }));
    Task::Sequence(vec![Task::Concurrent(grants.into()), Task::Lock(lock::Flow::Hold(holder, attempts.into()))])
}

/// A client of each API waits with one lease. The REST client gives up about when the other one gets the lock.
fn rest_waiter_leaves_etcd_waiter(draw: &mut Draw<'_>) -> Task {
    let id = lease_id(draw);
    let name = ByteString::from(format!("lock/{}", draw.unique_name()));
    let post = AcquireMethod::Post { ttl_s: None, wait_ms: None };
    let request = |lease, method| Acquire { name: name.clone(), lease, value: ByteString::default(), method };
    let wait = |method, idempotency_key, linger_ms| {
        Task::Lock(lock::Flow::Wait { request: request(id + 1, method), idempotency_key, timeout_ms: 100, linger_ms })
    };
    let etcd = wait(AcquireMethod::Lock, None, 2 * WAIT_MS);
    let rest = match draw.rng.below(3) {
        // With a key, the node keeps the entry for a retry, and removes it later.
        0 => wait(post, Some(draw.unique_name()), 0),
        1 => wait(post, None, draw.rng.skewed(1, 20) - 1),
        _ => wait(AcquireMethod::Post { ttl_s: None, wait_ms: Some(100 - draw.rng.skewed(1, 30)) }, None, WAIT_MS),
    };
    let grants = [id, id + 1].map(|id| lease(LeaseRequest::Grant { id, ttl_s: 5 }));
    let hold = lock::Flow::Hold(request(id, post), Task::Sequence(vec![etcd, rest]).into());
    Task::Sequence(vec![Task::Concurrent(grants.into()), Task::Lock(hold)])
}

/// A REST client holds a lock behind a key for which only etcd's clients wait. One shares its lease, and leaves.
fn etcd_waiter_leaves_rest_holder(draw: &mut Draw<'_>) -> Task {
    let id = lease_id(draw);
    let name = format!("lock/{}", draw.unique_name());
    let request = |method| Acquire { name: name.as_str().into(), lease: id, value: ByteString::default(), method };
    let wait = |method| Task::SendFor(Request::Lock(LockRequest::Acquire(request(method))), WAIT_MS);
    let waiters = vec![wait(AcquireMethod::Lock), wait(AcquireMethod::Post { ttl_s: None, wait_ms: None })];
    let value = draw.value_of(0);
    let document = put(draw, format!("{name}/owner").into(), value, id);
    Task::Sequence(vec![lease(LeaseRequest::Grant { id, ttl_s: 2 }), document, Task::Concurrent(waiters)])
}
