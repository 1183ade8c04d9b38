//! Decodes large requests and encodes large responses on a blocking thread, within reserved memory.

use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::{Bytes, Reason};

use super::memory::{PoolPressure, Reserved};
use super::{Error, Result, Service};
use crate::tuning::{CODEC, REJECTION};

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
        if !CODEC.unreserved_bytes.is_exceeded_by(bytes) {
            return Ok(decode().into());
        }
        if bytes > self.decoding.bytes() {
            return Err(Error::RequestTooComplex { bytes, bytes_max: self.decoding.bytes() });
        }
        let memory = Box::pin(Runtime::timeout(REJECTION.decoding_timeout.get(), self.decoding.reserve(bytes))).await;
        REJECTION.decoding_timeout.record(memory.is_err());
        let memory = Some(memory.map_err(|_| Error::NotApplied(Reason::Overloaded))?);
        if !CODEC.inline_bytes.is_exceeded_by(bytes) {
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
            Some(memory) => !CODEC.inline_bytes.is_exceeded_by(memory.bytes()),
            None => !CODEC.unreserved_inline_bytes.is_exceeded_by(len(&value)),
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
