//! Distributed locks for clients without a session: they may wait with a timeout, bring no lease, and retry at another
//! node. The keys are those of the [queue], so these clients and etcd's exclude each other.
//!
//! Several requests can share one queue entry: a retry may arrive before the first node notices the disconnect. So each
//! request writes the key, and deletes it only if it was the last writer and no other can have been granted the lock.
//!
//! An etcd client with the same lease shares the entry, too, and takes the lock without a write. So the entry of a
//! client's lease is never deleted once it is first.

mod queue;
mod state;

use std::time::Duration;

use futures_channel::oneshot;
use openraft_rt::{AsyncRuntime, Instant, Select2, Select3};
use quorate::inside::{Moment, Runtime};
use quorate::{Bytes, Consistency, Reason};
use quorate_core::probe;
use quorate_kv::KvError;
use quorate_kv::api::{KeyValue, PutRequest, Request, TxnResponse};

use self::queue::{Dequeued, range_results, txn};
pub(crate) use self::queue::{ElectionObserver, LOCK_TTL_S, LockKey};
use self::state::LockState;
pub(super) use self::state::QueueReads;
pub(crate) use self::state::{OwnEntry, QueueKeys, QueueScan};
use super::uncancellable::uncancellable;
use super::{Error, Idempotency, Result, Service};
use crate::tuning::LOCK;

/// How often a lease is renewed per TTL.
pub(crate) const RENEWALS_PER_TTL: u32 = 3;
/// The pause between two attempts to remove an entry.
const DEQUEUE_BACKOFF: Duration = Duration::from_secs(1);

/// A queue key appends a slash, a sign and 16 digits to the name.
pub(crate) const LOCK_NAME_BYTES_MAX: usize = quorate_kv::KEY_BYTES_MAX - 18;

/// A request for a lock.
pub(crate) struct LockRequest {
    pub(crate) name: Bytes,
    pub(crate) lease: LockLease,
    /// `None` means no timeout.
    pub(crate) wait: Option<Duration>,
    /// The value of the key.
    pub(crate) holder: Bytes,
}

/// How long a lock is held unless it is released.
#[derive(Clone, Copy)]
pub(crate) enum LockLease {
    /// As long as this lease of the client.
    Existing(i64),
    /// A lease with this TTL is granted, and renewed until the client gets its response.
    NewWithTtl(i64),
}

pub(crate) enum LockOutcome {
    Acquired {
        lock_key: LockKey,
        ttl_s: i64,
        /// Whether an earlier attempt created the entry.
        is_retry: bool,
    },
    /// The wait timed out. This key holds the lock.
    TimedOut(KeyValue),
    /// The entry left the queue: its lease ended, or it was deleted.
    Lost,
}

impl Service {
    /// Waits for a lock. If the caller stops waiting, its entry is removed.
    pub(crate) async fn lock(&self, request: LockRequest, idempotency: &Idempotency) -> Result<LockOutcome> {
        let request_id = idempotency.request_id(self.idempotency_record_key(idempotency).await?);
        if request_id.is_some() {
            // A no-op that fails if the idempotency key belongs to another request. The queue decides what a retry
            // gets: a cached response would promise a lock that may be lost by now.
            self.renew(Vec::new(), idempotency).await.map_err(Error::before_write)?;
        }
        if request.wait == Some(Duration::ZERO)
            && let Some(holder) = self.lock_state(&request.name).await?.holder
            && request.key(request_id).is_none_or(|own| own != holder.key)
        {
            return Ok(LockOutcome::TimedOut(holder));
        }
        let (client, mut response) = oneshot::channel();
        // If the caller is cancelled, the work must still learn the outcome of its write, and undo it.
        let work = uncancellable(serve(self.clone(), request, request_id, client));
        let response = match Runtime::select2(&mut response, work).await {
            Select2::First(response) => response,
            Select2::Second(()) => response.await,
        };
        response.unwrap_or_else(|_| Err(Error::unexpected_response()))
    }

    /// The current queue of a lock.
    pub(crate) async fn lock_state(&self, name: &Bytes) -> Result<LockState> {
        self.view(Consistency::Linearizable).await?;
        self.read_queue(QueueScan { name: name.clone(), keys: QueueKeys::Leased, revision: None }, None).await
    }

    /// Releases a lock. The transaction succeeds if the holder has this fencing token.
    pub(crate) async fn unlock(&self, name: Bytes, token: i64, idempotency: &Idempotency) -> Result<TxnResponse> {
        let holder = self.lock_state(&name).await?.holder.filter(|holder| holder.create_revision == token);
        // No key has a negative revision.
        let (key, revision) =
            holder.map_or_else(|| (LockKey::new(name.clone(), 0).key, -1), |holder| (holder.key, token));
        let lock_key = LockKey { name, key, revision, lease: 0 };
        Ok(self.short_txn(txn(lock_key.exists(), vec![lock_key.delete()], vec![]), idempotency).await?.value)
    }
}

impl LockRequest {
    /// The key of the request's entry; `None` if it is named after a lease that is not granted yet.
    fn key(&self, request_id: Option<u64>) -> Option<Bytes> {
        let number = match self.lease {
            LockLease::Existing(lease) => lease,
            LockLease::NewWithTtl(_) => (request_id? >> 1).cast_signed(),
        };
        Some(LockKey::new(self.name.clone(), number).key)
    }
}

/// `request_id` is the same for all retries of a request, if it can have any.
async fn serve(
    store: Service,
    request: LockRequest,
    request_id: Option<u64>,
    mut client: oneshot::Sender<Result<LockOutcome>>,
) {
    let mut waiter = match LockWaiter::enqueue(&store, &request, request_id).await {
        Ok(waiter) => waiter,
        Err(error) => return drop(client.send(Err(error))),
    };
    let renewing = keep_alive(&store, waiter.lock_key.lease, waiter.ttl_s, waiter.owns_lease, waiter.is_retry());
    let outcome = match Runtime::select3(client.cancellation(), waiter.wait(request.wait), renewing).await {
        Select3::Second(outcome) => Some(outcome),
        Select3::First(()) | Select3::Third(()) => None,
    };
    // The entry of a client's lease could become first while it is kept, and would then hold the lock for nobody.
    let is_kept = request_id.is_some() && (waiter.owns_lease || waiter.is_retry() || matches!(outcome, Some(Err(_))));
    match outcome {
        Some(Ok(failed @ (LockOutcome::TimedOut(_) | LockOutcome::Lost))) => match waiter.give_up(failed).await {
            Ok(outcome) => return drop(client.send(Ok(outcome))),
            Err(error) => drop(client.send(Err(error.after_write()))),
        },
        Some(Ok(held)) => match client.send(Ok(held)) {
            Ok(()) => return,
            Err(_unsent) => {}
        },
        Some(Err(error)) => drop(client.send(Err(error.after_write()))),
        None => {}
    }
    if is_kept {
        Runtime::sleep(LOCK.retry_grace.get()).await;
        let is_removed = waiter.abandon().await;
        LOCK.retry_grace.record(is_removed);
    } else {
        waiter.abandon().await;
    }
}

/// Never returns. A client cannot renew a lease whose id it has not received.
async fn keep_alive(store: &Service, lease: i64, ttl_s: i64, is_needed: bool, is_inherited: bool) {
    if !is_needed {
        return std::future::pending().await;
    }
    if is_inherited {
        // Most of the TTL may have passed without a renewal.
        drop(store.renew(vec![lease], Idempotency::NONE).await);
    }
    loop {
        Runtime::sleep(Duration::from_secs(ttl_s.unsigned_abs()) / RENEWALS_PER_TTL).await;
        // If the lease ends, its key is deleted, which the wait notices.
        drop(store.renew(vec![lease], Idempotency::NONE).await);
    }
}

/// One request's view of its queue entry.
struct LockWaiter<'a> {
    store: &'a Service,
    lock_key: LockKey,
    holder: Bytes,
    ttl_s: i64,
    /// Whether the lease was granted for this entry.
    owns_lease: bool,
    /// The revision at which this request wrote the key.
    written: i64,
    /// Whether no other request can have been granted the lock without writing the key since.
    may_dequeue: bool,
}

impl<'a> LockWaiter<'a> {
    /// Appends an entry to the queue, or takes over the existing entry and its lease.
    async fn enqueue(store: &'a Service, request: &LockRequest, request_id: Option<u64>) -> Result<Self> {
        let (lease, ttl_s, owns_lease) = match request.lease {
            LockLease::Existing(id) => {
                (id, store.time_to_live(id, false).await?.value.lease.ok_or(KvError::LeaseNotFound)?.0.ttl_s, false)
            }
            LockLease::NewWithTtl(ttl_s) => {
                let (_, id, ttl_s) = store.grant(0, ttl_s, Idempotency::NONE).await.map_err(Error::before_write)?;
                (id, ttl_s, true)
            }
        };
        let mut lock_key = LockKey::new(request.name.clone(), lease);
        lock_key.key = request.key(request_id).unwrap_or(lock_key.key);
        let key = lock_key.key.clone();
        let holder = request.holder.clone();
        let again = if owns_lease {
            Request::Put(PutRequest { key, value: holder.clone(), ignore_lease: true, ..PutRequest::default() })
        } else {
            lock_key.put(holder.clone())
        };
        let enter =
            txn(lock_key.exists(), vec![lock_key.put(holder.clone()), lock_key.get()], vec![again, lock_key.get()]);
        let entered = store.txn(enter).await;
        probe!("lock: the write of an entry has an unknown outcome", matches!(entered, Err(Error::Unknown(_))));
        let is_unused = match &entered {
            Ok(entered) => !entered.succeeded,
            // A retry may have taken over the entry.
            Err(Error::Unknown(_)) => request_id.is_none(),
            Err(_) => true,
        };
        if owns_lease && is_unused {
            let store = store.clone();
            drop(Runtime::spawn(async move { drop(store.revoke(lease, Idempotency::NONE).await) }));
        }
        let entered = entered?;
        let may_dequeue = entered.succeeded;
        probe!("lock: a retry takes over an entry and its lease", owns_lease && !entered.succeeded);
        let (_, [own]) = range_results(entered);
        let own = own.ok_or_else(Error::unexpected_response)?;
        let lock_key = LockKey { revision: own.create_revision, lease: own.lease, ..lock_key };
        Ok(Self { store, lock_key, holder, ttl_s, owns_lease, written: own.mod_revision, may_dequeue })
    }

    /// Whether an earlier attempt created the key.
    fn is_retry(&self) -> bool {
        self.written != self.lock_key.revision
    }

    async fn wait(&mut self, limit: Option<Duration>) -> Result<LockOutcome> {
        let started = Moment::now();
        let store = self.store;
        let is_retry = self.is_retry();
        let mut is_fresh = !is_retry;
        loop {
            let queue = store.position(&self.lock_key, QueueKeys::Leased).await?;
            let Some(own) = queue.own else { return Ok(LockOutcome::Lost) };
            let Some((before, holder)) = queue.predecessor.zip(queue.holder) else {
                return Ok(if self.confirm(&own, is_fresh).await? {
                    LockOutcome::Acquired { lock_key: self.lock_key.clone(), ttl_s: self.ttl_s, is_retry }
                } else {
                    probe!("lock: an entry is lost just after it became the first");
                    LockOutcome::Lost
                });
            };
            self.may_dequeue = true;
            is_fresh = false;
            let changed = store.wait_for_deletion(store.header(queue.revision), [&before.key, &own.key]);
            match limit.map(|limit| limit.saturating_sub(started.elapsed())) {
                None => changed.await?,
                Some(Duration::ZERO) => return Ok(LockOutcome::TimedOut(holder)),
                // After the timeout, one last check decides.
                Some(left) => Runtime::timeout(left, changed).await.unwrap_or(Ok(()))?,
            }
        }
    }

    /// Protects the entry from removal by other requests, and renews its lease. Returns whether the entry still exists.
    async fn confirm(&mut self, own: &KeyValue, is_fresh: bool) -> Result<bool> {
        let store = self.store;
        let lock_key = &self.lock_key;
        if own.mod_revision != self.written {
            probe!("lock: a winner writes an entry that another request has written since");
            self.may_dequeue = false;
            if !store.txn(txn(lock_key.exists(), vec![lock_key.put(self.holder.clone())], vec![])).await?.succeeded {
                return Ok(false);
            }
        }
        if self.owns_lease && !is_fresh {
            return Ok(store.renew(vec![lock_key.lease], Idempotency::NONE).await?.1 != [0]);
        }
        Ok(true)
    }

    /// Leaves the queue after a failed wait. An entry that has become first meanwhile, and must stay, wins after all.
    async fn give_up(&mut self, failed: LockOutcome) -> Result<LockOutcome> {
        if self.dequeue(matches!(failed, LockOutcome::Lost)).await? != Dequeued::IsFirst {
            return Ok(failed);
        }
        probe!("lock: an entry becomes first between its timeout and its removal");
        self.wait(Some(Duration::ZERO)).await
    }

    /// Retries [`dequeue`](Self::dequeue) for a client that has left. Returns whether that removed the entry.
    async fn abandon(&self) -> bool {
        for _ in 0..LOCK.dequeue_attempts.get() {
            match self.dequeue(false).await {
                Ok(dequeued) => {
                    LOCK.dequeue_attempts.record(false);
                    probe!("lock: an abandoned entry stays, because it is first", dequeued == Dequeued::IsFirst);
                    return dequeued == Dequeued::Removed;
                }
                Err(Error::NotApplied(Reason::Stopping) | Error::Permission(_)) => return false,
                Err(_) => Runtime::sleep(DEQUEUE_BACKOFF).await,
            }
        }
        LOCK.dequeue_attempts.record(true);
        false
    }

    /// Removes the entry, unless it was lost. If this fails, or the client has lost its permission, the key stays until
    /// its lease ends.
    async fn dequeue(&self, is_lost: bool) -> Result<Dequeued> {
        let store = self.store;
        let lock_key = &self.lock_key;
        let is_unchanged = lock_key.is_written_at(self.written);
        let dequeued = if is_lost {
            Dequeued::Removed
        } else if !self.may_dequeue {
            Dequeued::IsShared
        } else if !self.owns_lease {
            store.dequeue_unless_first(lock_key, is_unchanged).await?
        } else if store.txn(txn(is_unchanged, vec![lock_key.delete()], vec![])).await?.succeeded {
            Dequeued::Removed
        } else {
            Dequeued::IsShared
        };
        // A retry that finds no entry grants another lease.
        if dequeued == Dequeued::Removed && self.owns_lease {
            drop(store.revoke(lock_key.lease, Idempotency::NONE).await);
        }
        Ok(dequeued)
    }
}
