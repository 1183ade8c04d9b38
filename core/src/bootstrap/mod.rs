//! Bootstrap a cluster from a static list: every node gets the same list and starts in any order. No node is special.
//!
//! Node ids are random, so the nodes have to hear of each other before there can be a first membership. It need not contain the
//! whole list: if enough nodes bootstrap the cluster, the others cannot bootstrap a second one. A node that comes later asks to be
//! admitted.
//!
//! # How
//!
//! Bootstrap is one decision of Paxos (Lamport, *Paxos Made Simple*, 2001) among the nodes of the list. They decide on a
//! [`BootstrapRecord`]: the initial members with their ids. Nodes only read from each other. Each one shows its
//! [`Announcement`], which says what the node has kept, durably, in its [`Promise`]. Each one reads the announcements of all
//! others, again and again, and changes its own.
//!
//! ```text
//!   the first by name of the nodes that are present: keep an own ballot, greater than any seen
//!       others see it ────► keep it as promised, if it is greater than what they have promised
//!   it sees enough promises ────► keep a record as accepted, under its ballot: the record that the promising nodes have
//!       accepted under the greatest ballot; if they have accepted none, a new one, of exactly these nodes
//!       others see it ────► keep it as accepted, if they have promised nothing greater
//!   any node sees that enough initial members of a record have accepted it under one ballot ────► it is bootstrapped
//! ```
//!
//! Whatever is kept is durable before the announcement shows it. A ballot contains the id of its node, and that node accepts one
//! record under it: so there is one record for a ballot. A node waits for the whole list for a while (its *grace*, counted
//! from when it last heard of a new node). After that, a part of the list is enough.
//!
//! A peer that belongs to a cluster takes precedence over all this. If that cluster's record names the node as an initial member,
//! the node enters the cluster; otherwise it asks to be admitted. So a node that lost its disk does not bootstrap a second cluster
//! beside its old one.
//!
//! # Why no two clusters are bootstrapped
//!
//! Of a list of `n` nodes `q` have to promise, the least majority with `2q − n > (q − 1) / 2`: 2 of 3, 3 of 4, 4 of 5, 5
//! of 7. A record of `m` initial members, `m ≥ q`, is bootstrapped once `a` of them have accepted it under one ballot. `a` is the
//! least number with `a + q − n > (m − 1) / 2` that is also a majority of `m`: 2 of 2, 3 of 3, 3 of 3 or 4, 3 of 4, 4 of 5, 5 of 5.
//!
//! Let `R` be bootstrapped under ballot `B`, and let at most `(m − 1) / 2` of its initial members, a minority, ever lose their disk
//! (their names then come back with new ids and nothing kept). Then every record that is accepted under a later ballot is `R`. The
//! proof is by induction over ballots. The node of a ballot `B' > B` saw `q` names promise it. At least `a + q − n` of them are
//! names of initial members that had accepted `R` under `B`, which is more than have lost their disk. So at least one of them
//! still has its disk. That node accepted `R` before it promised `B'`, since it accepts nothing under less than it has promised. So
//! it showed a record accepted under `B` or later, but before `B'`. The record under the greatest such ballot is `R`: under `B`
//! there is no other record, and under later ballots there is none by induction. So the node of `B'` could only take `R`. If a node
//! is wiped later, what it promised or accepted before stays true, and so does an old announcement of it.
//!
//! So crashes, restarts and pauses at any point are harmless, and so is the loss of the disks of a minority of the initial members.
//! Two disjoint groups cannot both bootstrap, since `q` is a majority. The order in which a list is written does not matter: it
//! is a map by name. Another list, or another token, means another cluster: its announcements are refused.
//!
//! **The limit** is that of the quorums themselves. Two of three nodes may bootstrap a cluster. Suppose that the third has never
//! been there, one of these two loses its disk, and the other cannot be reached. Then the wiped node and the third know of nothing,
//! and bootstrap an empty cluster. This cannot happen once the third has joined, or if it was among the initial members. In a
//! cluster of two, one disk is not a minority. Blank nodes cannot tell this from a first start of the two.
//!
//! # Why one cluster is bootstrapped
//!
//! Suppose that `q` nodes of the list are up and reach each other, and that no peer belongs to a cluster. One of them is the first
//! by name. Its ballot becomes the greatest, and all promise it. If it takes a record over, that is bootstrapped when enough of its
//! initial members are up. A new record names only nodes that have just made their promise.
//!
//! A node that keeps everything in memory forgets its promises when it restarts. As soon as such a node is present, all nodes of the
//! list have to be there, to promise and to accept.

mod claim;
mod decide;
mod force;
mod record;

use std::collections::BTreeMap;

use prost::Message;

use crate::process::Promises;
use crate::types::{ClusterId, LogId};

pub use claim::{Claim, Doubt};
pub use decide::{Bootstrap, Decision};
pub use force::{Forcing, forcing};
pub use record::{Ballot, BootstrapRecord, PROMISE_FILE_NAME, Promise, RecordFileError};
pub(crate) use record::{check_version, decode_file, encode_file};

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::bootstrap::*;

/// The file's name in the data directory.
pub const FILE_NAME: &str = "bootstrap";
/// The name that the first release (f27805c) gave the same file.
pub const FORMER_FILE_NAME: &str = "founding";

/// The token of a cluster for which none was set.
pub const DEFAULT_TOKEN: &str = "quorate";

/// The list that `--initial-cluster` and `--initial-cluster-token` give.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialCluster {
    /// Tells apart clusters that have the same list.
    pub token: String,
    /// The peer addresses (`host:port`) of each node, by name.
    pub members: BTreeMap<String, Vec<String>>,
}

/// What a node shows its peers while there is no cluster.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Announcement {
    /// [`InitialCluster::hash`] of its list.
    #[prost(uint64, tag = "1")]
    pub list: u64,
    /// Its name on the list.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Its id.
    #[prost(uint64, tag = "3")]
    pub node_id: u64,
    /// Where peers reach it.
    #[prost(string, repeated, tag = "4")]
    pub peer_addrs: Vec<String>,
    /// Where clients reach it.
    #[prost(string, repeated, tag = "5")]
    pub api_addrs: Vec<String>,
    /// The greatest ballot that it has promised.
    #[prost(message, optional, tag = "12")]
    pub promised: Option<Ballot>,
    /// The ballot under which it has accepted a record.
    #[prost(message, optional, tag = "6")]
    pub accepted: Option<Ballot>,
    /// The cluster that it belongs to; 0 if none.
    #[prost(uint64, tag = "7")]
    pub cluster: u64,
    /// The record that bootstrapped that cluster, if the node knows it. While there is no cluster, the record that it has accepted.
    #[prost(message, optional, tag = "8")]
    pub record: Option<BootstrapRecord>,
    /// Whether its disk is full, so that it takes no commands.
    #[prost(bool, tag = "9")]
    pub disk_full: bool,
    /// Whether it keeps everything in memory. This never changes for one id.
    #[prost(bool, tag = "10")]
    pub in_memory: bool,
    /// Whether it takes no part in a bootstrap, and waits to be admitted to a cluster.
    #[prost(bool, tag = "11")]
    pub waits: bool,
    /// Of a member: the last term in which it has voted, durably.
    #[prost(uint64, tag = "13")]
    pub term: u64,
    /// Of a member: the index of the last committed entry that is durable on it.
    #[prost(uint64, optional, tag = "14")]
    pub committed_index: Option<u64>,
    /// The term of that entry.
    #[prost(uint64, tag = "16")]
    pub committed_term: u64,
    /// The token of its cluster, or the one that it was started with.
    #[prost(string, tag = "15")]
    pub token: String,
    /// The entries of its list, for people.
    #[prost(string, repeated, tag = "17")]
    pub entries: Vec<String>,
    /// Whether it cannot connect to the leader that it follows, and so cannot forward requests.
    #[prost(bool, tag = "18")]
    pub misses_leader: bool,
    /// See [`Member::machine_version`](crate::Member::machine_version).
    #[prost(uint32, tag = "19")]
    pub machine_version: u32,
    /// See [`FEATURE_LEVEL`](crate::FEATURE_LEVEL).
    #[prost(uint32, tag = "21")]
    pub feature_level: u32,
    /// Digests of what it has done to its state, at some entries.
    #[prost(message, repeated, tag = "20")]
    pub digests: Vec<DigestAt>,
}

/// What a leader adds to its [`Announcement`], as more fields of the same message.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LeaderAnnouncement {
    /// The ids of the followers that cannot keep up with what is written.
    #[prost(uint64, repeated, tag = "30")]
    pub too_slow: Vec<u64>,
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
    /// What its node has promised as a member: see [`crate::process`].
    pub fn promises(&self) -> Promises {
        let committed = self.committed_index.map(|index| LogId::new(self.committed_term, index));
        Promises { term: self.term, committed, acknowledged: None }
    }

    /// The same announcement, with what the node has promised as a member.
    #[must_use]
    pub fn with_promises(self, promises: &Promises) -> Self {
        let committed_term = promises.committed.map_or(0, |last| last.term);
        Self { term: promises.term, committed_index: promises.committed.map(|last| last.index), committed_term, ..self }
    }
}

/// FNV-1a, which never changes, unlike std's hasher. It has to tell lists apart that differ by accident, not by attack.
fn hash(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |h, b| (h ^ u64::from(*b)).wrapping_mul(0x0000_0100_0000_01b3))
}

impl InitialCluster {
    /// Tells lists apart. It must never change for a list: it is on disks and on the wire.
    pub fn hash(&self) -> u64 {
        let mut bytes = Vec::new();
        let mut add = |text: &str| {
            bytes.extend_from_slice(&(text.len() as u64).to_le_bytes());
            bytes.extend_from_slice(text.as_bytes());
        };
        add(&self.token);
        for (name, addrs) in &self.members {
            add(name);
            addrs.iter().for_each(|addr| add(addr));
            // No address is empty, so this marks where the next name begins.
            add("");
        }
        hash(&bytes)
    }

    /// What [`InitialCluster::hash`] was in the first release (f27805c): the hash of a debug text.
    fn former_hash(&self) -> u64 {
        let Self { token, members } = self;
        hash(format!("FoundingList {{ token: {token:?}, members: {members:?} }}").as_bytes())
    }

    /// The entries as they are written on a command line.
    pub(crate) fn entries(&self) -> Vec<String> {
        self.members.iter().map(|(name, addrs)| format!("{name}={}", addrs.join("+"))).collect()
    }
}

/// Why a node cannot bootstrap or enter a cluster with its list. Trying again does not help: an operator has to act.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BootstrapError {
    /// This node's name is not on the list.
    #[error("the initial cluster has no member named {0:?}, which is this node's name")]
    NotListed(String),
    /// This node was started with another list or token before, and has accepted a record.
    #[error(
        "this node has accepted a bootstrap record of another initial cluster, or of another token: start it with those \
         again. If no listed node has ever served, wipe the data directories of all listed nodes and start again"
    )]
    ListChanged,
    /// A peer was started with another list or token.
    #[error("peer {peer:?} was started with {difference}; give every node the same list and token")]
    OtherList {
        /// Its name on the list.
        peer: String,
        /// How its list or token differs from this node's.
        difference: String,
    },
    /// The address of another listed name is this node's own.
    #[error(
        "the initial cluster has {listed:?} at the address of this node, which was started with the name {own:?}: correct \
         one of the two"
    )]
    OwnAddress {
        /// The name on the list.
        listed: String,
        /// This node's name.
        own: String,
    },
    /// Another member of the cluster has the name that this one was started with.
    #[error(
        "this node was started with the name {name:?}, which is another member's: the cluster knows this one as \
         {known:?}. Start it with that name, or with one that no member has"
    )]
    NameTaken {
        /// What it was started with.
        name: String,
        /// What the membership has.
        known: String,
    },
    /// The node at the address of a listed name has another name. That node gets [`BootstrapError::OwnAddress`], and stops.
    #[error(
        "the address of {listed:?} in the initial cluster is answered by a node named {answered:?}: correct the name \
         there, or the list"
    )]
    OtherName {
        /// The name on the list.
        listed: String,
        /// The name on the announcement.
        answered: String,
    },
    /// The peers belong to a cluster that this node is no member of, and cannot join.
    #[error(
        "peer {peer:?} already belongs to cluster {cluster}, which does not admit this node. The data directory \
         of this node is empty, and it does not bootstrap a second cluster. If it lost its disk, remove the member that has its \
         name from the cluster, and start it again"
    )]
    AlreadyBootstrapped {
        /// The name of the peer.
        peer: String,
        /// Its cluster.
        cluster: ClusterId,
    },
    /// A member of a cluster looks for another one at this node's address, and does not say for which.
    #[error(
        "{member:?}, a member of cluster {cluster}, looks for another node at the address of this one. This node has no data, and does not \
         bootstrap a second cluster. If it has lost its disk, start it with the address of a member to join. If it is to begin a \
         new cluster, start it with an initial cluster that names only this node"
    )]
    InPlaceOfAnother {
        /// The name of the member.
        member: String,
        /// Its cluster.
        cluster: ClusterId,
    },
    /// The cluster that this node asks does not admit it.
    #[error("the cluster does not admit this node: {0}")]
    NotAdmitted(String),
    /// A peer came back with another identity after this node had accepted a record.
    #[error(
        "peer {0:?} has another identity than in the bootstrap record that this node has accepted, and no listed node \
         says that the cluster was bootstrapped with it: the peer lost its disk meanwhile. If no node has ever served, wipe \
         the data directories of all listed nodes and start again; otherwise start the other initial members first"
    )]
    Changed(String),
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
