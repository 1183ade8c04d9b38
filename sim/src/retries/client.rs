//! The request of each operation.

use axum::Router;
use axum::body::Body;
use axum::http::{Request, response};
use http_body_util::BodyExt;
use quorate_sim::subject::OpResponse;
use serde_json::Value;
use tower::ServiceExt;

use super::op::{KeyedWrite, ListedKey, Op, Outcome, WriteKind, WriteReply};

/// Runs in the node's process.
pub(super) async fn execute(app: Router, op: Op) -> OpResponse<Outcome> {
    let request = match op {
        Op::Write(write) => request(write),
        Op::Reuse(write) => request(write.other()),
        Op::List => Request::get("/kv?prefix=own/&limit=all&keys_only=true").body(Body::empty()),
    };
    let response = app.oneshot(request.expect("a well-formed request")).await.expect("the router does not fail");
    let (head, body) = response.into_parts();
    let outcome = match body.collect().await {
        Ok(body) => {
            let body = body.to_bytes();
            let outcome = serde_json::from_slice(&body).ok().and_then(|json| parse_outcome(op, &head, json));
            outcome.unwrap_or_else(|| panic!("{op} returned {} with an unexpected body: {body:?}", head.status))
        }
        // Only a listing is streamed.
        Err(_) => Outcome::Failed,
    };
    OpResponse { outcome, disk_full: head.status == 507 }
}

fn request(write: KeyedWrite) -> Result<Request<Body>, axum::http::Error> {
    let name = write.name();
    let value = Body::from(format!("\"{name}{}\"", "x".repeat(write.padding_bytes)));
    let (request, body) = match write.kind {
        WriteKind::Put => (Request::put(format!("/kv/own/{name}")), value),
        WriteKind::PutWithTtl => (Request::put(format!("/kv/own/{name}?ttl=1")), value),
        WriteKind::Create => (Request::put("/kv/shared").header("if-none-match", "*"), value),
        WriteKind::Delete => (Request::delete("/kv/shared"), Body::empty()),
        WriteKind::DeleteAll => (Request::delete("/kv?prefix=sh"), Body::empty()),
    };
    request.header("idempotency-key", name).body(body)
}

/// `None` if the server never sends such a response.
fn parse_outcome(op: Op, head: &response::Parts, body: Value) -> Option<Outcome> {
    let header = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
    let item = |item: &Value| {
        let (mod_revision, version) = (item["mod_revision"].as_u64()?, item["version"].as_u64()?);
        Some((item["key"].as_str()?.strip_prefix("own/")?.to_owned(), ListedKey { mod_revision, version }))
    };
    Some(match (op, head.status.as_u16()) {
        (Op::List, 200) => Outcome::Listed(body["items"].as_array()?.iter().map(item).collect::<Option<_>>()?),
        (Op::List, 500..) => Outcome::Failed,
        (_, status @ (200 | 412)) => Outcome::Responded {
            response: WriteReply { status, etag: header("etag").map(str::to_owned), body },
            is_replayed: header("idempotency-replayed") == Some("true"),
        },
        (_, 422) => Outcome::Reused,
        (_, 500..) if body["outcome"] == "not-applied" => Outcome::Failed,
        (_, 500..) if body["outcome"] == "unknown" => Outcome::Unknown,
        _ => return None,
    })
}
