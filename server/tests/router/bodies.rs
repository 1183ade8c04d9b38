//! Request bodies: chunking, size limits and nesting.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use futures_util::stream;
use http_body_util::BodyExt;
use hyper::body::{Frame, SizeHint};

use crate::{LIMITS, Server};

/// A body that must not be read.
struct UnreadableBody(u64);

impl HttpBody for UnreadableBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        panic!("the body was read, so the client would get 100 Continue")
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.0)
    }
}

fn chunked(text: &str) -> Body {
    let pieces: Vec<_> = text.bytes().map(|byte| Ok::<_, Infallible>(Bytes::from(vec![byte]))).collect();
    Body::from_stream(stream::iter(pieces))
}

#[tokio::test]
async fn chunked_body_is_stored_as_one_value() {
    let server = Server::start().await;
    let value = format!("[\"{}\"]", "x".repeat(LIMITS.value_bytes_max - 4));
    server.put("/kv/a", chunked(&value)).await.ok();
    assert_eq!(server.get("/kv/a").await.ok().text(), value);
    server.put("/kv/a", chunked(&(value + " "))).await.not_applied(413, "too-large");
    server.put("/kv/a", chunked("")).await.not_applied(400, "invalid-json");
    let trailers =
        Frame::trailers([("a".parse().expect("a name"), "b".parse().expect("a value"))].into_iter().collect());
    let frames = [Frame::data(Bytes::from("[1,")), Frame::data("2]".into()), trailers].map(Ok::<_, Infallible>);
    let body = http_body_util::StreamBody::new(stream::iter(frames)).boxed();
    server.put("/kv/a", Body::new(body)).await.ok();
    assert_eq!(server.get("/kv/a").await.ok().text(), "[1,2]");
}

#[tokio::test]
async fn oversized_content_length_is_rejected_before_reading_the_body() {
    let server = Server::start().await;
    for bytes in [LIMITS.value_bytes_max as u64 + 1, u64::MAX] {
        let rejected = server.put("/kv/a", Body::new(UnreadableBody(bytes))).await;
        assert_eq!(rejected.not_applied(413, "too-large")["bytes_max"], LIMITS.value_bytes_max);
        server.post("/cluster/nodes", Body::new(UnreadableBody(bytes))).await.not_applied(413, "too-large");
    }
}

#[tokio::test]
async fn too_deeply_nested_documents_are_rejected() {
    let server = Server::start().await;
    let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
    let problem = server.put("/kv/a", nested(400)).await.not_applied(400, "invalid-json");
    assert_eq!((&problem["line"], &problem["column"]), (&1.into(), &97.into()));
    server.put("/kv/a", nested(96)).await.ok();
    // serde_json reads it with its usual limit.
    server.get("/kv").await.ok().json();
}
