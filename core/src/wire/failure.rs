//! Why a request failed, and whether it may have been applied. The same types serve local and forwarded requests.

use bytes::Bytes;
use prost::Message;

use crate::proto::DecodeError;
use crate::store_index::Extent;
use crate::types::ClusterId;

/// A write that is not known to be applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// The write was not applied and never will be: a retry is safe.
    #[error("not applied: {0}")]
    NotApplied(Reason),
    /// The write may have been applied, or may still be: a retry can apply it twice.
    #[error("outcome unknown: {0}")]
    Unknown(Reason),
}

impl WriteError {
    /// The cause of the failure.
    pub fn reason(&self) -> &Reason {
        match self {
            Self::NotApplied(reason) | Self::Unknown(reason) => reason,
        }
    }
}

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Reason {
    /// No leader is known: an election is in progress, or there is no quorum.
    #[error("no leader is known")]
    NoLeader,
    /// The leader changed while the request was in flight.
    #[error("the leader changed")]
    LeaderChanged,
    /// The deadline passed.
    #[error("the deadline passed")]
    Timeout,
    /// A bounded queue is full, or the disk or the state machine does not keep up.
    #[error("the node is overloaded")]
    Overloaded,
    /// The disk of the leader is full, or those of so many voters that no quorum remains. The text has their names and
    /// ids. Reads continue, and writes resume when there is space.
    #[error(
        "the disk is full{at}{0}: free some space, or set a smaller reserve on a small volume; writes are then \
         taken again",
        at = if .0.is_empty() { "" } else { " at " }
    )]
    DiskFull(String),
    /// The command is too large.
    #[error("{bytes} bytes are more than the limit of {bytes_max}")]
    TooLarge {
        /// The command's size.
        bytes: u64,
        /// The limit.
        bytes_max: u64,
    },
    /// The node is stopping or has stopped.
    #[error("the node is stopping")]
    Stopping,
    /// The node was removed from its cluster: use another node.
    #[error("this node was removed from cluster {0}: ask another one")]
    Removed(ClusterId),
    /// The cluster rejects the node, so the node stops: use another node.
    #[error("the cluster does not let this node take part: {0}")]
    NotAdmitted(String),
    /// The node cannot serve this request yet.
    #[error("not ready: {0}")]
    NotReady(String),
    /// The leader, or a quorum, cannot be reached.
    #[error("unreachable: {0}")]
    Unreachable(String),
    /// This node's storage failed; the node stops.
    #[error("storage failed: {0}")]
    Storage(String),
    /// The node has stopped after a failure other than of its storage.
    #[error("{0}")]
    Failed(String),
    /// The request is invalid.
    #[error("invalid request: {0}")]
    Invalid(String),
    /// A stored value has failed its checksum. The node keeps running, and a retry succeeds once a peer has supplied a
    /// good copy.
    #[error(transparent)]
    Corrupt(Box<CorruptValue>),
}

/// A stored value that has failed its checksum.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name} is corrupt on this node, and no other member has supplied a good copy yet")]
#[non_exhaustive]
pub struct CorruptValue {
    /// Which value it is: see [`Layout::describe`](crate::Layout::describe).
    pub name: String,
    /// Where this node has stored it.
    #[doc(hidden)]
    pub extent: Extent,
    /// The error of the read, which names the file.
    pub cause: String,
}

impl CorruptValue {
    #[doc(hidden)]
    pub fn new(name: String, extent: Extent, cause: String) -> Self {
        Self { name, extent, cause }
    }
}

impl Reason {
    /// Translates a peer's reason for the client: a failed peer is reported as unreachable.
    #[must_use]
    pub fn of_peer(self) -> Self {
        match self {
            Self::Failed(text) => Self::Unreachable(text),
            other => other,
        }
    }
}

#[derive(Clone, PartialEq, Message)]
struct FailureProto {
    #[prost(bool, tag = "1")]
    not_applied: bool,
    #[prost(uint32, tag = "2")]
    code: u32,
    #[prost(string, tag = "3")]
    text: String,
    #[prost(uint64, tag = "4")]
    bytes: u64,
    #[prost(uint64, tag = "5")]
    bytes_max: u64,
}

impl WriteError {
    pub(super) fn encode(&self) -> Vec<Bytes> {
        let not_applied = matches!(self, Self::NotApplied(_));
        let mut proto = FailureProto { not_applied, ..Default::default() };
        let (code, text) = match self.reason() {
            Reason::NoLeader => (1, ""),
            Reason::LeaderChanged => (2, ""),
            Reason::Timeout => (3, ""),
            Reason::Overloaded => (4, ""),
            Reason::TooLarge { bytes, bytes_max } => {
                proto.bytes = *bytes;
                proto.bytes_max = *bytes_max;
                (5, "")
            }
            // To a client whose request was forwarded, each of these means that the peer is stopping.
            Reason::Stopping | Reason::Removed(_) | Reason::NotAdmitted(_) => (6, ""),
            Reason::NotReady(text) => (7, text.as_str()),
            Reason::Unreachable(text) => (8, text.as_str()),
            Reason::Storage(text) => (9, text.as_str()),
            Reason::Invalid(text) => (10, text.as_str()),
            Reason::Failed(text) => (11, text.as_str()),
            Reason::DiskFull(whose) => (12, whose.as_str()),
            // Only reads fail this way, and they are not forwarded.
            Reason::Corrupt(value) => (9, value.name.as_str()),
        };
        proto.code = code;
        proto.text = text.to_owned();
        vec![proto.encode_to_vec().into()]
    }

    pub(super) fn decode(payload: Bytes) -> Result<Self, DecodeError> {
        let FailureProto { not_applied, code, text, bytes, bytes_max } = FailureProto::decode(payload)?;
        let reason = match code {
            1 => Reason::NoLeader,
            2 => Reason::LeaderChanged,
            3 => Reason::Timeout,
            4 => Reason::Overloaded,
            5 => Reason::TooLarge { bytes, bytes_max },
            6 => Reason::Stopping,
            7 => Reason::NotReady(text),
            8 => Reason::Unreachable(text),
            9 => Reason::Storage(text),
            10 => Reason::Invalid(text),
            12 => Reason::DiskFull(text),
            _ => Reason::Failed(text),
        };
        Ok(if not_applied { Self::NotApplied(reason) } else { Self::Unknown(reason) })
    }
}
