//! The requests of the handle as boxed futures, which are compiled in this crate and not in the application.

use std::io;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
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

/// A change of the members, or of the leader.
pub(super) enum ClusterChange<'a> {
    Add(NewMember),
    Remove(&'a str),
    Promote(&'a str),
    Transfer(Option<&'a str>),
}

/// What the handle needs of the service and of its node.
pub(super) struct Backend {
    pub(super) service: service::Service,
}

impl Backend {
    pub(super) fn get(&self, request: RangeRequest) -> Pending<'_, Option<KeyValue>> {
        pending(&self.service, async move {
            let consistency = if request.serializable { Consistency::Stale } else { Consistency::Linearizable };
            match self.service.range(request).await {
                Ok(mut found) => Ok(found.value.kvs.pop()),
                Err(error) => Err(with_oldest_revision(&self.service, error, consistency).await),
            }
        })
    }

    /// Also returns the current revision.
    pub(super) fn first_page(&self, listing: Listing, consistency: Consistency) -> Pending<'_, (u64, ListPage)> {
        pending(&self.service, async move {
            let range = prefix_range(&listing.prefix);
            let found = self
                .service
                .read_history(consistency, &range, move |state, reserve| listing.page_within(state, reserve));
            Ok(found.await?.value)
        })
    }

    pub(super) fn next_page(&self, listing: Listing) -> Pending<'_, ListPage> {
        pending(&self.service, async move {
            match self.service.continue_listing(&prefix_range(&listing.prefix), listing).await {
                Ok(page) => Ok(page.value),
                Err(error) => Err(with_oldest_revision(&self.service, error, Consistency::Stale).await),
            }
        })
    }

    pub(super) fn revision(&self, consistency: Consistency) -> Pending<'_, u64> {
        pending(&self.service, async move {
            Ok(self.service.view(consistency).await?.query(|state| quorate_kv::revision(state))?)
        })
    }

    pub(super) fn put(&self, request: PutRequest) -> Pending<'_, u64> {
        pending(
            &self.service,
            async move { Ok(self.service.put(request.into(), Idempotency::NONE).await?.value.revision) },
        )
    }

    pub(super) fn txn(&self, request: TxnRequest) -> Pending<'_, TxnResponse> {
        pending(&self.service, self.service.txn(request))
    }

    /// The events from revision `next` on, in batches. The stream ends after an error.
    pub(super) fn watch(&self, range: KeyRange, next: u64) -> Pending<'_, Items<Vec<Event>>> {
        pending(&self.service, async move {
            let mut watch = WatchStream::new(self.service.clone());
            watch.add(None, WatchSpec { range, next, filter: EventFilter::ALL_EVENTS, takes_fragments: true }).await?;
            // Its errors are this node's own, and may precede the node's record of its failure.
            Ok(stream::try_unfold(watch, next_events).boxed())
        })
    }

    /// Returns the id and the TTL.
    pub(super) fn grant(&self, ttl_s: i64) -> Pending<'_, (i64, i64)> {
        pending(&self.service, async move {
            self.service.grant(0, ttl_s, Idempotency::NONE).await.map(|(_, id, ttl_s)| (id, ttl_s))
        })
    }

    /// Returns whether the lease exists.
    pub(super) fn renew(&self, lease: i64) -> Pending<'_, bool> {
        pending(&self.service, async move { Ok(self.service.renew_batched(vec![lease]).await?.1 != [0]) })
    }

    pub(super) fn revoke(&self, lease: i64) -> Pending<'_, u64> {
        pending(&self.service, self.service.revoke(lease, Idempotency::NONE))
    }

    pub(super) fn lock(&self, name: Bytes, lease: i64, wait: Option<Duration>) -> Pending<'_, LockOutcome> {
        let holder = Bytes::copy_from_slice(self.service.node().name().as_bytes());
        let request = LockRequest { name, lease: LockLease::Existing(lease), wait, holder };
        pending(&self.service, self.service.lock(request, Idempotency::NONE))
    }

    /// `None` if the entry was deleted while it waited.
    pub(super) fn campaign(&self, name: Bytes, lease: i64, value: Bytes) -> Pending<'_, Option<LockKey>> {
        pending(&self.service, async move { Ok(self.service.campaign(name, lease, value).await?.map(|(_, key)| key)) })
    }

    pub(super) fn elected(&self, name: Bytes) -> Pending<'_, Option<KeyValue>> {
        pending(&self.service, async move { Ok(self.service.holder(&name).await?.1) })
    }

    /// The stream ends after an error.
    pub(super) fn observe(&self, name: Bytes) -> Items<KeyValue> {
        let next = |mut observer: ElectionObserver| async { Ok(Some((observer.next().await?.1, observer))) };
        let winners = stream::try_unfold(ElectionObserver::new(self.service.clone(), name), next);
        let node = self.service.node().clone();
        winners.map_err(move |error| localize(error, node.is_ending())).boxed()
    }

    pub(super) fn compact(&self, revision: i64) -> Pending<'_, ()> {
        pending(&self.service, async move {
            match self.service.compact(revision).await {
                Ok(_) | Err(Error::Kv(KvError::Compacted)) => Ok(()),
                Err(error) => Err(error),
            }
        })
    }

    pub(super) fn set_retention(&self, retention: Retention) -> Pending<'_, ()> {
        pending(&self.service, self.service.set_retention(retention))
    }

    pub(super) fn set_quota(&self, quota_bytes: u64) -> Pending<'_, ()> {
        pending(&self.service, async move {
            let mut settings: Settings = self.service.usage().await?.settings.unwrap_or_default();
            settings.quota_bytes = quota_bytes;
            self.service.configure(settings).await
        })
    }

    pub(super) fn backup(&self, consistency: Consistency) -> Pending<'_, BoxStream<'static, io::Result<Bytes>>> {
        pending(&self.service, async move {
            let (mut parts, recorder) = self.service.backup(consistency).await?;
            Ok(recorder.record_after(std::iter::from_fn(move || parts.next_bytes().transpose())).boxed())
        })
    }

    pub(super) fn name(&self) -> &str {
        self.service.node().name()
    }

    pub(super) fn status(&self) -> ClusterStatus {
        self.service.node().cluster()
    }

    pub(super) fn health(&self) -> Health {
        self.service.node().health()
    }

    pub(super) fn change<'a>(&'a self, change: ClusterChange<'a>) -> BoxFuture<'a, Result<NodeId, MemberError>> {
        match change {
            ClusterChange::Add(member) => self.service.node().add_member(member).boxed(),
            ClusterChange::Remove(member) => Box::pin(async move {
                let not_applied = |error: Error| MemberError::NotApplied(Reason::NotReady(error.to_string()));
                self.service.boxed_cutover().await.map_err(not_applied)?;
                self.service.node().remove_member(member, false).await
            }),
            ClusterChange::Promote(member) => self.service.node().promote_member(member).boxed(),
            ClusterChange::Transfer(to) => self.service.node().transfer_leadership(to).boxed(),
        }
    }

    pub(super) fn while_leader<'a>(&'a self, task: LeaderTask<'a>) -> BoxFuture<'a, Result<(), StopError>> {
        self.service.node().while_leader(task).boxed()
    }

    pub(super) fn ready(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.service.wait_until_ready().await;
            // A limit that a flag has changed holds when the node is ready. After a failure, a background task retries.
            drop(self.service.report_flags().await);
        })
    }

    pub(super) fn stopped(&self) -> BoxFuture<'_, Result<(), StopError>> {
        self.service.node().stopped().boxed()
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
