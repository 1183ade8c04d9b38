//! Splits the body of a gRPC call into its length-prefixed messages.

use axum::body::{Body, BodyDataStream};
use bytes::{Buf, Bytes, BytesMut};
use futures_util::{StreamExt, TryStreamExt, stream};
use tonic::Status;

use super::framing::{PREFIX_BYTES, check_size};
use super::gzip::decompress;
use super::method::{EncodedRequest, MessageStream, WireFormat};

/// The requests of one call.
pub(super) struct GrpcRequests {
    body: BodyDataStream,
    buffer: BytesMut,
    format: WireFormat,
    bytes_max: usize,
}

impl GrpcRequests {
    /// Each message may have `bytes_max`, before and after decompression.
    pub(super) fn new(body: Body, format: WireFormat, bytes_max: usize) -> Self {
        Self { body: body.into_data_stream(), buffer: BytesMut::new(), format, bytes_max }
    }

    /// The only request of a unary method.
    pub(super) async fn only(mut self) -> Result<EncodedRequest, Status> {
        match self.next().await? {
            Some(request) if self.next().await?.is_none() => Ok(request),
            _ => Err(Status::internal("grpc: this method takes exactly one request")),
        }
    }

    pub(super) fn into_stream(self) -> MessageStream<EncodedRequest> {
        let next = |mut requests: Self| async move { Ok(requests.next().await?.map(|request| (request, requests))) };
        stream::try_unfold(self, next).fuse().boxed()
    }

    async fn next(&mut self) -> Result<Option<EncodedRequest>, Status> {
        let truncated = || Status::internal("grpc: the request ends within a message");
        if !self.fill(PREFIX_BYTES).await? {
            return if self.buffer.is_empty() { Ok(None) } else { Err(truncated()) };
        }
        let flag = self.buffer.get_u8();
        let len = self.buffer.get_u32() as usize;
        let is_compressed = match (flag, self.format) {
            (0, _) => false,
            (1, WireFormat::GzipProtobuf) => true,
            (1, _) => return Err(Status::internal("grpc: a message is compressed, but the call has no grpc-encoding")),
            _ => {
                return Err(Status::internal(format!("grpc: the compression flag of a message is {flag}, not 0 or 1")));
            }
        };
        check_size("message", len, self.bytes_max)?;
        // The HTTP layer has reserved this length. Growing by doubling would copy the message and overshoot.
        self.buffer.reserve(len.saturating_sub(self.buffer.len()));
        if !self.fill(len).await? {
            return Err(truncated());
        }
        // An idle stream keeps no buffer.
        let message =
            if self.buffer.len() == len { std::mem::take(&mut self.buffer) } else { self.buffer.split_to(len) };
        let message = if is_compressed { self.decompress(&message).await? } else { message.freeze() };
        Ok(Some(EncodedRequest::Protobuf(message)))
    }

    async fn decompress(&mut self, message: &[u8]) -> Result<Bytes, Status> {
        // A few bytes can decompress to a request that has no response, so nothing else makes the task yield.
        tokio::task::coop::consume_budget().await;
        decompress(message, self.bytes_max)
    }

    /// Reads until `len` bytes are buffered. Returns `false` if the body ends first.
    async fn fill(&mut self, len: usize) -> Result<bool, Status> {
        while self.buffer.len() < len {
            match self.body.try_next().await.map_err(|error| Status::from_error(error.into_inner()))? {
                Some(chunk) => self.buffer.extend_from_slice(&chunk),
                None => return Ok(false),
            }
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    /// The messages of a body that arrives in chunks of this length.
    async fn read(body: &'static [u8], chunk_len: usize) -> Result<Vec<Bytes>, Code> {
        let body = Body::from_stream(stream::iter(body.chunks(chunk_len).map(Ok::<_, Status>)));
        let requests = GrpcRequests::new(body, WireFormat::Protobuf, 3).into_stream();
        let requests = requests.map_ok(|(EncodedRequest::Protobuf(bytes) | EncodedRequest::Json(bytes))| bytes);
        requests.try_collect().await.map_err(|status| status.code())
    }

    #[tokio::test]
    async fn messages_are_split_wherever_the_chunks_end() {
        for chunk_len in 1..20 {
            let messages = read(b"\0\0\0\0\x03abc\0\0\0\0\0\0\0\0\0\x01d", chunk_len).await;
            assert_eq!(messages.expect("they are valid"), ["abc", "", "d"]);
        }
    }

    #[tokio::test]
    async fn a_message_is_rejected_if_it_is_truncated_compressed_or_too_long() {
        for invalid in [&b"\0\0"[..], b"\0\0\0\0\x02a", b"\x01\0\0\0\0", b"\x02\0\0\0\0"] {
            assert_eq!(read(invalid, 2).await, Err(Code::Internal), "{invalid:?}");
        }
        assert_eq!(read(b"\0\0\0\0\x04", 2).await, Err(Code::ResourceExhausted));
    }
}
