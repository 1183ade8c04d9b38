//! A thundering herd: opens many watchers at once, like reconnecting clients, and reads until they have caught up.

use std::time::Duration;

use axum::Router;
use axum::body::Body;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use openraft_rt::AsyncRuntime;
use quorate::inside::Platform;
use quorate_sim::platform::{SimPlatform, SimRuntime};

use super::op::{Herd, Outcome, WatchEnd, WatcherLog, WatcherSpec};
use crate::grpc::{ResponseFrames, frame, open};
use crate::messages::{WatchCreate, WatchKind, WatchProgress, WatchRequest, WatchResponse};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);
/// After this time the client closes the stream.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
/// The watch id in a response to all watchers, and in a rejection.
const NO_WATCHER: i64 = -1;

pub(super) async fn watch(etcd: &Router, herd: &Herd) -> Outcome {
    let mut responses = open(etcd, "Watch/Watch", Body::from_stream(requests(herd))).await;
    let mut received = vec![WatcherLog::default(); herd.watchers.len()];
    let progress = SimRuntime::timeout(CATCH_UP_TIMEOUT, receive(&mut responses, &mut received)).await;
    Outcome::Watched { received: received.into(), progress: progress.ok().flatten() }
}

/// Watch ids start at 1.
fn requests(herd: &Herd) -> impl Stream<Item = std::io::Result<Bytes>> + Send + use<> {
    let creates: Vec<_> = herd.watchers.iter().zip(1..).map(|(watcher, id)| create(watcher, id)).collect();
    let progress = stream::unfold(Duration::from_millis(herd.duration_ms), |pause| async move {
        SimRuntime::sleep(pause).await;
        Some((WatchKind::Progress(WatchProgress {}), PROGRESS_INTERVAL))
    });
    stream::iter(creates).chain(progress).map(|kind| Ok(frame(&WatchRequest { kind: Some(kind) })))
}

fn create(watcher: &WatcherSpec, watch_id: i64) -> WatchKind {
    let ((key, range_end), start_revision) = (watcher.keys.bounds(), watcher.from.cast_signed());
    let (prev_kv, fragment) = (watcher.prev_kv, watcher.fragment);
    WatchKind::Create(WatchCreate {
        key,
        range_end,
        start_revision,
        prev_kv,
        watch_id,
        fragment,
        progress_notify: false,
    })
}

/// Returns the revision of the first progress notification, if one comes.
async fn receive(responses: &mut ResponseFrames, received: &mut [WatcherLog]) -> Option<u64> {
    let mut created = 0;
    while received.iter().any(|watcher| watcher.end.is_none()) {
        let response: WatchResponse = responses.next().await.ok()??;
        created += usize::from(response.created);
        let watcher = match response.watch_id {
            NO_WATCHER if response.created => &mut received[created - 1],
            NO_WATCHER => return Some(response.header?.revision.unsigned_abs()),
            id => &mut received[id as usize - 1],
        };
        watcher.events.extend(response.events);
        match response.compact_revision.unsigned_abs() {
            0 if response.canceled => watcher.end = Some(WatchEnd::Canceled(response.cancel_reason)),
            0 if response.fragment => watcher.fragments += 1,
            0 => watcher.boundaries.push(watcher.events.len()),
            compacted => watcher.end = Some(WatchEnd::Compacted(compacted)),
        }
        // The client shares a task with the server's handler, whose next step must be a separate poll.
        SimPlatform::yield_now().await;
    }
    None
}
