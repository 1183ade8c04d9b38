//! Watches, through either API.

use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::{self, StatusCode};
use futures_util::{StreamExt, stream};
use http_body_util::BodyExt;
use openraft_rt::AsyncRuntime;
use quorate_check::etcd::request::Span;
use quorate_check::rights::exchange::{Answer, Says};
use quorate_kv::api::EventType;
use quorate_sim::platform::SimRuntime;
use serde_json::Value;
use tower::ServiceExt;

use super::op::{Call, Entry};
use super::{etcd, rest};
use crate::grpc::frame;
use crate::messages::{WatchCreate, WatchKind, WatchProgress, WatchRequest, WatchResponse};

/// The time between two questions how far a watch is.
const ASKS_EVERY: Duration = Duration::from_millis(100);
/// A client waits so long for what is past.
const PAST_WITHIN: Duration = Duration::from_secs(3);

/// Watches keys from a revision on, and takes down what it is told. Returns why it has ended.
pub(super) async fn follow(
    app: &Router,
    call: &Call,
    (span, from): (&Span, u64),
    by_rest: Option<http::Request<Body>>,
    entry: &Entry<'_>,
) -> Answer {
    let listens = async {
        match by_rest {
            Some(request) => lines(app, request, entry).await,
            None => messages(app, call, (span, from), entry).await,
        }
    };
    let lasts = if call.lasts_ms == 0 { PAST_WITHIN } else { Duration::from_millis(call.lasts_ms) };
    SimRuntime::timeout(lasts, listens).await.unwrap_or_else(|_| Answer::Rejected("the client has left".to_owned()))
}

async fn lines(app: &Router, request: http::Request<Body>, entry: &Entry<'_>) -> Answer {
    let (head, mut body) = app.clone().oneshot(request).await.expect("the router does not fail").into_parts();
    if !head.status.is_success() {
        return rest::refusal(head.status, &rest::json_of(body).await);
    }
    while let Some(Ok(piece)) = body.frame().await {
        for line in serde_json::Deserializer::from_slice(&piece.into_data().unwrap_or_default()).into_iter::<Value>() {
            let line = line.expect("a piece has whole lines");
            let number = |value: &Value| value.as_u64().unwrap_or_else(|| panic!("a watch has said {line}"));
            match line["type"].as_str() {
                Some("watching") => drop(entry.answer(Answer::Served(Some(number(&line["current"]))))),
                Some("progress") => entry.hear(Says::Progress(number(&line["revision"]))),
                Some("error") => {
                    let status = StatusCode::from_u16(number(&line["problem"]["status"]) as u16);
                    return rest::refusal(status.expect("a problem has a status"), &line["problem"]);
                }
                _ => entry.hear(Says::Event {
                    revision: number(&line["mod_revision"]),
                    key: line["key"].as_str().unwrap_or_default().to_owned(),
                    value: line.get("value").map(Value::to_string),
                }),
            }
        }
    }
    Answer::Failed
}

/// If the history begins later, the client watches from there.
async fn messages(app: &Router, call: &Call, (span, mut from): (&Span, u64), entry: &Entry<'_>) -> Answer {
    'watch: loop {
        let mut answers = etcd::open(app, "Watch/Watch", &call.credential, requests(span, from)).await;
        loop {
            let response: WatchResponse = match answers.next().await {
                Ok(Some(response)) => response,
                Ok(None) => return Answer::Failed,
                Err(status) => return etcd::refusal(status),
            };
            match response {
                WatchResponse { canceled: true, compact_revision: 1.., .. } => {
                    from = response.compact_revision.unsigned_abs();
                    continue 'watch;
                }
                WatchResponse { canceled: true, .. } => return etcd::refusal_in_words(response.cancel_reason),
                WatchResponse { created: true, .. } => {
                    entry.answer(Answer::Served(Some(etcd::revision(response.header))));
                }
                _ if !response.events.is_empty() => response.events.iter().for_each(|event| entry.hear(told(event))),
                _ if call.lasts_ms == 0 => return Answer::Served(None),
                _ => entry.hear(Says::Progress(etcd::revision(response.header))),
            }
        }
    }
}

/// First the watch, then the questions how far it is.
fn requests(span: &Span, from: u64) -> Body {
    let (key, range_end) = (span.first.clone().into(), span.end.clone().into());
    let create = WatchCreate { key, range_end, start_revision: from.cast_signed(), ..WatchCreate::default() };
    let questions = stream::repeat(()).then(|()| async {
        SimRuntime::sleep(ASKS_EVERY).await;
        WatchKind::Progress(WatchProgress {})
    });
    let kinds = stream::iter([WatchKind::Create(create)]).chain(questions);
    Body::from_stream(kinds.map(|kind| Ok::<_, std::io::Error>(frame(&WatchRequest { kind: Some(kind) }))))
}

fn told(event: &quorate_kv::api::Event) -> Says {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let kv = event.kv.as_ref().expect("every event has a key");
    let value = (event.r#type() == EventType::Put).then(|| text(&kv.value));
    Says::Event { key: text(&kv.key), revision: kv.mod_revision.unsigned_abs(), value }
}
