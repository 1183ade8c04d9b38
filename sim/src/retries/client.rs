//! The request of each operation.

use axum::Router;
use axum::body::Body;
use axum::http::{Request, response};
use http_body_util::BodyExt;
use quorate_sim::subject::Answer;
use serde_json::Value;
use tower::ServiceExt;

use super::op::{Item, Kind, Op, Outcome, Said, Write};

/// Runs in the node's process.
pub(super) async fn ask(app: Router, op: Op) -> Answer<Outcome> {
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
            let outcome = serde_json::from_slice(&body).ok().and_then(|json| learn(op, &head, json));
            outcome.unwrap_or_else(|| panic!("{op} was answered {} with an unexpected body: {body:?}", head.status))
        }
        // Only a listing is streamed.
        Err(_) => Outcome::Failed,
    };
    Answer { outcome, disk_full: head.status == 507 }
}

fn request(write: Write) -> Result<Request<Body>, axum::http::Error> {
    let name = write.name();
    let value = Body::from(format!("\"{name}{}\"", "x".repeat(write.padding_bytes)));
    let (request, body) = match write.kind {
        Kind::Put => (Request::put(format!("/kv/own/{name}")), value),
        Kind::PutWithTtl => (Request::put(format!("/kv/own/{name}?ttl=1")), value),
        Kind::Create => (Request::put("/kv/shared").header("if-none-match", "*"), value),
        Kind::Delete => (Request::delete("/kv/shared"), Body::empty()),
        Kind::DeleteAll => (Request::delete("/kv?prefix=sh"), Body::empty()),
    };
    request.header("idempotency-key", name).body(body)
}

/// `None` if the server never gives such an answer.
fn learn(op: Op, head: &response::Parts, body: Value) -> Option<Outcome> {
    let header = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
    let item = |item: &Value| {
        let (mod_revision, version) = (item["mod_revision"].as_u64()?, item["version"].as_u64()?);
        Some((item["key"].as_str()?.strip_prefix("own/")?.to_owned(), Item { mod_revision, version }))
    };
    Some(match (op, head.status.as_u16()) {
        (Op::List, 200) => Outcome::Listed(body["items"].as_array()?.iter().map(item).collect::<Option<_>>()?),
        (Op::List, 500..) => Outcome::Failed,
        (_, status @ (200 | 412)) => Outcome::Answered {
            said: Said { status, etag: header("etag").map(str::to_owned), body },
            is_replayed: header("idempotency-replayed") == Some("true"),
        },
        (_, 422) => Outcome::Reused,
        (_, 500..) if body["outcome"] == "not-applied" => Outcome::Failed,
        (_, 500..) if body["outcome"] == "unknown" => Outcome::Unknown,
        _ => return None,
    })
}
