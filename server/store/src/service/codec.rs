//! Decodes large requests and encodes large responses on a blocking thread, within reserved memory.

use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::{Bytes, Reason};

use super::memory::{PoolPressure, Reserved};
use super::{Error, Result, Service};

/// A decoded request up to this size needs no reservation: the charge for its stream covers it.
const UNRESERVED_BYTES: usize = 8 << 10;
/// A larger request is decoded on a thread, and a response with a larger reservation is encoded on one.
const INLINE_BYTES: usize = 1 << 20;
/// A short scan's result has no reservation. It is encoded inline: waiting for a thread, its memory would be uncounted.
const UNRESERVED_INLINE_BYTES: usize = 8 << 20;
/// How long a request waits for memory.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(5);

/// Estimates the memory that the objects and arrays of a JSON text take once parsed, excluding strings.
pub(crate) fn json_structure_bytes(text: &[u8]) -> usize {
    let count = |mark: u8| text.iter().filter(|byte| **byte == mark).count();
    768 * count(b'{') + 160 * count(b'[') + 96 * count(b',')
}

impl Service {
    /// Decodes a request whose decoded size is about `bytes`.
    pub(crate) async fn decode<T: Send + 'static>(
        &self,
        bytes: usize,
        decode: impl FnOnce() -> T + Send + 'static,
    ) -> Result<Reserved<T>> {
        if bytes <= UNRESERVED_BYTES {
            return Ok(decode().into());
        }
        if bytes > self.decoding.bytes() {
            return Err(Error::RequestTooComplex { bytes, bytes_max: self.decoding.bytes() });
        }
        let memory = Box::pin(Runtime::timeout(MEMORY_TIMEOUT, self.decoding.reserve(bytes))).await;
        let memory = Some(memory.map_err(|_| Error::NotApplied(Reason::Overloaded))?);
        if bytes <= INLINE_BYTES {
            return Ok(Reserved { value: decode(), memory });
        }
        let decoded = Runtime::spawn_blocking(move || Reserved { value: decode(), memory }).await;
        decoded.map_err(|error| Error::NotApplied(Reason::Failed(format!("the request could not be decoded: {error}"))))
    }
}

pub(crate) struct EncodedResponse {
    pub(crate) bytes: Bytes,
    /// `None` if no memory is reserved for the response.
    pub(super) pressure: Option<PoolPressure>,
}

impl EncodedResponse {
    /// Encodes a value of about `len` bytes. `encode` gets an empty buffer.
    pub(crate) async fn encode<T: Send + 'static>(
        Reserved { value, memory }: Reserved<T>,
        len: impl FnOnce(&T) -> usize,
        encode: impl FnOnce(&T, Vec<u8>) -> Vec<u8> + Send + 'static,
    ) -> Result<Self> {
        let is_inline = match &memory {
            Some(memory) => memory.bytes() <= INLINE_BYTES,
            None => len(&value) <= UNRESERVED_INLINE_BYTES,
        };
        let encode = move || match memory {
            None => Self { bytes: encode(&value, Vec::new()).into(), pressure: None },
            Some(mut memory) => {
                // A growing buffer would be in memory twice. Unwritten capacity uses no resident memory.
                let bytes = encode(&value, Vec::with_capacity(memory.bytes() / 5 * 3));
                drop(value);
                memory.shrink(bytes.len());
                let pressure = Some(memory.pressure());
                Self { bytes: Bytes::from_owner(Reserved { value: bytes, memory: Some(memory) }), pressure }
            }
        };
        if is_inline {
            return Ok(encode());
        }
        let encoded = Runtime::spawn_blocking(encode).await;
        encoded.map_err(|error| Error::Internal(format!("the response could not be encoded: {error}")))
    }
}

impl AsRef<[u8]> for Reserved<Vec<u8>> {
    fn as_ref(&self) -> &[u8] {
        &self.value
    }
}
