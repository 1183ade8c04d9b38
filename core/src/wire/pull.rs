//! Snapshot pull: a node that has lost its state requests a snapshot from a peer, outside of consensus.
//!
//! The puller opens a stream with [`PullRequest::Begin`]. Each request fetches one part: the manifest, the chunks, then
//! the trailer, as [`crate::snapshot`] encodes them. A failure also ends the stream. If the puller reports a partial
//! snapshot and the peer's manifest is the same, the chunks resume after that prefix.

use bytes::Bytes;
use prost::Message;

use super::failure::WriteError;
use super::message::{decode_resume_point, unknown_kind};
use crate::proto::DecodeError;
use crate::snapshot::ResumePoint;
use crate::types::LogId;

/// A request of the pulling node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PullRequest {
    /// Opens the stream, and requests its first part.
    Begin {
        /// The snapshot must cover this entry.
        at_least: LogId,
        /// The puller's partial snapshot from an earlier attempt.
        begun: Option<PullProgress>,
    },
    /// Requests the next part.
    Next,
}

/// A partially received snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PullProgress {
    /// The snapshot's encoded manifest.
    pub manifest: Bytes,
    /// The end of the received prefix.
    pub point: ResumePoint,
}

#[derive(Clone, PartialEq, Message)]
struct BeginProto {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(bytes = "bytes", tag = "3")]
    manifest: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    point: Bytes,
}

/// A response of the serving node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PulledPart {
    /// The first part: the encoded manifest.
    Begin(Bytes),
    /// The next encoded chunk.
    Chunk(Bytes),
    /// The last part: the encoded trailer.
    End(Bytes),
    /// The last part: the peer has no sufficiently new snapshot, or cannot read it.
    Failed(WriteError),
}

impl PulledPart {
    /// Whether no other part follows.
    pub fn is_last(&self) -> bool {
        matches!(self, Self::End(_) | Self::Failed(_))
    }
}

// Distinct from the codes of other streams, so that an older peer cannot confuse them.
const BEGIN: u8 = 48;
const NEXT: u8 = 49;
const MANIFEST: u8 = 50;
const CHUNK: u8 = 51;
const END: u8 = 52;
const FAILED: u8 = 53;

impl PullRequest {
    /// Whether a stream whose first item has this `what` pulls a snapshot.
    pub fn opens(what: u8) -> bool {
        what == BEGIN
    }

    /// The message type (`what`) and the frame payload.
    pub fn encode(&self) -> (u8, Vec<Bytes>) {
        match self {
            Self::Begin { at_least, begun } => {
                let (manifest, point) = match begun {
                    None => (Bytes::new(), Bytes::new()),
                    Some(PullProgress { manifest, point }) => (manifest.clone(), point.encode().concat().into()),
                };
                let proto = BeginProto { term: at_least.term, index: at_least.index, manifest, point };
                (BEGIN, vec![proto.encode_to_vec().into()])
            }
            Self::Next => (NEXT, vec![]),
        }
    }

    /// Reads a request.
    ///
    /// # Errors
    /// The payload is malformed.
    pub fn decode(what: u8, payload: Bytes) -> Result<Self, DecodeError> {
        match what {
            BEGIN => {
                let BeginProto { term, index, manifest, point } = BeginProto::decode(payload)?;
                let begun = if manifest.is_empty() {
                    None
                } else {
                    Some(PullProgress { manifest, point: decode_resume_point(point)? })
                };
                Ok(Self::Begin { at_least: LogId::new(term, index), begun })
            }
            NEXT => Ok(Self::Next),
            _ => Err(unknown_kind("part of a pulled snapshot")),
        }
    }
}

impl PulledPart {
    /// The message type (`what`) and the frame payload.
    pub fn encode(&self) -> (u8, Vec<Bytes>) {
        match self {
            Self::Begin(bytes) => (MANIFEST, vec![bytes.clone()]),
            Self::Chunk(bytes) => (CHUNK, vec![bytes.clone()]),
            Self::End(bytes) => (END, vec![bytes.clone()]),
            Self::Failed(failure) => (FAILED, failure.encode()),
        }
    }

    /// Reads a part.
    ///
    /// # Errors
    /// The payload is malformed.
    pub fn decode(what: u8, payload: Bytes) -> Result<Self, DecodeError> {
        match what {
            MANIFEST => Ok(Self::Begin(payload)),
            CHUNK => Ok(Self::Chunk(payload)),
            END => Ok(Self::End(payload)),
            FAILED => Ok(Self::Failed(WriteError::decode(payload)?)),
            _ => Err(unknown_kind("part of a pulled snapshot")),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::failure::Reason;
    use super::*;
    use crate::proto::tests::bytes;
    use crate::snapshot::Trailer;

    #[test]
    fn round_trips() {
        let at_least = LogId::new(3, 70);
        let started = Some(PullProgress {
            manifest: Bytes::from_static(b"manifest"),
            point: ResumePoint { tally: Trailer::default(), after: Bytes::new() },
        });
        for request in [
            PullRequest::Begin { at_least, begun: None },
            PullRequest::Begin { at_least, begun: started },
            PullRequest::Next,
        ] {
            let (what, payload) = request.encode();
            assert_eq!(PullRequest::opens(what), request != PullRequest::Next);
            assert_eq!(PullRequest::decode(what, payload.concat().into()), Ok(request));
        }
        let bytes = Bytes::from_static(b"bytes");
        let failure = WriteError::NotApplied(Reason::NotReady("no".to_owned()));
        for part in [
            PulledPart::Begin(bytes.clone()),
            PulledPart::Chunk(bytes.clone()),
            PulledPart::End(bytes),
            PulledPart::Failed(failure),
        ] {
            let (what, payload) = part.encode();
            assert_eq!(PulledPart::decode(what, payload.concat().into()), Ok(part));
        }
    }

    proptest! {
        #[test]
        fn garbage_never_panics(what in any::<u8>(), bytes in bytes()) {
            let _ = PullRequest::decode(what, bytes.clone());
            let _ = PulledPart::decode(what, bytes);
        }
    }
}
