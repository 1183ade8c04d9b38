//! The peer handshake: two nodes exchange their node, process and cluster ids, and either may reject the other.

use bytes::{Buf, Bytes};
use prost::Message;

use super::rope::Rope;
use crate::process::Process;
use crate::proto::{DecodeError, LogIdProto};
use crate::types::{ClusterId, LogId, NodeId};

/// The protocol version of this binary.
pub const PROTOCOL_VERSION: u32 = 2;

/// The maximum size of a handshake frame. It limits the memory that an unknown peer can make a node use.
pub const HANDSHAKE_BYTES_MAX: usize = 4096;

/// The most bytes that a node's name may have in the handshake.
pub const NAME_BYTES_MAX: usize = 1024;

/// First bytes of the first frame in both directions.
const MAGIC: &[u8; 8] = b"quorate\0";

/// What a connection is for. Snapshots have a connection of their own, so that they never delay a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// Requests, and append streams.
    Control,
    /// Snapshots.
    Bulk,
}

/// The first frame of the side that dialled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The oldest protocol version that the sender supports.
    pub version_min: u32,
    /// The newest protocol version that the sender supports.
    pub version_max: u32,
    /// The sender's cluster, or [`ClusterId::NONE`].
    pub cluster_id: ClusterId,
    /// The sender's node id.
    pub node_id: NodeId,
    /// The sender's process.
    pub process: Process,
    /// The sender's name, for messages.
    pub name: String,
    /// The id of the dialled node; `None` if not known yet.
    pub expect: Option<NodeId>,
    /// What the connection is for.
    pub purpose: Purpose,
    /// The sender's newest reliable committed membership: see [`Admission::at`](crate::admission::Admission::at). If a
    /// peer knows a later membership without the sender, the sender was removed.
    pub membership: Option<LogId>,
}

/// The response that accepts the connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Welcome {
    /// The negotiated protocol version.
    pub version: u32,
    /// The cluster of the accepting side, or [`ClusterId::NONE`].
    pub cluster_id: ClusterId,
    /// The node id of the accepting side.
    pub node_id: NodeId,
    /// The process of the accepting side.
    pub process: Process,
    /// The name of the accepting side, for messages.
    pub name: String,
}

/// Why a node rejects a connection. The numbers are on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum RejectCode {
    /// A reason that this version does not know; see the text.
    Other = 0,
    /// No protocol version in common.
    Version = 1,
    /// The two nodes belong to different clusters.
    OtherCluster = 2,
    /// Another node than the expected one has the address. Or no node was expected, and both have the same id.
    NotThisNode = 3,
    /// The dialling node was removed from the cluster.
    Removed = 4,
    /// This boot epoch or a later one was seen in another process of the dialling node: its disk is an older copy.
    StaleEpoch = 5,
    /// One of the two belongs to no cluster yet.
    NoCluster = 6,
    /// Too many connections, or not ready yet: try again.
    Busy = 7,
    /// The node is shutting down.
    Stopping = 8,
    /// Another process runs with the identity of the dialling one: its data directory was copied.
    Copied = 9,
    /// The dialling node's disk lacks something that the node had promised: it is an older copy.
    RolledBack = 10,
    /// The node has dialled its own address.
    Itself = 11,
}

impl RejectCode {
    fn from_number(number: u32) -> Self {
        use RejectCode::*;
        [Version, OtherCluster, NotThisNode, Removed, StaleEpoch, NoCluster, Busy, Stopping, Copied, RolledBack, Itself]
            .into_iter()
            .find(|code| *code as u32 == number)
            .unwrap_or(Other)
    }
}

/// The rejection of a connection.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("rejected ({code:?}): {text}")]
pub struct HandshakeError {
    /// The machine-readable reason.
    pub code: RejectCode,
    /// The human-readable reason.
    pub text: String,
}

impl HandshakeError {
    /// Creates a rejection.
    pub fn new(code: RejectCode, text: impl Into<String>) -> Self {
        Self { code, text: text.into() }
    }

    /// Whether the rejected process must never take part with its current disk: see [`crate::copied_disk`].
    pub fn is_stale_disk(&self) -> bool {
        matches!(self.code, RejectCode::StaleEpoch | RejectCode::Copied | RejectCode::RolledBack)
    }
}

/// The fields of a [`Process`] except its boot epoch, which is a field of each message.
#[derive(Clone, PartialEq, Message)]
struct ProcessProto {
    #[prost(fixed64, tag = "1")]
    run: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(message, optional, tag = "3")]
    last: Option<LogIdProto>,
}

impl From<Process> for ProcessProto {
    fn from(process: Process) -> Self {
        Self { run: process.run, term: process.term, last: process.last.map(Into::into) }
    }
}

impl ProcessProto {
    fn into_process(self, boot_epoch: u64) -> Process {
        Process { boot_epoch, run: self.run, term: self.term, last: self.last.map(Into::into) }
    }
}

#[derive(Clone, PartialEq, Message)]
struct HelloProto {
    #[prost(uint32, tag = "1")]
    version_min: u32,
    #[prost(uint32, tag = "2")]
    version_max: u32,
    #[prost(uint64, tag = "3")]
    cluster_id: u64,
    #[prost(uint64, tag = "4")]
    node_id: u64,
    #[prost(uint64, tag = "5")]
    boot_epoch: u64,
    #[prost(string, tag = "6")]
    name: String,
    #[prost(uint64, optional, tag = "7")]
    expect: Option<u64>,
    #[prost(uint32, tag = "8")]
    purpose: u32,
    #[prost(message, optional, tag = "9")]
    membership: Option<LogIdProto>,
    #[prost(message, required, tag = "10")]
    process: ProcessProto,
}

#[derive(Clone, PartialEq, Message)]
struct WelcomeProto {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(uint64, tag = "2")]
    cluster_id: u64,
    #[prost(uint64, tag = "3")]
    node_id: u64,
    #[prost(uint64, tag = "4")]
    boot_epoch: u64,
    #[prost(string, tag = "5")]
    name: String,
    #[prost(message, required, tag = "6")]
    process: ProcessProto,
}

#[derive(Clone, PartialEq, Message)]
struct RejectProto {
    #[prost(uint32, tag = "1")]
    code: u32,
    #[prost(string, tag = "2")]
    text: String,
}

fn with_magic(message: &impl Message) -> Vec<Bytes> {
    let mut rope = Rope::default();
    rope.copy(MAGIC);
    rope.message(message);
    rope.finish()
}

pub(super) fn without_magic<M: Message + Default>(mut payload: Bytes) -> Result<M, DecodeError> {
    if !payload.starts_with(MAGIC) {
        return Err(DecodeError::Missing("the magic number"));
    }
    payload.advance(MAGIC.len());
    Ok(M::decode(payload)?)
}

/// The longest prefix of at most `bytes_max` bytes.
pub(super) fn truncated(text: &str, bytes_max: usize) -> String {
    text[..text.floor_char_boundary(bytes_max)].to_owned()
}

impl Hello {
    /// The payload of a [`FrameKind::Hello`](super::FrameKind::Hello) frame. A long name is truncated.
    pub fn encode(&self) -> Vec<Bytes> {
        with_magic(&HelloProto {
            version_min: self.version_min,
            version_max: self.version_max,
            cluster_id: self.cluster_id.0,
            node_id: self.node_id.0,
            boot_epoch: self.process.boot_epoch,
            name: truncated(&self.name, NAME_BYTES_MAX),
            expect: self.expect.map(|id| id.0),
            purpose: self.purpose as u32,
            membership: self.membership.map(Into::into),
            process: self.process.into(),
        })
    }

    /// Reads the payload.
    ///
    /// # Errors
    /// The payload is not a valid hello.
    pub fn decode(payload: Bytes) -> Result<Self, DecodeError> {
        let proto: HelloProto = without_magic(payload)?;
        let invalid = |why| DecodeError::Invalid { what: "hello", why };
        if proto.version_min > proto.version_max {
            return Err(invalid("the oldest version is newer than the newest"));
        }
        let purpose = match proto.purpose {
            0 => Purpose::Control,
            1 => Purpose::Bulk,
            _ => return Err(invalid("unknown purpose")),
        };
        Ok(Self {
            version_min: proto.version_min,
            version_max: proto.version_max,
            cluster_id: ClusterId(proto.cluster_id),
            node_id: NodeId(proto.node_id),
            process: proto.process.into_process(proto.boot_epoch),
            name: proto.name,
            expect: proto.expect.map(NodeId),
            purpose,
            membership: proto.membership.map(Into::into),
        })
    }

    /// Negotiates the protocol version with the sender of this hello.
    ///
    /// # Errors
    /// The two have no version in common.
    pub fn version(&self) -> Result<u32, HandshakeError> {
        let min = self.version_min;
        let max = self.version_max;
        if (min..=max).contains(&PROTOCOL_VERSION) {
            return Ok(PROTOCOL_VERSION);
        }
        let text =
            format!("the dialling node speaks protocol versions {min} to {max}, the other one {PROTOCOL_VERSION}");
        Err(HandshakeError::new(RejectCode::Version, text))
    }
}

impl Welcome {
    /// The payload of a [`FrameKind::Welcome`](super::FrameKind::Welcome) frame. A long name is truncated.
    pub fn encode(&self) -> Vec<Bytes> {
        with_magic(&WelcomeProto {
            version: self.version,
            cluster_id: self.cluster_id.0,
            node_id: self.node_id.0,
            boot_epoch: self.process.boot_epoch,
            name: truncated(&self.name, NAME_BYTES_MAX),
            process: self.process.into(),
        })
    }

    /// Reads the payload.
    ///
    /// # Errors
    /// The payload is not a welcome, or has an unsupported protocol version.
    pub fn decode(payload: Bytes) -> Result<Self, DecodeError> {
        let proto: WelcomeProto = without_magic(payload)?;
        if proto.version != PROTOCOL_VERSION {
            return Err(DecodeError::Invalid { what: "welcome", why: "unknown protocol version" });
        }
        Ok(Self {
            version: proto.version,
            cluster_id: ClusterId(proto.cluster_id),
            node_id: NodeId(proto.node_id),
            process: proto.process.into_process(proto.boot_epoch),
            name: proto.name,
        })
    }
}

impl HandshakeError {
    /// The payload of a [`FrameKind::Refused`](super::FrameKind::Refused) frame. A long text is truncated.
    pub fn encode(&self) -> Vec<Bytes> {
        with_magic(&RejectProto { code: self.code as u32, text: truncated(&self.text, NAME_BYTES_MAX) })
    }

    /// Reads the payload.
    ///
    /// # Errors
    /// The payload is not a rejection.
    pub fn decode(payload: Bytes) -> Result<Self, DecodeError> {
        let proto: RejectProto = without_magic(payload)?;
        Ok(Self { code: RejectCode::from_number(proto.code), text: proto.text })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::proto::tests::{bytes, log_id};

    fn process(boot_epoch: u64, last: Option<LogId>) -> Process {
        Process { boot_epoch, run: !boot_epoch, term: boot_epoch / 2, last }
    }

    fn join(parts: Vec<Bytes>) -> Bytes {
        parts.concat().into()
    }

    proptest! {
        #[test]
        fn round_trips(
            ids in any::<(u64, u64, u64, u32, u32)>(),
            name in ".{0,40}",
            expect in any::<Option<u64>>(),
            membership in proptest::option::of(log_id()),
        ) {
            let hello = Hello {
                version_min: ids.3.min(ids.4),
                version_max: ids.3.max(ids.4),
                cluster_id: ClusterId(ids.0),
                node_id: NodeId(ids.1),
                process: process(ids.2, membership),
                name: name.clone(),
                expect: expect.map(NodeId),
                purpose: if ids.0 % 2 == 0 { Purpose::Control } else { Purpose::Bulk },
                membership,
            };
            prop_assert_eq!(Hello::decode(join(hello.encode())), Ok(hello));
            let welcome = Welcome {
                version: PROTOCOL_VERSION,
                cluster_id: ClusterId(ids.0),
                node_id: NodeId(ids.1),
                process: process(ids.2, membership),
                name: name.clone(),
            };
            prop_assert_eq!(Welcome::decode(join(welcome.encode())), Ok(welcome));
            let error = HandshakeError::new(RejectCode::from_number(ids.3 % 11), name);
            prop_assert_eq!(HandshakeError::decode(join(error.encode())), Ok(error));
        }

        #[test]
        fn garbage_never_panics(bytes in bytes()) {
            prop_assert!(Hello::decode(bytes.clone()).is_err());
            let with_magic = Bytes::from([&MAGIC[..], &bytes].concat());
            let _ = Hello::decode(with_magic.clone());
            let _ = Welcome::decode(with_magic.clone());
            let _ = HandshakeError::decode(with_magic);
        }
    }

    #[test]
    fn a_long_text_is_truncated_to_fit_the_frame() {
        let error = HandshakeError::new(RejectCode::Busy, "ä".repeat(5000));
        let payload = join(error.encode());
        assert!(payload.len() < HANDSHAKE_BYTES_MAX - super::super::FRAME_HEADER_BYTES);
        assert!(HandshakeError::decode(payload).is_ok());
    }

    #[test]
    fn versions_must_overlap() {
        let mut hello = Hello {
            version_min: PROTOCOL_VERSION,
            version_max: PROTOCOL_VERSION + 3,
            cluster_id: ClusterId::NONE,
            node_id: NodeId(1),
            process: process(1, None),
            name: String::new(),
            expect: None,
            purpose: Purpose::Control,
            membership: None,
        };
        assert_eq!(hello.version(), Ok(PROTOCOL_VERSION));
        hello.version_min = PROTOCOL_VERSION + 1;
        assert_eq!(hello.version().unwrap_err().code, RejectCode::Version);
    }
}
