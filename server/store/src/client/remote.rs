//! The requests of the handle in etcd's protocol.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use prost::Message;
use quorate_kv::api::{
    KeyValue, PutRequest, PutResponse, RangeRequest, RangeResponse, Request, ResponseHeader, TxnRequest, TxnResponse,
};

use super::call::frame;
use super::channel::Channel;
use super::connection::{Connection, Rpc};
use super::failure::Failure;
use super::write::{PUT, TXN, Writer};
use super::{scan, watch};
use crate::handle::Error;
use crate::handle::backend::{Backend, Batch, Items, Pending, WatchStart, WriteKey};
use crate::handle::time::{retry, timeout};
use crate::messages::{
    CompactionRequest, Empty, HeaderOnly, LeaseGrantRequest, LeaseGrantResponse, LeaseId, LeaseKeepAliveResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, TimeResponse,
};
use crate::runtime::{self, StopError};

const RANGE: Rpc = Rpc::new("/etcdserverpb.KV/Range");
const STALE_RANGE: Rpc = Rpc::without_leader("/etcdserverpb.KV/Range");
const COMPACT: Rpc = Rpc::new("/etcdserverpb.KV/Compact");
const GRANT: Rpc = Rpc::new("/etcdserverpb.Lease/LeaseGrant");
const KEEP_ALIVE: Rpc = Rpc::duplex("/etcdserverpb.Lease/LeaseKeepAlive");
const REVOKE: Rpc = Rpc::new("/etcdserverpb.Lease/LeaseRevoke");
const TIME_TO_LIVE: Rpc = Rpc::new("/etcdserverpb.Lease/LeaseTimeToLive");
const TIME: Rpc = Rpc::new("/quoratepb.Client/Time");

#[derive(Clone)]
pub(super) struct Remote {
    name: Arc<str>,
    channel: Arc<Channel>,
    writer: Arc<Writer>,
}

impl Remote {
    pub(super) fn new(name: String, channel: Channel) -> Self {
        Self { name: name.into(), channel: Arc::new(channel), writer: Arc::default() }
    }

    async fn read<A: Message + Default>(&self, rpc: Rpc, request: Bytes) -> Result<A, Error> {
        let request = &request;
        self.channel.read(|connection| async move { connection.unary(rpc, request.clone()).await }).await
    }

    /// Completes an error that says that the revision of `range` is compacted.
    async fn with_oldest_revision(&self, error: Error, range: Option<&RangeRequest>) -> Error {
        let (Error::Compacted { .. }, Some(range)) = (&error, range) else { return error };
        let start = WatchStart {
            key: range.key.clone(),
            range_end: Bytes::new(),
            after: range.revision.unsigned_abs().saturating_sub(1),
            with_previous: false,
            progress: Arc::default(),
        };
        let oldest = self.channel.read(|connection| watch::oldest_revision(connection, &start)).await;
        oldest.map_or_else(|error| error, |oldest| Error::Compacted { oldest })
    }

    /// etcd serves a transaction without a read from the member's own state, which may be stale.
    async fn read_txn(&self, mut request: TxnRequest) -> Result<TxnResponse, Error> {
        let has_no_read = request.success.is_empty() && request.failure.is_empty();
        if has_no_read {
            let Some(compare) = request.compare.first() else {
                let header =
                    ResponseHeader { revision: self.revision(false).await?.cast_signed(), ..Default::default() };
                return Ok(TxnResponse { header: Some(header), succeeded: true, responses: Vec::new() });
            };
            request.success.push(Request::Range(count_of(compare.key.clone())).into());
        }
        let mut response: TxnResponse = self.read(TXN.plain, frame(&request)).await?;
        if has_no_read {
            response.responses.clear();
        }
        Ok(response)
    }
}

impl Backend for Remote {
    fn name(&self) -> &str {
        &self.name
    }

    fn is_remote(&self) -> bool {
        true
    }

    fn revision(&self, is_stale: bool) -> Pending<'_, u64> {
        Box::pin(async move {
            let request = RangeRequest { serializable: is_stale, ..count_of(Bytes::from_static(b"\0")) };
            let header = match self.range(request).await {
                // An empty transaction needs no permission. If it is nested, etcd passes it through its log.
                Err(Error::Rejected(why)) if why.contains("permission denied") => {
                    let success = vec![Request::Txn(TxnRequest::default()).into()];
                    let request = frame(&TxnRequest { success, ..TxnRequest::default() });
                    self.read::<TxnResponse>(TXN.plain, request).await?.header
                }
                read => read?.header,
            };
            Ok(revision_of(header))
        })
    }

    fn cluster_time(&self) -> Pending<'_, Duration> {
        Box::pin(self.channel.read(|connection| async move {
            if !connection.is_quorate() {
                let why =
                    "the server has no cluster time: it is etcd, or an earlier Quorate; use a lease for a deadline";
                return Err(Error::Rejected(why.to_owned()).into());
            }
            let response: TimeResponse = connection.unary(TIME, frame(&Empty {})).await?;
            Ok(Duration::from_nanos(response.nanos))
        }))
    }

    fn range(&self, request: RangeRequest) -> Pending<'_, RangeResponse> {
        Box::pin(async move {
            match self.read(if request.serializable { STALE_RANGE } else { RANGE }, frame(&request)).await {
                Err(error) => Err(Box::pin(self.with_oldest_revision(error, Some(&request))).await),
                read => read,
            }
        })
    }

    fn scan(&self, prefix: Bytes, is_stale: bool) -> Pending<'_, (u64, Items<Vec<KeyValue>>)> {
        Box::pin(scan::scan(self.clone(), prefix, is_stale))
    }

    fn watch(&self, start: WatchStart) -> Pending<'_, Items<Batch>> {
        Box::pin(watch::open(self.channel.clone(), start))
    }

    fn put(&self, request: PutRequest) -> Pending<'_, u64> {
        Box::pin(async move {
            let response: PutResponse = self.writer.write(&self.channel, PUT, request, &WriteKey::new()).await?;
            Ok(revision_of(response.header))
        })
    }

    fn txn<'a>(&'a self, request: TxnRequest, key: Option<&'a WriteKey>) -> Pending<'a, TxnResponse> {
        Box::pin(async move {
            let oldest_read = oldest_read(&request);
            let result = match key {
                _ if request.only_reads() => self.read_txn(request).await,
                Some(key) => self.writer.write(&self.channel, TXN, request, key).await,
                None => self.writer.write(&self.channel, TXN, request, &WriteKey::new()).await,
            };
            match result {
                Err(error) => Err(Box::pin(self.with_oldest_revision(error, oldest_read.as_ref())).await),
                response => response,
            }
        })
    }

    fn compact(&self, revision: i64) -> Pending<'_, ()> {
        Box::pin(self.channel.write(move |connection| async move {
            let request = frame(&CompactionRequest { revision, physical: false });
            match connection.unary::<HeaderOnly>(COMPACT, request).await {
                Ok(_) | Err(Failure { error: Error::Compacted { .. }, .. }) => Ok(()),
                Err(failure) => Err(failure),
            }
        }))
    }

    fn grant(&self, ttl_s: i64) -> Pending<'_, (i64, i64)> {
        // With its own id, a retry finds the lease of the first attempt.
        let id = (runtime::random() >> 1).max(1).cast_signed();
        Box::pin(self.channel.write(move |connection| async move {
            match connection.unary::<LeaseGrantResponse>(GRANT, frame(&LeaseGrantRequest { ttl: ttl_s, id })).await {
                Err(failure) if failure.says("lease already exists") => {
                    Ok((id, renew(&connection, id).await?.ok_or(Error::LeaseExpired)?))
                }
                granted => Ok((id, granted?.ttl)),
            }
        }))
    }

    fn renew(&self, lease: i64) -> Pending<'_, Option<i64>> {
        Box::pin(async move {
            // A member can respond to probes and still be stuck, and a lease cannot wait for its timeout. The patience
            // grows, in case the whole cluster is slow.
            let attempts = &AtomicU32::new(0);
            let attempt = |connection: Arc<Connection>| async move {
                let factor = attempts.fetch_add(1, Ordering::Relaxed) + 1;
                let limit = self.channel.settings.failover_timeout.saturating_mul(factor);
                let renewed = timeout(limit, renew(&connection, lease)).await;
                renewed.unwrap_or_else(|| Err(Failure::interrupted("a renewal gets no response".to_owned())))
            };
            self.channel.read(attempt).await
        })
    }

    fn revoke(&self, lease: i64) -> Pending<'_, ()> {
        Box::pin(self.channel.write(move |connection| async move {
            match connection.unary::<HeaderOnly>(REVOKE, frame(&LeaseId { id: lease })).await {
                Ok(_) | Err(Failure { error: Error::LeaseExpired, .. }) => Ok(()),
                Err(failure) => Err(failure),
            }
        }))
    }

    fn time_to_live(&self, lease: i64) -> Pending<'_, Option<(i64, u64)>> {
        let request = frame(&LeaseTimeToLiveRequest { id: lease, keys: false });
        let of_response =
            |response: LeaseTimeToLiveResponse| Some((response.granted_ttl, response.ttl.try_into().ok()?));
        Box::pin(self.read(TIME_TO_LIVE, request).map_ok(of_response))
    }

    fn ready(&self) -> BoxFuture<'_, Result<(), StopError>> {
        Box::pin(async move {
            retry(|| self.revision(false)).await.map(drop).map_err(|error| StopError::Remote(error.to_string()))
        })
    }

    fn stop(&self) -> BoxFuture<'_, Result<(), StopError>> {
        self.channel.stop();
        self.stopped()
    }

    fn stopped(&self) -> BoxFuture<'_, Result<(), StopError>> {
        self.channel.stopped().map(Ok).boxed()
    }

    fn tasks_end(&self) -> BoxFuture<'_, ()> {
        self.channel.stopped()
    }
}

async fn renew(connection: &Connection, id: i64) -> Result<Option<i64>, Failure> {
    let response: LeaseKeepAliveResponse = connection.unary(KEEP_ALIVE, frame(&LeaseId { id })).await?;
    Ok((response.ttl > 0).then_some(response.ttl))
}

fn count_of(key: Bytes) -> RangeRequest {
    RangeRequest { key, count_only: true, ..RangeRequest::default() }
}

fn revision_of(header: Option<ResponseHeader>) -> u64 {
    header.unwrap_or_default().revision.unsigned_abs()
}

/// The read of a transaction that has the oldest revision, if any has one.
fn oldest_read(txn: &TxnRequest) -> Option<RangeRequest> {
    let reads = txn.success.iter().chain(&txn.failure).filter_map(|op| match &op.request {
        Some(Request::Range(range)) if range.revision > 0 => Some(range),
        _ => None,
    });
    reads.min_by_key(|range| range.revision).cloned()
}
