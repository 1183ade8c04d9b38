//! Locks, and the candidates of elections.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use quorate_core::probe;

use super::entry::{IntoValue, bytes_of, value_of};
use super::error::{Error, Result};
use super::lease::Lease;
use super::queue::{Position, Queue};
use super::queue_entry::QueueEntry;
use super::time::{RETRY_DELAY, unless};
use super::txn::{Compare, Op, Txn};
use super::watch::Event;
use super::{Observation, Store};
use crate::runtime;

/// A held lock, or a won election. Dropping it releases it.
///
/// A holder that is paused or cut off loses the lock when its lease expires, and may not notice in time. So **fence
/// every write**: add [`held`](Self::held) to a transaction, and pass the [`token`](Self::token) to other systems.
#[derive(Debug)]
#[must_use = "a lock is released when it is dropped"]
pub struct Lock {
    /// It is dropped first, so that `entry` does not count it as another user of the lease.
    loss: LossReport,
    entry: QueueEntry,
    token: u64,
}

/// Reports at the end of a lock whether it was lost, also if nobody has awaited [`Lock::lost`].
#[derive(Debug)]
struct LossReport {
    lease: Lease,
    is_noticed: Arc<AtomicBool>,
}

/// What a caller asks of a queue.
struct Candidacy {
    queue: Queue,
    value: Bytes,
    waits: bool,
}

impl Store {
    /// Waits for a lock, however long that takes, and through elections and partitions. Waiters get the lock in the
    /// order of their arrival, but one that loses its lease queues again. Dropping the future leaves the queue. `ttl`
    /// is how long the others must wait if the holder dies.
    ///
    /// The lock uses keys that begin with `name/`. The waiters on a node share their scans of these keys. On a remote
    /// handle, as with etcd's Go client, the server visits all of them for each waiter, also those of longer names.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let lock = store.lock("locks/report", Duration::from_secs(10)).await?;
    /// let written = store.txn(Txn::new().when(lock.held()).then(Op::put("report", "done"))).await?;
    /// assert!(written.succeeded);
    /// lock.unlock().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Only those that are not [transient](Error::is_transient).
    pub async fn lock(&self, name: impl AsRef<[u8]>, ttl: Duration) -> Result<Lock> {
        Candidacy::for_lock(self, name)?.acquire(self, ttl).await
    }

    /// Takes a lock if it is free; `None` if it is held.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let first = store.try_lock("locks/report", Duration::from_secs(10)).await?;
    /// let second = store.try_lock("locks/report", Duration::from_secs(10)).await?;
    /// assert!(first.is_some() && second.is_none());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`]. The caller then does not hold the lock.
    pub async fn try_lock(&self, name: impl AsRef<[u8]>, ttl: Duration) -> Result<Option<Lock>> {
        let candidacy = Candidacy { waits: false, ..Candidacy::for_lock(self, name)? };
        if !candidacy.is_free(self).await? {
            return Ok(None);
        }
        candidacy.attempt_once(candidacy.own_entry(self.lease(ttl).await?)).await
    }

    /// Waits until this caller wins an election. An election is a [lock](Self::lock) whose holder publishes a value,
    /// such as its address. etcd's clients can take part.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let leadership = store.campaign("primary", "10.0.0.1:80", Duration::from_secs(10)).await?;
    /// assert_eq!(store.elected("primary").await?.ok_or("no winner")?.create_revision, leadership.token());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Only those that are not [transient](Error::is_transient). As in etcd, no other key may begin with `name/`; such
    /// a key is named in [`Error::Rejected`].
    pub async fn campaign(&self, name: impl AsRef<[u8]>, value: impl IntoValue, ttl: Duration) -> Result<Lock> {
        Candidacy::for_election(name, value)?.acquire(self, ttl).await
    }
}

impl Lease {
    /// As [`Store::lock`], with this lease, which many locks can share. They are all lost with it, and keep it alive
    /// until they are dropped. The lock is not reentrant.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let lease = store.lease(Duration::from_secs(10)).await?;
    /// let first = lease.lock("shards/1").await?;
    /// let second = lease.lock("shards/2").await?;
    /// first.unlock().await?;
    /// assert!(store.txn(Txn::new().when(second.held())).await?.succeeded);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::LeaseExpired`] if the lease is lost.
    pub async fn lock(&self, name: impl AsRef<[u8]>) -> Result<Lock> {
        Candidacy::for_lock(self.store(), name)?.acquire_with(self).await
    }

    /// As [`Store::try_lock`], with this lease.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let lease = store.lease(Duration::from_secs(10)).await?;
    /// let shard = lease.try_lock("shards/1").await?;
    /// assert!(shard.is_some() && lease.try_lock("shards/1").await?.is_none());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`]. The caller then does not hold the lock.
    pub async fn try_lock(&self, name: impl AsRef<[u8]>) -> Result<Option<Lock>> {
        let candidacy = Candidacy { waits: false, ..Candidacy::for_lock(self.store(), name)? };
        if !candidacy.is_free(self.store()).await? {
            return Ok(None);
        }
        candidacy.attempt_once(candidacy.shared_entry(self)).await
    }

    /// As [`Store::campaign`], with this lease.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let lease = store.lease(Duration::from_secs(10)).await?;
    /// let leadership = lease.campaign("primary", "10.0.0.1:80").await?;
    /// assert_eq!(leadership.lease().id(), lease.id());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::LeaseExpired`] if the lease is lost.
    pub async fn campaign(&self, name: impl AsRef<[u8]>, value: impl IntoValue) -> Result<Lock> {
        Candidacy::for_election(name, value)?.acquire_with(self).await
    }
}

impl Candidacy {
    fn for_lock(store: &Store, name: impl AsRef<[u8]>) -> Result<Self> {
        Ok(Self { queue: Queue::of_lock(name)?, value: bytes_of(store.name()), waits: true })
    }

    fn for_election(name: impl AsRef<[u8]>, value: impl IntoValue) -> Result<Self> {
        Ok(Self { queue: Queue::of_election(&name)?, value: value_of(name.as_ref(), value)?, waits: true })
    }

    fn is_free<'a>(&'a self, store: &'a Store) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move { Ok(matches!(self.queue.position(store, None).await?, Position::First)) })
    }

    /// Each attempt has a lease of its own, whose end removes the attempt's key whatever became of its requests.
    fn acquire(self, store: &Store, ttl: Duration) -> BoxFuture<'_, Result<Lock>> {
        Box::pin(async move {
            loop {
                let attempt = async { self.attempt_once(self.own_entry(store.lease(ttl).await?)).await };
                match attempt.await {
                    Ok(Some(lock)) => return Ok(lock),
                    Err(error) if !error.is_transient() && !matches!(error, Error::LeaseExpired) => return Err(error),
                    Ok(None) | Err(_) => probe!("handle: a waiter for a lock queues again"),
                }
                runtime::sleep(RETRY_DELAY).await;
            }
        })
    }

    /// All attempts use one entry, so the work to remove it does not grow with their number.
    fn acquire_with(self, lease: &Lease) -> BoxFuture<'_, Result<Lock>> {
        Box::pin(async move {
            let mut entry = self.shared_entry(lease);
            loop {
                match self.attempt(&mut entry).await {
                    Ok(Some(token)) => return Ok(Lock::new(entry, token)),
                    Err(error) if !error.is_transient() => return Err(error),
                    Ok(None) | Err(_) => runtime::sleep(RETRY_DELAY).await,
                }
            }
        })
    }

    fn attempt_once(&self, mut entry: QueueEntry) -> BoxFuture<'_, Result<Option<Lock>>> {
        Box::pin(async move {
            if let Some(token) = self.attempt(&mut entry).await? {
                return Ok(Some(Lock::new(entry, token)));
            }
            if !self.waits {
                // The next caller must not find this entry. After an error it is removed in the background.
                drop(entry.remove().await);
            }
            Ok(None)
        })
    }

    /// Returns the fencing token; `None` if the entry was deleted, or if it would have to wait and may not.
    async fn attempt(&self, entry: &mut QueueEntry) -> Result<Option<u64>> {
        unless(entry.lease().lost(), self.enter(entry)).await.map_err(|()| Error::LeaseExpired)?
    }

    async fn enter(&self, entry: &mut QueueEntry) -> Result<Option<u64>> {
        let token = entry.create(&self.value).await?;
        let store = entry.lease().store();
        let is_first = if self.waits {
            self.queue.wait_for_turn(store, entry.key(), token).await?
        } else {
            matches!(self.queue.position(store, Some((entry.key(), token))).await?, Position::First)
        };
        Ok(is_first.then_some(token))
    }

    /// As in etcd, the key is named after the lease.
    fn own_entry(&self, lease: Lease) -> QueueEntry {
        QueueEntry::new(self.queue.key(lease.id().0.cast_unsigned()), lease)
    }

    /// The key is new, so that two callers with the same lease exclude each other.
    fn shared_entry(&self, lease: &Lease) -> QueueEntry {
        QueueEntry::new(self.queue.key(runtime::random() | 1 << 62), lease.share())
    }
}

impl Lock {
    /// The fencing token, which is greater than that of every earlier holder. A system that the holder writes to must
    /// reject a token that is lower than one it has seen.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let earlier = store.lock("disk", Duration::from_secs(10)).await?.token();
    /// assert!(store.lock("disk", Duration::from_secs(10)).await?.token() > earlier);
    /// # Ok(()) }
    /// ```
    pub fn token(&self) -> u64 {
        self.token
    }

    /// The comparison that holds as long as this lock is held.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let lock = store.lock("locks/report", Duration::from_secs(10)).await?;
    /// let fenced = Txn::new().when(lock.held()).then(Op::put("report", "done"));
    /// lock.unlock().await?;
    /// assert!(!store.txn(fenced).await?.succeeded);
    /// # Ok(()) }
    /// ```
    pub fn held(&self) -> Compare {
        Compare::create_revision(self.entry.key(), self.token)
    }

    /// The lease of the lock. Unless it is [shared](Lease::lock), its keys end with the lock.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let lock = store.lock("locks/report", Duration::from_secs(10)).await?;
    /// store.put_with_lease("report/progress", "0 %", lock.lease().id()).await?;
    /// # Ok(()) }
    /// ```
    pub fn lease(&self) -> &Lease {
        self.entry.lease()
    }

    /// Completes when the lock is lost: its [lease is](Lease::lost), or its key was deleted.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let lock = store.lock("locks/report", Duration::from_secs(10)).await?;
    /// store.delete_prefix("locks/report/").await?;
    /// lock.lost().await;
    /// # Ok(()) }
    /// ```
    pub fn lost(&self) -> impl Future<Output = ()> + Send + use<> {
        let store = self.lease().store().clone();
        let key = self.entry.key().clone();
        let held = self.held();
        let lease_lost = self.lease().lost();
        let is_noticed = self.loss.is_noticed.clone();
        async move {
            let deleted = async {
                while wait_for_deletion(&store, &key, held.clone()).await.is_err() {
                    store.sleep(RETRY_DELAY).await;
                }
            };
            _ = unless(lease_lost, deleted).await;
            is_noticed.store(true, Ordering::Relaxed);
        }
        .boxed()
    }

    /// Runs `work`, and drops it if the lock is [lost](Self::lost).
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let lock = store.lock("locks/report", Duration::from_secs(10)).await?;
    /// let rows = lock.while_held(store.list("sales/")).await??;
    /// assert!(rows.entries.is_empty());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::LockLost`].
    pub async fn while_held<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        unless(self.lost(), work).await.map_err(|()| Error::LockLost)
    }

    /// Changes the value that the winner of an election publishes.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let leadership = store.campaign("primary", "starting", Duration::from_secs(10)).await?;
    /// leadership.proclaim("10.0.0.1:80").await?;
    /// assert_eq!(store.elected("primary").await?.ok_or("no winner")?.value, "10.0.0.1:80");
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::LockLost`] if the caller is no longer the winner.
    pub async fn proclaim(&self, value: impl IntoValue) -> Result<()> {
        let put = Txn::new().when(self.held()).then(Op::put_with_lease(self.entry.key(), value, self.lease().id()));
        self.lease().store().txn(put).await?.succeeded.then_some(()).ok_or(Error::LockLost)
    }

    /// Releases the lock, and waits until that is committed. Its lease ends with it, unless something else uses that.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.lock("locks/report", Duration::from_secs(10)).await?.unlock().await?;
    /// assert!(store.try_lock("locks/report", Duration::from_secs(10)).await?.is_some());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`]. The release is then retried in the background.
    pub async fn unlock(self) -> Result<()> {
        drop(self.loss);
        self.entry.remove().await
    }

    fn new(entry: QueueEntry, token: u64) -> Self {
        let loss = LossReport { lease: entry.lease().share(), is_noticed: Arc::default() };
        Self { loss, entry, token }
    }
}

impl Drop for LossReport {
    fn drop(&mut self) {
        if self.is_noticed.load(Ordering::Relaxed) || self.lease.lost().now_or_never().is_some() {
            self.lease.store().report(Observation::LockLost);
        }
    }
}

async fn wait_for_deletion(store: &Store, key: &Bytes, held: Compare) -> Result<()> {
    let checked = store.txn(Txn::new().when(held).then(Op::get(key))).await?;
    if checked.succeeded {
        let mut changes = store.watch_after(key, checked.revision);
        while let Event::Put(_) = changes.next_event().await? {}
    }
    Ok(())
}
