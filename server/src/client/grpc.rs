//! A gRPC client for etcd's API, used by `import` and `bench`.
//!
//! It uses HTTP/2 directly, without a task or a queue for each call, because `bench` may share its cores with the
//! nodes. A call sends and receives bytes: only encoding and decoding are compiled for each message type.

use std::io;
use std::time::Duration;

use axum::http::uri::PathAndQuery;
use axum::http::{HeaderMap, HeaderValue, Method, Request, StatusCode, Uri, header};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use h2::client::{Builder, ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use prost::Message;
use tokio::time::timeout;
use tonic::{Code, Status};

use super::endpoint::Endpoint;
use super::error::ClientError;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Each message follows a compression flag and its length.
const PREFIX_BYTES: usize = 5;
/// The flow control windows. HTTP/2's default of 64 KiB would throttle snapshots and lists.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
/// `bench` reads up to 16 streams of a connection in turn. The unread ones must not exhaust its window.
const CONNECTION_WINDOW_BYTES: u32 = 64 * STREAM_WINDOW_BYTES;
const HEADER_BYTES_MAX: u32 = 16 << 10;
/// The limit on concurrent calls until the server has announced its own.
const INITIAL_STREAMS_MAX: usize = 100;

/// A failure below gRPC, such as a lost connection, has the code `Unknown`.
pub(crate) type RpcResult<T> = Result<T, Status>;

/// One HTTP/2 connection. Clones share it.
#[derive(Clone)]
pub(crate) struct GrpcChannel {
    origin: Uri,
    sender: SendRequest<Bytes>,
    /// A longer message is rejected before it is buffered.
    message_bytes_max: usize,
}

/// A call in flight. Its methods have no timeout. Dropping it cancels the call.
pub(crate) struct GrpcCall {
    requests: SendStream<Bytes>,
    head: ResponseFuture,
    /// `None` until the head has arrived. etcd sends it only with the first response.
    body: Option<RecvStream>,
    unread: BytesMut,
    message_bytes_max: usize,
}

impl GrpcChannel {
    pub(crate) async fn open(to: &Endpoint, message_bytes_max: usize) -> Result<Self, ClientError> {
        let failed = |error| ClientError::Connect(to.address().clone(), error);
        let origin = format!("{}://{}", if to.is_tls() { "https" } else { "http" }, to.address().dialled());
        let origin = origin.parse::<Uri>().map_err(io::Error::other).map_err(failed)?;
        let socket = to.open(b"h2").await?;
        let handshake = Builder::new()
            .initial_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .initial_max_send_streams(INITIAL_STREAMS_MAX)
            .max_header_list_size(HEADER_BYTES_MAX)
            .enable_push(false)
            .handshake(socket);
        let (sender, connection) = handshake.await.map_err(io::Error::other).map_err(failed)?;
        // The task ends when the sender and all calls are dropped. Its errors reach the calls.
        tokio::spawn(connection);
        Ok(Self { origin, sender, message_bytes_max })
    }

    /// Sends one request, and waits for its response with a timeout.
    pub(crate) async fn unary<A: Message + Default>(
        &self,
        path: &'static str,
        metadata: HeaderMap,
        request: &impl Message,
    ) -> RpcResult<A> {
        let mut call = self.start(path, metadata, request)?;
        decode(with_timeout(call.only_message()).await?)
    }

    /// Starts a call that has only one request.
    pub(crate) fn start(&self, path: &'static str, metadata: HeaderMap, request: &impl Message) -> RpcResult<GrpcCall> {
        let mut call = self.stream(path, metadata)?;
        call.send_bytes(encode(request), true);
        Ok(call)
    }

    /// Starts a call whose requests follow through [`GrpcCall::send`].
    pub(crate) fn stream(&self, path: &'static str, mut metadata: HeaderMap) -> RpcResult<GrpcCall> {
        metadata.insert(header::CONTENT_TYPE, const { HeaderValue::from_static("application/grpc") });
        metadata.insert(header::TE, const { HeaderValue::from_static("trailers") });
        let mut uri = self.origin.clone().into_parts();
        uri.path_and_query = Some(PathAndQuery::from_static(path));
        let mut request = Request::new(());
        *request.method_mut() = Method::POST;
        *request.uri_mut() = Uri::from_parts(uri).expect("the origin has a scheme and an authority");
        *request.headers_mut() = metadata;
        // A new clone is always ready: h2 queues its stream if the server's limit is reached.
        let (head, requests) = self.sender.clone().send_request(request, false).map_err(transport_error)?;
        Ok(GrpcCall { requests, head, body: None, unread: BytesMut::new(), message_bytes_max: self.message_bytes_max })
    }
}

impl GrpcCall {
    /// Queues a request. There is no backpressure, so the caller must limit the requests without a response.
    pub(crate) fn send(&mut self, request: &impl Message) {
        self.send_bytes(encode(request), false);
    }

    /// The next response of a stream, or `None` once, after the status OK. Cancel safe.
    pub(crate) async fn message<A: Message + Default>(&mut self) -> RpcResult<Option<A>> {
        self.next_message().await?.map(decode).transpose()
    }

    /// The response of a unary call.
    pub(crate) async fn response<A: Message + Default>(&mut self) -> RpcResult<A> {
        decode(self.only_message().await?)
    }

    fn send_bytes(&mut self, bytes: Bytes, is_last: bool) {
        // This fails only if the call has ended, and then the next read returns the cause.
        let _ = self.requests.send_data(bytes, is_last);
    }

    async fn only_message(&mut self) -> RpcResult<Bytes> {
        let message = self.next_message().await?.ok_or_else(|| Status::internal("the response has no message"))?;
        if self.next_message().await?.is_some() {
            return Err(Status::internal("the response has more than one message"));
        }
        Ok(message)
    }

    async fn next_message(&mut self) -> RpcResult<Option<Bytes>> {
        let body = match &mut self.body {
            Some(body) => body,
            None => {
                let (head, body) = (&mut self.head).await.map_err(transport_error)?.into_parts();
                let body = self.body.insert(body);
                // A call without a message may have its status in the head.
                if head.headers.contains_key(Status::GRPC_STATUS) {
                    return check_status(&head.headers).map(|()| None);
                }
                check_http_status(head.status)?;
                body
            }
        };
        loop {
            if let Some(message) = split_message(&mut self.unread, self.message_bytes_max)? {
                return Ok(Some(message));
            }
            let Some(data) = body.data().await else { break };
            let data = data.map_err(transport_error)?;
            body.flow_control().release_capacity(data.len()).map_err(transport_error)?;
            self.unread.extend_from_slice(&data);
        }
        let trailers = body.trailers().await.map_err(transport_error)?;
        check_status(&trailers.unwrap_or_default())?;
        if !self.unread.is_empty() {
            return Err(Status::internal("the response ends within a message"));
        }
        Ok(None)
    }
}

/// Fails if `call` takes longer than any response should.
pub(crate) async fn with_timeout<T>(call: impl Future<Output = RpcResult<T>>) -> RpcResult<T> {
    let timed_out = |_| Status::deadline_exceeded(format!("silent for {} s", RESPONSE_TIMEOUT.as_secs()));
    timeout(RESPONSE_TIMEOUT, call).await.map_err(timed_out)?
}

/// The message with its prefix.
fn encode(message: &impl Message) -> Bytes {
    let len = message.encoded_len();
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + len);
    bytes.put_u8(0);
    bytes.put_u32(len.try_into().expect("no request has 4 GiB"));
    message.encode_raw(&mut bytes);
    bytes.into()
}

fn decode<A: Message + Default>(bytes: Bytes) -> RpcResult<A> {
    A::decode(bytes).map_err(|error| Status::internal(error.to_string()))
}

/// Removes the first message from `unread`, if it is complete.
fn split_message(unread: &mut BytesMut, bytes_max: usize) -> RpcResult<Option<Bytes>> {
    let Some(&[compression, len @ ..]) = unread.first_chunk::<PREFIX_BYTES>() else { return Ok(None) };
    if compression != 0 {
        return Err(Status::internal("the response is compressed, or is not gRPC"));
    }
    let len = u32::from_be_bytes(len) as usize;
    if len > bytes_max {
        return Err(Status::out_of_range(format!("a message has {len} bytes, and the limit is {bytes_max}")));
    }
    if unread.len() - PREFIX_BYTES < len {
        return Ok(None);
    }
    unread.advance(PREFIX_BYTES);
    Ok(Some(unread.split_to(len).freeze()))
}

fn check_status(headers: &HeaderMap) -> RpcResult<()> {
    if headers.get(Status::GRPC_STATUS).is_some_and(|code| code == "0") {
        return Ok(());
    }
    Err(Status::from_header_map(headers).unwrap_or_else(|| Status::unknown("the response has no gRPC status")))
}

/// Maps the error of a proxy as gRPC specifies.
fn check_http_status(status: StatusCode) -> RpcResult<()> {
    let code = match status.as_u16() {
        200 => return Ok(()),
        400 => Code::Internal,
        401 => Code::Unauthenticated,
        403 => Code::PermissionDenied,
        404 => Code::Unimplemented,
        429 | 502..=504 => Code::Unavailable,
        _ => Code::Unknown,
    };
    Err(Status::new(code, format!("the HTTP status is {status}")))
}

fn transport_error(error: h2::Error) -> Status {
    Status::unknown(error.to_string())
}

#[test]
fn a_message_is_returned_when_complete_and_rejected_by_its_prefix() {
    let mut unread = BytesMut::new();
    for byte in b"\0\0\0\0\x02a" {
        unread.put_u8(*byte);
        assert_eq!(split_message(&mut unread, 2).expect("it is valid"), None);
    }
    unread.put_slice(b"b\0\0\0\0\x03");
    assert_eq!(split_message(&mut unread, 2).expect("it is valid"), Some("ab".into()));
    assert_eq!(split_message(&mut unread, 2).expect_err("it is too long").code(), Code::OutOfRange);
    assert_eq!(split_message(&mut "<html>".into(), 2).expect_err("it is not gRPC").code(), Code::Internal);
}
