//! gRPC's gzip compression, which applies to single messages.
//!
//! A request is decompressed to exactly the size in its gzip trailer. The [HTTP layer](crate::http) has charged that
//! size to the connection by then. tonic's decompression gives no such guarantee, so this module also reads the frames.

use std::io::{Read, Write};
use std::ops::RangeInclusive;

use axum::body::{Body, BodyDataStream};
use bytes::{Buf, Bytes, BytesMut};
use flate2::Compression;
use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;
use futures_util::{Stream, TryStreamExt, stream};
use tonic::Status;

/// The prefix of a gRPC message: the compression flag, and the length.
const PREFIX_BYTES: usize = 5;
/// The responses that are compressed. A smaller one gains little, and a larger one would delay other calls.
const COMPRESSED_BYTES: RangeInclusive<usize> = (1 << 10)..=(2 << 20);

/// The messages of a request body. Each may have `bytes_max`, before and after decompression.
pub(super) fn requests(body: Body, bytes_max: usize) -> impl Stream<Item = Result<Bytes, Status>> + Send {
    let frames = FrameReader { body: body.into_data_stream(), buffer: BytesMut::new(), bytes_max };
    stream::try_unfold(frames, |mut frames| async move { Ok(frames.next().await?.map(|message| (message, frames))) })
}

/// Compresses a response, which starts with its prefix, if that is worthwhile.
pub(super) fn compress(frame: Vec<u8>) -> Vec<u8> {
    let compressed = || {
        let message = frame.get(PREFIX_BYTES..).filter(|message| COMPRESSED_BYTES.contains(&message.len()))?;
        let mut encoder = GzEncoder::new(vec![1; PREFIX_BYTES], Compression::fast());
        encoder.write_all(message).ok()?;
        let mut out = encoder.finish().ok().filter(|out| out.len() < frame.len())?;
        let len = u32::try_from(out.len() - PREFIX_BYTES).ok()?;
        out[1..PREFIX_BYTES].copy_from_slice(&len.to_be_bytes());
        out.shrink_to_fit();
        Some(out)
    };
    compressed().unwrap_or(frame)
}

struct FrameReader {
    body: BodyDataStream,
    buffer: BytesMut,
    bytes_max: usize,
}

impl FrameReader {
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        // A few bytes can decompress to a request that has no response, so nothing else makes the task yield.
        tokio::task::coop::consume_budget().await;
        let truncated = || Status::internal("grpc: the request ends within a message");
        if !self.fill(PREFIX_BYTES).await? {
            return if self.buffer.is_empty() { Ok(None) } else { Err(truncated()) };
        }
        let (flag, len) = (self.buffer.get_u8(), self.buffer.get_u32() as usize);
        check_size("message", len, self.bytes_max)?;
        if !self.fill(len).await? {
            return Err(truncated());
        }
        let message = self.buffer.split_to(len).freeze();
        match flag {
            0 => Ok(Some(message)),
            1 => decompress(&message, self.bytes_max).map(Some),
            _ => Err(Status::internal(format!("grpc: the compression flag of a message is {flag}, not 0 or 1"))),
        }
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

fn decompress(compressed: &[u8], bytes_max: usize) -> Result<Bytes, Status> {
    let invalid = |why: &str| Status::internal(format!("grpc: failed to decompress the received message: {why}"));
    let len = u32::from_le_bytes(*compressed.last_chunk().ok_or_else(|| invalid("it has no gzip trailer"))?) as usize;
    check_size("message after decompression", len, bytes_max)?;
    let (mut decoder, mut message) = (GzDecoder::new(compressed), Vec::with_capacity(len));
    // With room for one more byte, the decoder reaches the trailer and verifies the checksum.
    decoder.by_ref().take(len as u64 + 1).read_to_end(&mut message).map_err(|error| invalid(&error.to_string()))?;
    if message.len() != len || !decoder.into_inner().is_empty() {
        return Err(invalid("it is not one gzip member with the size that its trailer states"));
    }
    Ok(message.into())
}

/// The code and the text are those of gRPC-Go.
fn check_size(what: &str, len: usize, bytes_max: usize) -> Result<(), Status> {
    if len > bytes_max {
        return Err(Status::resource_exhausted(format!(
            "grpc: received {what} larger than max ({len} vs. {bytes_max})"
        )));
    }
    Ok(())
}
