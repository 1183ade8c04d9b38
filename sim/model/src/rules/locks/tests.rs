use std::time::Duration;

use quorate_check::log_order::{EXACTLY_ONCE, NO_PHANTOM};

use super::attempt::{HOLDER_IS_FIRST, JUSTIFIED, PERMITTED};
use super::observers::OBSERVES_ALL;
use super::outcomes::{ENTRY_IS_OWN, GETS_FREE_LOCK, LEAVES_QUEUE};
use super::steps::HOLDER_STAYS;
use super::*;
use crate::api::auth::{AuthRequest, Change, Credential, Login, NewPassword, ROOT};
use crate::api::kv::{Delete, Put, TxnOp};
use crate::api::lease::LeaseRequest;
use crate::api::lock::{Acquire, AcquireMethod, LeaderKey, LockResponse, entry_key};
use crate::api::settings::Limits;
use crate::api::{ByteString, KeyRange, Response};
use crate::state::locks::if_created;
use crate::testing::TestRun;

const POST: AcquireMethod = AcquireMethod::Post { ttl_s: None, wait_ms: Some(10) };

fn name() -> ByteString {
    "lock".into()
}

/// The entry of the lease 1 or 2 in [`contended`].
fn entry(lease: i64) -> LeaderKey {
    LeaderKey { name: name(), key: entry_key(&name(), lease), rev: lease + 1, lease }
}

fn acquire(lease: i64, method: AcquireMethod) -> Request {
    Request::Lock(LockRequest::Acquire(Acquire { name: name(), lease, value: ByteString::default(), method }))
}

fn ok(response: LockResponse) -> Outcome {
    Outcome::Ok(Response::Lock(response))
}

fn enqueue(run: &mut TestRun, lease: i64) {
    let key = entry(lease).key;
    run.commit(Request::Kv(if_created(&key, 0, TxnOp::Put(Put { key: key.clone(), lease, ..Put::default() }))));
}

fn dequeue(run: &mut TestRun, lease: i64) {
    let LeaderKey { key, rev, .. } = entry(lease);
    let delete = Delete { range: KeyRange::key(key.clone()), prev_kv: false };
    run.commit(Request::Kv(if_created(&key, rev, TxnOp::Delete(delete))));
}

fn unlock(run: &mut TestRun, lease: i64) {
    run.call(Request::Lock(LockRequest::Unlock { key: entry(lease).key }));
}

/// The lease 1 holds the lock. The lease 2 waits for it, in the call whose index is returned.
fn contended(method: AcquireMethod) -> (TestRun, usize) {
    let mut run = TestRun::new();
    let [holder, waiter] = [(1, AcquireMethod::Campaign), (2, method)].map(|(id, method)| {
        run.call(Request::Lease(LeaseRequest::Grant { id, ttl_s: 60 }));
        let call = run.start(acquire(id, method));
        enqueue(&mut run, id);
        call
    });
    run.complete(holder, ok(LockResponse::Elected { revision: 2, leader: entry(1) }));
    (run, waiter)
}

#[test]
fn a_grant_needs_the_oldest_key() {
    for (is_released, ttl_s, violated) in
        [(true, 60, None), (false, 60, Some(HOLDER_IS_FIRST)), (true, 9, Some(ENTRY_IS_OWN))]
    {
        let (mut run, waiter) = contended(POST);
        if is_released {
            unlock(&mut run, 1);
        }
        run.complete(waiter, ok(LockResponse::Held { entry: entry(2), ttl_s, is_replayed: false }));
        assert_eq!(run.violated(), violated);
    }
}

#[test]
fn a_grant_needs_permission_when_it_is_made() {
    let (mut run, waiter) = contended(AcquireMethod::Campaign);
    for change in [
        Change::AddUser(ROOT.into(), NewPassword::Hashed("one")),
        Change::GrantRole { user: ROOT.into(), role: ROOT.into() },
        Change::Enable(true),
    ] {
        run.call(Request::Auth(AuthRequest::Change(change)));
    }
    let root = Credential::Password(Login { user: ROOT, password: "one" });
    run.call(Request::Lock(LockRequest::Unlock { key: entry(1).key })).credential = root;
    run.complete(waiter, ok(LockResponse::Elected { revision: 4, leader: entry(2) }));
    assert_eq!(run.violated(), Some(PERMITTED));
}

#[test]
fn a_waiter_that_leaves_removes_its_key_unless_it_is_first() {
    for (has_left, is_first, violated) in
        [(true, false, None), (true, true, Some(HOLDER_STAYS)), (false, false, Some(NO_PHANTOM))]
    {
        let (mut run, waiter) = contended(AcquireMethod::Lock);
        if is_first {
            unlock(&mut run, 1);
        }
        if has_left {
            run.complete(waiter, Outcome::Closed);
        }
        dequeue(&mut run, 2);
        if !has_left {
            run.complete(waiter, Outcome::Closed);
        }
        assert_eq!(run.violated(), violated);
    }
}

#[test]
fn a_call_appends_one_entry() {
    let (mut run, _) = contended(AcquireMethod::Lock);
    unlock(&mut run, 2);
    enqueue(&mut run, 2);
    assert_eq!(run.violated(), Some(EXACTLY_ONCE));
}

#[test]
fn a_timeout_has_a_holder_and_leaves_no_entry() {
    for (token, waited_ms, is_dequeued, violated) in [
        (2, 10, true, None),
        (3, 10, true, Some(JUSTIFIED)),
        (2, 9, true, Some(JUSTIFIED)),
        (2, 10, false, Some(LEAVES_QUEUE)),
    ] {
        let (mut run, waiter) = contended(POST);
        if is_dequeued {
            dequeue(&mut run, 2);
        }
        run.complete(waiter, ok(LockResponse::TimedOut { token, waited_ms }));
        assert_eq!(run.violated(), violated);
    }
}

#[test]
fn a_retry_may_time_out_behind_the_entry_of_an_earlier_attempt() {
    let mut run = TestRun::new();
    let request = acquire(0, AcquireMethod::Post { ttl_s: Some(60), wait_ms: Some(0) });
    run.call_with(request.clone(), Outcome::Unknown);
    run.commit(Request::Lease(LeaseRequest::Grant { id: 1, ttl_s: 60 }));
    enqueue(&mut run, 1);
    run.call_with(request, ok(LockResponse::TimedOut { token: entry(1).rev, waited_ms: 0 }));
    assert_eq!(run.violated(), None);
}

#[test]
fn a_retry_may_revoke_its_lease_before_the_first_attempt_is_sent() {
    let mut run = TestRun::new();
    let request = acquire(0, AcquireMethod::Post { ttl_s: Some(60), wait_ms: None });
    let [first, retry] = [request.clone(), request].map(|request| run.start(request));
    run.commit(Request::Lease(LeaseRequest::Grant { id: 1, ttl_s: 60 }));
    run.commit(Request::Lease(LeaseRequest::Revoke { id: 1 }));
    run.complete(retry, Outcome::Unknown);
    run.calls[first].sent_ns = run.step();
    run.complete(first, Outcome::Unknown);
    for call in &mut run.calls {
        call.idempotency_key = Some("k".into());
    }
    assert_eq!(run.violated(), None);
}

#[test]
fn a_rejection_has_a_cause() {
    for (unlocked, rejection, violated) in [
        (2, Rejection::NotInQueue, None),
        (1, Rejection::NotInQueue, Some(JUSTIFIED)),
        (2, Rejection::LeaseNotFound, Some(JUSTIFIED)),
        (2, Rejection::NoSpace, Some(JUSTIFIED)),
    ] {
        let (mut run, waiter) = contended(AcquireMethod::Lock);
        unlock(&mut run, unlocked);
        run.complete(waiter, Outcome::Rejected(rejection));
        assert_eq!(run.violated(), violated);
    }
}

#[test]
fn a_rest_waiter_leaves_the_entry_that_an_etcd_client_holds() {
    for (is_dequeued, violated) in [(false, None), (true, Some(HOLDER_STAYS))] {
        let (mut run, waiter) = contended(POST);
        let etcd = run.start(acquire(2, AcquireMethod::Lock));
        run.complete(waiter, Outcome::Closed);
        unlock(&mut run, 1);
        run.complete(etcd, ok(LockResponse::Locked { revision: 4, key: entry(2).key }));
        if is_dequeued {
            dequeue(&mut run, 2);
        }
        assert_eq!(run.violated(), violated);
    }
}

/// The transaction counts up to 47 rows: 11 for its parts, 2 reads of its key, and 32 for a scan that visits 2.
#[test]
fn the_work_budget_applies_to_the_transaction_of_a_lock() {
    for (txn_rows_max, violated) in [(46, None), (47, Some(JUSTIFIED))] {
        let (mut run, _) = contended(AcquireMethod::Lock);
        run.call(Request::Settings(Limits { txn_rows_max, ..Limits::default() }.into()));
        run.call_with(acquire(2, AcquireMethod::Lock), Outcome::Rejected(Rejection::TooMuchWork));
        assert_eq!(run.violated(), violated);
    }
}

#[test]
fn after_the_faults_a_waiter_wins_or_leaves() {
    for (waited_ms, is_dequeued, violated) in
        [(400, true, None), (400, false, Some(LEAVES_QUEUE)), (4_000, true, Some(GETS_FREE_LOCK))]
    {
        let (mut run, waiter) = contended(AcquireMethod::Lock);
        run.wait(Duration::from_millis(waited_ms));
        run.complete(waiter, Outcome::Closed).is_after_faults = true;
        if is_dequeued {
            dequeue(&mut run, 2);
        }
        assert_eq!(run.violated(), violated);
    }
}

#[test]
fn only_slow_links_excuse_a_call_without_an_entry() {
    for (round_trip_ms, violated) in [(10, Some(GETS_FREE_LOCK)), (200, None)] {
        let mut run = TestRun::new();
        run.environment.raft.round_trip_ns = round_trip_ms * 1_000_000;
        let call = run.start(acquire(0, AcquireMethod::Lock));
        run.wait(Duration::from_secs(4));
        run.complete(call, Outcome::Closed).is_after_faults = true;
        assert_eq!(run.violated(), violated);
    }
}

#[test]
fn an_observer_sees_each_leader() {
    // The leaders are the lease 1 until revision 3, the lease 2 at 4, and its new value at 5.
    for (revisions, violated) in [([3, 4, 5], None), ([3, 5, 5], Some(OBSERVES_ALL)), ([3, 4, 4], Some(OBSERVES_ALL))] {
        let (mut run, _) = contended(AcquireMethod::Campaign);
        let observer = run.start(Request::Lock(LockRequest::Observe { name: name() }));
        unlock(&mut run, 1);
        run.call(Request::Lock(LockRequest::Proclaim { leader: Some(entry(2)), value: "new".into() }));
        for revision in revisions {
            let kv = run.state.mvcc.keys_at(revision).values().next().unwrap().clone();
            let message = (run.step(), Response::Lock(LockResponse::Leader { revision, kv }));
            run.calls[observer].messages.push(message);
        }
        assert_eq!(run.violated(), violated);
    }
}
