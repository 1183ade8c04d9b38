//! A client of the production REST router.

use std::collections::BTreeMap;

use axum::Router;
use axum::body::Body;
use axum::http::{HeaderValue, Request, StatusCode, header, response};
use bytes::Bytes;
use http_body_util::{BodyExt, Collected};
use quorate::Health;
use quorate_check::history::{Condition, Consistency, Item, ListVia, Op, Outcome};
use quorate_core::snapshot::{ChunkVerifier, Part, PartReader, SnapshotError};
use quorate_kv::Listing;
use quorate_sim::subject::OpResponse;
use serde_json::Value;
use tower::ServiceExt;

use super::text;
use crate::percent::decoded;

/// A paging client gives up once the store has changed between two pages this many times.
const CHANGES_MAX: u32 = 100;

/// Sends the requests of an operation, and returns its outcome.
pub(super) async fn execute(app: Router, op: Op) -> OpResponse<Outcome> {
    let read =
        |outcome: Option<Outcome>| OpResponse { outcome: outcome.unwrap_or(Outcome::NotApplied), disk_full: false };
    let (method, uri, body) = match &op {
        Op::Put { key, value, .. } => ("PUT", path(key), value.clone()),
        Op::Delete { key, .. } => ("DELETE", path(key), String::new()),
        Op::Get { key, revalidates: true, .. } => return read(revalidate(&app, &op, &path(key)).await),
        Op::Get { key, consistency, .. } => {
            ("GET", format!("{}?consistency={}", path(key), query_value(*consistency)), String::new())
        }
        Op::List { via: ListVia::Pages(items), .. } => return read(list(&app, &op, *items).await),
        Op::List { via: ListVia::Backup, .. } => return read(back_up(&app, &op).await),
    };
    let condition = op.condition().map(precondition);
    let Some((head, body)) = send(&app, method, &uri, condition, body).await else {
        return OpResponse { outcome: no_response(&op), disk_full: false };
    };
    if op.is_write() && head.status == StatusCode::INSUFFICIENT_STORAGE {
        // Regardless of the body: a full disk rejects the command before it is proposed.
        return OpResponse { outcome: Outcome::NotApplied, disk_full: true };
    }
    OpResponse { outcome: parse_or_panic(&op, &head, &body), disk_full: false }
}

/// Sends a request. Returns `None` if the response is incomplete, which counts as no response.
async fn send(
    app: &Router,
    method: &str,
    uri: &str,
    condition: Option<(&str, String)>,
    body: String,
) -> Option<(response::Parts, Bytes)> {
    let mut request = Request::builder().method(method).uri(uri);
    if let Some((name, tag)) = condition {
        request = request.header(name, tag);
    }
    let request = request.body(Body::from(body)).expect("a well-formed request");
    let (head, body) = app.clone().oneshot(request).await.expect("the router does not fail").into_parts();
    Some((head, body.collect().await.map(Collected::to_bytes).ok()?))
}

/// Probes liveness and readiness, as Kubernetes does.
pub(super) async fn probe(app: &Router) -> Option<Health> {
    let (live, why_not_live) = send(app, "GET", "/livez", None, String::new()).await?;
    let (ready, why_not_ready) = send(app, "GET", "/readyz", None, String::new()).await?;
    let response = |head: response::Parts, why: Bytes| match head.status {
        StatusCode::OK => Ok(()),
        _ => Err(String::from_utf8_lossy(&why).into_owned()),
    };
    Some(Health::new(response(live, why_not_live), response(ready, why_not_ready)))
}

/// Revalidates as a cache does: takes a stale copy from this node, then sends a conditional request for it.
async fn revalidate(app: &Router, op: &Op, path: &str) -> Option<Outcome> {
    let (copy, document) = send(app, "GET", &format!("{path}?consistency=stale"), None, String::new()).await?;
    let tag = copy.headers.get(header::ETAG).and_then(|tag| tag.to_str().ok()).map(str::to_owned);
    let condition = tag.map(|tag| (header::IF_NONE_MATCH.as_str(), tag));
    let (mut head, body) = send(app, "GET", path, condition, String::new()).await?;
    if head.status != StatusCode::NOT_MODIFIED {
        return Some(parse_or_panic(op, &head, &body));
    }
    // Combines the cached document with the headers of this response.
    head.status = StatusCode::OK;
    Some(parse_or_panic(op, &head, &document))
}

/// Reads all pages of a list. Each page is consistent only in itself, so the client starts over if the store changes.
async fn list(app: &Router, op: &Op, page_items: Option<u32>) -> Option<Outcome> {
    let Op::List { prefix, consistency, .. } = op else { return None };
    let first = format!(
        "/kv?prefix={}&limit={}&consistency={}",
        encoded(prefix),
        page_items.unwrap_or(1_000),
        query_value(*consistency)
    );
    let (mut uri, mut all, mut changes) = (first.clone(), None, 0);
    while changes < CHANGES_MAX {
        let (head, body) = send(app, "GET", &uri, None, String::new()).await?;
        let Outcome::List { revision, items } = parse_or_panic(op, &head, &body) else { return None };
        let (at, listed) = all.get_or_insert((revision, Vec::new()));
        if *at != revision {
            (uri, all, changes) = (first.clone(), None, changes + 1);
            continue;
        }
        let first_key = items.first().map(|item| item.key.clone());
        let last = listed.last().map(|item: &Item| item.key.clone());
        // Otherwise a list may never end.
        assert!(last < first_key || first_key.is_none(), "{op}: the page after {last:?} begins with {first_key:?}");
        listed.extend(items);
        let page: Value = serde_json::from_slice(&body).ok()?;
        match page.get("next").and_then(Value::as_str) {
            Some(next) => uri = format!("{first}&after={}", encoded(next)),
            None => return all.map(|(revision, items)| Outcome::List { revision, items }),
        }
    }
    None
}

/// Takes a backup, restores it into a state in memory, and lists that.
async fn back_up(app: &Router, op: &Op) -> Option<Outcome> {
    let Op::List { prefix, consistency, .. } = op else { return None };
    let uri = format!("/cluster/snapshot?consistency={}", query_value(*consistency));
    let (head, body) = send(app, "GET", &uri, None, String::new()).await?;
    if head.status != StatusCode::OK {
        return parse_outcome(op, &head, &body);
    }
    let state = restored(&body).unwrap_or_else(|error| panic!("{op} returned an invalid backup: {error}"));
    let listing =
        Listing { prefix: prefix.clone().into(), items_max: usize::MAX, bytes_max: usize::MAX, ..Listing::default() };
    let items = listing.page(&state).expect("the current revision can be read").kvs.into_iter().map(|item| Item {
        key: text(&item.key),
        value: text(&item.value),
        mod_revision: item.mod_revision.unsigned_abs(),
        create_revision: Some(item.create_revision.unsigned_abs()),
        version: Some(item.version.unsigned_abs()),
    });
    Some(Outcome::List { revision: quorate_kv::revision(&state), items: items.collect() })
}

/// The state in a backup.
fn restored(backup: &[u8]) -> Result<BTreeMap<Bytes, Bytes>, SnapshotError> {
    let (mut parts, mut chunks, mut state) = (PartReader::default(), ChunkVerifier::default(), BTreeMap::new());
    parts.push(backup);
    while let Some(part) = parts.next_part()? {
        match part {
            Part::Manifest(_) => {}
            Part::Chunk(chunk) => state.extend(chunks.chunk(&chunk)?),
            Part::Trailer(trailer) => chunks.finish(&trailer)?,
        }
    }
    parts.finish().map(|()| state)
}

fn parse_or_panic(op: &Op, head: &response::Parts, body: &Bytes) -> Outcome {
    parse_outcome(op, head, body)
        .unwrap_or_else(|| panic!("{op} returned {} with an unexpected body: {body:?}", head.status))
}

/// The path of a key. A slash needs no encoding.
fn path(key: &str) -> String {
    format!("/kv/{}", key.split('/').map(encoded).collect::<Vec<_>>().join("/"))
}

/// Percent-encodes `text`.
fn encoded(text: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    text.bytes().map(|byte| if plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") }).collect()
}

fn query_value(consistency: Consistency) -> &'static str {
    match consistency {
        Consistency::Linearizable => "linearizable",
        Consistency::Stale => "stale",
    }
}

/// The outcome of an operation without a response.
fn no_response(op: &Op) -> Outcome {
    if op.is_write() { Outcome::Unknown } else { Outcome::NotApplied }
}

/// The outcome that a response reports; `None` if the server never sends such a response.
fn parse_outcome(op: &Op, head: &response::Parts, body: &[u8]) -> Option<Outcome> {
    let header = |name: &str| head.headers.get(name)?.to_str().ok()?.parse::<u64>().ok();
    let found = head.status == StatusCode::OK;
    let absent = head.status == StatusCode::NOT_FOUND && matches!(op, Op::Get { .. });
    if !(found || absent) {
        let problem: Value = serde_json::from_slice(body).ok()?;
        if head.status == StatusCode::PRECONDITION_FAILED {
            op.guard()?;
            let tag = |tag: &HeaderValue| tag.to_str().ok()?.strip_prefix('"')?.split_once('-')?.0.parse().ok();
            let mod_revision = match head.headers.get(header::ETAG) {
                Some(present) => Some(tag(present)?),
                None => None,
            };
            return Some(Outcome::Missed { revision: problem.get("revision")?.as_u64()?, mod_revision });
        }
        return match problem.get("outcome").map(Value::as_str) {
            None => (!op.is_write()).then(|| no_response(op)),
            Some(Some("not-applied")) => Some(Outcome::NotApplied),
            Some(Some("unknown")) => Some(Outcome::Unknown),
            Some(_) => None,
        };
    }
    match op {
        Op::Get { key, .. } => {
            let item = found.then(|| {
                Some(Item {
                    key: key.clone(),
                    value: String::from_utf8_lossy(body).into_owned(),
                    mod_revision: header("quorate-mod-revision")?,
                    create_revision: header("quorate-create-revision"),
                    version: header("quorate-version"),
                })
            });
            let item = match item {
                Some(item) => Some(item?),
                None => None,
            };
            Some(Outcome::Get { revision: header("quorate-revision")?, item })
        }
        Op::List { .. } => {
            let page: Value = serde_json::from_slice(body).ok()?;
            let items = page.get("items")?.as_array()?.iter().map(|item| {
                Some(Item {
                    key: decoded(item.get("key")?.as_str()?)?,
                    value: item.get("value")?.to_string(),
                    mod_revision: item.get("mod_revision")?.as_u64()?,
                    create_revision: item.get("create_revision")?.as_u64(),
                    version: item.get("version")?.as_u64(),
                })
            });
            Some(Outcome::List { revision: page.get("revision")?.as_u64()?, items: items.collect::<Option<_>>()? })
        }
        Op::Put { .. } => {
            let done: Value = serde_json::from_slice(body).ok()?;
            Some(Outcome::Put {
                revision: done.get("revision")?.as_u64()?,
                create_revision: done.get("create_revision")?.as_u64(),
                version: done.get("version")?.as_u64(),
            })
        }
        Op::Delete { .. } => {
            let done: Value = serde_json::from_slice(body).ok()?;
            Some(Outcome::Delete {
                revision: done.get("revision")?.as_u64()?,
                deleted: done.get("deleted")?.as_bool()?,
            })
        }
    }
}

/// The HTTP header for a condition.
fn precondition(condition: Condition) -> (&'static str, String) {
    let tag = condition.mod_revision.map_or("*".to_owned(), |revision| format!("\"{revision}\""));
    // A revision is matched with `if-match`. `*` matches any value, so `if-none-match: *` requires a missing key.
    let is_match = condition.is == condition.mod_revision.is_some();
    (if is_match { "if-match" } else { "if-none-match" }, tag)
}
