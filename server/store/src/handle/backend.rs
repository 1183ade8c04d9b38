//! The requests that differ between an embedded and a remote handle. Their futures are boxed, so they are compiled in
//! this crate and not in the application.

use std::any::Any;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::task::AtomicWaker;
use quorate_kv::api::{Event, KeyValue, PutRequest, RangeRequest, RangeResponse, TxnRequest, TxnResponse};

use super::error::Error;
use crate::runtime::{self, StopError};

pub(crate) type Pending<'a, T> = BoxFuture<'a, Result<T, Error>>;
/// A stream that ends after an error.
pub(crate) type Items<T> = BoxStream<'static, Result<T, Error>>;

/// A node, or a connection to a cluster. A write is applied at most once for each call.
pub(crate) trait Backend: Any + Send + Sync {
    fn name(&self) -> &str;
    fn is_remote(&self) -> bool;

    fn revision(&self, is_stale: bool) -> Pending<'_, u64>;
    fn cluster_time(&self) -> Pending<'_, Duration>;
    fn range(&self, request: RangeRequest) -> Pending<'_, RangeResponse>;
    /// The current revision, and the keys with a prefix at that revision, in pages of a bounded size.
    fn scan(&self, prefix: Bytes, is_stale: bool) -> Pending<'_, (u64, Items<Vec<KeyValue>>)>;
    /// No event is missing and none is repeated, also across a failover.
    fn watch(&self, start: WatchStart) -> Pending<'_, Items<Batch>>;
    /// Reads the queue of a lock in a scan that all its waiters share. `None` if the backend has only ranges.
    fn read_queue(&self, _query: QueueQuery) -> Option<Pending<'_, QueueState>> {
        None
    }

    /// Returns the revision.
    fn put(&self, request: PutRequest) -> Pending<'_, u64>;
    /// With a `key`, the caller can repeat the call after an unknown outcome, if the key then
    /// [protects](WriteKey::protects) it.
    fn txn<'a>(&'a self, request: TxnRequest, key: Option<&'a WriteKey>) -> Pending<'a, TxnResponse>;
    /// Succeeds if the revision is compacted already.
    fn compact(&self, revision: i64) -> Pending<'_, ()>;

    /// Returns the id and the TTL.
    fn grant(&self, ttl_s: i64) -> Pending<'_, (i64, i64)>;
    /// Returns the TTL; `None` if the lease does not exist.
    fn renew(&self, lease: i64) -> Pending<'_, Option<i64>>;
    /// Succeeds if the lease does not exist.
    fn revoke(&self, lease: i64) -> Pending<'_, ()>;
    /// Returns the TTL and the remaining seconds; `None` if the lease does not exist.
    fn time_to_live(&self, lease: i64) -> Pending<'_, Option<(i64, u64)>>;

    fn ready(&self) -> BoxFuture<'_, Result<(), StopError>>;
    fn stop(&self) -> BoxFuture<'_, Result<(), StopError>>;
    fn stopped(&self) -> BoxFuture<'_, Result<(), StopError>>;
    /// Completes when all tasks of the handle must end.
    fn tasks_end(&self) -> BoxFuture<'_, ()>;
}

/// What to read of a lock's queue.
#[cfg_attr(not(feature = "embedded"), expect(dead_code, reason = "only a node reads a queue"))]
pub(crate) struct QueueQuery {
    pub(crate) name: Bytes,
    /// Whether every key that begins with `name/` counts, and not only those that look like entries.
    pub(crate) is_election: bool,
    /// The key and the create revision of the caller's entry.
    pub(crate) own: Option<(Bytes, u64)>,
    /// `None` for the current revision.
    pub(crate) revision: Option<u64>,
}

/// The response to a [`QueueQuery`].
pub(crate) struct QueueState {
    /// The store's revision, even if an earlier one was read.
    pub(crate) revision: u64,
    pub(crate) first: Option<KeyValue>,
    /// Whether the caller's entry no longer exists.
    pub(crate) is_gone: bool,
    /// The key before the caller's entry, without its value.
    pub(crate) predecessor: Option<KeyValue>,
}

/// Which events a watch gets.
#[derive(Clone)]
pub(crate) struct WatchStart {
    pub(crate) key: Bytes,
    pub(crate) range_end: Bytes,
    /// The watch reports later revisions.
    pub(crate) after: u64,
    pub(crate) with_previous: bool,
    pub(crate) progress: Arc<ProgressRequest>,
}

/// The next events of a watch. A response to a progress request has none.
pub(crate) struct Batch {
    pub(crate) events: Vec<Event>,
    /// No event up to this revision follows. The batch may have some events of the next revision.
    pub(crate) complete: u64,
}

/// Asks a watch to report how far it is, even without events. The request may be lost, so it has to be repeated.
#[derive(Default)]
pub(crate) struct ProgressRequest {
    is_requested: AtomicBool,
    watch: AtomicWaker,
}

impl ProgressRequest {
    pub(crate) fn request(&self) {
        self.is_requested.store(true, Ordering::Release);
        self.watch.wake();
    }

    /// Waits for a request, and takes it.
    pub(crate) async fn take(&self) {
        poll_fn(|cx| {
            self.watch.register(cx.waker());
            if self.is_requested.swap(false, Ordering::AcqRel) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

/// The idempotency key of one write.
pub(crate) struct WriteKey {
    id: Bytes,
    protects: AtomicBool,
}

impl WriteKey {
    /// How long a write may be repeated with its key. The cluster keeps its record for at least twice as long.
    pub(crate) const LIFETIME: Duration = Duration::from_secs(30);

    pub(crate) fn new() -> Self {
        let id = [runtime::random().to_le_bytes(), runtime::random().to_le_bytes()].concat();
        Self { id: id.into(), protects: AtomicBool::new(false) }
    }

    pub(crate) fn id(&self) -> &Bytes {
        &self.id
    }

    /// Whether an attempt with this key may have been applied. Then no attempt without it was, and none may be made.
    pub(crate) fn protects(&self) -> bool {
        self.protects.load(Ordering::Acquire)
    }

    pub(crate) fn set_protects(&self, protects: bool) {
        self.protects.store(protects, Ordering::Release);
    }
}
