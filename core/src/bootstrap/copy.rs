//! Bootstrap from existing data: every listed node has a copy of it, such as a restored backup.

use bytes::Bytes;
use prost::Message;

use super::InitialCluster;
use super::record::{RecordFileError, decode_file, encode_file};

/// The name of the file with a [`RestoredCopy`] in the data directory.
pub const RESTORED_FILE_NAME: &str = "restored";

const VERSION: u32 = 1;

/// Describes one node's copy of the data that a cluster starts with.
///
/// The copy's id is part of the list's hash, so nodes with other data or with none belong to another cluster. All
/// listed nodes must promise and accept. The record names the *source*: the node whose copy is most up to date. Only
/// the source installs its copy, as the state before the first entry. The other members start without a log and without
/// a membership, so they cannot campaign; they vote for the source, and get its state as a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct DataCopy {
    /// Equal for all copies of the same data.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// With `index`, tells which copy is most up to date: the greatest.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// See `term`.
    #[prost(uint64, tag = "3")]
    pub index: u64,
}

/// The field that a node with a copy appends to its [`Announcement`](super::Announcement) message.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct CopyAnnouncement {
    /// The node's copy.
    #[prost(message, optional, tag = "31")]
    pub copy: Option<DataCopy>,
}

/// The field that a node appends to its [`Announcement`](super::Announcement) message if copies can differ although
/// they have the same id. No node makes a promise before it has compared its copy with all digests.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Message)]
pub struct CopyDigestAnnouncement {
    /// Describes the content of the node's copy. Only the owner of the data can read it.
    #[prost(bytes = "bytes", tag = "32")]
    pub digest: Bytes,
}

/// The record of a backup that was restored on every listed node. It fixes the list: a node that started with a
/// shorter one would form a second cluster with the same data.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RestoredCopy {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(fixed64, tag = "2")]
    id: u64,
    #[prost(string, tag = "3")]
    token: String,
    #[prost(message, repeated, tag = "4")]
    members: Vec<ListedProto>,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct ListedProto {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, repeated, tag = "2")]
    peer_addrs: Vec<String>,
}

impl RestoredCopy {
    /// `id` identifies the backup.
    pub fn new(id: u64, list: &InitialCluster) -> Self {
        let members = list.members.clone().into_iter().map(|(name, peer_addrs)| ListedProto { name, peer_addrs });
        Self { version: VERSION, id, token: list.token.clone(), members: members.collect() }
    }

    /// All copies of a backup are equally up to date.
    pub fn copy(&self) -> DataCopy {
        DataCopy { id: self.id, ..DataCopy::default() }
    }

    /// The nodes that have the backup.
    pub fn list(&self) -> InitialCluster {
        let members = self.members.iter().map(|listed| (listed.name.clone(), listed.peer_addrs.clone()));
        InitialCluster { token: self.token.clone(), members: members.collect() }
    }

    /// The file's content: a CRC, then protobuf.
    pub fn to_file(&self) -> Vec<u8> {
        encode_file(self)
    }

    /// Reads the file's content.
    ///
    /// # Errors
    /// The file is corrupt, or was written by a newer version.
    pub fn from_file(bytes: &[u8]) -> Result<Self, RecordFileError> {
        decode_file(bytes, VERSION)
    }
}
