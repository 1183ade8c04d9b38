//! Leases: grant, renewal, revocation and listing. The state machine expires them.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::{Bytes, Consistency, StateRef, View, Work};
use quorate_kv::api::ResponseHeader;
use quorate_kv::auth::Caller;
use quorate_kv::{KvCommand, KvOutcome, Lease, Reserve};
use rand::Rng;

use super::memory::Reserved;
use super::{Error, Executed, Idempotency, Result, Service};

/// The memory of a listed id or key, excluding the key's bytes.
const ITEM_BYTES: usize = 64;

/// A lease in a list.
pub(crate) struct LeaseSummary {
    pub(crate) id: i64,
    pub(crate) ttl_s: i64,
    pub(crate) remaining: Duration,
}

/// A lease as clients see it.
pub(crate) struct LeaseDetails {
    pub(crate) header: ResponseHeader,
    /// The lease and its remaining time; `None` if it does not exist.
    pub(crate) lease: Option<(Lease, Duration)>,
    pub(crate) keys: Vec<Bytes>,
}

impl Service {
    /// Grants a lease with this id, or with a new one if `id` is 0. Returns the revision, the id and the TTL.
    pub(crate) async fn grant(&self, id: i64, ttl_s: i64, idempotency: &Idempotency) -> Result<(u64, i64, i64)> {
        let id = if id == 0 { Self::new_lease_id() } else { id };
        let Executed { revision, outcome, lease } =
            self.execute(&KvCommand::LeaseGrant { id, ttl_s }, idempotency).await?;
        let KvOutcome::Ttls(ttls) = outcome else { return Err(Error::unexpected_response()) };
        Ok((revision, lease, ttls.first().copied().unwrap_or_default()))
    }

    /// A collision is very rare, and only causes the second grant to be rejected.
    pub(super) fn new_lease_id() -> i64 {
        (Runtime::thread_rng().next_u64() >> 1).max(1).cast_signed()
    }

    /// Renews leases. Returns the revision and the TTL of each; 0 for an unknown lease.
    pub(crate) async fn renew(&self, ids: Vec<i64>, idempotency: &Idempotency) -> Result<(u64, Vec<i64>)> {
        if *self.caller() != Caller::Anonymous && self.node.machine_version() < quorate_kv::V4_WORK_BUDGET {
            Box::pin(self.check_renewal(ids.clone())).await?;
        }
        let Executed { revision, outcome, .. } = self.execute(&KvCommand::LeaseRenew { ids }, idempotency).await?;
        let KvOutcome::Ttls(ttls) = outcome else { return Err(Error::unexpected_response()) };
        Ok((revision, ttls))
    }

    /// Returns the revision.
    pub(crate) async fn revoke(&self, id: i64, idempotency: &Idempotency) -> Result<u64> {
        Ok(self.execute(&KvCommand::LeaseRevoke { id }, idempotency).await?.revision)
    }

    /// The clock by which leases expire. Any authenticated caller may read it.
    pub(crate) async fn cluster_time(&self) -> Result<Duration> {
        let view = self.view(Consistency::Linearizable).await?;
        self.permissions(&view)?;
        Ok(view.now())
    }

    /// Older versions of the state machine let any user renew any lease. They reject anonymous callers.
    async fn check_renewal(&self, ids: Vec<i64>) -> Result<()> {
        let view = self.view(Consistency::Linearizable).await?;
        let store = self.clone();
        let ids = BTreeSet::from_iter(ids);
        let check = move |view: &View, state: &dyn StateRef| {
            let permissions = store.permissions(view)?;
            Ok(ids.iter().try_for_each(|id| permissions.write_lease(state, *id))?)
        };
        self.query(view, check).await
    }

    pub(crate) async fn time_to_live(&self, id: i64, with_keys: bool) -> Result<Reserved<LeaseDetails>> {
        let view = self.view(Consistency::Linearizable).await?;
        let started = view.now();
        let store = self.clone();
        let read = move |view: &View, state: &dyn StateRef, reserve: Reserve<'_>| {
            // A later view has only the time of its last entry.
            let now = view.now().max(started);
            let permissions = store.permissions(view)?;
            let header = store.header_of(view)?;
            let mut keys = Vec::new();
            let mut bytes = 0;
            if with_keys {
                permissions.read_lease(state, id)?;
                quorate_kv::each_attached(state, id, &[], &mut |key| {
                    // REST may percent-encode a byte as three characters.
                    bytes += ITEM_BYTES + 2 * key.len();
                    keys.push(key);
                    reserve(bytes)
                });
            }
            let lease = quorate_kv::lease(state, id).map(|lease| (lease, lease.expires.saturating_sub(now)));
            Ok(LeaseDetails { header, lease, keys })
        };
        self.query_reserving(view.into(), Work::default(), read).await
    }

    /// Lists all leases. As in etcd, the caller needs read permission for the keys of all of them.
    pub(crate) async fn leases(&self) -> Result<Reserved<(ResponseHeader, Vec<i64>)>> {
        let view = self.view(Consistency::Linearizable).await?;
        let store = self.clone();
        let read = move |view: &View, state: &dyn StateRef, reserve: Reserve<'_>| {
            let permissions = store.permissions(view)?;
            let header = store.header_of(view)?;
            let mut ids = Vec::new();
            let mut permitted = Ok(());
            quorate_kv::each_lease(state, 0, &mut |id| {
                permitted = permissions.read_lease(state, id);
                ids.push(id);
                permitted.is_ok() && reserve(ids.len() * ITEM_BYTES)
            });
            Ok(permitted.map(|()| (header, ids))?)
        };
        self.query_reserving(view.into(), Work::default(), read).await
    }

    /// Lists the leases after an id (compared unsigned) whose keys the caller may read, and whether more follow.
    pub(crate) async fn leases_after(&self, after: i64, limit: usize) -> Result<(Vec<LeaseSummary>, bool)> {
        let view = self.view(Consistency::Linearizable).await?;
        let started = view.now();
        let store = self.clone();
        let read = move |view: &View, state: &dyn StateRef| {
            // A later view has only the time of its last entry.
            let now = view.now().max(started);
            let permissions = store.permissions(view)?;
            let mut leases = Vec::new();
            quorate_kv::each_lease(state, after, &mut |id| {
                if let Some(lease) = permissions.read_lease(state, id).ok().and_then(|()| quorate_kv::lease(state, id))
                {
                    leases.push(LeaseSummary { id, ttl_s: lease.ttl_s, remaining: lease.expires.saturating_sub(now) });
                }
                leases.len() <= limit
            });
            let more = leases.len() > limit;
            leases.truncate(limit);
            Ok((leases, more))
        };
        self.query(view, read).await
    }
}
