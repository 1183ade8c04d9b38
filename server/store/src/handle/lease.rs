//! Leases that renew themselves.

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_channel::oneshot;
use futures_util::FutureExt;
use futures_util::future::Shared;
use openraft_rt::Instant;
use quorate::Reason;
use quorate::inside::Moment;
use quorate_core::probe;

use super::Store;
use super::entry::{IntoValue, LeaseId, bytes_of};
use super::error::{Error, Result};
use super::tasks::unless;
use crate::service::{self, RENEWALS_PER_TTL};

/// The holder gives a lease up this part of its TTL before it can expire, because clocks run at different rates.
const MARGINS_PER_TTL: u32 = 10;
/// The interval at which a shutdown checks whether the dropped leases are revoked.
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// How long a shutdown waits for the revocation of dropped leases.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// A lease that a background task renews. Its keys are deleted when it ends: at once if it is dropped or revoked, and
/// after its TTL if this process dies or loses contact with the cluster.
///
/// ```
/// use std::time::Duration;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let store = quorate_store::Store::builder(quorate_store::NodeConfig::in_memory("n1")).start().await?;
/// let lease = store.lease(Duration::from_secs(10)).await?;
/// lease.put("workers/n1", "10.0.0.1:80").await?;
/// lease.revoke().await?;
/// assert_eq!(store.get("workers/n1").await?, None);
/// # Ok(())
/// # }
/// ```
#[must_use = "a lease is revoked when it is dropped"]
pub struct Lease {
    pub(super) store: Store,
    id: LeaseId,
    ttl: Duration,
    /// Completes when the renewals end.
    lost: Shared<oneshot::Receiver<Infallible>>,
    /// Asks the task to revoke the lease. Dropping it only ends the task.
    release: Option<oneshot::Sender<PendingRelease>>,
}

/// Counts a dropped lease until it is revoked.
struct PendingRelease(Arc<AtomicUsize>);

impl Store {
    /// Grants a lease. The TTL is rounded up to whole seconds. It should be several times the duration of an election.
    ///
    /// # Errors
    /// See [`Error`]. After [`Error::Unknown`] a lease may exist, which has no keys and expires. A retry is harmless.
    pub async fn lease(&self, ttl: Duration) -> Result<Lease> {
        let mut sent = Moment::now();
        let ttl_s = ttl.as_secs().saturating_add((ttl.subsec_nanos() > 0).into());
        let (id, ttl_s) = self.backend.grant(ttl_s.try_into().unwrap_or(i64::MAX)).await?;
        let ttl = Duration::from_secs(ttl_s.unsigned_abs());
        // The TTL counts from some time after a request was sent, and the grant may have waited for a leader.
        if sent.elapsed() > ttl / RENEWALS_PER_TTL {
            probe!("handle: a lease is renewed at once after a slow grant");
            sent = Moment::now();
            if !self.backend.renew(id).await.map_err(service::Error::after_write)? {
                return Err(Error::Unknown(Reason::Timeout));
            }
        }
        let (alive, lost) = oneshot::channel();
        let (release, released) = oneshot::channel();
        let store = self.clone();
        self.spawn(async move {
            let ended = unless(released, store.keep_alive(id, ttl, sent)).await;
            drop(alive);
            // Also after a long outage: the lease does not expire while there is no leader.
            if !matches!(ended, Err(Err(oneshot::Canceled))) {
                drop(store.retry(|| store.backend.revoke(id)).await);
            }
        });
        Ok(Lease { store: self.clone(), id: LeaseId(id), ttl, lost: lost.shared(), release: Some(release) })
    }

    /// Renews a lease whose last request was `sent` at this time. Returns when the lease may have expired.
    async fn keep_alive(&self, id: i64, ttl: Duration, mut sent: Moment) {
        loop {
            let renewal = async {
                self.sleep((sent + ttl / RENEWALS_PER_TTL).saturating_duration_since(Moment::now())).await;
                self.retry(|| {
                    let sent = Moment::now();
                    self.backend.renew(id).map(move |exists| Ok(exists?.then_some(sent)))
                })
                .await
            };
            let left = (sent + (ttl - ttl / MARGINS_PER_TTL)).saturating_duration_since(Moment::now());
            let outcome = self.timeout(left, renewal).await;
            probe!("handle: a lease is given up because no renewal succeeds in time", outcome.is_none());
            match outcome {
                Some(Ok(Some(renewed))) => sent = renewed,
                _ => return,
            }
        }
    }

    /// Waits briefly until the dropped leases are revoked, so that other nodes need not wait for their TTL.
    pub(super) async fn wait_for_releases(&self) {
        let released = async {
            while self.releases.load(Ordering::Acquire) > 0 {
                self.sleep(RELEASE_POLL_INTERVAL).await;
            }
        };
        self.timeout(RELEASE_TIMEOUT, released).await;
    }
}

impl Lease {
    /// The id, for [`Op::put_with_lease`](crate::Op::put_with_lease).
    pub fn id(&self) -> LeaseId {
        self.id
    }

    /// The granted TTL.
    pub fn ttl(&self) -> Duration {
        self.ttl
    }

    /// Writes a key that is deleted when this lease ends. Returns the new revision.
    ///
    /// # Errors
    /// [`Error::LeaseExpired`] if it has ended.
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl IntoValue) -> Result<u64> {
        self.store.put_with_lease(bytes_of(key), value, self.id.0).await
    }

    /// Completes when the lease is lost for good: no renewal has succeeded for nine tenths of the TTL, a renewal has
    /// found it revoked, or the node has stopped. That is before the lease expires, unless this process is paused
    /// or the rates of the nodes' clocks differ by more than 5 %.
    pub fn lost(&self) -> impl Future<Output = ()> + Send + use<> {
        self.lost.clone().map(drop)
    }

    /// Ends the lease, and waits until its keys are deleted.
    ///
    /// # Errors
    /// See [`Error`]. The revocation is then retried in the background.
    pub async fn revoke(mut self) -> Result<()> {
        match self.store.backend.revoke(self.id.0).await.map_err(Error::from) {
            Ok(_) | Err(Error::LeaseExpired) => self.release = None,
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if let Some(release) = self.release.take() {
            self.store.releases.fetch_add(1, Ordering::AcqRel);
            _ = release.send(PendingRelease(self.store.releases.clone()));
        }
    }
}

impl Drop for PendingRelease {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lease").field("id", &self.id).field("ttl", &self.ttl).finish_non_exhaustive()
    }
}
