//! Leases that renew themselves.

use std::convert::Infallible;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_channel::oneshot;
use futures_util::FutureExt;
use futures_util::future::Shared;
use quorate_core::probe;
use quorate_core::wire::Reason;

use super::entry::{IntoValue, LeaseId};
use super::error::{Error, Result};
use super::tasks::Unfinished;
use super::time::{retry, timeout, unless};
use super::{Observation, Store, locked};
use crate::runtime::{self, Moment};

/// How often a lease is renewed per TTL.
const RENEWALS_PER_TTL: u32 = 3;
/// The holder gives a lease up this part of its TTL before it can expire, because clocks run at different rates.
const MARGINS_PER_TTL: u32 = 10;

/// A lease that a background task renews. Its keys are deleted when it ends: at once if it is dropped or revoked, and
/// after its TTL if this process dies or loses contact with the cluster. So keep it in a variable.
///
/// For a key that shall outlive this process by a fixed time, use [`Store::put_with_ttl`].
#[must_use = "a lease is revoked when it is dropped"]
pub struct Lease(Arc<RenewedLease>);

/// The locks that share a lease keep it alive.
struct RenewedLease {
    store: Store,
    id: LeaseId,
    ttl: Duration,
    /// Completes when the renewals end.
    lost: Shared<oneshot::Receiver<Infallible>>,
    /// Asks the task to revoke the lease. Dropping it only ends the task.
    release: Mutex<Option<oneshot::Sender<Unfinished>>>,
}

impl Store {
    /// Grants a lease, and renews it until it is dropped. The TTL is rounded up to whole seconds. It should be several
    /// times the duration of an election.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let lease = store.lease(Duration::from_secs(10)).await?;
    /// store.put_with_lease("workers/n1", "10.0.0.1:80", lease.id()).await?;
    /// // The key exists for as long as `lease` does.
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`]. After [`Error::Unknown`] a lease may exist, which has no keys and expires. A retry is harmless.
    pub async fn lease(&self, ttl: Duration) -> Result<Lease> {
        let sent = runtime::now();
        let granted = self.grant_lease(ttl).await?;
        // The TTL counts from some time after a request was sent, and the grant may have waited for a leader.
        if runtime::between(sent, runtime::now()) > granted.ttl / RENEWALS_PER_TTL {
            probe!("handle: a lease is renewed at once after a slow grant");
            return self.attach_lease(granted.id).await.map_err(|error| match error {
                Error::NotApplied(reason) => Error::Unknown(reason),
                Error::LeaseExpired => Error::Unknown(Reason::Timeout),
                other => other,
            });
        }
        Ok(self.renew_in_background(granted.id, granted.ttl, sent))
    }

    /// Takes over a lease that was [granted](Self::grant_lease) or [detached](Lease::detach), perhaps by another
    /// process. It is renewed from now on, and revoked when it is dropped.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let granted = store.grant_lease(Duration::from_secs(10)).await?;
    /// let lease = store.attach_lease(granted.id).await?;
    /// assert_eq!(lease.ttl(), granted.ttl);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::LeaseExpired`] if it has ended.
    pub async fn attach_lease(&self, lease: LeaseId) -> Result<Lease> {
        let mut sent = runtime::now();
        let ttl = self.renew_lease(lease).await?;
        // The renewal may have waited for a leader, and the TTL counts from its start.
        if runtime::between(sent, runtime::now()) > ttl / RENEWALS_PER_TTL {
            sent = runtime::now();
            self.renew_lease(lease).await?;
        }
        Ok(self.renew_in_background(lease, ttl, sent))
    }

    fn renew_in_background(&self, id: LeaseId, ttl: Duration, sent: Moment) -> Lease {
        let (alive, lost) = oneshot::channel();
        let (release, released) = oneshot::channel();
        let store = self.clone();
        self.spawn_own(Box::pin(async move {
            let ended = unless(released, store.keep_alive(id.0, ttl, sent)).await;
            drop(alive);
            if ended.is_ok() {
                store.report(Observation::LeaseLost);
            }
            // Also after a long outage: the lease does not expire while there is no leader.
            if !matches!(ended, Err(Err(oneshot::Canceled))) {
                drop(retry(|| store.backend.revoke(id.0)).await);
            }
        }));
        let release = Mutex::new(Some(release));
        Lease(Arc::new(RenewedLease { store: self.clone(), id, ttl, lost: lost.shared(), release }))
    }

    /// Renews a lease whose last request was `sent` at this time. Returns when the lease may have expired.
    async fn keep_alive(&self, id: i64, ttl: Duration, mut sent: Moment) {
        loop {
            let elapsed = runtime::between(sent, runtime::now());
            let renewal = async {
                self.sleep((ttl / RENEWALS_PER_TTL).saturating_sub(elapsed)).await;
                retry(|| {
                    let sent = runtime::now();
                    self.backend.renew(id).map(move |ttl_s| Ok(ttl_s?.map(|_| sent)))
                })
                .await
            };
            let outcome = timeout((ttl - ttl / MARGINS_PER_TTL).saturating_sub(elapsed), renewal).await;
            probe!("handle: a lease is given up because no renewal succeeds in time", outcome.is_none());
            match outcome {
                Some(Ok(Some(renewed))) => sent = renewed,
                _ => return,
            }
        }
    }
}

impl Lease {
    /// The id, for [`Store::put_with_lease`] and [`Op::put_with_lease`](crate::Op::put_with_lease). In
    /// `store.lease(ttl).await?.id()` the lease is dropped, and so revoked, at once; use [`Store::grant_lease`] there.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let lease = store.lease(Duration::from_secs(10)).await?;
    /// let put = Op::put_with_lease("owner", store.name(), lease.id());
    /// assert!(store.txn(Txn::new().when(Compare::absent("owner")).then(put)).await?.succeeded);
    /// # Ok(()) }
    /// ```
    pub fn id(&self) -> LeaseId {
        self.0.id
    }

    /// The granted TTL.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// assert_eq!(store.lease(Duration::from_millis(9_500)).await?.ttl(), Duration::from_secs(10));
    /// # Ok(()) }
    /// ```
    pub fn ttl(&self) -> Duration {
        self.0.ttl
    }

    /// Writes a key that is deleted when this lease ends. Returns the new revision.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let lease = store.lease(Duration::from_secs(10)).await?;
    /// // Instead of lease.put("workers/n1", "10.0.0.1:80"):
    /// store.put_with_lease("workers/n1", "10.0.0.1:80", lease.id()).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::LeaseExpired`] if it has ended.
    #[deprecated(note = "the key is deleted at once if the lease is a temporary; use `Store::put_with_ttl`, or keep \
                         the lease in a variable and use `Store::put_with_lease`")]
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl IntoValue) -> Result<u64> {
        self.store().put_with_lease(key, value, self.id()).await
    }

    /// Completes when the lease is lost for good: no renewal has succeeded for nine tenths of the TTL, a renewal has
    /// found it revoked, or the handle has stopped. That is before the lease expires, unless this process is paused
    /// or the rates of the clocks differ by more than 5 %.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let lease = store.lease(Duration::from_secs(10)).await?;
    /// tokio::select! {
    ///     biased;
    ///     () = lease.lost() => return Err("the lease is lost".into()),
    ///     () = store.sleep(Duration::from_millis(1)) => {}
    /// }
    /// # Ok(()) }
    /// ```
    pub fn lost(&self) -> impl Future<Output = ()> + Send + use<> {
        self.0.lost.clone().map(drop)
    }

    /// Stops the renewals without revoking the lease. It expires after its TTL, unless somebody
    /// [attaches](Store::attach_lease) or renews it. Unlock the locks that share it first: they stay taken until then.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let id = store.lease(Duration::from_secs(60)).await?.detach();
    /// assert!(store.lease_info(id).await?.is_some());
    /// # Ok(()) }
    /// ```
    pub fn detach(self) -> LeaseId {
        locked(&self.0.release).take();
        self.id()
    }

    /// Ends the lease, and waits until its keys are deleted. Locks that share it are lost.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let lease = store.lease(Duration::from_secs(10)).await?;
    /// store.put_with_lease("workers/n1", "10.0.0.1:80", lease.id()).await?;
    /// lease.revoke().await?;
    /// assert_eq!(store.get("workers/n1").await?, None);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`]. The revocation is then retried in the background.
    pub async fn revoke(self) -> Result<()> {
        let revoked = self.store().revoke_lease(self.id()).await;
        if revoked.is_ok() {
            self.detach();
        } else {
            self.0.release();
        }
        revoked
    }

    pub(super) fn store(&self) -> &Store {
        &self.0.store
    }

    pub(super) fn share(&self) -> Self {
        Self(self.0.clone())
    }

    /// Whether this is the last user of a lease that is not detached.
    pub(super) fn ends_when_dropped(&self) -> bool {
        Arc::strong_count(&self.0) == 1 && locked(&self.0.release).is_some()
    }
}

impl RenewedLease {
    fn release(&self) {
        if let Some(release) = locked(&self.release).take() {
            _ = release.send(self.store.shared.tasks.begin());
        }
    }
}

impl Drop for RenewedLease {
    fn drop(&mut self) {
        self.release();
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lease").field("id", &self.id()).field("ttl", &self.ttl()).finish_non_exhaustive()
    }
}
