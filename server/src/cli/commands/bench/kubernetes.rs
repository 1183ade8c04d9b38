//! The Kubernetes workload on etcd's API: updates conditional on a key's revision, one watcher with previous values per
//! node, and full lists at one revision.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use axum::http::{HeaderMap, header};
use bytes::{Buf, Bytes};
use quorate_kv::api::{Compare, CompareTarget, Operand, PutRequest, RangeRequest, RangeResponse};
use quorate_kv::api::{Request, RequestOp, Response, TxnRequest, TxnResponse};
use quorate_store::inside::etcd_messages::{CompactionRequest, RangeStreamResponse};
use quorate_store::inside::etcd_messages::{WatchCreate, WatchKind, WatchRequest, WatchResponse};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until, timeout_at};
use tonic::{Code, Status};

use super::grpc::explain;
use super::stats::{BenchOp, BenchStats};
use super::{Bench, BenchError, BenchResult, ClientTasks, PREFIX, RETRY_DELAY, not_connected, status_text};
use crate::cli::common::{AdminError, eprint_line};
use crate::client::{Endpoint, GrpcChannel, with_timeout};

/// The end of the prefix's key range.
const PREFIX_END: &str = "bench.";
const PAGE_KEYS: i64 = 500;
/// The initial fill uses transactions of at most this many keys, or about this many bytes.
const FILL_KEYS: usize = 32;
const FILL_BYTES: usize = 512 << 10;
/// How long watchers and a list may continue after the last update.
const GRACE: Duration = Duration::from_secs(5);
/// The revision of each key is kept in memory.
const KEYS_MAX: u64 = 100_000_000;
/// How often a fill transaction is retried on an overloaded node.
const FILL_RETRIES: usize = 100;

/// The state that all clients share.
struct KubernetesLoad {
    bench: Arc<Bench>,
    nodes: Vec<NodeChannels>,
    /// The last known `mod_revision` of each key, and the highest revision seen.
    revisions: Vec<AtomicI64>,
    newest: AtomicI64,
    /// Each value starts with the microseconds from this instant to its request.
    started: Instant,
}

/// The connections to one node. As in Kubernetes, watches and lists do not share flow control with updates.
struct NodeChannels {
    updates: GrpcChannel,
    watches: GrpcChannel,
    lists: GrpcChannel,
    metadata: HeaderMap,
}

pub(super) async fn start(bench: &Arc<Bench>, api: &[Endpoint]) -> BenchResult<(Arc<BenchStats>, ClientTasks)> {
    if bench.keys > KEYS_MAX || bench.value_bytes < 8 || bench.reads > 0 {
        let why = format!("--load kubernetes takes at most {KEYS_MAX} keys, values of 8 bytes or more, and no --reads");
        return Err(BenchError::Nothing(why).into());
    }
    let mut nodes = Vec::new();
    for to in api {
        let open = async || GrpcChannel::open(to, usize::MAX).await.map_err(not_connected);
        let authorization = to.authorization().await.map_err(not_connected)?;
        let metadata = authorization.into_iter().map(|value| (header::AUTHORIZATION, value)).collect();
        nodes.push(NodeChannels { updates: open().await?, watches: open().await?, lists: open().await?, metadata });
    }
    if bench.compact_every.is_some() {
        match has_other_keys(&nodes[0]).await {
            Ok(false) => {}
            Ok(true) => {
                let why = "the store has other keys than the benchmark's, and --compact-every would discard their \
                           history; omit the flag, or use an empty cluster";
                return Err(BenchError::Nothing(why.to_owned()).into());
            }
            Err(status) => return Err(explain(&status, &api[0]).await),
        }
    }
    let revisions = (0..bench.keys).map(|_| AtomicI64::default()).collect();
    let load =
        Arc::new(KubernetesLoad { bench: bench.clone(), nodes, revisions, newest: 0.into(), started: Instant::now() });
    eprint_line(&format!("writing {} keys", bench.keys));
    let fills: JoinSet<_> = (0..bench.clients as usize).map(|client| load.clone().fill(client)).collect();
    let filled: Result<(), Status> = fills.join_all().await.into_iter().collect();
    if let Err(status) = filled {
        return Err(explain(&status, &api[0]).await);
    }
    eprint_line(&format!("wrote them in {:.1} s", load.started.elapsed().as_secs_f64()));

    let stats = bench.start_stats();
    let mut clients = ClientTasks::new();
    let ends = stats.end;
    let after = load.newest.load(Relaxed);
    // Work with an operation must finish within the grace period. Other work is dropped when the run ends.
    let mut spawn = |finishes: Option<BenchOp>, work: futures_util::future::BoxFuture<'static, ()>| {
        let stats = stats.clone();
        let until = if finishes.is_some() { ends + GRACE } else { ends };
        clients.spawn(async move {
            if let (Err(_), Some(operation)) = (timeout_at(until.into(), work).await, finishes) {
                let why = format!("a watcher or a list had not finished {} s after the run", GRACE.as_secs());
                stats.add_error(operation, why);
            }
            Ok::<_, AdminError>(())
        });
    };
    for node in 0..api.len() {
        spawn(Some(BenchOp::Event), Box::pin(load.clone().watch(node, after, stats.clone())));
    }
    for client in 0..bench.clients as usize {
        spawn(None, Box::pin(load.clone().update(client, stats.clone())));
    }
    if bench.list_every > 0 {
        spawn(Some(BenchOp::List), Box::pin(load.clone().list(stats.clone())));
    }
    if let Some(seconds) = bench.compact_every {
        spawn(None, Box::pin(load.compact(Duration::from_secs(seconds.into()), stats.clone())));
    }
    Ok((stats, clients))
}

impl KubernetesLoad {
    /// Writes this client's share of the keys.
    async fn fill(self: Arc<Self>, client: usize) -> Result<(), Status> {
        let batch = (FILL_BYTES / self.bench.value_bytes as usize).clamp(1, FILL_KEYS);
        let batches = self.revisions.chunks(batch).zip((0..).step_by(batch));
        for (known, first) in batches.skip(client).step_by(self.bench.clients as usize) {
            let success = (first..first + known.len()).map(|key| self.put(key)).collect();
            let request = TxnRequest { success, ..TxnRequest::default() };
            let mut retries = 0..FILL_RETRIES;
            let revision = loop {
                match self.txn(client, request.clone()).await {
                    Ok(response) => break response.header.unwrap_or_default().revision,
                    Err(error) if is_transient(&error) && retries.next().is_some() => sleep(RETRY_DELAY).await,
                    Err(error) => return Err(error),
                }
            };
            for known in known {
                known.store(revision, Relaxed);
            }
        }
        Ok(())
    }

    /// At a fixed rate, latency counts from an update's scheduled time, which avoids coordinated omission.
    async fn update(self: Arc<Self>, client: usize, stats: Arc<BenchStats>) {
        let mut rng = SmallRng::seed_from_u64(client as u64);
        for number in (client as u64..).step_by(self.bench.clients as usize) {
            let due = self.bench.rate.map(|rate| stats.start + Duration::from_secs(number) / rate);
            if let Some(due) = due {
                sleep_until(due.into()).await;
            }
            let key = rng.random_range(0..self.revisions.len());
            let start = due.unwrap_or_else(Instant::now);
            match self.update_key(client, key).await {
                // The watchers may have ended without its event.
                Ok(true) if Instant::now() >= stats.end => return,
                Ok(true) => stats.record(BenchOp::Update, start, Ok(())),
                // Another client updated the key first.
                Ok(false) => {}
                Err(error) => {
                    stats.record(BenchOp::Update, start, Err(status_text(&error)));
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Returns whether the key still had its last known revision.
    async fn update_key(&self, client: usize, number: usize) -> Result<bool, Status> {
        let key = Bytes::from(self.bench.key(number as u64));
        let known = &self.revisions[number];
        let target = CompareTarget::Mod.into();
        let operand = Some(Operand::ModRevision(known.load(Relaxed)));
        let request = TxnRequest {
            compare: vec![Compare { key: key.clone(), target, operand, ..Compare::default() }],
            success: vec![self.put(number)],
            failure: vec![Request::Range(RangeRequest { key, ..RangeRequest::default() }).into()],
        };
        let response = self.txn(client, request).await?;
        let revision = match response.responses.first().and_then(|op| op.response.as_ref()) {
            Some(Response::Range(found)) => found.kvs.first().map_or(0, |kv| kv.mod_revision),
            _ => response.header.unwrap_or_default().revision,
        };
        known.store(revision, Relaxed);
        Ok(response.succeeded)
    }

    fn put(&self, number: usize) -> RequestOp {
        let mut value = self.bench.binary_value();
        value[..8].copy_from_slice(&(self.started.elapsed().as_micros() as u64).to_le_bytes());
        let key = self.bench.key(number as u64).into();
        Request::Put(PutRequest { key, value: value.into(), ..PutRequest::default() }).into()
    }

    async fn txn(&self, client: usize, request: TxnRequest) -> Result<TxnResponse, Status> {
        let node = &self.nodes[client % self.nodes.len()];
        let response: TxnResponse = node.updates.unary("/etcdserverpb.KV/Txn", node.metadata.clone(), &request).await?;
        self.newest.fetch_max(response.header.unwrap_or_default().revision, Relaxed);
        Ok(response)
    }

    /// Ends after receiving all updates of the run.
    async fn watch(self: Arc<Self>, node: usize, after: i64, stats: Arc<BenchStats>) {
        let create = WatchCreate {
            key: PREFIX.into(),
            range_end: PREFIX_END.into(),
            start_revision: after + 1,
            prev_kv: true,
            ..WatchCreate::default()
        };
        let request = WatchRequest { kind: Some(WatchKind::Create(create)) };
        let node = &self.nodes[node];
        let mut seen = after;
        let watched = async {
            let mut responses = node.watches.stream("/etcdserverpb.Watch/Watch", node.metadata.clone())?;
            responses.send(&request);
            while Instant::now() < stats.end || seen < self.newest.load(Relaxed) {
                let Ok(response) = tokio::time::timeout(RETRY_DELAY, responses.message()).await else { continue };
                let response = response?.filter(|response: &WatchResponse| !response.canceled);
                let response = response
                    .ok_or_else(|| Status::aborted("a watcher was canceled: it has fallen behind the history"))?;
                for mut kv in response.events.into_iter().filter_map(|event| event.kv) {
                    let offset = kv.value.try_get_u64_le().ok().map(Duration::from_micros);
                    let sent = offset.and_then(|offset| self.started.checked_add(offset));
                    sent.inspect(|sent| stats.record(BenchOp::Event, *sent, Ok(())));
                    seen = kv.mod_revision;
                }
            }
            Ok(())
        };
        if let Err(error) = watched.await {
            stats.add_error(BenchOp::Event, status_text(&error));
        }
    }

    async fn list(self: Arc<Self>, stats: Arc<BenchStats>) {
        for node in self.nodes.iter().cycle().take_while(|_| Instant::now() < stats.end) {
            let start = Instant::now();
            let listed = if self.bench.range_stream { list_as_stream(node).await } else { list_in_pages(node).await };
            let outcome = listed.map_err(|error| status_text(&error));
            // A list may take longer than the warm-up and the run together.
            stats.add(BenchOp::List, start.elapsed(), outcome);
            let left = stats.end.saturating_duration_since(Instant::now());
            sleep(Duration::from_secs(self.bench.list_every.into()).min(left)).await;
        }
    }

    /// As in Kubernetes, each compaction targets the revision that was current at the previous one.
    async fn compact(self: Arc<Self>, every: Duration, stats: Arc<BenchStats>) {
        loop {
            let node = &self.nodes[0];
            let request = CompactionRequest { revision: self.newest.load(Relaxed), physical: false };
            sleep(every).await;
            let start = Instant::now();
            let outcome = node.updates.unary("/etcdserverpb.KV/Compact", node.metadata.clone(), &request).await;
            stats.record(BenchOp::Compact, start, outcome.map_err(|error| status_text(&error)));
        }
    }
}

/// Whether the store has a key outside the benchmark's prefix.
async fn has_other_keys(node: &NodeChannels) -> Result<bool, Status> {
    for (key, range_end) in [("\0", PREFIX), (PREFIX_END, "\0")] {
        let request =
            RangeRequest { key: key.into(), range_end: range_end.into(), count_only: true, ..RangeRequest::default() };
        let found: RangeResponse = node.lists.unary("/etcdserverpb.KV/Range", node.metadata.clone(), &request).await?;
        if found.count > 0 {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn list_as_stream(node: &NodeChannels) -> Result<(), Status> {
    let request = RangeRequest { key: PREFIX.into(), range_end: PREFIX_END.into(), ..RangeRequest::default() };
    let mut chunks = node.lists.start("/etcdserverpb.KV/RangeStream", node.metadata.clone(), &request)?;
    let mut received = 0;
    let mut count = 0;
    while let Some(RangeStreamResponse { range_response }) = with_timeout(chunks.message()).await? {
        let chunk = range_response.unwrap_or_default();
        received += chunk.kvs.len() as i64;
        // Only the last chunk has it.
        count = chunk.count;
    }
    if received != count {
        return Err(Status::data_loss(format!("a list has {received} of its {count} keys")));
    }
    Ok(())
}

async fn list_in_pages(node: &NodeChannels) -> Result<(), Status> {
    let mut request =
        RangeRequest { key: PREFIX.into(), range_end: PREFIX_END.into(), limit: PAGE_KEYS, ..RangeRequest::default() };
    loop {
        let page: RangeResponse = node.lists.unary("/etcdserverpb.KV/Range", node.metadata.clone(), &request).await?;
        let Some(last) = page.kvs.last().filter(|_| page.more) else { return Ok(()) };
        request.key = [&last.key[..], &[0]].concat().into();
        if request.revision == 0 {
            request.revision = page.header.unwrap_or_default().revision;
        }
    }
}

fn is_transient(error: &Status) -> bool {
    error.code() == Code::Unavailable || error.message().ends_with("too many requests")
}
