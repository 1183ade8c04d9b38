//! The files of a bootstrap: the record that the nodes agree on, and each node's Paxos promise.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt::Display;

use prost::Message;

use super::claim::{Claim, Doubt};
use super::force::ForcedProto;
use super::{Announcement, InitialCluster, hash};
use crate::format_version::newer_format;
use crate::types::{ClusterId, Member, Membership, NodeId};

const VERSION: u32 = 1;

/// The name of the file with a [`Promise`] in the data directory.
pub const PROMISE_FILE_NAME: &str = "promise";

/// A Paxos ballot. Ballots are unique, since a node id is never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct Ballot {
    /// Counts the attempts.
    #[prost(uint64, tag = "1")]
    pub round: u64,
    /// The proposer.
    #[prost(uint64, tag = "2")]
    pub node_id: u64,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct InitialMemberProto {
    #[prost(uint64, tag = "1")]
    pub(super) node_id: u64,
    #[prost(string, tag = "2")]
    pub(super) name: String,
    #[prost(string, repeated, tag = "3")]
    peer_addrs: Vec<String>,
    #[prost(bool, tag = "4")]
    pub(super) in_memory: bool,
    #[prost(uint32, tag = "5")]
    pub(super) machine_version: u32,
    #[prost(uint32, tag = "6")]
    feature_level: u32,
}

/// The token and the initial members of a cluster. A data directory with this file belongs to a bootstrapped cluster.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct BootstrapRecord {
    #[prost(uint32, tag = "1")]
    pub(super) version: u32,
    #[prost(string, tag = "2")]
    pub(super) token: String,
    #[prost(message, repeated, tag = "3")]
    pub(super) initial_members: Vec<InitialMemberProto>,
    /// Whether enough initial members are known to have accepted it.
    #[prost(bool, tag = "4")]
    pub bootstrapped: bool,
    #[prost(message, optional, tag = "5")]
    pub(super) forced: Option<ForcedProto>,
    /// A `ForceStage`.
    #[prost(uint32, tag = "6")]
    pub(super) step: u32,
    /// Set while the node cannot rule out that it replaces a lost member of another cluster.
    #[prost(message, optional, tag = "7")]
    pub doubt: Option<Doubt>,
    /// The member that has the cluster's [initial data](super::DataCopy); 0 if the cluster starts empty.
    #[prost(uint64, tag = "8")]
    pub(super) source: u64,
}

/// The durable Paxos state of a node during bootstrap: see [the module](super).
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Promise {
    #[prost(uint32, tag = "1")]
    pub(super) version: u32,
    /// The node that made the promise.
    #[prost(uint64, tag = "2")]
    pub node_id: u64,
    /// [`InitialCluster::hash`] of the list.
    #[prost(uint64, tag = "3")]
    pub(super) list: u64,
    /// The node accepts nothing under a lesser ballot.
    #[prost(message, optional, tag = "4")]
    pub(super) promised: Option<Ballot>,
    /// The ballot under which the node has accepted `record`.
    #[prost(message, optional, tag = "5")]
    pub(super) accepted: Option<Ballot>,
    #[prost(message, optional, tag = "6")]
    pub(super) record: Option<BootstrapRecord>,
    /// The cluster to join instead of bootstrapping one.
    #[prost(message, optional, tag = "7")]
    pub claim: Option<Claim>,
}

/// Why the file of a bootstrap record, or of an [admission](crate::admission), cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what}")]
pub struct RecordFileError {
    what: String,
    is_newer: bool,
}

impl RecordFileError {
    fn corrupt(why: impl Display) -> Self {
        Self { what: format!("the record is corrupt: {why}"), is_newer: false }
    }

    /// Whether the file is intact, but was written by a newer version.
    pub fn is_newer(&self) -> bool {
        self.is_newer
    }
}

impl BootstrapRecord {
    /// A new record of the nodes that promised, from their current announcements.
    pub(super) fn new<'a>(list: &InitialCluster, nodes: impl Iterator<Item = &'a Announcement> + Clone) -> Self {
        // Older versions compute the cluster id without this field, so it is set only if all nodes support it.
        let feature_level = nodes.clone().map(|announcement| announcement.feature_level).min().unwrap_or(0);
        let initial_members = nodes.map(|announcement| InitialMemberProto {
            node_id: announcement.node_id,
            name: announcement.name.clone(),
            peer_addrs: list.members.get(&announcement.name).cloned().unwrap_or_default(),
            in_memory: announcement.in_memory,
            machine_version: announcement.machine_version,
            feature_level,
        });
        let initial_members = initial_members.collect();
        Self { version: VERSION, token: list.token.clone(), initial_members, ..Self::default() }
    }

    /// The record of a cluster of one node, for a state that is restored from a backup.
    pub fn single_node(token: &str, name: &str, node_id: NodeId, peer_addrs: &[String]) -> Self {
        let name = name.to_owned();
        let peer_addrs = peer_addrs.to_vec();
        let initial_members = vec![InitialMemberProto { node_id: node_id.0, name, peer_addrs, ..Default::default() }];
        Self { version: VERSION, token: token.to_owned(), initial_members, bootstrapped: true, ..Self::default() }
    }

    /// Sets the [state machine version](crate::StateMachine::version) and the [feature level](crate::FEATURE_LEVEL) of
    /// all initial members.
    #[must_use]
    pub fn with_versions(mut self, machine_version: u32, feature_level: u32) -> Self {
        for member in &mut self.initial_members {
            member.machine_version = machine_version;
            member.feature_level = feature_level;
        }
        self
    }

    /// The member that installs the cluster's [initial data](super::DataCopy); `None` if the cluster starts empty.
    pub fn source(&self) -> Option<NodeId> {
        (self.source != 0).then_some(NodeId(self.source))
    }

    /// The token that the cluster was bootstrapped with.
    pub fn token(&self) -> &str {
        &self.token
    }

    /// The id of the cluster that this record bootstraps.
    pub fn cluster_id(&self) -> ClusterId {
        let bytes = Self { bootstrapped: false, step: 0, doubt: None, ..self.clone() }.encode_to_vec();
        ClusterId(hash(&bytes).max(1))
    }

    /// The first membership: every initial member votes.
    pub fn membership(&self) -> Membership {
        let members = self.initial_members.iter().map(|f| {
            let name = f.name.clone();
            let peer_addrs = f.peer_addrs.clone();
            let InitialMemberProto { in_memory, machine_version, feature_level, .. } = *f;
            let member = Member { name, peer_addrs, in_memory, machine_version, feature_level, ..Member::default() };
            (NodeId(f.node_id), member)
        });
        let members: BTreeMap<_, _> = members.collect();
        Membership { configs: vec![members.keys().copied().collect()], members }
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

impl Promise {
    /// The empty promise of a node, for a list.
    pub(super) fn new(node_id: u64, list: u64) -> Self {
        Self { version: VERSION, node_id, list, ..Self::default() }
    }

    /// The accepted record, if any.
    pub fn record(&self) -> Option<&BootstrapRecord> {
        self.record.as_ref()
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

/// A record's file: a CRC, then protobuf.
pub(crate) fn encode_file(record: &impl Message) -> Vec<u8> {
    let content = record.encode_to_vec();
    let mut out = crc32c::crc32c(&content).to_le_bytes().to_vec();
    out.extend_from_slice(&content);
    out
}

/// The first field of every record.
#[derive(Message)]
struct FormatVersion {
    #[prost(uint32, tag = "1")]
    version: u32,
}

/// The inverse of [`encode_file`], for a record whose format is at version `ours`.
pub(crate) fn decode_file<M: Message + Default>(bytes: &[u8], ours: u32) -> Result<M, RecordFileError> {
    let (crc, content) = bytes.split_first_chunk::<4>().ok_or_else(|| RecordFileError::corrupt("too short"))?;
    if u32::from_le_bytes(*crc) != crc32c::crc32c(content) {
        return Err(RecordFileError::corrupt("checksum mismatch"));
    }
    let FormatVersion { version } = FormatVersion::decode(content).map_err(RecordFileError::corrupt)?;
    match version.cmp(&ours) {
        Ordering::Equal => M::decode(content).map_err(RecordFileError::corrupt),
        Ordering::Greater => Err(RecordFileError { what: newer_format(version, ours), is_newer: true }),
        Ordering::Less => Err(RecordFileError::corrupt(format_args!("invalid format version {version}"))),
    }
}
