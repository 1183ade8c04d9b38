//! Raft's basic types. They are independent of openraft's, so the disk and wire formats do not change with openraft.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use bytes::Bytes;

/// The identity of one member: random, generated once per data directory, independent of name and address, and never
/// reused. `Display` and `Debug` show 16 hexadecimal digits.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u64);

impl From<u64> for NodeId {
    fn from(id: u64) -> Self {
        Self(id)
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for NodeId {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        u64::from_str_radix(text, 16).map(Self)
    }
}

/// The identity of a cluster: a hash of the record that bootstrapped it ([`crate::bootstrap`]). Zero means "none yet".
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterId(pub u64);

impl ClusterId {
    /// The cluster id of a node that belongs to no cluster yet.
    pub const NONE: Self = Self(0);
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Identifies one log entry: the term of the leader that proposed it and its position (Raft §5.3). One term has at
/// most one leader, so the pair is unique.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId {
    /// Term of the leader that proposed the entry.
    pub term: u64,
    /// Position in the log, counted from 0.
    pub index: u64,
}

impl LogId {
    /// A log id from its two parts.
    pub const fn new(term: u64, index: u64) -> Self {
        Self { term, index }
    }
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.term, self.index)
    }
}

/// What a node has promised in the newest term it has seen: its `currentTerm` and `votedFor` (Raft §5.2). `committed`
/// says that a quorum granted the vote, that is, `node` leads `term`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Vote {
    /// The term.
    pub term: u64,
    /// The candidate that was voted for.
    pub node: NodeId,
    /// Whether that candidate is known to have won.
    pub committed: bool,
}

impl Vote {
    /// Whether this only adds to the `earlier` vote that its candidate has won. That is knowledge, not a promise: a
    /// node that forgets it still votes for no other candidate in the term.
    #[doc(hidden)]
    pub fn confirms(&self, earlier: Option<Self>) -> bool {
        self.committed && earlier == Some(Self { committed: false, ..*self })
    }
}

impl fmt::Display for Vote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.committed { "leader" } else { "candidate" };
        write!(f, "term {} {kind} {}", self.term, self.node)
    }
}

/// A member's record in the membership.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    /// A human-readable name, not an identity: a wiped node returns with the same name and another [`NodeId`].
    pub name: String,
    /// `host:port` addresses that peers may dial, in order of preference.
    pub peer_addrs: Vec<String>,
    /// `host:port` addresses of the REST API, in order of preference.
    pub api_addrs: Vec<String>,
    /// Whether the member stays a learner after it has caught up.
    pub stays_learner: bool,
    /// Whether the member keeps everything in memory. Its data is lost on exit, and another member may replace it.
    pub in_memory: bool,
    /// The voter that this member replaces once it has caught up. Ignored if that node is no longer a voter.
    pub replaces: Option<NodeId>,
    /// The newest [state machine version](crate::StateMachine::version) that the member's binary supports.
    pub machine_version: u32,
    /// The [`FEATURE_LEVEL`] of the member's binary.
    pub feature_level: u32,
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.name, self.peer_addrs.join(","))
    }
}

/// A configuration (Raft §6): one set of voters, or two while the configuration is joint, and every member's record.
/// Members in no set are learners.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// Voter sets; a decision needs a majority of each.
    pub configs: Vec<BTreeSet<NodeId>>,
    /// All members, learners included.
    pub members: BTreeMap<NodeId, Member>,
}

impl Membership {
    /// The newest state machine version that all members support.
    pub fn machine_version(&self) -> u32 {
        self.members.values().map(|member| member.machine_version).min().unwrap_or(0)
    }

    /// The highest feature level that all members support: see [`FEATURE_LEVEL`].
    pub fn feature_level(&self) -> u32 {
        self.members.values().map(|member| member.feature_level).min().unwrap_or(0)
    }

    /// Whether `next` can follow this membership through joint consensus. If not, a new cluster was forced.
    pub fn leads_to(&self, next: &Self) -> bool {
        self.configs.is_empty() || self.configs.iter().any(|config| next.configs.contains(config))
    }

    /// Whether `id` votes in any of the configurations.
    pub fn is_voter(&self, id: NodeId) -> bool {
        self.configs.iter().any(|c| c.contains(&id))
    }

    /// Whether two configurations are in force (joint consensus), because a change is not finished.
    pub fn is_joint(&self) -> bool {
        self.configs.len() > 1
    }

    /// Whether the members for which `counts` returns `true` are a quorum: a majority of every configuration.
    pub fn has_quorum(&self, counts: impl Fn(NodeId) -> bool) -> bool {
        self.configs.iter().all(|config| config.iter().filter(|id| counts(**id)).count() > config.len() / 2)
    }
}

/// A membership with the id of the log entry that carried it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredMembership {
    /// The entry; `None` only before there is any.
    pub log_id: Option<LogId>,
    /// The configuration.
    pub membership: Membership,
}

/// The feature level of this binary. During a rolling upgrade, a cluster uses a new kind of log entry only once every
/// member supports it. The cluster's level never decreases: a node with a lower level is rejected.
///
/// | level | what it adds |
/// |---|---|
/// | 1 | [stamps](Stamp) on commands |
/// | 2 | the [time](crate::cluster_time) in commands, and ticks |
/// | 3 | the number of [restores](crate::Context::restores) |
/// | 4 | [store format 2](crate::store_index), to which each node converts its own store |
/// | 5 | the cluster secret, which members prove to each other |
pub const FEATURE_LEVEL: u32 = 5;

/// Identifies a client's write, for deduplication: see [`exactly_once`](crate::exactly_once).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The node that received the write from the client.
    pub origin: NodeId,
    /// Counts the starts of that node.
    pub boot_epoch: u64,
    /// The number of the write since that start. The first one is random.
    pub number: u64,
    /// The number of the node's oldest write in flight when this one arrived.
    pub oldest: u64,
}

/// A command for the state machine.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Command {
    /// The write's identity; `None` while some member does not support stamps.
    pub stamp: Option<Stamp>,
    /// The leader's time in office at the proposal, in nanoseconds: see [`cluster_time`](crate::cluster_time). `None`
    /// while some member does not support cluster time.
    pub led_ns: Option<u64>,
    /// Whether the command is a tick, which the leader proposes only to advance the cluster time.
    pub is_tick: bool,
    /// Encoded once, where it was proposed.
    pub bytes: Bytes,
}

impl Command {
    /// A command that only advances the cluster time.
    pub fn tick() -> Self {
        Self { is_tick: true, ..Self::default() }
    }
}

impl From<Bytes> for Command {
    fn from(bytes: Bytes) -> Self {
        Self { bytes, ..Self::default() }
    }
}

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_tick { f.write_str("tick") } else { write!(f, "command of {} bytes", self.bytes.len()) }
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// What a log entry carries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// Nothing. A new leader appends such an entry to commit the entries of earlier terms (Raft §5.4.2).
    Blank,
    /// A command for the state machine.
    Command(Command),
    /// A new configuration.
    Membership(Membership),
}

/// One log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The entry's id.
    pub log_id: LogId,
    /// The entry's content.
    pub payload: Payload,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_forced_cluster_leaves_out_the_joint_configuration() {
        let of = |configs: &[&[u64]]| Membership {
            configs: configs.iter().map(|ids| ids.iter().copied().map(NodeId).collect()).collect(),
            ..Membership::default()
        };
        let three = of(&[&[1, 2, 3]]);
        let joint = of(&[&[1, 2, 3], &[1]]);
        let one = of(&[&[1]]);
        assert!(Membership::default().leads_to(&three), "the first one");
        assert!(three.leads_to(&joint) && joint.leads_to(&one) && one.leads_to(&one));
        assert!(!three.leads_to(&one) && !one.leads_to(&three));
    }
}
