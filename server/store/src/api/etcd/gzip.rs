//! gRPC's gzip compression, which applies to single messages.
//!
//! A request is decompressed to exactly the size in its gzip trailer. The [HTTP layer](crate::http) has charged that
//! size to the connection by then. tonic's decompression gives no such guarantee.

use std::io::{Read, Write};
use std::ops::RangeInclusive;

use bytes::Bytes;
use flate2::Compression;
use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;
use tonic::Status;

use super::framing::{PREFIX_BYTES, check_size};

/// The responses that are compressed. A smaller one gains little, and a larger one would delay other calls.
const COMPRESSED_BYTES: RangeInclusive<usize> = (1 << 10)..=(2 << 20);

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

/// Decompresses a request of at most `bytes_max` bytes.
pub(super) fn decompress(compressed: &[u8], bytes_max: usize) -> Result<Bytes, Status> {
    let invalid = |why: &str| Status::internal(format!("grpc: failed to decompress the received message: {why}"));
    let len = u32::from_le_bytes(*compressed.last_chunk().ok_or_else(|| invalid("it has no gzip trailer"))?) as usize;
    check_size("message after decompression", len, bytes_max)?;
    let mut decoder = GzDecoder::new(compressed);
    let mut message = Vec::with_capacity(len);
    // With room for one more byte, the decoder reaches the trailer and verifies the checksum.
    decoder.by_ref().take(len as u64 + 1).read_to_end(&mut message).map_err(|error| invalid(&error.to_string()))?;
    if message.len() != len || !decoder.into_inner().is_empty() {
        return Err(invalid("it is not one gzip member with the size that its trailer states"));
    }
    Ok(message.into())
}
