//! Serves a method over gRPC. tonic's codec is not used, because it would keep a buffer of the largest message for the
//! lifetime of a stream.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Version, header};
use axum::response::Response;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt};
use hyper::body::Frame;
use tonic::Status;
use tonic::metadata::MetadataValue;

use super::grpc_requests::GrpcRequests;
use super::method::{
    CallHead, GrpcMethod, MessageStream, MethodHandler, STREAMED_BYTES_MAX, UnaryResponse, WireFormat,
};
use crate::service::origin::ClientOrigin;
use crate::service::{ReservedBody, SMALL_BYTES};
use crate::tuning::CODEC;

const ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
const GRPC: &[u8] = b"application/grpc";

/// The gRPC methods by path. A server calls them without the router, whose layers cost as much as a small read.
#[derive(Clone)]
pub(crate) struct GrpcMethods(pub(super) BTreeMap<String, Arc<GrpcMethod>>);

impl GrpcMethods {
    /// The handler of a path, if that is a method.
    pub(crate) fn find(
        &self,
        path: &str,
    ) -> Option<impl FnOnce(ClientOrigin, Request) -> BoxFuture<'static, Response> + use<>> {
        let method = self.0.get(path)?.clone();
        Some(move |origin, request| serve(method, origin, request).boxed())
    }
}

pub(super) fn serve(method: Arc<GrpcMethod>, origin: ClientOrigin, request: Request) -> impl Future<Output = Response> {
    let (head, body) = request.into_parts();
    let head = format_of(&head).map(|format| CallHead::of(&head.headers, origin, format));
    async move { call(&method, head, body).await.unwrap_or_else(Status::into_http) }
}

/// The response for an unknown method, which some clients probe for.
pub(super) async fn unknown(request: Request) -> Response {
    Status::unimplemented(format!("unknown method {}", request.uri().path())).into_http()
}

async fn call(method: &GrpcMethod, head: Result<CallHead, Status>, body: Body) -> Result<Response, Status> {
    let head = head?;
    let format = head.format;
    let mut response = match &method.handler {
        MethodHandler::Unary(call) => {
            match call(head, Box::pin(GrpcRequests::new(body, format, method.bytes_max).only())).await? {
                UnaryResponse::Whole(only) => respond(Some(only), None),
                UnaryResponse::Chunked(parts) => respond(None, Some(parts)),
            }
        }
        MethodHandler::Streaming(call) => {
            let accepted = call(head).await?;
            // One chunk of the body can hold many compressed requests, and each costs its decompressed size.
            let is_limited = accepted.is_denied || format == WireFormat::GzipProtobuf;
            let bytes_max = if is_limited { method.bytes_max.min(STREAMED_BYTES_MAX) } else { method.bytes_max };
            respond(None, Some((accepted.serve)(GrpcRequests::new(body, format, bytes_max).into_stream())))
        }
    };
    if format == WireFormat::GzipProtobuf {
        response.headers_mut().insert(ENCODING, HeaderValue::from_static("gzip"));
    }
    Ok(response)
}

/// As in gRPC-Go, a call's responses have the encoding of its requests.
fn format_of(head: &Parts) -> Result<WireFormat, Status> {
    let value = |name: HeaderName| head.headers.get(name).map(HeaderValue::as_bytes);
    // The HTTP layer charges the decompressed size only for such calls.
    let is_grpc =
        || head.version == Version::HTTP_2 && value(header::CONTENT_TYPE).is_some_and(|it| it.starts_with(GRPC));
    match value(ENCODING) {
        None | Some(b"identity") => Ok(WireFormat::Protobuf),
        Some(b"gzip") if is_grpc() => Ok(WireFormat::GzipProtobuf),
        Some(b"gzip") => Err(Status::unimplemented("grpc: gzip needs HTTP/2 and the content type application/grpc")),
        Some(_) => {
            let mut status = Status::unimplemented("grpc: this grpc-encoding is not supported; use gzip, or none");
            status.metadata_mut().insert("grpc-accept-encoding", MetadataValue::from_static("gzip"));
            Err(status)
        }
    }
}

fn respond(unbatched: Option<Bytes>, messages: Option<MessageStream<Bytes>>) -> Response {
    // The mark costs two allocations, and the HTTP server does not count a small message anyway.
    let is_small = messages.is_none() && unbatched.as_ref().is_some_and(|only| only.len() <= SMALL_BYTES);
    let mut response = Response::new(Body::new(GrpcBody { unbatched, messages, end: Some(Ok(())) }));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    if is_small { response } else { ReservedBody::mark(response) }
}

/// The body of a response: messages, then the status as trailers.
struct GrpcBody {
    /// The next message, which is sent without a copy.
    unbatched: Option<Bytes>,
    /// `None` once the stream has ended.
    messages: Option<MessageStream<Bytes>>,
    /// The final status; `None` once sent.
    end: Option<Result<(), Status>>,
}

impl HttpBody for GrpcBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let this = self.get_mut();
        let mut batch = Vec::new();
        while this.unbatched.is_none()
            && !CODEC.grpc_batch_bytes.is_reached_by(batch.len())
            && let Some(Poll::Ready(next)) = this.messages.as_mut().map(|messages| messages.poll_next_unpin(cx))
        {
            match next {
                // The message keeps its memory reservation until it is sent.
                Some(Ok(long)) if CODEC.grpc_batch_bytes.is_reached_by(long.len()) => this.unbatched = Some(long),
                Some(Ok(short)) => batch.extend_from_slice(&short),
                Some(Err(status)) => {
                    this.messages = None;
                    this.end = Some(Err(status));
                }
                None => this.messages = None,
            }
        }
        if let Some(ready) = (!batch.is_empty()).then(|| batch.into()).or_else(|| this.unbatched.take()) {
            return Poll::Ready(Some(Ok(Frame::data(ready))));
        }
        if this.messages.is_some() {
            return Poll::Pending;
        }
        Poll::Ready(this.end.take().map(|end| Ok(Frame::trailers(trailers(end)))))
    }
}

fn trailers(end: Result<(), Status>) -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(1);
    match end {
        Ok(()) => drop(trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"))),
        // The code is added first, and cannot fail.
        Err(status) => drop(status.add_header(&mut trailers)),
    }
    trailers
}
