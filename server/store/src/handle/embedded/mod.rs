//! The backend of a node that runs in this process: a third API over the service, beside REST and gRPC.

mod error;
mod watch;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use quorate::{Bytes, Consistency, StopError};
use quorate_kv::api::{KeyValue, PutRequest, RangeRequest, RangeResponse, TxnRequest, TxnResponse};
use quorate_kv::{KvError, ListPage, Listing};

use self::error::localize;
use super::backend::{Backend, Batch, Items, Pending, QueueQuery, QueueState, WatchStart, WriteKey};
use crate::service::{Error, Idempotency, OwnEntry, QueueKeys, QueueScan, Service};
use crate::tuning::HANDLE;
use crate::util::prefix::prefix_range;

/// What differs between a real process and a simulated one.
pub trait Instance: Send + Sync {
    /// See [`Store::api_urls`](crate::Store::api_urls).
    fn api_urls(&self) -> &[String];
    /// See [`Store::metrics`](crate::Store::metrics).
    fn metrics(&self) -> BoxFuture<'_, io::Result<String>>;
    /// See [`Store::stop`](crate::Store::stop).
    fn stop(&self) -> BoxFuture<'_, Result<(), StopError>>;
    /// Completes when the tasks of [`Store::spawn`](crate::Store::spawn) must end.
    fn tasks_end(&self) -> BoxFuture<'_, ()>;
}

pub(super) struct Embedded {
    pub(super) service: Service,
    pub(super) instance: Arc<dyn Instance>,
}

impl Backend for Embedded {
    fn name(&self) -> &str {
        self.service.node().name()
    }

    fn is_remote(&self) -> bool {
        false
    }

    fn revision(&self, is_stale: bool) -> Pending<'_, u64> {
        pending(&self.service, async move {
            Ok(self.service.view(consistency(is_stale)).await?.query(|state| quorate_kv::revision(state))?)
        })
    }

    fn cluster_time(&self) -> Pending<'_, Duration> {
        pending(&self.service, self.service.cluster_time())
    }

    fn range(&self, request: RangeRequest) -> Pending<'_, RangeResponse> {
        pending(&self.service, async move {
            let consistency = consistency(request.serializable);
            match self.service.range(request).await {
                Ok(found) => Ok(found.value),
                Err(error) => Err(with_oldest_revision(&self.service, error, consistency).await),
            }
        })
    }

    fn scan(&self, prefix: Bytes, is_stale: bool) -> Pending<'_, (u64, Items<Vec<KeyValue>>)> {
        pending(&self.service, async move {
            let items_max = HANDLE.first_page_items.get();
            let listing = Listing { prefix, items_max, bytes_max: HANDLE.page_bytes_max.get(), ..Listing::default() };
            let (revision, first) = first_page(&self.service, listing.clone(), consistency(is_stale)).await?;
            let is_full = HANDLE.first_page_items.is_reached_by(first.kvs.len());
            HANDLE.page_bytes_max.record(first.next.is_some() && !is_full);
            let service = self.service.clone();
            let listing = Listing { revision: Some(revision), ..listing };
            let rest = stream::try_unfold((first.next, first.kvs.len()), move |(after, items)| {
                let service = service.clone();
                let listing = Listing { after, ..listing.clone() };
                async move {
                    if listing.after.is_none() {
                        return Ok(None);
                    }
                    // A page prefetches `items_max` items, even those that then exceed its byte limit.
                    let items_max = HANDLE.page_items_max.limit(2 * items).max(1);
                    let page = pending(&service, next_page(&service, Listing { items_max, ..listing })).await?;
                    let next = (page.next, page.kvs.len());
                    Ok(Some((page.kvs, next)))
                }
            });
            Ok((revision, stream::iter([Ok(first.kvs)]).chain(rest).boxed()))
        })
    }

    fn watch(&self, start: WatchStart) -> Pending<'_, Items<Batch>> {
        pending(&self.service, watch::open(&self.service, start))
    }

    fn read_queue(&self, query: QueueQuery) -> Option<Pending<'_, QueueState>> {
        Some(pending(&self.service, read_queue(&self.service, query)))
    }

    fn put(&self, request: PutRequest) -> Pending<'_, u64> {
        pending(&self.service, async move {
            let executed = self.service.put(request.into(), Idempotency::NONE).await?;
            Ok(executed.value.revision)
        })
    }

    fn txn<'a>(&'a self, request: TxnRequest, key: Option<&'a WriteKey>) -> Pending<'a, TxnResponse> {
        let Some(key) = key else {
            return pending(&self.service, async move {
                match self.service.txn(request).await {
                    Err(error) => Err(with_oldest_revision(&self.service, error, Consistency::Linearizable).await),
                    response => response,
                }
            });
        };
        pending(&self.service, async move {
            let idempotency = Idempotency::random(key.id(), "Txn");
            match self.service.idempotent_txn(request.clone(), &idempotency).await {
                Err(_) if idempotency.is_cache_full() && !key.protects() => self.service.txn(request).await,
                Err(error @ Error::Unknown(_)) => {
                    key.set_protects(true);
                    Err(error)
                }
                result => result.map(|response| response.value),
            }
        })
    }

    fn compact(&self, revision: i64) -> Pending<'_, ()> {
        pending(&self.service, async move {
            match self.service.compact(revision).await {
                Ok(_) | Err(Error::Kv(KvError::Compacted)) => Ok(()),
                Err(error) => Err(error),
            }
        })
    }

    fn grant(&self, ttl_s: i64) -> Pending<'_, (i64, i64)> {
        pending(&self.service, async move {
            self.service.grant(0, ttl_s, Idempotency::NONE).await.map(|(_, id, ttl_s)| (id, ttl_s))
        })
    }

    fn renew(&self, lease: i64) -> Pending<'_, Option<i64>> {
        pending(&self.service, async move {
            let (_, ttls) = self.service.renew_batched(vec![lease]).await?;
            Ok(ttls.first().copied().filter(|ttl_s| *ttl_s != 0))
        })
    }

    fn revoke(&self, lease: i64) -> Pending<'_, ()> {
        pending(&self.service, async move {
            match self.service.revoke(lease, Idempotency::NONE).await {
                Ok(_) | Err(Error::Kv(KvError::LeaseNotFound)) => Ok(()),
                Err(error) => Err(error),
            }
        })
    }

    fn time_to_live(&self, lease: i64) -> Pending<'_, Option<(i64, u64)>> {
        pending(&self.service, async move {
            let details = self.service.time_to_live(lease, false).await?.value;
            Ok(details.lease.map(|(lease, remaining)| (lease.ttl_s, remaining.as_secs())))
        })
    }

    fn ready(&self) -> BoxFuture<'_, Result<(), StopError>> {
        Box::pin(async move {
            self.service.wait_until_ready().await;
            // A limit that a flag has changed holds when the node is ready. After a failure, a background task retries.
            drop(self.service.report_flags().await);
            Ok(())
        })
    }

    fn stop(&self) -> BoxFuture<'_, Result<(), StopError>> {
        self.instance.stop()
    }

    fn stopped(&self) -> BoxFuture<'_, Result<(), StopError>> {
        self.service.node().stopped().boxed()
    }

    fn tasks_end(&self) -> BoxFuture<'_, ()> {
        self.instance.tasks_end()
    }
}

pub(super) fn pending<'a, T>(
    service: &'a Service,
    request: impl Future<Output = Result<T, Error>> + Send + 'a,
) -> Pending<'a, T> {
    Box::pin(request.map(|result| result.map_err(|error| localize(error, service.node().is_ending()))))
}

pub(super) fn consistency(is_stale: bool) -> Consistency {
    if is_stale { Consistency::Stale } else { Consistency::Linearizable }
}

/// Also returns the current revision.
async fn first_page(service: &Service, listing: Listing, consistency: Consistency) -> Result<(u64, ListPage), Error> {
    let range = prefix_range(&listing.prefix);
    let found = service.read_history(consistency, &range, move |state, reserve| listing.page_within(state, reserve));
    Ok(found.await?.value)
}

async fn next_page(service: &Service, listing: Listing) -> Result<ListPage, Error> {
    match service.continue_listing(&prefix_range(&listing.prefix), listing).await {
        Ok(page) => Ok(page.value),
        Err(error) => Err(with_oldest_revision(service, error, Consistency::Stale).await),
    }
}

async fn read_queue(service: &Service, query: QueueQuery) -> Result<QueueState, Error> {
    let keys = if query.is_election { QueueKeys::All } else { QueueKeys::Leased };
    let scan = QueueScan { name: query.name, keys, revision: query.revision };
    let own = query.own.map(|(key, token)| OwnEntry { key, create_revision: token.cast_signed() });
    let has_own = own.is_some();
    // An earlier revision comes from a watch on this node, which has therefore applied it.
    if scan.revision.is_none() {
        service.view(Consistency::Linearizable).await?;
    }
    match service.read_queue(scan, own).await {
        Ok(queue) => Ok(QueueState {
            revision: queue.revision,
            first: queue.holder,
            is_gone: has_own && queue.own.is_none(),
            predecessor: queue.predecessor,
        }),
        Err(error) => Err(with_oldest_revision(service, error, Consistency::Stale).await),
    }
}

/// etcd's error for a compacted revision does not say where the history begins.
async fn with_oldest_revision(service: &Service, error: Error, read: Consistency) -> Error {
    if error != Error::Kv(KvError::Compacted) {
        return error;
    }
    let oldest = async { Ok(service.view(read).await?.query(|state| quorate_kv::compacted(state))?) };
    oldest.await.map_or_else(|error| error, |oldest| Error::Compacted { oldest })
}
