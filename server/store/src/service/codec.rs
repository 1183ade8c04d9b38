//! Decodes large requests and encodes large responses on a blocking thread, within reserved memory.

use std::ops::RangeInclusive;

use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::{Bytes, Reason};

use super::memory::{MemoryKind, Reservation, Reserved, Shortage};
use super::{Error, RequestPhase, Result, Service};
use crate::tuning::CODEC;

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
        let pool = self.memory().pool();
        let bytes_max = pool.size().reservation_max();
        if bytes > bytes_max {
            pool.record(MemoryKind::Decoding, Shortage::TooLarge);
            return Err(Error::RequestTooComplex { bytes, bytes_max });
        }
        let memory = if bytes == 0 { None } else { Some(self.reserve(MemoryKind::Decoding, bytes..=bytes).await?) };
        if !CODEC.inline_bytes.is_exceeded_by(bytes) {
            return Ok(Reserved { value: decode(), memory });
        }
        let decoded = Runtime::spawn_blocking(move || Reserved { value: decode(), memory }).await;
        decoded.map_err(|error| Error::NotApplied(Reason::Failed(format!("the request could not be decoded: {error}"))))
    }

    /// Encodes a response of about `len` bytes. `encode` gets an empty buffer. The result holds its memory reservation.
    pub(crate) async fn encode<T: Send + 'static>(
        &self,
        Reserved { value, memory }: Reserved<T>,
        len: impl FnOnce(&T) -> usize,
        encode: impl FnOnce(&T, Vec<u8>) -> Vec<u8> + Send + 'static,
    ) -> Result<Bytes> {
        let len = len(&value);
        let mut memory = memory.unwrap_or_else(|| self.memory().empty(MemoryKind::Responses));
        // A growing buffer would be in memory twice. Unwritten capacity uses no resident memory.
        let capacity = memory.bytes() / 5 * 3;
        let encode = move || {
            let mut bytes = encode(&value, Vec::with_capacity(capacity));
            drop(value);
            memory.shrink(bytes.len());
            memory.force(bytes.len());
            if memory.bytes() == 0 {
                return bytes.into();
            }
            bytes.shrink_to_fit();
            Bytes::from_owner(Reserved { value: bytes, memory: Some(memory) })
        };
        if !CODEC.inline_bytes.is_exceeded_by(len) {
            return Ok(encode());
        }
        let encoded = Runtime::spawn_blocking(encode).await;
        encoded.map_err(|error| Error::Internal(format!("the response could not be encoded: {error}")))
    }

    /// Waits for memory: see [`MemoryAccount::reserve_within`](super::memory::MemoryAccount::reserve_within).
    pub(super) async fn reserve(&self, kind: MemoryKind, bytes: RangeInclusive<usize>) -> Result<Reservation> {
        if let Some(memory) = self.memory().try_reserve(kind, *bytes.end()) {
            return Ok(memory);
        }
        let _timer = self.timer(RequestPhase::Memory);
        Ok(Box::pin(self.memory().reserve_within(kind, bytes)).await?)
    }
}

impl<T: AsRef<[u8]>> AsRef<[u8]> for Reserved<T> {
    fn as_ref(&self) -> &[u8] {
        self.value.as_ref()
    }
}
