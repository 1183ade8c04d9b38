//! `GET /watch`, as lines of JSON or as server-sent events.

use axum::body::Body;
use axum::http::request::Builder;
use bytes::BytesMut;
use http_body_util::BodyExt;
use model::api::kv::Event;
use model::api::watch::{EventId, Malformed, RestWatch, Until, WatchRequest, WatchResponse, WatchStream};
use model::api::{Rejection, Response};
use model::call::Outcome;
use model::text::{joined, or_none};
use serde_json::Value;

use super::errors::outcome_of;
use super::kv::key_value;
use super::transport::{Url, encoded};
use crate::workload::client::exchange::{Exchange, pause};
use crate::workload::client::quote;

pub(super) fn supports(request: &WatchRequest) -> bool {
    matches!(request.stream, WatchStream::Rest(_))
}

pub(super) async fn send(exchange: &Exchange, request: &WatchRequest) -> Result<WatchResponse, Outcome> {
    let WatchStream::Rest(watch) = &request.stream else { unreachable!("the request is not supported") };
    let (head, mut body) = exchange.http(encode(watch), Body::empty()).await.into_parts();
    if !head.status.is_success() {
        let problem = body.collect().await.map_err(|_| Outcome::Unknown)?.to_bytes();
        return Err(failure(exchange, watch, &serde_json::from_slice(&problem).unwrap_or_default()));
    }
    let content_type = if watch.is_event_stream { "text/event-stream" } else { "application/x-ndjson" };
    if head.headers.get("content-type").is_none_or(|it| it != content_type) {
        let received = head.headers.get("content-type").map(|it| it.as_bytes().escape_ascii());
        return Err(Outcome::Unexpected(format!("the content type is {}, not {content_type}", or_none(received))));
    }
    let mut buffer = BytesMut::new();
    let mut current = 0;
    loop {
        let frame = body.frame().await.ok_or_else(|| Outcome::Unexpected("the stream has ended".to_owned()))?;
        buffer.extend_from_slice(&frame.map_err(|_| Outcome::Unknown)?.into_data().unwrap_or_default());
        while let Some(text) = take_message(&mut buffer, watch.is_event_stream) {
            let (response, id) = parse(exchange, watch, &text)?;
            let is_done = match (&response, request.until) {
                (WatchResponse::Created { revision, .. }, until) => {
                    current = *revision;
                    until == Until::CaughtUp && watch.start().is_none_or(|start| start.next_revision() > current)
                }
                (WatchResponse::Events { events, .. }, Until::Event) => !events.is_empty(),
                (WatchResponse::Events { revision, is_fragment: false, .. }, Until::CaughtUp) => *revision >= current,
                _ => false,
            };
            exchange.receive(Response::Watch(response));
            if let Some(id) = id {
                exchange.receive(Response::Watch(WatchResponse::Position(id)));
            }
            if is_done {
                return Ok(WatchResponse::Done);
            }
        }
        pause(request.read_pause_ms).await;
    }
}

fn encode(watch: &RestWatch) -> Builder {
    let RestWatch { range, from_revision, prev, last_event_id, is_event_stream, malformed } = watch;
    let mut url = Url("/watch".to_owned())
        .with("key", range.is_single_key().then(|| encoded(&range.key)))
        .with("prefix", range.as_prefix().filter(|prefix| !prefix.is_empty()).map(|prefix| encoded(&prefix)))
        .with("from_revision", *from_revision)
        .with("prev", *prev);
    let mut id = last_event_id.map(|EventId { revision, events }| match events {
        0 => revision.to_string(),
        _ => format!("{revision}.{events}"),
    });
    match malformed {
        Some(Malformed::Parameter(name, value)) => url = url.with(name, Some(value)),
        Some(Malformed::LastEventId(text)) => id = Some((*text).to_owned()),
        None => {}
    }
    let accept = is_event_stream.then(|| ("accept", "text/event-stream".to_owned()));
    let headers = accept.into_iter().chain(id.map(|id| ("last-event-id", id)));
    headers.fold(url.request("GET"), |request, (name, value)| request.header(name, value))
}

/// The next complete message, without its terminator.
fn take_message(buffer: &mut BytesMut, is_event_stream: bool) -> Option<String> {
    let terminator = if is_event_stream { &b"\n\n"[..] } else { b"\n" };
    let len = memchr::memmem::find(buffer, terminator)?;
    Some(String::from_utf8_lossy(&buffer.split_to(len + terminator.len())[..len]).into_owned())
}

/// A message, and its id if it is a server-sent event.
fn parse(exchange: &Exchange, watch: &RestWatch, text: &str) -> Result<(WatchResponse, Option<EventId>), Outcome> {
    let unexpected = || {
        let lines = text.lines().map(|line| quote::rest_body(line.trim_start_matches("data:").as_bytes()));
        Outcome::Unexpected(joined(lines, "; "))
    };
    let (id, data) = if watch.is_event_stream { parse_event(text).ok_or_else(unexpected)? } else { (None, text) };
    let json: Value = serde_json::from_str(data).map_err(|_| unexpected())?;
    if json["type"] == "error" && id.is_none() {
        return Err(failure(exchange, watch, &json["problem"]));
    }
    let response = decode(watch, &json).filter(|_| id.is_some() == watch.is_event_stream);
    Ok((response.ok_or_else(unexpected)?, id))
}

/// The id and the data of a server-sent event.
fn parse_event(text: &str) -> Option<(Option<EventId>, &str)> {
    let Some(rest) = text.strip_prefix("id: ") else { return Some((None, text.strip_prefix("data: ")?)) };
    let (id, data) = rest.split_once("\ndata: ").filter(|(_, data)| !data.contains('\n') && !data.contains('\r'))?;
    let (revision, events) = id.split_once('.').unwrap_or((id, "0"));
    Some((Some(EventId { revision: revision.parse().ok()?, events: events.parse().ok()? }), data))
}

fn decode(watch: &RestWatch, json: &Value) -> Option<WatchResponse> {
    let (revision, events) = match json["type"].as_str()? {
        "watching" => {
            let revision = json["current"].as_i64()?;
            let after = watch.start().map_or(revision, |start| start.next_revision() - 1);
            return (json["revision"] == after).then_some(WatchResponse::Created { id: 0, revision });
        }
        "progress" => (json["revision"].as_i64()?, Vec::new()),
        kind @ ("put" | "delete") => {
            let kv = key_value(json)?;
            let prev_kv = if json["prev"].is_null() { None } else { Some(key_value(&json["prev"])?) };
            let key = kv.key.clone();
            let revision = kv.mod_revision;
            (revision, vec![Event { key, revision, kv: (kind == "put").then_some(kv), prev_kv }])
        }
        _ => return None,
    };
    Some(WatchResponse::Events { id: 0, revision, is_fragment: !events.is_empty() && json["last"] != true, events })
}

/// The outcome of a problem. A compaction is recorded with its revision.
fn failure(exchange: &Exchange, watch: &RestWatch, problem: &Value) -> Outcome {
    if let (Some(Malformed::Parameter(..)), Some("urn:quorate:problem:invalid-query"))
    | (Some(Malformed::LastEventId(_)), Some("urn:quorate:problem:invalid-request")) =
        (watch.malformed, problem["type"].as_str())
    {
        return Outcome::Rejected(Rejection::Malformed);
    }
    let outcome = outcome_of(exchange, problem);
    if outcome == Outcome::Rejected(Rejection::Compacted) {
        let compact_revision = problem["begins"].as_i64().unwrap_or(0);
        exchange.receive(Response::Watch(WatchResponse::Compacted { id: 0, compact_revision }));
    }
    outcome
}
