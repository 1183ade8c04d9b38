//! Watches, through either API.

use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::{self, StatusCode};
use futures_util::{StreamExt, stream};
use http_body_util::BodyExt;
use openraft_rt::AsyncRuntime;
use quorate_check::auth::exchange::{AuthResult, WatchNotice};
use quorate_check::etcd::request::KeyRange;
use quorate_kv::api::EventType;
use quorate_sim::platform::SimRuntime;
use serde_json::Value;
use tower::ServiceExt;

use super::op::{AuthCall, ExchangeRef};
use super::{etcd, rest};
use crate::grpc::frame;
use crate::messages::{WatchCreate, WatchKind, WatchProgress, WatchRequest, WatchResponse};

/// The interval between progress requests.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// How long a client waits for a watch to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// Watches keys from a revision on, and records the messages. Returns why the watch ended.
pub(super) async fn run(
    app: &Router,
    call: &AuthCall,
    (span, from): (&KeyRange, u64),
    by_rest: Option<http::Request<Body>>,
    entry: &ExchangeRef<'_>,
) -> AuthResult {
    let receive = async {
        match by_rest {
            Some(request) => watch_rest(app, request, entry).await,
            None => watch_grpc(app, call, (span, from), entry).await,
        }
    };
    let duration = if call.duration_ms == 0 { CATCH_UP_TIMEOUT } else { Duration::from_millis(call.duration_ms) };
    SimRuntime::timeout(duration, receive)
        .await
        .unwrap_or_else(|_| AuthResult::Rejected("the client has left".to_owned()))
}

async fn watch_rest(app: &Router, request: http::Request<Body>, entry: &ExchangeRef<'_>) -> AuthResult {
    let (head, mut body) = app.clone().oneshot(request).await.expect("the router does not fail").into_parts();
    if !head.status.is_success() {
        return rest::from_problem(head.status, &rest::json_of(body).await);
    }
    while let Some(Ok(piece)) = body.frame().await {
        for line in serde_json::Deserializer::from_slice(&piece.into_data().unwrap_or_default()).into_iter::<Value>() {
            let line = line.expect("a chunk has whole lines");
            let number = |value: &Value| value.as_u64().unwrap_or_else(|| panic!("unexpected watch message: {line}"));
            match line["type"].as_str() {
                Some("watching") => drop(entry.respond(AuthResult::Served(Some(number(&line["current"]))))),
                Some("progress") => entry.receive(WatchNotice::Progress(number(&line["revision"]))),
                Some("error") => {
                    let status = StatusCode::from_u16(number(&line["problem"]["status"]) as u16);
                    return rest::from_problem(status.expect("a problem has a status"), &line["problem"]);
                }
                _ => entry.receive(WatchNotice::Event {
                    revision: number(&line["mod_revision"]),
                    key: line["key"].as_str().unwrap_or_default().to_owned(),
                    value: line.get("value").map(Value::to_string),
                }),
            }
        }
    }
    AuthResult::Failed
}

/// If the start revision is compacted, the client retries from the compaction revision.
async fn watch_grpc(
    app: &Router,
    call: &AuthCall,
    (span, mut from): (&KeyRange, u64),
    entry: &ExchangeRef<'_>,
) -> AuthResult {
    'watch: loop {
        let mut responses = etcd::open(app, "Watch/Watch", &call.credential, requests(span, from)).await;
        loop {
            let response: WatchResponse = match responses.next().await {
                Ok(Some(response)) => response,
                Ok(None) => return AuthResult::Failed,
                Err(status) => return etcd::from_status(status),
            };
            match response {
                WatchResponse { canceled: true, compact_revision: 1.., .. } => {
                    from = response.compact_revision.unsigned_abs();
                    continue 'watch;
                }
                WatchResponse { canceled: true, .. } => return etcd::from_message(response.cancel_reason),
                WatchResponse { created: true, .. } => {
                    entry.respond(AuthResult::Served(Some(etcd::revision(response.header))));
                }
                _ if !response.events.is_empty() => {
                    response.events.iter().for_each(|event| entry.receive(to_notice(event)))
                }
                _ if call.duration_ms == 0 => return AuthResult::Served(None),
                _ => entry.receive(WatchNotice::Progress(etcd::revision(response.header))),
            }
        }
    }
}

/// The create request, followed by periodic progress requests.
fn requests(span: &KeyRange, from: u64) -> Body {
    let (key, range_end) = (span.first.clone().into(), span.end.clone().into());
    let create = WatchCreate { key, range_end, start_revision: from.cast_signed(), ..WatchCreate::default() };
    let progress = stream::repeat(()).then(|()| async {
        SimRuntime::sleep(PROGRESS_INTERVAL).await;
        WatchKind::Progress(WatchProgress {})
    });
    let kinds = stream::iter([WatchKind::Create(create)]).chain(progress);
    Body::from_stream(kinds.map(|kind| Ok::<_, std::io::Error>(frame(&WatchRequest { kind: Some(kind) }))))
}

fn to_notice(event: &quorate_kv::api::Event) -> WatchNotice {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let kv = event.kv.as_ref().expect("every event has a key");
    let value = (event.r#type() == EventType::Put).then(|| text(&kv.value));
    WatchNotice::Event { key: text(&kv.key), revision: kv.mod_revision.unsigned_abs(), value }
}
