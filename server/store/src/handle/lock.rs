//! Locks and elections. They use the same keys as those of the REST API and of etcd's clients.

use std::time::Duration;

use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt, TryFutureExt, TryStreamExt};
use quorate::Bytes;
use quorate_core::probe;

use super::Store;
use super::backend::Pending;
use super::entry::{Entry, IntoValue, bytes_of, value_of};
use super::error::{Error, Result};
use super::lease::Lease;
use super::tasks::{RETRY_DELAY, unless};
use super::txn::{Compare, Op, Txn};
use super::watch::Event;
use crate::service::{LOCK_NAME_BYTES_MAX, LockKey, LockOutcome};

/// A held lock, or a won election. Dropping it releases it.
///
/// A holder that is paused or cut off loses the lock when its lease expires, and may not notice in time. So **fence
/// every write**: add [`held`](Self::held) to a transaction, and pass the [`token`](Self::token) to other systems.
///
/// ```
/// use std::time::Duration;
///
/// use quorate_store::{Op, Txn};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let store = quorate_store::Store::builder(quorate_store::NodeConfig::in_memory("n1")).start().await?;
/// let lock = store.lock("locks/report", Duration::from_secs(10)).await?;
/// let written = store.txn(Txn::new().when(lock.held()).then(Op::put("report", "done"))).await?;
/// assert!(written.succeeded);
/// lock.unlock().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[must_use = "a lock is released when it is dropped"]
pub struct Lock {
    lease: Lease,
    key: Bytes,
    token: u64,
}

impl Store {
    /// Waits for a lock, however long that takes, and through elections and partitions. Waiters get the lock in the
    /// order of their arrival, but one that loses contact with the leader queues again. Dropping the future leaves the
    /// queue. `ttl` is how long the others must wait if the holder dies.
    ///
    /// The lock uses keys that begin with `name/`.
    ///
    /// # Errors
    /// Only those that are not [transient](Error::is_transient).
    pub async fn lock(&self, name: impl AsRef<[u8]>, ttl: Duration) -> Result<Lock> {
        let name = lock_name(name)?;
        self.acquire(ttl, |lease| Box::pin(self.backend.lock(name.clone(), lease, None).map_ok(acquired))).await
    }

    /// Takes a lock if it is free; `None` if it is held.
    ///
    /// # Errors
    /// See [`Error`]. The caller then does not hold the lock.
    pub async fn try_lock(&self, name: impl AsRef<[u8]>, ttl: Duration) -> Result<Option<Lock>> {
        let name = lock_name(name)?;
        let enter = |lease| self.backend.lock(name.clone(), lease, Some(Duration::ZERO)).map_ok(acquired);
        self.attempt(ttl, &|lease| Box::pin(enter(lease))).await
    }

    /// Waits until this caller wins an election. An election is a [lock](Self::lock) whose holder publishes a value,
    /// such as its address. As in etcd, no other key may begin with `name/`.
    ///
    /// # Errors
    /// Only those that are not [transient](Error::is_transient).
    pub async fn campaign(&self, name: impl AsRef<[u8]>, value: impl IntoValue, ttl: Duration) -> Result<Lock> {
        let name = lock_name(name)?;
        let value = value_of(&name, value)?;
        self.acquire(ttl, |lease| self.backend.campaign(name.clone(), lease, value.clone())).await
    }

    /// The entry of the current winner of an election, with its value. Its `create_revision` is the fencing token.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn elected(&self, name: impl AsRef<[u8]>) -> Result<Option<Entry>> {
        Ok(self.backend.elected(lock_name(name)?).await?.map(Entry::new))
    }

    /// The current winner of an election, and then each new winner or value. A time without a winner is not reported,
    /// nor are winners that came and went while this node had no leader. The stream ends after an error, which is not
    /// [transient](Error::is_transient).
    pub fn observe(&self, name: impl AsRef<[u8]>) -> BoxStream<'static, Result<Entry>> {
        let name = match lock_name(name) {
            Ok(name) => name,
            Err(error) => return stream::iter([Err(error)]).boxed(),
        };
        let start = (self.clone(), self.backend.observe(name.clone()), None);
        let winners = stream::try_unfold(start, move |(store, mut winners, last)| {
            let name = name.clone();
            async move {
                loop {
                    match winners.try_next().await.map_err(Error::from) {
                        Ok(Some(winner)) if Some(winner.mod_revision) == last => continue,
                        Ok(Some(winner)) => {
                            let last = Some(winner.mod_revision);
                            return Ok(Some((Entry::new(winner), (store, winners, last))));
                        }
                        Err(error) if !error.is_transient() => return Err(error),
                        Ok(None) | Err(_) => store.sleep(RETRY_DELAY).await,
                    }
                    winners = store.backend.observe(name.clone());
                }
            }
        });
        winners.boxed()
    }

    async fn acquire<'a>(
        &self,
        ttl: Duration,
        enter: impl Fn(i64) -> Pending<'a, Option<LockKey>> + Sync,
    ) -> Result<Lock> {
        loop {
            match self.attempt(ttl, &enter).await {
                Ok(Some(lock)) => return Ok(lock),
                Err(error) if !error.is_transient() && !matches!(error, Error::LeaseExpired) => return Err(error),
                Ok(None) | Err(_) => {
                    probe!("handle: a waiter for a lock queues again");
                    self.sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Each attempt has a lease of its own, whose end removes the attempt's key whatever became of its requests.
    async fn attempt<'a>(
        &self,
        ttl: Duration,
        enter: &(dyn Fn(i64) -> Pending<'a, Option<LockKey>> + Sync),
    ) -> Result<Option<Lock>> {
        let lease = self.lease(ttl).await?;
        let entered = unless(lease.lost(), enter(lease.id().0)).await.map_err(|()| Error::LeaseExpired)??;
        Ok(entered.map(|LockKey { key, revision, .. }| Lock { lease, key, token: revision.unsigned_abs() }))
    }
}

impl Lock {
    /// The fencing token, which is greater than that of every earlier holder. A system that the holder writes to must
    /// reject a token that is lower than one it has seen.
    pub fn token(&self) -> u64 {
        self.token
    }

    /// The comparison that holds as long as this lock is held.
    pub fn held(&self) -> Compare {
        Compare::create_revision(&self.key, self.token)
    }

    /// The lease of the lock, for keys that shall end with it.
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Completes when the lock is lost: its [lease is](Lease::lost), or its key was deleted.
    pub fn lost(&self) -> impl Future<Output = ()> + Send + use<> {
        let store = self.lease.store.clone();
        let key = self.key.clone();
        let held = self.held();
        let deleted = async move {
            while wait_for_deletion(&store, &key, held.clone()).await.is_err() {
                store.sleep(RETRY_DELAY).await;
            }
        };
        unless(self.lease.lost(), deleted).map(drop)
    }

    /// Runs `work`, and drops it if the lock is [lost](Self::lost).
    ///
    /// # Errors
    /// [`Error::LockLost`].
    pub async fn while_held<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        unless(self.lost(), work).await.map_err(|()| Error::LockLost)
    }

    /// Changes the value that the winner of an election publishes.
    ///
    /// # Errors
    /// [`Error::LockLost`] if the caller is no longer the winner.
    pub async fn proclaim(&self, value: impl IntoValue) -> Result<()> {
        let put = Txn::new().when(self.held()).then(Op::put_with_lease(&self.key, value, self.lease.id()));
        self.lease.store.txn(put).await?.succeeded.then_some(()).ok_or(Error::LockLost)
    }

    /// Releases the lock, and waits until that is committed.
    ///
    /// # Errors
    /// See [`Lease::revoke`].
    pub async fn unlock(self) -> Result<()> {
        self.lease.revoke().await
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

fn lock_name(name: impl AsRef<[u8]>) -> Result<Bytes> {
    let len = name.as_ref().len();
    probe!("limit: the name of a handle's lock is exactly at its limit", len == LOCK_NAME_BYTES_MAX);
    probe!("limit: the name of a handle's lock is above its limit", len > LOCK_NAME_BYTES_MAX);
    match len {
        1..=LOCK_NAME_BYTES_MAX => Ok(bytes_of(name)),
        _ => Err(Error::Rejected(format!("the name has {len} bytes; use 1 to {LOCK_NAME_BYTES_MAX}"))),
    }
}

fn acquired(outcome: LockOutcome) -> Option<LockKey> {
    match outcome {
        LockOutcome::Acquired { lock_key, .. } => Some(lock_key),
        LockOutcome::TimedOut(_) | LockOutcome::Lost => None,
    }
}
