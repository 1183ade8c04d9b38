//! Leases by their ids, which nothing renews automatically, and keys with a TTL.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::wire::Reason;
use quorate_kv::api::PutRequest;

use super::Store;
use super::entry::{IntoValue, LeaseId, bytes_of, value_of};
use super::error::{Error, Result};

/// The state of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaseInfo {
    /// Its id.
    pub id: LeaseId,
    /// The granted TTL.
    pub ttl: Duration,
    /// The time until it expires, rounded down to seconds.
    pub remaining: Duration,
}

impl Store {
    /// Writes a key that is deleted after a TTL, unless it is written again. Returns the new revision. The TTL is
    /// rounded up to whole seconds, and may last longer across an election.
    ///
    /// Each call grants a lease, which lasts for its TTL even if the key is written again. So this takes two writes. To
    /// refresh a key often, [renew](Self::renew_lease) its [lease](crate::Entry::lease) instead.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put_with_ttl("sessions/7", "ada", Duration::from_secs(3600)).await?;
    /// assert!(store.get("sessions/7").await?.is_some());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn put_with_ttl(&self, key: impl AsRef<[u8]>, value: impl IntoValue, ttl: Duration) -> Result<u64> {
        let key = bytes_of(key);
        let value = value_of(&key, value)?;
        let lease = self.grant_lease(ttl).await.map_err(Error::before_write)?;
        match self.put_bytes(key, value, lease.id).await {
            // The write has waited for longer than the TTL.
            Err(Error::LeaseExpired) => Err(Error::NotApplied(Reason::Timeout)),
            Err(error) if !error.may_be_applied() => {
                // One attempt, which the caller does not wait for: the lease expires anyway.
                let store = self.clone();
                self.spawn_own(Box::pin(async move { drop(store.backend.revoke(lease.id.0).await) }));
                Err(error)
            }
            written => written,
        }
    }

    /// Writes a key that is deleted when a lease ends. Returns the new revision.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let lease = store.lease(Duration::from_secs(10)).await?;
    /// store.put_with_lease("workers/n1", "10.0.0.1:80", lease.id()).await?;
    /// assert_eq!(store.get("workers/n1").await?.ok_or("no worker")?.lease, Some(lease.id()));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::LeaseExpired`] if it has ended.
    pub async fn put_with_lease(&self, key: impl AsRef<[u8]>, value: impl IntoValue, lease: LeaseId) -> Result<u64> {
        let key = bytes_of(key);
        let value = value_of(&key, value)?;
        self.put_bytes(key, value, lease).await
    }

    /// Grants a lease that expires after its TTL, unless any process [renews](Self::renew_lease) it. The TTL is rounded
    /// up to whole seconds. For a lease that lasts as long as this process, use [`lease`](Self::lease).
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let session = store.grant_lease(Duration::from_secs(3600)).await?;
    /// store.put_with_lease("sessions/7/user", "ada", session.id).await?;
    /// store.put_with_lease("sessions/7/cart", "empty", session.id).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`]. After [`Error::Unknown`] a lease may exist, which has no keys and expires. A retry is harmless.
    pub async fn grant_lease(&self, ttl: Duration) -> Result<LeaseInfo> {
        let ttl_s = ttl.as_secs().saturating_add((ttl.subsec_nanos() > 0).into());
        let (id, ttl_s) = self.written(self.backend.grant(ttl_s.try_into().unwrap_or(i64::MAX)).await)?;
        Ok(LeaseInfo { id: LeaseId(id), ttl: seconds(ttl_s), remaining: seconds(ttl_s) })
    }

    /// Restarts the TTL of a lease, and returns it.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let session = store.grant_lease(Duration::from_secs(3600)).await?;
    /// assert_eq!(store.renew_lease(session.id).await?, session.ttl);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::LeaseExpired`] if the lease has ended. A retry is harmless.
    pub async fn renew_lease(&self, lease: LeaseId) -> Result<Duration> {
        self.backend.renew(lease.0).await?.map(seconds).ok_or(Error::LeaseExpired)
    }

    /// Ends a lease and deletes its keys, unless it has ended already.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let session = store.grant_lease(Duration::from_secs(3600)).await?;
    /// store.revoke_lease(session.id).await?;
    /// assert!(matches!(store.renew_lease(session.id).await, Err(Error::LeaseExpired)));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`]. A retry is harmless.
    pub async fn revoke_lease(&self, lease: LeaseId) -> Result<()> {
        self.written(self.backend.revoke(lease.0).await)
    }

    /// The state of a lease; `None` if it has ended.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let session = store.grant_lease(Duration::from_secs(3600)).await?;
    /// assert!(store.lease_info(session.id).await?.is_some_and(|info| info.remaining <= session.ttl));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn lease_info(&self, lease: LeaseId) -> Result<Option<LeaseInfo>> {
        let Some((ttl_s, remaining_s)) = self.backend.time_to_live(lease.0).await? else { return Ok(None) };
        Ok(Some(LeaseInfo { id: lease, ttl: seconds(ttl_s), remaining: Duration::from_secs(remaining_s) }))
    }

    pub(super) async fn put_bytes(&self, key: Bytes, value: Bytes, LeaseId(lease): LeaseId) -> Result<u64> {
        self.written(self.backend.put(PutRequest { key, value, lease, ..PutRequest::default() }).await)
    }
}

fn seconds(ttl_s: i64) -> Duration {
    Duration::from_secs(ttl_s.unsigned_abs())
}
