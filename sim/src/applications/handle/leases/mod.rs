//! The activity `leases`: their renewal, their keys, and each way in which they end.

mod ids;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use model::api::ByteString;
use openraft_rt::Instant;
use quorate::inside::Moment;
use quorate_kv::KvCommand;
use quorate_sim::platform::global_now;
use quorate_store::{Error, Lease, LeaseId, Op};

use super::actor::{Actor, Call, require, time_text};
use super::data::{Part, quoted};
use super::transactions;
use super::writes::{Reported, only, put};
use crate::applications::goals;

const GRANTED: &str = "a lease of the handle is granted with its TTL, rounded up to seconds";
const RENEWED: &str = "a lease of the handle is renewed until it is lost";
const LOST_IN_TIME: &str = "a lease of the handle is reported as lost before it expires";
const KEEPS_MARGIN: &str = "a lease of the handle is trusted for at most nine tenths of its TTL after a renewal";
const LOST_IF_REVOKED: &str = "Lease::lost completes after the lease is revoked";
const NOT_LOST_EARLY: &str = "Lease::lost completes only after a revocation, or without renewals";
const REVOKED: &str = "a lease has ended when the handle has revoked it";
const REVOKED_ON_DROP: &str = "a dropped lease is revoked";

/// Longer than any run, so that only a revocation ends the lease.
pub(super) const ENDLESS_TTL: Duration = Duration::from_secs(3_600);
const HOLD_POLL_INTERVAL: Duration = Duration::from_millis(25);
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(200);

/// A lease, with what the rules need to know of its grant.
pub(super) struct Granted {
    pub(super) lease: Lease,
    pub(super) call: Call,
    pub(super) requested: Moment,
}

pub(super) async fn round(actor: &Actor) -> Result<(), Error> {
    if actor.is_final {
        return outlive_ttl(actor).await;
    }
    if actor.chance(200) {
        return drop_lease(actor).await;
    }
    if actor.chance(450) {
        return ids::round(actor).await;
    }
    let granted = grant(actor, draw_ttl(actor)).await?;
    let id = granted.lease.id();
    let writes = async {
        for _ in 0..actor.below(3) {
            drop(put_with_lease(actor, &granted.lease, &actor.key()).await);
        }
    };
    let holding = hold(actor, &granted, Duration::from_millis(actor.below(3_000)));
    futures_util::future::join(writes, holding).await;
    if actor.chance(300) && revoke_as_other(actor, id).await {
        let what = format!("Lease::lost of the revoked lease {id}");
        actor.must(LOST_IF_REVOKED, what, granted.lease.lost()).await;
        drop(put_with_lease(actor, &granted.lease, &actor.key()).await);
    }
    if actor.chance(600) {
        let call = actor.begin("calls of Lease::revoke", id);
        require_revoked(actor, call, id, granted.lease.revoke()).await?;
        reuse_id(actor, id).await?;
    }
    Ok(())
}

pub(super) fn draw_ttl(actor: &Actor) -> Duration {
    Duration::from_millis(actor.one_of(&[0, 1, 1_000, 1_000, 1_001, 2_000]))
}

/// The TTL that is granted for a requested one.
pub(super) fn rounded(ttl: Duration) -> Duration {
    Duration::from_secs(ttl.as_millis().div_ceil(1_000).max(1) as u64)
}

/// Has a lease whenever its node is cut off, which the short rounds seldom do.
pub(super) async fn hold_through_faults(actor: Actor) {
    // Renewals are many writes, and only the rule about expiry needs them.
    while actor.has_faults_ahead() && !actor.has_clock_steps() {
        match grant(&actor, Duration::from_secs(1)).await {
            Ok(granted) => _ = hold(&actor, &granted, Duration::from_secs(4)).await,
            Err(_) => actor.store.sleep(RETRY_DELAY).await,
        }
    }
}

/// Awaits a call that ends a lease.
pub(super) async fn require_revoked(
    actor: &Actor,
    mut call: Call,
    id: LeaseId,
    request: impl Future<Output = Result<(), Error>>,
) -> Result<(), Error> {
    actor.succeed(&mut call, request).await?;
    actor.expect(&call, REVOKED, move |state| require(!state.leases.exists(id.0), || format!("lease {id} exists")));
    Ok(())
}

/// Revokes a lease as another client would. Returns whether that is certain.
pub(super) async fn revoke_as_other(actor: &Actor, id: LeaseId) -> bool {
    tracing::info!(target: "application", "somebody else revokes lease {id}");
    actor.process.node.write(KvCommand::LeaseRevoke { id: id.0 }.encode()).await.is_ok()
}

/// Writes a key through [`Lease::put`], or by the id of the lease.
#[expect(deprecated, reason = "released programs call it")]
pub(super) async fn put_with_lease(actor: &Actor, lease: &Lease, key: &ByteString) -> Result<(), Error> {
    if actor.chance(800) {
        return put_with_id(actor, lease.id(), key).await;
    }
    let value = actor.value();
    let arguments = format!("lease {}, {}, {}", lease.id(), quoted(&**key), quoted(&value));
    let call = actor.begin("calls of Lease::put", arguments);
    let txn = only(put(key, &value, lease.id().0));
    actor.write(call, txn, lease.put(&**key, &value), Reported::revision).await.map(drop)
}

pub(super) async fn put_with_id(actor: &Actor, id: LeaseId, key: &ByteString) -> Result<(), Error> {
    let value = actor.value();
    let text = format!("put {} = {} with lease {id}", quoted(&**key), quoted(&value));
    if actor.chance(600) {
        let call = actor.begin("calls of Store::put_with_lease", text);
        let request = actor.store.put_with_lease(&**key, &value, id);
        return actor.write(call, only(put(key, &value, id.0)), request, Reported::revision).await.map(drop);
    }
    let put = Part { model: put(key, &value, id.0), handle: Op::put_with_lease(&**key, value, id), text };
    transactions::apply(actor, Vec::new(), vec![put], Vec::new()).await.map(drop)
}

pub(super) async fn grant(actor: &Actor, ttl: Duration) -> Result<Granted, Error> {
    let requested = Moment::now();
    let mut call = actor.begin("calls of Store::lease", format_args!("{} ms", ttl.as_millis()));
    let lease = actor.succeed(&mut call, actor.store.lease(ttl)).await?;
    actor.count("calls of Lease::id");
    let id = lease.id();
    actor.count("calls of Lease::ttl");
    check_grant(actor, &call, ttl, id, lease.ttl());
    Ok(Granted { lease, call, requested })
}

/// A call that asked for `ttl` has returned this id and this TTL.
pub(super) fn check_grant(actor: &Actor, call: &Call, ttl: Duration, id: LeaseId, reported: Duration) {
    let ttl_s = rounded(ttl).as_secs();
    actor.ensure(GRANTED, reported == rounded(ttl), || {
        format!("{call} returns a lease with a TTL of {} ms", reported.as_millis())
    });
    actor.expect(call, GRANTED, move |state| {
        let exists = state.leases.get(id.0).is_some_and(|lease| lease.ttl_s.unsigned_abs() == ttl_s);
        require(exists, || format!("the store has no lease {id} with a TTL of {ttl_s} s"))
    });
}

/// Holds a lease for this long. Returns `false` if it is lost before.
pub(super) async fn hold(actor: &Actor, granted: &Granted, duration: Duration) -> bool {
    let Granted { lease, call, requested } = granted;
    let trusted_ns = Arc::new(AtomicU64::new(0));
    if !actor.has_clock_steps() {
        require_no_expiry(actor, call, lease.id(), trusted_ns.clone());
        require_margin(actor, call, lease, trusted_ns.clone());
    }
    let began = Moment::now();
    actor.count("calls of Lease::lost");
    while began.elapsed() < duration {
        // After a pause, this task may run before the one that renews. So a moment counts only at the next poll.
        let polled_ns = global_now();
        actor.store.sleep(HOLD_POLL_INTERVAL).await;
        if lease.lost().now_or_never().is_some() {
            check_loss(actor, lease, *requested);
            return false;
        }
        trusted_ns.store(polled_ns, Ordering::Relaxed);
    }
    true
}

/// The lease must exist at the last time at which its holder has trusted it. Nobody revokes it until then.
fn require_no_expiry(actor: &Actor, call: &Call, id: LeaseId, trusted_ns: Arc<AtomicU64>) {
    actor.defer(call, LOST_IN_TIME, move |_, timeline, _| {
        let trusted_ns = trusted_ns.load(Ordering::Relaxed);
        let mut later = timeline.steps.iter().skip_while(|step| !step.state.leases.exists(id.0));
        let expiry = later.find(|step| !step.state.leases.exists(id.0)).filter(|step| step.applied_ns < trusted_ns);
        expiry.map_or(Ok(()), |step| {
            let [expired, trusted] = [step.applied_ns, trusted_ns].map(time_text);
            Err(format!("lease {id} expired at {expired}, and Lease::lost had not completed at {trusted}"))
        })
    });
}

/// A holder without its margin is rarely caught by an expiry, which needs a leader and takes a round trip to commit.
fn require_margin(actor: &Actor, call: &Call, lease: &Lease, trusted_ns: Arc<AtomicU64>) {
    let id = lease.id();
    let ttl = lease.ttl();
    let trusted_ns_max = actor.on_slowest_clock(ttl - ttl / 10).as_nanos() as u64;
    actor.defer(call, KEEPS_MARGIN, move |_, timeline, _| {
        let trusted_ns = trusted_ns.load(Ordering::Relaxed);
        let steps = &timeline.steps[..=timeline.until(trusted_ns)];
        let Some(stored) = steps.last().and_then(|step| step.state.leases.get(id.0)) else { return Ok(()) };
        // Cluster time may stand still, so any entry with the time of the renewal may have been another one.
        let renewal = steps.iter().rfind(|step| step.context.time + ttl <= stored.expiry);
        let renewed_ns = renewal.map_or(0, |step| step.applied_ns);
        require(trusted_ns <= renewed_ns + trusted_ns_max, || {
            let [renewed, trusted] = [renewed_ns, trusted_ns].map(time_text);
            format!("lease {id} was last renewed at {renewed}, and Lease::lost had not completed at {trusted}")
        })
    });
}

/// [`Lease::lost`] has completed. The lease was `requested` at this time.
pub(super) fn check_loss(actor: &Actor, lease: &Lease, requested: Moment) {
    actor.count(goals::LEASES_LOST);
    // The holder keeps a margin, which is never as much as half of the TTL.
    if requested.elapsed() >= lease.ttl() / 2 || actor.process.node.is_ending() {
        return;
    }
    let id = lease.id();
    let mut call = actor.begin("calls of Lease::lost", id);
    call.end();
    actor.expect(&call, NOT_LOST_EARLY, move |state| {
        require(!state.leases.exists(id.0), || "it completes, but the lease exists, and is new".to_owned())
    });
}

/// A slow cluster may lose a lease with a short TTL, so each attempt has a longer one.
async fn outlive_ttl(actor: &Actor) -> Result<(), Error> {
    let attempts = async {
        for ttl in (1..).map(Duration::from_secs) {
            if hold(actor, &grant(actor, ttl).await?, ttl + ttl / 10).await {
                break;
            }
        }
        actor.count(goals::LEASES_KEPT_ALIVE);
        Ok(())
    };
    actor.must(RENEWED, "a lease that outlives its TTL".to_owned(), attempts).await
}

async fn drop_lease(actor: &Actor) -> Result<(), Error> {
    let Granted { lease, .. } = grant(actor, ENDLESS_TTL).await?;
    let id = lease.id();
    let key = actor.key();
    put_with_lease(actor, &lease, &key).await?;
    actor.pause(300).await;
    drop(lease);
    let deleted = async {
        while !actor.get(&key).await.is_ok_and(|entry| entry.is_none_or(|entry| entry.lease != Some(id))) {
            actor.store.sleep(RETRY_DELAY).await;
        }
    };
    let what = format!("the deletion of {} with the dropped lease {id}", quoted(&*key));
    actor.must(REVOKED_ON_DROP, what, deleted).await;
    Ok(())
}

/// Uses the id of a revoked lease, which another client may have granted again.
async fn reuse_id(actor: &Actor, id: LeaseId) -> Result<(), Error> {
    if actor.chance(500) {
        actor.count(goals::LEASE_IDS_REUSED);
        drop(actor.process.node.write(KvCommand::LeaseGrant { id: id.0, ttl_s: 1 }.encode()).await);
    }
    put_with_id(actor, id, &actor.key()).await
}
