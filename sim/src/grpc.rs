//! A gRPC client that calls a node's router directly, without a connection: an HTTP request with one frame per message.

use axum::Router;
use axum::body::Body;
use axum::http::{HeaderMap, Request};
use bytes::{Buf, Bytes, BytesMut};
use http_body_util::BodyExt;
use prost::Message;
use tower::ServiceExt;

use crate::percent::decoded;

/// The prefix of each message: the compression flag and the length.
const FRAME_BYTES: usize = 5;

/// The status of a failed call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GrpcStatus {
    pub(crate) code: GrpcCode,
    /// The message, without the prefix `etcdserver: `.
    pub(crate) text: String,
}

/// The status codes that etcd's clients distinguish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GrpcCode {
    ResourceExhausted,
    Unavailable,
    Other(u32),
}

impl GrpcStatus {
    /// Whether a write that failed with this status was not applied, and never will be.
    pub(crate) fn is_not_applied(&self) -> bool {
        self.code != GrpcCode::Unavailable
            || ["no leader", "leader changed", "server stopped"].contains(&self.text.as_str())
    }
}

/// The response stream of a call.
pub(crate) struct ResponseFrames {
    body: Body,
    bytes: BytesMut,
    /// The headers, which carry the status if there are no messages; later the trailers.
    headers: HeaderMap,
}

/// Encodes a message with its gRPC prefix.
pub(crate) fn frame(message: &impl Message) -> Bytes {
    let bytes = message.encode_to_vec();
    let len = u32::try_from(bytes.len()).expect("clients send short messages");
    [&[0][..], &len.to_be_bytes(), &bytes].concat().into()
}

/// Calls a unary method.
pub(crate) async fn call<A: Message + Default>(
    services: &Router,
    method: &str,
    request: &impl Message,
) -> Result<A, GrpcStatus> {
    open(services, method, Body::from(frame(request))).await.unary().await
}

/// Calls a method with a stream of requests.
pub(crate) async fn open(services: &Router, method: &str, requests: Body) -> ResponseFrames {
    open_with(services, method, None, requests).await
}

/// Like [`open`], with a metadata entry.
pub(crate) async fn open_with(
    services: &Router,
    method: &str,
    metadata: Option<(&str, String)>,
    requests: Body,
) -> ResponseFrames {
    let request = Request::post(format!("/etcdserverpb.{method}")).header("content-type", "application/grpc");
    let request = metadata.into_iter().fold(request, |request, (name, value)| request.header(name, value));
    let request = request.header("te", "trailers").body(requests).expect("a well-formed request");
    let (head, body) = services.clone().oneshot(request).await.expect("the router does not fail").into_parts();
    ResponseFrames { body, bytes: BytesMut::new(), headers: head.headers }
}

impl ResponseFrames {
    /// The response of a unary method.
    pub(crate) async fn unary<A: Message + Default>(mut self) -> Result<A, GrpcStatus> {
        let response = self.next().await?;
        response.ok_or_else(|| GrpcStatus { code: GrpcCode::Other(0), text: "it ended without an answer".to_owned() })
    }

    /// The next response; `None` at the end of the stream.
    pub(crate) async fn next<A: Message + Default>(&mut self) -> Result<Option<A>, GrpcStatus> {
        loop {
            if let Some(message) = self.take() {
                return Ok(Some(A::decode(message).expect("the server sends messages that its clients know")));
            }
            match self.body.frame().await {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => self.bytes.extend_from_slice(&data),
                    Err(frame) => self.headers = frame.into_trailers().unwrap_or_default(),
                },
                Some(Err(error)) => return Err(GrpcStatus { code: GrpcCode::Unavailable, text: error.to_string() }),
                None => return self.status().map_or(Ok(None), Err),
            }
        }
    }

    /// Takes the first complete message from the buffer.
    fn take(&mut self) -> Option<Bytes> {
        let len = self.bytes.get(1..FRAME_BYTES)?.get_u32() as usize;
        if self.bytes.len() < FRAME_BYTES + len {
            return None;
        }
        Some(self.bytes.split_to(FRAME_BYTES + len).freeze().slice(FRAME_BYTES..))
    }

    /// `None` for the status OK.
    fn status(&self) -> Option<GrpcStatus> {
        let text = |name: &str| self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let code = match text("grpc-status").parse().unwrap_or(2) {
            0 => return None,
            8 => GrpcCode::ResourceExhausted,
            14 => GrpcCode::Unavailable,
            other => GrpcCode::Other(other),
        };
        let message = decoded(text("grpc-message")).unwrap_or_default();
        let text = message.strip_prefix("etcdserver: ").unwrap_or(&message).to_owned();
        Some(GrpcStatus { code, text })
    }
}
