//! Locks and elections on a lease that they share. The lease outlives each of them, so it cannot remove their entries.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join;
use model::api::ByteString;
use model::api::lock::queue_range;
use quorate_store::{Error, Lease, Lock};

use crate::applications::handle::actor::{Actor, Call, require};
use crate::applications::handle::data::quoted;
use crate::applications::handle::leases::{self, ENDLESS_TTL};
use crate::applications::handle::locks::{self, ACQUIRED, Held};

const LEAVES: &str = "no entry of a shared lease outlives its holder or its waiter";
const LEASE_LOST: &str = "a lock on a shared lease reports the loss of the lease only if it is lost";

/// How long after the faults a write may still be in flight.
const LATE_WRITE_DELAY: Duration = Duration::from_millis(500);

/// How a caller enters a queue.
#[derive(Clone, Copy)]
pub(in crate::applications::handle) enum Method<'a> {
    Lock,
    TryLock,
    Campaign { value: &'a str },
}

/// Enters a queue that others use too. `None` if the lock is held, or lost at once.
pub(in crate::applications::handle) async fn acquire_held(
    actor: &Actor,
    name: &ByteString,
    method: Method<'_>,
) -> Result<Option<Held>, Error> {
    let granted = leases::grant(actor, locks::draw_ttl(actor)).await?;
    let Some(lock) = acquire(actor, &granted.lease, name, method).await? else { return Ok(None) };
    // From here on, only the lock keeps the lease alive.
    drop(granted.lease);
    let entries = actor.list(&queue_range(name).key).await?.entries;
    let own = entries.iter().find(|it| it.create_revision == lock.token() && it.lease == Some(lock.lease().id()));
    Ok(own.map(|entry| Held::with_shared_lease(lock, name, (&entry.key).into(), granted.requested)))
}

/// The activity `shared-leases`: during the faults, the callers of one process contend for a lock of their own. Their
/// lease never expires, so an entry that one of them leaves behind blocks the last caller.
pub(in crate::applications::handle) async fn contend(actor: Actor) {
    let name: ByteString = format!("shared-{}", actor.records().serial()).into();
    let _wait = actor.begin_wait(LEAVES, format!("the lock {}, which nobody else holds", quoted(&*name)));
    let lease = loop {
        if !actor.has_faults_ahead() {
            return;
        }
        match leases::grant(&actor, ENDLESS_TTL).await {
            Ok(granted) => break granted.lease,
            Err(_) => actor.store.sleep(leases::RETRY_DELAY).await,
        }
    };
    while actor.has_faults_ahead() {
        join(visit(&actor, &lease, &name), visit(&actor, &lease, &name)).await;
        actor.store.sleep(Duration::from_millis(actor.below(3_000))).await;
    }
    actor.store.sleep(LATE_WRITE_DELAY).await;
    drop(acquire(&actor, &lease, &name, Method::Lock).await);
}

/// Holds the lock briefly, or gives up at any point of the attempt.
async fn visit(actor: &Actor, lease: &Lease, name: &ByteString) {
    let method = actor.one_of(&[Method::Lock, Method::TryLock, Method::Campaign { value: "candidate" }]);
    let patience = if actor.chance(400) { actor.duration(50) } else { Duration::MAX };
    let Some(Ok(Some(lock))) = actor.store.timeout(patience, acquire(actor, lease, name, method)).await else { return };
    actor.pause(100).await;
    if actor.chance(500) {
        drop(unlock(actor, name, lock).await);
    }
}

pub(in crate::applications::handle) async fn unlock(actor: &Actor, name: &ByteString, lock: Lock) -> Result<(), Error> {
    let token = lock.token().cast_signed();
    let queue = queue_range(name);
    let mut call = actor.begin("calls of Lock::unlock", format_args!("{}, token {token}", quoted(&**name)));
    actor.succeed(&mut call, lock.unlock()).await?;
    actor.expect(&call, LEAVES, move |state| {
        require(state.mvcc.range(&queue).all(|it| it.create_revision != token), || "the entry exists".to_owned())
    });
    Ok(())
}

async fn acquire(actor: &Actor, lease: &Lease, name: &ByteString, method: Method<'_>) -> Result<Option<Lock>, Error> {
    let (counter, request) = match method {
        Method::Lock => ("calls of Lease::lock", lease.lock(&**name).map(|it| it.map(Some)).boxed()),
        Method::TryLock => ("calls of Lease::try_lock", lease.try_lock(&**name).boxed()),
        Method::Campaign { value } => {
            ("calls of Lease::campaign", lease.campaign(&**name, value).map(|it| it.map(Some)).boxed())
        }
    };
    let mut call = actor.begin(counter, format_args!("lease {}, {}", lease.id(), quoted(&**name)));
    let what = call.to_string();
    let result = actor.must(ACQUIRED, what, actor.complete(&mut call, request)).await;
    match &result {
        Ok(Some(lock)) => locks::require_first(actor, &call, name, lock, None),
        Ok(None) => locks::require_taken(actor, &call, name),
        Err(Error::LeaseExpired) => require_lost(actor, &call, lease),
        Err(error) => {
            actor.require_unavailable(&call, error);
            let may_fail = matches!(method, Method::TryLock) || !error.is_transient();
            actor.ensure(ACQUIRED, may_fail, || format!("{call} gives up after a transient error: {error}"));
        }
    }
    result
}

fn require_lost(actor: &Actor, call: &Call, lease: &Lease) {
    let id = lease.id();
    if lease.lost().now_or_never().is_none() {
        actor.expect(call, LEASE_LOST, move |state| require(!state.leases.exists(id.0), || "it exists".to_owned()));
    }
}
