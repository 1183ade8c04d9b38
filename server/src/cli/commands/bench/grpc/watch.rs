//! The workload `watch`: all clients watch one key, and a writer puts it again when all have received the event.

use std::time::Instant;

use quorate_store::inside::etcd_messages::{WatchCreate, WatchKind, WatchRequest, WatchResponse};
use tonic::Status;

use super::connection::{BenchConnection, ensure, stream_ended};
use super::kv::KeyWriter;
use crate::cli::commands::bench::Bench;
use crate::cli::commands::bench::stats::{BenchOp, BenchStats};
use crate::client::{GrpcCall, RpcResult, with_timeout};

const WRONG_EVENT: &str = "a watcher did not receive exactly the last put; is another benchmark running?";

pub(super) struct FanOut {
    writer: KeyWriter,
    watchers: Vec<GrpcCall>,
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

async fn next_response(watcher: &mut GrpcCall) -> RpcResult<WatchResponse> {
    let response: WatchResponse = watcher.message().await?.ok_or_else(stream_ended)?;
    if response.canceled {
        return Err(Status::aborted(format!("a watcher was canceled: {}", response.cancel_reason)));
    }
    Ok(response)
}
