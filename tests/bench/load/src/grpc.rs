//! gRPC, directly on HTTP/2.

use bytes::{Buf, Bytes, BytesMut};
use h2::client::{Builder, ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use http::header::{CONTENT_TYPE, TE};
use http::uri::{Authority, PathAndQuery, Scheme};
use http::{HeaderMap, HeaderValue, Request, Uri};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::Result;
use crate::protobuf::{Message, Response};

/// The message prefix: a compression flag and the length.
const PREFIX_BYTES: usize = 5;
/// Large enough that flow control never throttles a server.
const WINDOW_BYTES: u32 = 16 << 20;

#[derive(Clone)]
pub(crate) struct Connection {
    scheme: Scheme,
    authority: Authority,
    requests: SendRequest<Bytes>,
}

impl Connection {
    pub(crate) async fn over(
        socket: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        scheme: Scheme,
        authority: Authority,
    ) -> Result<Self> {
        let (requests, driver) = Builder::new().initial_connection_window_size(WINDOW_BYTES).handshake(socket).await?;
        // Connection errors surface in the calls.
        tokio::spawn(driver);
        Ok(Self { scheme, authority, requests })
    }

    pub(crate) async fn call(&mut self, method: &'static str, request: &Message) -> Result<Response> {
        self.start(method, request).await?.response().await
    }

    /// Sends a request without waiting for the response.
    pub(crate) async fn start(&mut self, method: &'static str, request: &Message) -> Result<Call> {
        let (response, mut body) = self.send_headers(method).await?;
        body.send_data(framed(request)?, true)?;
        Ok(Call(response))
    }

    /// etcd sends its headers only with the response to the first request.
    pub(crate) async fn stream(&mut self, method: &'static str, first: &Message) -> Result<Stream> {
        let (response, mut requests) = self.send_headers(method).await?;
        requests.send_data(framed(first)?, false)?;
        Ok(Stream { requests, responses: Responses::of(response).await? })
    }

    async fn send_headers(&mut self, method: &'static str) -> Result<(ResponseFuture, SendStream<Bytes>)> {
        let uri = Uri::builder().scheme(self.scheme.clone()).authority(self.authority.clone());
        let request = Request::post(uri.path_and_query(PathAndQuery::from_static(method)).build()?)
            .header(CONTENT_TYPE, HeaderValue::from_static("application/grpc"))
            .header(TE, HeaderValue::from_static("trailers"));
        std::future::poll_fn(|context| self.requests.poll_ready(context)).await?;
        Ok(self.requests.send_request(request.body(())?, false)?)
    }
}

pub(crate) struct Call(ResponseFuture);

impl Call {
    pub(crate) async fn response(self) -> Result<Response> {
        let mut responses = Responses::of(self.0).await?;
        match (responses.next().await?, responses.next().await?) {
            (Some(response), None) => Ok(response),
            other => Err(format!("expected one response, got {other:?}").into()),
        }
    }
}

pub(crate) struct Stream {
    requests: SendStream<Bytes>,
    responses: Responses,
}

impl Stream {
    pub(crate) fn send(&mut self, request: &Message) -> Result<()> {
        Ok(self.requests.send_data(framed(request)?, false)?)
    }

    pub(crate) async fn response(&mut self) -> Result<Response> {
        Ok(self.responses.next().await?.ok_or("the server has ended a stream")?)
    }
}

struct Responses {
    body: RecvStream,
    unread: BytesMut,
}

impl Responses {
    async fn of(response: ResponseFuture) -> Result<Self> {
        let (head, body) = response.await?.into_parts();
        if body.is_end_stream() {
            check_status(&head.headers)?;
        }
        Ok(Self { body, unread: BytesMut::new() })
    }

    /// Returns `None` after the status OK.
    async fn next(&mut self) -> Result<Option<Response>> {
        loop {
            let len = self.unread.get(1..PREFIX_BYTES).map(|mut len| len.get_u32() as usize);
            if let Some(len) = len.filter(|len| PREFIX_BYTES + len <= self.unread.len()) {
                self.unread.advance(PREFIX_BYTES);
                return Ok(Some(Response(self.unread.split_to(len).freeze())));
            }
            let Some(data) = self.body.data().await.transpose()? else {
                return check_status(&self.body.trailers().await?.unwrap_or_default()).map(|()| None);
            };
            self.body.flow_control().release_capacity(data.len())?;
            self.unread.extend_from_slice(&data);
        }
    }
}

fn check_status(headers: &HeaderMap) -> Result<()> {
    match headers.get("grpc-status") {
        Some(status) if status == "0" => Ok(()),
        _ => Err(format!("a call has failed: {headers:?}").into()),
    }
}

fn framed(message: &Message) -> Result<Bytes> {
    let len = u32::try_from(message.as_ref().len())?;
    Ok([&[0][..], &len.to_be_bytes(), message.as_ref()].concat().into())
}
