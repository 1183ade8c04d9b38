//! The service and the runtime of a node, without the type of their platform.

use std::io;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use openraft_rt::{AsyncRuntime, Instant};
use quorate::inside::{Moment, Runtime};
use quorate::{Bytes, ClusterStatus, Consistency, Fence, Health, MemberError, NewMember, NodeId, Reason, StopError};
use quorate_kv::api::{Event, KeyValue, PutRequest, RangeRequest, TxnRequest, TxnResponse};
use quorate_kv::{KeyRange, KvError, ListPage, Listing, Retention, Settings};

use super::error::localize;
use crate::service::{
    self, ElectionObserver, Error, EventFilter, Idempotency, LockKey, LockLease, LockOutcome, LockRequest, WatchSpec,
    WatchStream, WatchUpdate, WatchWakeup,
};
use crate::util::prefix::prefix_range;

pub(super) type Pending<'a, T> = BoxFuture<'a, Result<T, Error>>;
pub(super) type Items<T> = BoxStream<'static, Result<T, Error>>;
/// Creates the task of one leadership.
pub(super) type LeaderTask<'a> = Box<dyn FnMut(Fence) -> BoxFuture<'a, ()> + Send + 'a>;
/// The time since some moment, by the node's monotonic clock.
pub(super) type Stopwatch = Box<dyn Fn() -> Duration + Send + Sync>;

/// A change of the members, or of the leader.
pub(super) enum ClusterChange<'a> {
    Add(NewMember),
    Remove(&'a str),
    Promote(&'a str),
    Transfer(Option<&'a str>),
}

/// What the handle needs of [`service::Service`], of its node, and of its runtime.
pub(super) trait Backend: Send + Sync {
    fn get(&self, request: RangeRequest) -> Pending<'_, Option<KeyValue>>;
    /// Also returns the current revision.
    fn first_page(&self, listing: Listing, consistency: Consistency) -> Pending<'_, (u64, ListPage)>;
    fn next_page(&self, listing: Listing) -> Pending<'_, ListPage>;
    fn revision(&self, consistency: Consistency) -> Pending<'_, u64>;
    fn put(&self, request: PutRequest) -> Pending<'_, u64>;
    fn txn(&self, request: TxnRequest) -> Pending<'_, TxnResponse>;
    /// The events from revision `next` on, in batches. The stream ends after an error.
    fn watch(&self, range: KeyRange, next: u64) -> Pending<'_, Items<Vec<Event>>>;

    /// Returns the id and the TTL.
    fn grant(&self, ttl_s: i64) -> Pending<'_, (i64, i64)>;
    /// Returns whether the lease exists.
    fn renew(&self, lease: i64) -> Pending<'_, bool>;
    fn revoke(&self, lease: i64) -> Pending<'_, u64>;
    fn lock(&self, name: Bytes, lease: i64, wait: Option<Duration>) -> Pending<'_, LockOutcome>;
    /// `None` if the entry was deleted while it waited.
    fn campaign(&self, name: Bytes, lease: i64, value: Bytes) -> Pending<'_, Option<LockKey>>;
    fn elected(&self, name: Bytes) -> Pending<'_, Option<KeyValue>>;
    /// The stream ends after an error.
    fn observe(&self, name: Bytes) -> Items<KeyValue>;

    fn compact(&self, revision: i64) -> Pending<'_, ()>;
    fn set_retention(&self, retention: Retention) -> Pending<'_, ()>;
    fn set_quota(&self, quota_bytes: u64) -> Pending<'_, ()>;
    fn backup(&self, consistency: Consistency) -> Pending<'_, BoxStream<'static, io::Result<Bytes>>>;

    fn name(&self) -> &str;
    fn status(&self) -> ClusterStatus;
    fn health(&self) -> Health;
    fn change<'a>(&'a self, change: ClusterChange<'a>) -> BoxFuture<'a, Result<NodeId, MemberError>>;
    fn while_leader<'a>(&'a self, task: LeaderTask<'a>) -> BoxFuture<'a, Result<(), StopError>>;
    fn ready(&self) -> BoxFuture<'_, ()>;
    fn stopped(&self) -> BoxFuture<'_, Result<(), StopError>>;

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()>;
    fn spawn(&self, task: BoxFuture<'static, ()>);
    fn stopwatch(&self) -> Stopwatch;
}

impl Backend for service::Service {
    fn get(&self, request: RangeRequest) -> Pending<'_, Option<KeyValue>> {
        pending(self, async move {
            let consistency = if request.serializable { Consistency::Stale } else { Consistency::Linearizable };
            match self.range(request).await {
                Ok(mut found) => Ok(found.value.kvs.pop()),
                Err(error) => Err(with_oldest_revision(self, error, consistency).await),
            }
        })
    }

    fn first_page(&self, listing: Listing, consistency: Consistency) -> Pending<'_, (u64, ListPage)> {
        pending(self, async move {
            self.read_history(consistency, &prefix_range(&listing.prefix), move |state| listing.page(state)).await
        })
    }

    fn next_page(&self, listing: Listing) -> Pending<'_, ListPage> {
        pending(self, async move {
            match self.continue_listing(&prefix_range(&listing.prefix), listing).await {
                Ok(page) => Ok(page),
                Err(error) => Err(with_oldest_revision(self, error, Consistency::Stale).await),
            }
        })
    }

    fn revision(&self, consistency: Consistency) -> Pending<'_, u64> {
        pending(self, async move { Ok(self.view(consistency).await?.query(|state| quorate_kv::revision(state))?) })
    }

    fn put(&self, request: PutRequest) -> Pending<'_, u64> {
        pending(self, async move { Ok(Self::put(self, request.into(), Idempotency::NONE).await?.revision) })
    }

    fn txn(&self, request: TxnRequest) -> Pending<'_, TxnResponse> {
        pending(self, Self::txn(self, request))
    }

    fn watch(&self, range: KeyRange, next: u64) -> Pending<'_, Items<Vec<Event>>> {
        pending(self, async move {
            let mut watch = WatchStream::new(self.clone());
            watch.add(None, WatchSpec { range, next, filter: EventFilter::ALL_EVENTS, takes_fragments: true }).await?;
            // Its errors are this node's own, and may precede the node's record of its failure.
            Ok(stream::try_unfold(watch, next_events).boxed())
        })
    }

    fn grant(&self, ttl_s: i64) -> Pending<'_, (i64, i64)> {
        pending(
            self,
            async move { Self::grant(self, 0, ttl_s, Idempotency::NONE).await.map(|(_, id, ttl_s)| (id, ttl_s)) },
        )
    }

    fn renew(&self, lease: i64) -> Pending<'_, bool> {
        pending(self, async move { Ok(self.renew_batched(vec![lease]).await?.1 != [0]) })
    }

    fn revoke(&self, lease: i64) -> Pending<'_, u64> {
        pending(self, Self::revoke(self, lease, Idempotency::NONE))
    }

    fn lock(&self, name: Bytes, lease: i64, wait: Option<Duration>) -> Pending<'_, LockOutcome> {
        let holder = Bytes::copy_from_slice(self.node().name().as_bytes());
        let request = LockRequest { name, lease: LockLease::Existing(lease), wait, holder };
        pending(self, Self::lock(self, request, Idempotency::NONE))
    }

    fn campaign(&self, name: Bytes, lease: i64, value: Bytes) -> Pending<'_, Option<LockKey>> {
        pending(self, async move { Ok(Self::campaign(self, name, lease, value).await?.map(|(_, key)| key)) })
    }

    fn elected(&self, name: Bytes) -> Pending<'_, Option<KeyValue>> {
        pending(self, async move { Ok(self.holder(&name).await?.1) })
    }

    fn observe(&self, name: Bytes) -> Items<KeyValue> {
        let next = |mut observer: ElectionObserver| async { Ok(Some((observer.next().await?.1, observer))) };
        let winners = stream::try_unfold(ElectionObserver::new(self.clone(), name), next);
        let node = self.node().clone();
        winners.map_err(move |error| localize(error, node.is_ending())).boxed()
    }

    fn compact(&self, revision: i64) -> Pending<'_, ()> {
        pending(self, async move {
            match Self::compact(self, revision).await {
                Ok(_) | Err(Error::Kv(KvError::Compacted)) => Ok(()),
                Err(error) => Err(error),
            }
        })
    }

    fn set_retention(&self, retention: Retention) -> Pending<'_, ()> {
        pending(self, Self::set_retention(self, retention))
    }

    fn set_quota(&self, quota_bytes: u64) -> Pending<'_, ()> {
        pending(self, async move {
            let mut settings: Settings = self.usage().await?.settings.unwrap_or_default();
            settings.quota_bytes = quota_bytes;
            self.configure(settings).await
        })
    }

    fn backup(&self, consistency: Consistency) -> Pending<'_, BoxStream<'static, io::Result<Bytes>>> {
        pending(self, async move {
            let (mut parts, recorder) = Self::backup(self, consistency).await?;
            Ok(recorder.record_after(std::iter::from_fn(move || parts.next_bytes().transpose())).boxed())
        })
    }

    fn name(&self) -> &str {
        self.node().name()
    }

    fn status(&self) -> ClusterStatus {
        self.node().cluster()
    }

    fn health(&self) -> Health {
        self.node().health()
    }

    fn change<'a>(&'a self, change: ClusterChange<'a>) -> BoxFuture<'a, Result<NodeId, MemberError>> {
        match change {
            ClusterChange::Add(member) => self.node().add_member(member).boxed(),
            ClusterChange::Remove(member) => Box::pin(async move {
                let not_applied = |error: Error| MemberError::NotApplied(Reason::NotReady(error.to_string()));
                self.boxed_cutover().await.map_err(not_applied)?;
                self.node().remove_member(member, false).await
            }),
            ClusterChange::Promote(member) => self.node().promote_member(member).boxed(),
            ClusterChange::Transfer(to) => self.node().transfer_leadership(to).boxed(),
        }
    }

    fn while_leader<'a>(&'a self, task: LeaderTask<'a>) -> BoxFuture<'a, Result<(), StopError>> {
        self.node().while_leader(task).boxed()
    }

    fn ready(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.wait_until_ready().await;
            // A limit that a flag has changed holds when the node is ready. After a failure, a background task retries.
            drop(self.report_flags().await);
        })
    }

    fn stopped(&self) -> BoxFuture<'_, Result<(), StopError>> {
        self.node().stopped().boxed()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Runtime::sleep(duration).boxed()
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        drop(Runtime::spawn(task));
    }

    fn stopwatch(&self) -> Stopwatch {
        let started = Moment::now();
        Box::new(move || started.elapsed())
    }
}

fn pending<'a, T>(
    store: &'a service::Service,
    request: impl Future<Output = Result<T, Error>> + Send + 'a,
) -> Pending<'a, T> {
    Box::pin(request.map(|result| result.map_err(|error| localize(error, store.node().is_ending()))))
}

/// Unlike a remote client, the application cannot turn to another node. So its watch outlasts a time without a leader.
async fn next_events(mut watch: WatchStream) -> Result<Option<(Vec<Event>, WatchStream)>, Error> {
    loop {
        if watch.wait(false).await == WatchWakeup::Stopped {
            return Err(Error::NotApplied(Reason::Stopping));
        }
        match watch.next().await? {
            Some(WatchUpdate::Events { events, .. }) => return Ok(Some((events.value, watch))),
            Some(WatchUpdate::Compacted { oldest, .. }) => return Err(Error::Compacted { oldest }),
            Some(WatchUpdate::Canceled { why, .. }) => return Err(why),
            None => {}
        }
    }
}

/// etcd's error for a compacted revision does not say where the history begins.
async fn with_oldest_revision(store: &service::Service, error: Error, read: Consistency) -> Error {
    if error != Error::Kv(KvError::Compacted) {
        return error;
    }
    let oldest = async { Ok(store.view(read).await?.query(|state| quorate_kv::compacted(state))?) };
    oldest.await.map_or_else(|error| error, |oldest| Error::Compacted { oldest })
}
