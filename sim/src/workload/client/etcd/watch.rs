//! etcd's `Watch` service.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use model::api::kv::Event;
use model::api::watch::{Create, EtcdWatch, StreamRequest, Until, WatchRequest, WatchResponse, WatchStream};
use model::api::{Rejection, Response};
use model::call::{Outcome, Protocol};
use openraft_rt::AsyncRuntime;
use quorate_sim::platform::SimRuntime;

use super::errors::outcome_of;
use super::kv::key_value;
use super::message::{Fields, Message};
use super::transport::open;
use crate::workload::client::exchange::{Exchange, pause};

/// The watch id of a response that concerns no watcher, or all of them.
const NO_WATCHER: i64 = -1;
/// The status codes that a `cancel_reason` may name.
const CODES: [(&str, u64); 4] =
    [("InvalidArgument", 3), ("PermissionDenied", 7), ("ResourceExhausted", 8), ("Unauthenticated", 16)];

pub(super) fn supports(request: &WatchRequest, _protocol: Protocol) -> bool {
    matches!(request.stream, WatchStream::Etcd(_))
}

pub(super) async fn send(exchange: &Exchange, request: &WatchRequest) -> Result<WatchResponse, Outcome> {
    let WatchStream::Etcd(watch) = &request.stream else { unreachable!("the request is not supported") };
    let mut responses = open(exchange, ("etcdserverpb.Watch/Watch", "watch"), requests(exchange, watch)).await;
    let mut unanswered = watch.requests.iter().filter(|(_, it)| matches!(it, StreamRequest::Create(_))).count();
    let mut watchers = BTreeSet::new();
    loop {
        let fields = responses.next().await?.ok_or_else(|| Outcome::Unexpected("the stream has ended".to_owned()))?;
        let response = decode(exchange, &fields)?;
        let mut reached = None;
        match &response {
            WatchResponse::Created { id, .. } => unanswered -= usize::from(watchers.insert(*id)),
            WatchResponse::Refused(_) => unanswered -= 1,
            WatchResponse::Compacted { id, .. } | WatchResponse::Canceled { id, .. } => _ = watchers.remove(id),
            WatchResponse::Events { events, .. } if !events.is_empty() => reached = Some(Until::Event),
            _ => reached = Some(Until::CaughtUp),
        }
        exchange.receive(Response::Watch(response));
        if unanswered == 0 && (watchers.is_empty() || reached == Some(request.until)) {
            return Ok(WatchResponse::Done);
        }
        pause(request.read_pause_ms).await;
    }
}

/// Records each request when the server takes it.
fn requests(exchange: &Exchange, watch: &EtcdWatch) -> impl Stream<Item = Message> + Send + use<> {
    let progress = watch.progress_interval_ms.map(|ms| (ms, StreamRequest::Progress)).into_iter().cycle();
    let exchange = exchange.clone();
    let requests = stream::iter(watch.requests.clone().into_iter().chain(progress));
    let timed = requests.then(|(pause_ms, request)| async move {
        if pause_ms > 0 {
            SimRuntime::sleep(Duration::from_millis(pause_ms)).await;
        }
        request
    });
    timed.map(move |request| {
        let message = encode(&request);
        exchange.receive(Response::Watch(WatchResponse::Sent(request)));
        message
    })
}

fn encode(request: &StreamRequest) -> Message {
    match request {
        StreamRequest::Create(create) => {
            let Create { range, start_revision, progress_notify, no_put, no_delete, prev_kv, watch_id, fragment } =
                create;
            let filters = Vec::from_iter((0..2).filter(|filter| *[no_put, no_delete][*filter]));
            let create = Message::new()
                .bytes((1, "key"), &range.key)
                .bytes((2, "range_end"), &range.end)
                .int((3, "start_revision"), *start_revision)
                .bool((4, "progress_notify"), *progress_notify)
                .enumerations((5, "filters"), &filters, &["NOPUT", "NODELETE"])
                .bool((6, "prev_kv"), *prev_kv)
                .int((7, "watch_id"), *watch_id)
                .bool((8, "fragment"), *fragment);
            Message::new().message((1, "create_request"), create)
        }
        StreamRequest::Cancel { id } => {
            Message::new().message((2, "cancel_request"), Message::new().int((1, "watch_id"), *id))
        }
        StreamRequest::Progress => Message::new().message((3, "progress_request"), Message::new()),
    }
}

fn decode(exchange: &Exchange, fields: &Fields) -> Result<WatchResponse, Outcome> {
    let unexpected = || Outcome::Unexpected(fields.to_string());
    let id = fields.int((2, "watch_id"));
    let revision = fields.revision();
    let compact_revision = fields.int((5, "compact_revision"));
    let is_fragment = fields.bool((7, "fragment"));
    let reason = fields.text((6, "cancel_reason"));
    let why = (!reason.is_empty()).then(|| rejection(exchange, &reason)).transpose()?;
    let events: Vec<_> =
        fields.messages((11, "events")).iter().map(event).collect::<Option<_>>().ok_or_else(unexpected)?;
    let has_events = is_fragment || !events.is_empty();
    Ok(match (fields.bool((3, "created")), fields.bool((4, "canceled")), compact_revision, why, has_events) {
        (true, false, 0, None, false) => WatchResponse::Created { id, revision },
        (true, true, 0, Some(why), false) if id == NO_WATCHER => WatchResponse::Refused(why),
        (false, true, 0, why, false) => WatchResponse::Canceled { id, why },
        (false, true, _, None, false) if revision == 0 => WatchResponse::Compacted { id, compact_revision },
        (false, false, 0, None, false) if id == NO_WATCHER => WatchResponse::Progress { revision },
        (false, false, 0, None, _) => WatchResponse::Events { id, revision, events, is_fragment },
        _ => return Err(unexpected()),
    })
}

/// `None` if the event has no key, or is a delete with more than the key and the revision.
fn event(fields: &Fields) -> Option<Event> {
    let [kv, prev_kv] = [(2, "kv"), (3, "prev_kv")].map(|field| fields.message(field).map(|kv| key_value(&kv)));
    let kv = kv?;
    let is_put = fields.enumeration((1, "type"), &["PUT", "DELETE"]) == 0;
    let is_bare = kv.value.is_empty() && [kv.create_revision, kv.version, kv.lease] == [0; 3];
    let key = kv.key.clone();
    let revision = kv.mod_revision;
    (is_put || is_bare).then(|| Event { key, revision, kv: is_put.then_some(kv), prev_kv })
}

fn rejection(exchange: &Exchange, reason: &str) -> Result<Rejection, Outcome> {
    let status = reason.strip_prefix("rpc error: code = ").and_then(|status| status.split_once(" desc = "));
    let status = status.and_then(|(name, text)| Some((CODES.iter().find(|it| it.0 == name)?.1, text)));
    match (reason, status.map(|(code, text)| outcome_of(exchange, code, text))) {
        ("mvcc: watcher range is empty", _) => Ok(Rejection::EmptyWatchRange),
        ("mvcc: duplicate watch ID provided on the WatchStream", _) => Ok(Rejection::DuplicateWatchId),
        ("etcdserver: mvcc: required revision has been compacted", _) => Ok(Rejection::Compacted),
        (_, Some(Outcome::Rejected(rejection))) => Ok(rejection),
        _ => Err(Outcome::Unexpected(format!("a watcher was canceled: {reason}"))),
    }
}
