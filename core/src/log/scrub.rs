//! Verifies a live log in steps, as recovery would, so that corruption is found while the node can still repair it.
//!
//! The segments are verified from the newest to the oldest, because each base records where its predecessor ends. The
//! first finding ends the scrub: its repair discards all older segments, too.

use bytes::Bytes;

use super::format::{BLOCK_BYTES, BatchHeader, BatchKind, batch_body, decode_batch_header, decode_segment_header};
use super::record;
use super::recovery::{CorruptionKind, LogCorruption};
use super::writer::LogExtent;

/// A range of a segment to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubRead {
    /// The segment number.
    pub segment: u64,
    /// In bytes.
    pub offset: u64,
    /// In bytes.
    pub len: u64,
}

/// The position of a scrub. Pass the bytes of each [`next_read`](Self::next_read) to [`verify`](Self::verify).
#[derive(Clone, Copy, Debug)]
pub struct LogScrub {
    /// What remains to be verified, from `offset` of its last segment on.
    rest: LogExtent,
    offset: u64,
    /// The batch that ends at `offset`.
    previous: Option<BatchHeader>,
    /// Where the preceding segment ends, according to the base of this one.
    previous_end: u64,
    /// The length of the batch at `offset`, if the last read was too short for it.
    needed_bytes: u64,
}

impl LogScrub {
    /// A scrub of this part of a log.
    pub fn new(extent: LogExtent) -> Self {
        Self { rest: extent, offset: 0, previous: None, previous_end: 0, needed_bytes: 0 }
    }

    /// The next read: about `bytes_max` long, or one batch. `None` at the end.
    pub fn next_read(&self, bytes_max: u64) -> Option<ScrubRead> {
        let wanted = bytes_max.max(self.needed_bytes).max(1).next_multiple_of(BLOCK_BYTES);
        let len = wanted.min(self.rest.end.saturating_sub(self.offset));
        (len > 0).then_some(ScrubRead { segment: self.rest.last_segment, offset: self.offset, len })
    }

    /// Verifies the bytes that `read` has returned, and returns the position after them.
    ///
    /// # Errors
    /// Recovery would reject these bytes, or discard them as a torn tail although they were synced.
    pub fn verify(mut self, read: ScrubRead, bytes: &[u8]) -> Result<Self, LogCorruption> {
        assert_eq!((read.segment, read.offset), (self.rest.last_segment, self.offset), "this is the next read");
        if (bytes.len() as u64) < read.len {
            return Err(self.corruption(CorruptionKind::BadBatch));
        }
        if self.offset == 0 {
            if decode_segment_header(bytes) != Ok((self.rest.log, read.segment)) {
                return Err(self.corruption(CorruptionKind::BadHeader));
            }
            self.offset = BLOCK_BYTES;
        }
        self.needed_bytes = 0;
        while self.offset < read.offset + read.len && self.needed_bytes == 0 {
            let unverified = &bytes[(self.offset - read.offset) as usize..read.len as usize];
            self.verify_batch(unverified).ok_or_else(|| self.corruption(CorruptionKind::BadBatch))?;
        }
        if self.offset == self.rest.end && read.segment > self.rest.first_segment {
            return Ok(Self::new(LogExtent { last_segment: read.segment - 1, end: self.previous_end, ..self.rest }));
        }
        Ok(self)
    }

    /// Advances past the batch with which `bytes` begin, if they contain all of it. `None` if it is corrupt.
    fn verify_batch(&mut self, bytes: &[u8]) -> Option<()> {
        let header = decode_batch_header(self.rest.log.uuid, self.rest.last_segment, self.offset, bytes).ok()?;
        let is_chained = match self.previous {
            None => header.kind == BatchKind::Base,
            Some(previous) => header.prev_crc == previous.crc,
        };
        if !is_chained || header.end() > self.rest.end {
            return None;
        }
        let len = header.end() - header.offset;
        if len > bytes.len() as u64 {
            self.needed_bytes = len;
            return Some(());
        }
        let body = batch_body(&BatchHeader { offset: 0, ..header }, bytes)?;
        if self.previous.is_none() {
            self.previous_end = record::decode_base(&Bytes::copy_from_slice(body)).ok()?.previous_end;
        }
        self.previous = Some(header);
        self.offset = header.end();
        Some(())
    }

    fn corruption(&self, kind: CorruptionKind) -> LogCorruption {
        LogCorruption { segment: self.rest.last_segment, offset: self.offset, kind }
    }
}
