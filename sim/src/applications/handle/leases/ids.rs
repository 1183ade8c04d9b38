//! The part of the activity `leases` that uses ids: leases that nothing renews automatically, and keys with a TTL.

use std::time::Duration;

use futures_util::FutureExt;
use model::api::Request;
use model::api::lease::LeaseRequest;
use openraft_rt::Instant;
use quorate::inside::Moment;
use quorate_store::{Error, Lease, LeaseId, LeaseInfo};

use crate::applications::handle::actor::{Actor, Call, any_step, require};
use crate::applications::handle::data::quoted;
use crate::applications::handle::leases::{self, Granted};

const TTL_KEY: &str = "Store::put_with_ttl attaches its key to a lease of its own, with the TTL rounded up to seconds";
const RENEWS: &str = "a renewal through the handle restarts the TTL, unless the lease has ended";
const INFO: &str = "Store::lease_info returns the state of the lease from the time of its call";
const DETACHED: &str = "a detached lease is neither renewed nor revoked";

const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn round(actor: &Actor) -> Result<(), Error> {
    let ttl = leases::draw_ttl(actor);
    if actor.chance(250) {
        return put_with_ttl(actor, ttl).await;
    }
    let mut call = actor.begin("calls of Store::grant_lease", format_args!("{} ms", ttl.as_millis()));
    let granted = actor.succeed(&mut call, actor.store.grant_lease(ttl)).await?;
    let id = granted.id;
    leases::check_grant(actor, &call, ttl, id, granted.ttl);
    leases::put_with_id(actor, id, &actor.key()).await?;
    actor.pause(1_500).await;
    if actor.chance(500) {
        attach_and_detach(actor, id).await
    } else {
        if actor.chance(500) {
            let call = actor.begin("calls of Store::revoke_lease", id);
            leases::require_revoked(actor, call, id, actor.store.revoke_lease(id)).await?;
        }
        read_info(actor, id).await?;
        let call = actor.begin("calls of Store::renew_lease", id);
        renew(actor, call, id, actor.store.renew_lease(id), |ttl| *ttl).await.map(drop)
    }
}

async fn put_with_ttl(actor: &Actor, ttl: Duration) -> Result<(), Error> {
    let key = actor.key();
    let value = actor.value();
    let arguments = format!("{}, {}, {} ms", quoted(&*key), quoted(&value), ttl.as_millis());
    let mut call = actor.begin("calls of Store::put_with_ttl", arguments);
    let result = actor.complete(&mut call, actor.store.put_with_ttl(&*key, &value, ttl)).await;
    match &result {
        &Ok(revision) => actor.expect(&call, TTL_KEY, move |state| {
            let entry = state.mvcc.keys().get(&key).filter(|entry| entry.mod_revision.unsigned_abs() == revision);
            let entry = entry.filter(|entry| *entry.value == *value.as_bytes());
            let lease = entry.and_then(|entry| state.leases.get(entry.lease));
            let is_own = lease.is_some_and(|lease| state.lease_keys(lease.id).count() == 1);
            let has_ttl = lease.is_some_and(|lease| lease.ttl_s.unsigned_abs() == leases::rounded(ttl).as_secs());
            require(is_own && has_ttl, || format!("revision {revision} has no such key"))
        }),
        Err(Error::Unknown(_) | Error::Internal(_)) => {}
        Err(error) => {
            actor.require_not_applied(&call, vec![value.into()], error);
            // The lease may expire between the two writes.
            if !matches!(error, Error::LeaseExpired) {
                actor.require_unavailable(&call, error);
            }
        }
    }
    result.map(drop)
}

/// Awaits a call that renews a lease, and whose result has the TTL.
async fn renew<T>(
    actor: &Actor,
    mut call: Call,
    id: LeaseId,
    request: impl Future<Output = Result<T, Error>>,
    ttl_of: fn(&T) -> Duration,
) -> Result<T, Error> {
    let result = actor.complete(&mut call, request).await;
    match result.as_ref().map(ttl_of) {
        Ok(ttl) => actor.defer(&call, RENEWS, move |call, timeline, _| {
            // The first step precedes the call.
            let mut steps = call.steps(timeline).iter().skip(1);
            let is_renewed =
                steps.any(|step| step.state.leases.get(id.0).is_some_and(|it| it.expiry == step.context.time + ttl));
            require(is_renewed, || format!("it succeeds, but no TTL of {} s begins", ttl.as_secs()))
        }),
        Err(Error::LeaseExpired) => actor.expect(&call, RENEWS, move |state| {
            require(!state.leases.exists(id.0), || "it fails, but the lease exists".to_owned())
        }),
        Err(error) => actor.require_unavailable(&call, error),
    }
    result
}

async fn attach_and_detach(actor: &Actor, id: LeaseId) -> Result<(), Error> {
    let requested = Moment::now();
    let call = actor.begin("calls of Store::attach_lease", id);
    let lease = renew(actor, call.clone(), id, actor.store.attach_lease(id), Lease::ttl).await?;
    let granted = Granted { lease, call, requested };
    leases::hold(actor, &granted, Duration::from_millis(actor.below(2_000))).await;
    // A lost lease is revoked.
    if granted.lease.lost().now_or_never().is_some() {
        return Ok(());
    }
    let call = actor.begin("calls of Lease::detach", id);
    let detached = granted.lease.detach();
    actor.ensure(DETACHED, detached == id, || format!("{call} returns {detached}"));
    actor.defer(&call, DETACHED, move |call, timeline, _| {
        let revocation = Some(Request::Lease(LeaseRequest::Revoke { id: id.0 }));
        require(call.steps(timeline).iter().all(|step| step.request != revocation), || "it is revoked".to_owned())
    });
    let expired = async {
        while !matches!(read_info(actor, id).await, Ok(None)) {
            actor.store.sleep(POLL_INTERVAL).await;
        }
    };
    actor.must(DETACHED, format!("the expiry of the detached lease {id}"), expired).await;
    Ok(())
}

async fn read_info(actor: &Actor, id: LeaseId) -> Result<Option<LeaseInfo>, Error> {
    let mut call = actor.begin("calls of Store::lease_info", id);
    let info = actor.succeed(&mut call, actor.store.lease_info(id)).await?;
    actor.defer(&call, INFO, move |call, timeline, _| {
        any_step(call.steps(timeline), |step| {
            let stored = step.state.leases.get(id.0);
            // The time of a read is later than that of the last entry.
            let fits = match (info, stored) {
                (Some(info), Some(stored)) => {
                    let has_ttl = info.id == id && info.ttl.as_secs() == stored.ttl_s.unsigned_abs();
                    has_ttl && info.remaining <= stored.expiry.saturating_sub(step.context.time)
                }
                _ => info.is_none() && stored.is_none(),
            };
            require(fits, || format!("it returns {info:?}, but the store had {stored:?} at {:?}", step.context.time))
        })
    });
    Ok(info)
}
