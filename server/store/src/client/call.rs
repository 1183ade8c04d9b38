//! One gRPC call on an HTTP/2 stream.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use h2::client::ResponseFuture;
use h2::{RecvStream, SendStream};
use http::{HeaderMap, StatusCode};
use prost::Message;

use super::failure::{Failure, code};
use crate::handle::Error;
use crate::util::percent;

/// A message begins with a compression flag and its length.
const PREFIX_BYTES: usize = 5;
/// The limit of etcd's own client.
const MESSAGE_BYTES_MAX: usize = i32::MAX as usize;

/// What a call knows of its connection. The connection counts its calls by these references.
pub(super) struct Peer {
    pub(super) address: String,
    pub(super) has_user: bool,
}

pub(super) struct Call {
    requests: SendStream<Bytes>,
    responses: Responses,
    /// The start of the next messages.
    received: BytesMut,
    peer: Arc<Peer>,
}

enum Responses {
    Head(ResponseFuture),
    Body(RecvStream),
    Ended,
}

/// A message with its prefix.
pub(super) fn frame(message: &impl Message) -> Bytes {
    let len = message.encoded_len();
    let mut frame = Vec::with_capacity(PREFIX_BYTES + len);
    frame.put_u8(0);
    // The server rejects a message of that size.
    frame.put_u32(len.try_into().unwrap_or(u32::MAX));
    message.encode_raw(&mut frame);
    frame.into()
}

impl Call {
    pub(super) fn new(requests: SendStream<Bytes>, response: ResponseFuture, peer: Arc<Peer>) -> Self {
        Self { requests, responses: Responses::Head(response), received: BytesMut::new(), peer }
    }

    /// An error appears in the responses.
    pub(super) fn send(&mut self, frame: Bytes, is_last: bool) {
        drop(self.requests.send_data(frame, is_last));
    }

    /// Whether the server's window has room for a request. Otherwise requests would pile up here.
    pub(super) fn can_send(&mut self, frame: &Bytes) -> bool {
        self.requests.reserve_capacity(frame.len());
        self.requests.capacity() >= frame.len()
    }

    /// The only response.
    pub(super) async fn response<A: Message + Default>(&mut self) -> Result<A, Failure> {
        let response = self.next().await?;
        // The response is complete. Its trailers are read only so that the stream is not reset.
        drop(self.receive().await);
        Ok(response)
    }

    /// The next response. This is cancel safe. The end of the call is a failure.
    pub(super) async fn next<A: Message + Default>(&mut self) -> Result<A, Failure> {
        loop {
            if let Some(message) = self.take_message()? {
                return A::decode(message).map_err(|error| self.malformed(&error.to_string()));
            }
            if matches!(self.responses, Responses::Ended) {
                return Err(Failure::interrupted(format!("{} has ended the call", self.peer.address)));
            }
            self.receive().await?;
        }
    }

    /// The failure that a text within a response stands for.
    pub(super) fn rejection(&self, text: &str) -> Failure {
        let text = text.rsplit_once(" desc = ").map_or(text, |(_, text)| text);
        Failure::of_status(code::INVALID_ARGUMENT, text, self.peer.has_user)
    }

    fn take_message(&mut self) -> Result<Option<Bytes>, Failure> {
        let Some(mut prefix) = self.received.get(..PREFIX_BYTES) else { return Ok(None) };
        let is_compressed = prefix.get_u8() != 0;
        let len = prefix.get_u32() as usize;
        if is_compressed || len > MESSAGE_BYTES_MAX {
            return Err(self.malformed("it is compressed, or has more than 2 GiB"));
        }
        if self.received.len() < PREFIX_BYTES + len {
            return Ok(None);
        }
        self.received.advance(PREFIX_BYTES);
        Ok(Some(self.received.split_to(len).freeze()))
    }

    /// Reads the head, some data, or the trailers.
    async fn receive(&mut self) -> Result<(), Failure> {
        let peer = &self.peer;
        match &mut self.responses {
            Responses::Head(response) => {
                let (head, body) = response.await.map_err(|error| peer.broken(&error))?.into_parts();
                self.responses = Responses::Body(body);
                if head.headers.contains_key("grpc-status") {
                    self.responses = Responses::Ended;
                    return peer.check_status(&head.headers);
                }
                let content_type = head.headers.get(http::header::CONTENT_TYPE);
                if !content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc")) {
                    self.responses = Responses::Ended;
                    return Err(peer.not_grpc(head.status));
                }
            }
            Responses::Body(body) => {
                if let Some(data) = body.data().await {
                    let data = data.map_err(|error| peer.broken(&error))?;
                    drop(body.flow_control().release_capacity(data.len()));
                    self.received.extend_from_slice(&data);
                    return Ok(());
                }
                let trailers = body.trailers().await.map_err(|error| peer.broken(&error))?;
                self.responses = Responses::Ended;
                return peer.check_status(&trailers.unwrap_or_default());
            }
            Responses::Ended => {}
        }
        Ok(())
    }

    fn malformed(&self, why: &str) -> Failure {
        Error::Internal(format!("a response of {} cannot be read: {why}", self.peer.address)).into()
    }
}

impl Peer {
    fn check_status(&self, headers: &HeaderMap) -> Result<(), Failure> {
        let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let code = header("grpc-status").and_then(|code| code.parse().ok()).unwrap_or(code::UNKNOWN);
        if code == code::OK {
            return Ok(());
        }
        let encoded = header("grpc-message").unwrap_or("the response has no status");
        let text = percent::decode(encoded).unwrap_or_else(|_| encoded.into());
        Err(Failure::of_status(code, &String::from_utf8_lossy(&text), self.has_user))
    }

    /// A proxy may respond in place of the server, also after it has passed the request on.
    fn not_grpc(&self, status: StatusCode) -> Failure {
        Failure::interrupted(format!("{} responds with HTTP status {status}, and not with gRPC", self.address))
    }

    fn broken(&self, error: &h2::Error) -> Failure {
        let why = format!("{}: {error}", self.address);
        if error.reason() == Some(h2::Reason::REFUSED_STREAM) {
            Failure::unsent(why)
        } else {
            Failure::interrupted(why)
        }
    }
}
