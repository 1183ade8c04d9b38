//! The workloads `watch` and `watchers`.

use std::sync::Arc;
use std::time::Instant;

use quorate_store::inside::etcd_messages::{WatchCreate, WatchKind, WatchRequest, WatchResponse};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tonic::Status;

use super::connection::{BenchConnection, ensure, stream_ended};
use super::kv::KeyWriter;
use crate::cli::commands::bench::Bench;
use crate::cli::commands::bench::stats::{BenchOp, BenchStats};
use crate::client::{GrpcCall, RpcResult, with_timeout};

const WRONG_EVENT: &str = "a watcher did not receive exactly the last put; is another benchmark running?";

/// All clients watch one key, and a writer puts it again when all have received the event.
pub(super) struct FanOut {
    writer: KeyWriter,
    watchers: Vec<GrpcCall>,
}

/// Has a watcher for each key of its share, on one stream. It puts one of them, and waits for the event.
pub(super) struct WatchingClient {
    bench: Arc<Bench>,
    /// The numbers of its keys.
    keys: Vec<u64>,
    rng: SmallRng,
    writer: KeyWriter,
    watchers: GrpcCall,
}

impl FanOut {
    pub(super) async fn prepare(
        bench: &Bench,
        writer: BenchConnection,
        clients: &[BenchConnection],
    ) -> RpcResult<Self> {
        let writer = KeyWriter::create(bench, 0, writer).await?;
        // Without a start revision, a lagging follower would report the put that created the key.
        let start_revision = writer.revision + 1;
        let create = WatchCreate { key: writer.request.key.clone(), start_revision, ..WatchCreate::default() };
        let request = WatchRequest { kind: Some(WatchKind::Create(create)) };
        let mut watchers = Vec::new();
        for connection in clients {
            let mut watcher = connection.stream("/etcdserverpb.Watch/Watch")?;
            watcher.send(&request);
            let response = with_timeout(next_response(&mut watcher)).await?;
            ensure(response.created, "a watcher was not created")?;
            watchers.push(watcher);
        }
        Ok(Self { writer, watchers })
    }

    /// Puts the key, and records for each watcher the time from the request to its event.
    pub(super) async fn deliver(&mut self, stats: &BenchStats) -> RpcResult<()> {
        let start = Instant::now();
        let value = self.writer.request.value.clone();
        let mut put = self.writer.start_put()?;
        let events = async {
            let mut revision = None;
            for watcher in &mut self.watchers {
                let response = next_response(watcher).await?;
                let [event] = &response.events[..] else { return Err(Status::aborted(WRONG_EVENT)) };
                let kv = event.kv.as_ref().ok_or_else(|| Status::aborted(WRONG_EVENT))?;
                let expected = *revision.get_or_insert(kv.mod_revision);
                ensure(kv.mod_revision == expected && kv.value == value, WRONG_EVENT)?;
                stats.record(BenchOp::Watch, start, Ok(()));
            }
            Ok(revision)
        };
        // Events may precede the response, and a rejected put has none.
        let (revision, ()) = tokio::try_join!(events, self.writer.finish_put(&mut put))?;
        ensure(revision == Some(self.writer.revision), WRONG_EVENT)
    }
}

impl WatchingClient {
    pub(super) async fn prepare(bench: &Arc<Bench>, number: u64, connection: BenchConnection) -> RpcResult<Self> {
        let keys = Vec::from_iter((number..bench.keys).step_by(bench.clients as usize));
        let mut watchers = connection.stream("/etcdserverpb.Watch/Watch")?;
        let writer = KeyWriter::create(bench, number, connection).await?;
        let start_revision = writer.revision + 1;
        for key in keys.iter().map(|number| bench.key(*number)) {
            // A range, because servers index watchers of single keys separately.
            let range_end = format!("{key}~").into();
            let create = WatchCreate { key: key.into(), range_end, start_revision, ..WatchCreate::default() };
            watchers.send(&WatchRequest { kind: Some(WatchKind::Create(create)) });
            let response = with_timeout(next_response(&mut watchers)).await?;
            ensure(response.created, "a watcher was not created")?;
        }
        Ok(Self { bench: bench.clone(), keys, rng: SmallRng::seed_from_u64(number), writer, watchers })
    }

    pub(super) async fn put_and_receive(&mut self) -> RpcResult<()> {
        let number = self.keys[self.rng.random_range(0..self.keys.len())];
        self.writer.request.key = self.bench.key(number).into();
        let mut put = self.writer.start_put()?;
        let (response, ()) = tokio::try_join!(next_response(&mut self.watchers), self.writer.finish_put(&mut put))?;
        let [event] = &response.events[..] else { return Err(Status::aborted(WRONG_EVENT)) };
        ensure(event.kv.as_ref().is_some_and(|kv| kv.mod_revision == self.writer.revision), WRONG_EVENT)
    }
}

async fn next_response(watcher: &mut GrpcCall) -> RpcResult<WatchResponse> {
    let response: WatchResponse = watcher.message().await?.ok_or_else(stream_ended)?;
    if response.canceled {
        return Err(Status::aborted(format!("a watcher was canceled: {}", response.cancel_reason)));
    }
    Ok(response)
}
