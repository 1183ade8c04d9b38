//! The point at which an interrupted snapshot transfer resumes.

use bytes::Bytes;

use super::{SnapshotError, TRAILER_BYTES, Trailer};

/// How much of a snapshot a receiver has. The sender resumes with the next pair and chunk number, without rereading
/// what it has sent. Both sides must use the state at the same log entry.
///
/// ```text
/// trailer (40 bytes): the totals of the chunks so far | key of the last complete pair
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResumePoint {
    /// The totals of the chunks that the receiver has.
    pub tally: Trailer,
    /// The key of the receiver's last complete pair.
    pub after: Bytes,
}

impl ResumePoint {
    /// The encoded point, in parts to be sent in order.
    pub fn encode(&self) -> Vec<Bytes> {
        vec![self.tally.encode(), self.after.clone()]
    }

    /// Reads what [`ResumePoint::encode`] wrote.
    ///
    /// # Errors
    /// The bytes are corrupt or have an unknown version.
    pub fn decode(mut bytes: Bytes) -> Result<Self, SnapshotError> {
        let tally = bytes.split_to(bytes.len().min(TRAILER_BYTES));
        Ok(Self { tally: Trailer::decode(&tally)?, after: bytes })
    }
}
