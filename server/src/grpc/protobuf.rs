//! Serves a method over gRPC. tonic reads the requests. It does not write the answers: it would keep a buffer for the longest one as long as a
//! stream lasts.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::Response;
use bytes::{Buf, Bytes};
use futures_util::{StreamExt, TryStreamExt};
use hyper::body::Frame;
use tonic::codec::{BufferSettings, DecodeBuf, Decoder};
use tonic::{Code, Status, Streaming};

use super::method::{Calls, Encoded, Format, Head, Messages, Method, Unary};

/// Answers that are ready are sent together, up to about so many bytes.
const TOGETHER_BYTES: usize = 32 << 10;
/// Longer than what a watch reads at once. A shorter message that waited behind others would not be counted.
const ALONE_BYTES: usize = 4 << 20;
/// What a call has for its requests at first. Most are short.
const BUFFER_BYTES: usize = 512;

pub(super) async fn serve(method: Arc<Method>, request: Request) -> Response {
    call(&method, request).await.unwrap_or_else(Status::into_http)
}

/// The answer to a method that is not there. Clients try some.
pub(super) async fn unknown(request: Request) -> Response {
    Status::unimplemented(format!("unknown method {}", request.uri().path())).into_http()
}

async fn call(method: &Method, request: Request) -> Result<Response, Status> {
    if request.headers().get("grpc-encoding").is_some_and(|encoding| encoding != "identity") {
        return Err(Status::unimplemented("grpc: requests cannot be compressed"));
    }
    let (head, body) = request.into_parts();
    let head = Head::of(&head, Format::Protobuf);
    let mut requests = Streaming::new_request(Undecoded, body, None, Some(method.bytes_max)).map_err(as_in_go);
    Ok(match &method.calls {
        Calls::Unary(call) => {
            let request = async move {
                match (requests.try_next().await?, requests.try_next().await?) {
                    (Some(request), None) => Ok(request),
                    _ => Err(Status::internal("grpc: this method takes exactly one request")),
                }
            };
            match call(head, Box::pin(request)).await? {
                Unary::Whole(payload) => payload.respond(|only| respond(Some(only), None)),
                Unary::InParts(parts, demand) => {
                    let mut response = respond(None, Some(parts));
                    response.extensions_mut().insert(demand);
                    response
                }
            }
        }
        Calls::Streaming(call) => respond(None, Some(call(head, requests.boxed()).await?)),
    })
}

fn respond(alone: Option<Bytes>, others: Option<Messages<Bytes>>) -> Response {
    let mut response = Response::new(Body::new(Answers { alone, others, end: Some(Ok(())) }));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}

/// tonic has another code for a message that is too long.
fn as_in_go(status: Status) -> Status {
    match status.code() {
        Code::OutOfRange => {
            Status::resource_exhausted(format!("grpc: received message larger than max: {}", status.message()))
        }
        _ => status,
    }
}

/// The body of a response: messages, then the status as trailers.
struct Answers {
    /// The next message, which is sent without a copy.
    alone: Option<Bytes>,
    /// `None` after their end.
    others: Option<Messages<Bytes>>,
    /// `None` once it was sent.
    end: Option<Result<(), Status>>,
}

impl HttpBody for Answers {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let this = self.get_mut();
        let mut together = Vec::new();
        while this.alone.is_none()
            && together.len() < TOGETHER_BYTES
            && let Some(Poll::Ready(next)) = this.others.as_mut().map(|others| others.poll_next_unpin(cx))
        {
            match next {
                // It keeps its reservation until it is sent.
                Some(Ok(long)) if long.len() >= ALONE_BYTES => this.alone = Some(long),
                Some(Ok(first)) if together.is_empty() && first.len() >= TOGETHER_BYTES => this.alone = Some(first),
                Some(Ok(short)) => together.extend_from_slice(&short),
                Some(Err(status)) => (this.others, this.end) = (None, Some(Err(status))),
                None => this.others = None,
            }
        }
        if let Some(ready) = (!together.is_empty()).then(|| together.into()).or_else(|| this.alone.take()) {
            return Poll::Ready(Some(Ok(Frame::data(ready))));
        }
        if this.others.is_some() {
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

/// One decoder for all methods, so that tonic is compiled once.
struct Undecoded;

impl Decoder for Undecoded {
    type Item = Encoded;
    type Error = Status;

    fn decode(&mut self, bytes: &mut DecodeBuf<'_>) -> Result<Option<Encoded>, Status> {
        Ok(Some(Encoded::Protobuf(bytes.copy_to_bytes(bytes.remaining()))))
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, TOGETHER_BYTES)
    }
}
