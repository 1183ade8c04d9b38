//! Static cluster bootstrap: all nodes get the same list and start in any order. No node is special.
//!
//! Node ids are random, so the nodes must discover each other to form the first membership. It need not contain the
//! whole list: once a quorum has bootstrapped, the other nodes cannot form a second cluster, and request admission.
//!
//! # Protocol
//!
//! Bootstrap is single-decree Paxos (Lamport, *Paxos Made Simple*, 2001) among the listed nodes. They decide on a
//! [`BootstrapRecord`]: the initial members with their ids. Nodes only poll each other. Each publishes an
//! [`Announcement`] with its durable [`Promise`], reads all other announcements repeatedly, and updates its own.
//!
//! ```text
//! the proposer (the first reachable node by name) promises its own ballot, greater than any seen
//!     the others ────► promise it, if it is greater than their last promise
//! the proposer sees a quorum of promises ────► accepts a record under its ballot: the one that the quorum has
//!     accepted under the greatest ballot or, if there is none, a new one of exactly these nodes
//!     the others ────► accept it, unless they have promised a greater ballot
//! any node sees that enough initial members have accepted a record under one ballot ────► bootstrapped
//! ```
//!
//! A promise is durable before it is announced. A ballot contains its proposer's id, and the proposer accepts one
//! record under it, so each ballot has one record. A node waits for the whole list for a *grace period*, which restarts
//! when a new node appears. After that, a quorum is enough.
//!
//! A peer that belongs to a cluster takes precedence. If that cluster's record contains the node, the node enters the
//! cluster; otherwise it requests admission. So a node that lost its disk does not bootstrap a second cluster.
//!
//! # Safety
//!
//! Of `n` listed nodes `q` must promise, the least majority with `2q − n > (q − 1) / 2`: 2 of 3, 3 of 4, 4 of 5, 5
//! of 7. A record of `m ≥ q` initial members is bootstrapped once `a` of them have accepted it under one ballot. `a` is
//! the least majority of `m` with `a + q − n > (m − 1) / 2`: 2 of 2, 3 of 3, 3 of 3 or 4, 3 of 4, 4 of 5, 5 of 5.
//!
//! Let `R` be bootstrapped under ballot `B`, and let at most `(m − 1) / 2` of its initial members ever lose their disk
//! (their names then return with new ids and no promise). Then every record accepted under a later ballot is `R`, by
//! induction over ballots. The proposer of `B' > B` saw `q` promises. At least `a + q − n` of them carry names of
//! initial members that accepted `R` under `B`. That is more than have lost their disk, so one of them still has it.
//! That node accepted `R` before it promised `B'`, since it accepts no ballot below its promise. So it announced a
//! record accepted under a ballot in `B..B'`. The record under the greatest such ballot is `R`: `B` has no other
//! record, and by induction neither has a later ballot. So the proposer of `B'` had to choose `R`. Wiping a node later
//! does not invalidate its earlier promises, acceptances or announcements.
//!
//! So the protocol tolerates crashes, restarts and pauses at any point, and disk loss at a minority of the initial
//! members. Two disjoint groups cannot both bootstrap, since `q` is a majority. The list is a map by name, so its order
//! does not matter. Announcements with another list or token belong to another cluster and are rejected.
//!
//! **Limitation.** Two of three nodes may bootstrap a cluster. Suppose that the third has never started, one of the two
//! loses its disk, and the other is unreachable. The wiped node and the third then bootstrap an empty cluster: they
//! cannot distinguish this from a first start, and one disk of two is not a minority. This cannot happen once the third
//! node has joined, or if it was an initial member.
//!
//! # Liveness
//!
//! Suppose that `q` listed nodes are up and connected, and that no peer belongs to a cluster. The ballot of the first
//! by name becomes the greatest, and all promise it. An adopted record is bootstrapped when enough of its initial
//! members are up. A new record contains only nodes that have just promised.
//!
//! An in-memory node forgets its promises on restart. If one is present, all listed nodes must promise and accept. So
//! must they if the cluster starts with existing data: see [`DataCopy`].

mod claim;
mod copy;
mod decide;
mod force;
mod record;

use std::collections::BTreeMap;

use prost::Message;

use crate::process::Promises;
use crate::types::{ClusterId, LogId};

pub use claim::{Claim, Doubt};
#[doc(hidden)]
pub use copy::CopyDigestAnnouncement;
pub use copy::{CopyAnnouncement, DataCopy, RESTORED_FILE_NAME, RestoredCopy};
pub use decide::{Bootstrap, Decision};
pub use force::{Forcing, forcing};
pub use record::{Ballot, BootstrapRecord, PROMISE_FILE_NAME, Promise, RecordFileError};
pub(crate) use record::{decode_file, encode_file};

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::bootstrap::*;

/// The file's name in the data directory.
pub const FILE_NAME: &str = "bootstrap";
/// The file's name in the first release (f27805c).
pub const FORMER_FILE_NAME: &str = "founding";

/// The cluster token if none is configured.
pub const DEFAULT_TOKEN: &str = "quorate";

/// For messages: the settings with which a node bootstraps alone, even if another cluster expects a member there.
#[doc(hidden)]
pub const NEW_CLUSTER_SETTINGS: &str =
    "an initial cluster that names only this node, and without the setting that replaces a lost member";

/// The values of `--initial-cluster` and `--initial-cluster-token`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialCluster {
    /// Distinguishes clusters that have the same list.
    pub token: String,
    /// The peer addresses (`host:port`) of each node, by name.
    pub members: BTreeMap<String, Vec<String>>,
}

/// The state that a node publishes to its peers, during bootstrap and in pings.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Announcement {
    /// [`InitialCluster::hash`] of the node's list.
    #[prost(uint64, tag = "1")]
    pub list: u64,
    /// The node's name on the list.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The node's id.
    #[prost(uint64, tag = "3")]
    pub node_id: u64,
    /// The addresses for peers.
    #[prost(string, repeated, tag = "4")]
    pub peer_addrs: Vec<String>,
    /// The addresses for clients.
    #[prost(string, repeated, tag = "5")]
    pub api_addrs: Vec<String>,
    /// The greatest promised ballot.
    #[prost(message, optional, tag = "12")]
    pub promised: Option<Ballot>,
    /// The ballot under which the node has accepted a record.
    #[prost(message, optional, tag = "6")]
    pub accepted: Option<Ballot>,
    /// The node's cluster; 0 if none.
    #[prost(uint64, tag = "7")]
    pub cluster: u64,
    /// The record that bootstrapped that cluster, if known. Before bootstrap, the accepted record.
    #[prost(message, optional, tag = "8")]
    pub record: Option<BootstrapRecord>,
    /// Whether the node's disk is full, so that it accepts no commands.
    #[prost(bool, tag = "9")]
    pub disk_full: bool,
    /// Whether the node keeps everything in memory. This never changes for one id.
    #[prost(bool, tag = "10")]
    pub in_memory: bool,
    /// Whether the node waits for admission to a cluster instead of taking part in a bootstrap.
    #[prost(bool, tag = "11")]
    pub waits: bool,
    /// For a member: the term of its last durable vote.
    #[prost(uint64, tag = "13")]
    pub term: u64,
    /// For a member: the index of its last durable committed entry.
    #[prost(uint64, optional, tag = "14")]
    pub committed_index: Option<u64>,
    /// The term of that entry.
    #[prost(uint64, tag = "16")]
    pub committed_term: u64,
    /// The token of the node's cluster, or the configured token.
    #[prost(string, tag = "15")]
    pub token: String,
    /// The entries of the node's list, for error messages.
    #[prost(string, repeated, tag = "17")]
    pub entries: Vec<String>,
    /// Whether the node cannot connect to its leader, and so cannot forward requests.
    #[prost(bool, tag = "18")]
    pub misses_leader: bool,
    /// See [`Member::machine_version`](crate::Member::machine_version).
    #[prost(uint32, tag = "19")]
    pub machine_version: u32,
    /// See [`FEATURE_LEVEL`](crate::FEATURE_LEVEL).
    #[prost(uint32, tag = "21")]
    pub feature_level: u32,
    /// The node's state digests at selected entries.
    #[prost(message, repeated, tag = "20")]
    pub digests: Vec<DigestAt>,
}

/// The fields that a leader appends to its [`Announcement`] message.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LeaderAnnouncement {
    /// The ids of the followers that cannot keep up with the write rate.
    #[prost(uint64, repeated, tag = "30")]
    pub too_slow: Vec<u64>,
}

/// The fields that a member appends to its [`Announcement`] message. An older version sends none of them.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Message)]
pub struct MemberAnnouncement {
    /// The recent latency of a sync of its log, in microseconds; absent in memory.
    #[prost(uint64, optional, tag = "40")]
    pub sync_us: Option<u64>,
    /// How long its sync in flight has waited, in microseconds.
    #[prost(uint64, tag = "41")]
    pub sync_wait_us: u64,
    /// Whether that is too long for a write to succeed.
    #[prost(bool, tag = "42")]
    pub is_disk_stalled: bool,
    /// The latency within which it and a quorum that it reaches can sync, in microseconds; `u64::MAX` without a quorum.
    #[prost(uint64, tag = "43")]
    pub leading_latency_us: u64,
    /// For at least this long after contact with a leader it votes for no other node, in milliseconds.
    #[prost(uint64, optional, tag = "44")]
    pub promise_ms: Option<u64>,
    /// Its leader priority.
    #[prost(sint32, tag = "45")]
    pub leader_priority: i32,
    /// The last term whose leader an operator has chosen, as far as it knows; 0 for none.
    #[prost(uint64, tag = "46")]
    pub chosen_term: u64,
    /// How many voters it reaches, including itself.
    #[prost(uint32, tag = "47")]
    pub reachable_voters: u32,
    /// Its longest round trip to a member, in microseconds.
    #[prost(uint64, tag = "48")]
    pub longest_round_trip_us: u64,
    /// For how long it repeatedly gets no CPU time, in microseconds.
    #[prost(uint64, tag = "49")]
    pub recurring_pause_us: u64,
    /// The index of the next entry that the archive needs.
    #[prost(uint64, optional, tag = "50")]
    pub archive_next_upload: Option<u64>,
    /// The archive can restore every change up to this index.
    #[prost(uint64, optional, tag = "51")]
    pub archived: Option<u64>,
}

/// The [`Digest`](crate::Digest) of a replica at one entry.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct DigestAt {
    /// The index of the entry.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// The digest as a [number](crate::Digest::to_number).
    #[prost(uint64, tag = "2")]
    pub digest: u64,
}

impl Announcement {
    /// The node's promises as a member: see [`crate::process`].
    pub fn promises(&self) -> Promises {
        let committed = self.committed_index.map(|index| LogId::new(self.committed_term, index));
        Promises { term: self.term, committed, acknowledged: None }
    }

    /// Sets the node's promises as a member.
    #[must_use]
    pub fn with_promises(self, promises: &Promises) -> Self {
        let committed_term = promises.committed.map_or(0, |last| last.term);
        Self { term: promises.term, committed_index: promises.committed.map(|last| last.index), committed_term, ..self }
    }
}

/// FNV-1a, which is stable, unlike std's hasher. It need only detect accidental differences.
fn hash(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |h, b| (h ^ u64::from(*b)).wrapping_mul(0x0000_0100_0000_01b3))
}

impl InitialCluster {
    /// Identifies the list. The hash must never change: it is stored on disk and sent to peers.
    pub fn hash(&self) -> u64 {
        let mut bytes = Vec::new();
        let mut add = |text: &str| {
            bytes.extend_from_slice(&(text.len() as u64).to_le_bytes());
            bytes.extend_from_slice(text.as_bytes());
        };
        add(&self.token);
        for (name, addrs) in &self.members {
            add(name);
            for addr in addrs {
                add(addr);
            }
            // No address is empty, so this marks the start of the next name.
            add("");
        }
        hash(&bytes)
    }

    /// [`InitialCluster::hash`] as the first release (f27805c) computed it, from the `Debug` output.
    fn former_hash(&self) -> u64 {
        let Self { token, members } = self;
        hash(format!("FoundingList {{ token: {token:?}, members: {members:?} }}").as_bytes())
    }

    /// The entries as they are written on a command line.
    pub(crate) fn entries(&self) -> Vec<String> {
        self.members.iter().map(|(name, addrs)| format!("{name}={}", addrs.join("+"))).collect()
    }
}

/// Why a node cannot bootstrap or enter a cluster with its list. Retrying does not help: an operator must act.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BootstrapError {
    /// This node's name is not on the list.
    #[error("the initial cluster has no member named {0:?}, which is this node's name")]
    NotListed(String),
    /// This node was started with another list or token before, and has accepted a record.
    #[error(
        "this node has accepted a bootstrap record of another initial cluster, or of another token: start it with \
         those again. If no listed node has ever served, wipe the data directories of all listed nodes and start again"
    )]
    ListChanged,
    /// A peer was started with another list or token.
    #[error("peer {peer:?} was started with {difference}; give every node the same list and token")]
    OtherList {
        /// The peer's name on the list.
        peer: String,
        /// How the peer's list or token differs from this node's.
        difference: String,
    },
    /// A peer has other initial data than this node, or only one of them has any.
    #[error(
        "peer {0:?} starts with other data than this node: only one of them was restored or migrated, or they have \
         different snapshots, or the data of different clusters. Restore the same snapshot on every member, or \
         migrate all members of one cluster"
    )]
    OtherData(String),
    /// The copies of the initial data differ, or cannot be compared. The text says what to do.
    #[error("{0}")]
    CopiesDiffer(String),
    /// This node has initial data, but a listed peer already belongs to a cluster.
    #[error(
        "peer {peer:?} already belongs to cluster {cluster}, and this node has restored or migrated data for a new \
         one. It takes no part in that cluster. To replace the cluster, stop all members and restore each of them. \
         After a rollback to etcd, start etcd on all members, wait until they are healthy, and migrate again. Only if \
         the cluster has the data that is needed, move this data directory away and join with an empty one"
    )]
    DataNotNeeded {
        /// The name of the peer.
        peer: String,
        /// The peer's cluster.
        cluster: ClusterId,
    },
    /// The address of another listed name is this node's own.
    #[error(
        "the initial cluster has {listed:?} at the address of this node, which was started with the name {own:?}: \
         correct one of the two"
    )]
    OwnAddress {
        /// The name on the list.
        listed: String,
        /// This node's name.
        own: String,
    },
    /// Another member has this node's configured name.
    #[error(
        "this node was started with the name {name:?}, which is another member's: the cluster knows this one as \
         {known:?}. Start it with that name, or with one that no member has"
    )]
    NameTaken {
        /// The configured name.
        name: String,
        /// This node's name in the membership.
        known: String,
    },
    /// The node at a listed address has another name. That node stops with [`BootstrapError::OwnAddress`].
    #[error(
        "the node at the address of {listed:?} in the initial cluster is named {answered:?}: correct its name or the \
         list"
    )]
    OtherName {
        /// The name on the list.
        listed: String,
        /// The name in the announcement.
        answered: String,
    },
    /// The peers belong to a cluster that this node is not a member of and cannot join.
    #[error(
        "peer {peer:?} already belongs to cluster {cluster}, which does not admit this node. The data directory \
         of this node is empty, and it does not bootstrap a second cluster. If it lost its disk, remove the member \
         that has its name from the cluster, and start it again. To replace that member by itself, it needs \
         the member's address and the cluster's initial token"
    )]
    AlreadyBootstrapped {
        /// The name of the peer.
        peer: String,
        /// The peer's cluster.
        cluster: ClusterId,
    },
    /// A member of a cluster expects another member at this node's address, and does not identify it.
    #[error(
        "{member:?}, a member of cluster {cluster}, looks for another node at the address of this one. This node \
         has no data, and does not bootstrap a second cluster. If it has lost its disk, start it with the address of \
         a member to join. To create a new cluster, start it with {NEW_CLUSTER_SETTINGS}"
    )]
    InPlaceOfAnother {
        /// The name of the member.
        member: String,
        /// The member's cluster.
        cluster: ClusterId,
    },
    /// The cluster rejected this node's request for admission.
    #[error("the cluster does not admit this node: {0}")]
    NotAdmitted(String),
    /// A peer came back with another identity after this node had accepted a record.
    #[error(
        "peer {0:?} has another identity than in the bootstrap record that this node has accepted, and no listed node \
         says that the cluster was bootstrapped with it: the peer lost its disk meanwhile. If no node has ever \
         served, wipe the data directories of all listed nodes and start again; otherwise start the other initial \
         members first"
    )]
    Changed(String),
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
