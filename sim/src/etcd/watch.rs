//! A watch client that behaves like Kubernetes: it requests `prev_kv` and sends periodic progress requests.

use std::time::Duration;

use axum::Router;
use axum::body::Body;
use futures_util::{Stream, stream};
use openraft_rt::AsyncRuntime;
use quorate_check::etcd::Outcome;
use quorate_check::etcd::request::{KeyRange, Range};
use quorate_check::etcd::watches::{Message, MessageKind, Until, Watch};
use quorate_kv::api::RangeResponse;
use quorate_sim::platform::{SimRuntime, global_now};

use super::translate::{event, number, range_request, range_result, revision};
use crate::grpc::{ResponseFrames, call, frame, open};
use crate::messages::{WatchCancel, WatchCreate, WatchKind, WatchProgress, WatchRequest, WatchResponse};

/// The interval between progress requests.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// How long a client waits for a watch to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
/// The watch id in a response to all watches of a stream.
const ALL: i64 = -1;
/// The pause between the initial requests of a stream with two watches.
const REQUEST_PAUSE: Duration = Duration::from_millis(5);

/// Watches until `watch.until` is reached, or the watch ends.
pub(super) async fn run(services: &Router, watch: &Watch) -> Outcome {
    let (duration, up_to) = match watch.until {
        Until::Passed(ms) => (Duration::from_millis(ms), None),
        Until::UpToDate => match revision_now(services).await {
            Some(now) => (CATCH_UP_TIMEOUT, Some(now)),
            None => return Outcome::NotApplied,
        },
    };
    let mut responses = open(services, "Watch/Watch", Body::from_stream(requests(watch))).await;
    let ended = SimRuntime::timeout(duration, receive(&mut responses, watch, up_to)).await;
    match (ended, up_to) {
        (Err(_), Some(_)) | (Ok(false), _) => Outcome::NotApplied,
        _ => Outcome::Watched(watch.told.messages().len()),
    }
}

/// Learns the store's revision as clients do: from the header of a read of a missing key.
async fn revision_now(services: &Router) -> Option<u64> {
    let range = Range { span: KeyRange::key("nothing"), ..Range::default() };
    let response = call::<RangeResponse>(services, "KV/Range", &range_request(&range, false)).await.ok()?;
    Some(range_result(&response).revision)
}

/// Whether the stream first creates another watch, of a missing key from revision 1. That watch ends early if the
/// history is compacted; in any case the client cancels it after creating its own.
fn is_second(watch: &Watch) -> bool {
    watch.from % 3 == 1
}

/// The create requests, followed by periodic progress requests.
fn requests(watch: &Watch) -> impl Stream<Item = Result<bytes::Bytes, std::io::Error>> + Send + use<> {
    let other = WatchCreate { key: "nothing".into(), start_revision: 1, ..WatchCreate::default() };
    let create = WatchKind::Create(WatchCreate {
        key: watch.span.first.clone().into(),
        range_end: watch.span.end.clone().into(),
        start_revision: i64::try_from(watch.from).unwrap_or(i64::MAX),
        progress_notify: true,
        prev_kv: watch.wants_before,
        ..WatchCreate::default()
    });
    let first = match is_second(watch) {
        true => vec![WatchKind::Create(other), create, WatchKind::Cancel(WatchCancel { watch_id: 0 })],
        false => vec![create],
    };
    stream::unfold((first.into_iter(), None), |(mut first, pause)| async move {
        if let Some(pause) = pause {
            SimRuntime::sleep(pause).await;
        }
        let kind = first.next().unwrap_or(WatchKind::Progress(WatchProgress {}));
        let pause = if first.len() > 0 { REQUEST_PAUSE } else { PROGRESS_INTERVAL };
        Some((Ok(frame(&WatchRequest { kind: Some(kind) })), (first, Some(pause))))
    })
}

/// Records messages until the watch has reached `up_to` or ends. Returns whether it caught up or was compacted.
async fn receive(responses: &mut ResponseFrames, watch: &Watch, up_to: Option<u64>) -> bool {
    let id = i64::from(is_second(watch));
    loop {
        let (at, says) = match responses.next::<WatchResponse>().await {
            Ok(Some(response)) if response.watch_id != id && response.watch_id != ALL => continue,
            Ok(Some(response)) => (revision(response.header.as_ref()), message_kind(&response)),
            Ok(None) => (0, MessageKind::Ended("it was closed".to_owned())),
            Err(status) => (0, MessageKind::Ended(status.text)),
        };
        let ends = match &says {
            MessageKind::Compacted(_) => Some(true),
            MessageKind::Ended(_) => Some(false),
            MessageKind::Begun | MessageKind::Changes(_) | MessageKind::Progress => None,
        };
        watch.told.push(Message { at_ns: global_now(), revision: at, says });
        let caught_up = up_to.is_some_and(|up_to| watch.next().is_some_and(|next| next > up_to));
        if let Some(ended) = ends.or(caught_up.then_some(true)) {
            return ended;
        }
    }
}

fn message_kind(response: &WatchResponse) -> MessageKind {
    match response {
        WatchResponse { canceled: true, compact_revision: 0, cancel_reason, .. } => {
            MessageKind::Ended(cancel_reason.clone())
        }
        WatchResponse { canceled: true, compact_revision, .. } => MessageKind::Compacted(number(*compact_revision)),
        WatchResponse { created: true, .. } => MessageKind::Begun,
        WatchResponse { events, .. } if events.is_empty() => MessageKind::Progress,
        WatchResponse { events, .. } => {
            let events = events.iter().map(event).collect::<Option<_>>();
            MessageKind::Changes(events.expect("every event has a key, and a removed one has nothing else"))
        }
    }
}
