//! Raft's terms as Quorate's own types. None of them is an openraft struct, so the formats on disk and on the wire do not
//! change when openraft does.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use bytes::Bytes;

/// The identity of one member: random, made once per data directory, never derived from a name or an address and
/// never used again. Shown as 16 hexadecimal digits, for debugging too.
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

impl fmt::Display for Vote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.committed { "leader" } else { "candidate" };
        write!(f, "term {} {kind} {}", self.term, self.node)
    }
}

/// What the membership records about one member: a name for people, and where to reach it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    /// Its name, for people. It is no identity: a wiped node comes back with the same name and another [`NodeId`].
    pub name: String,
    /// `host:port` addresses that peers may dial, in order of preference.
    pub peer_addrs: Vec<String>,
    /// `host:port` addresses of the REST API, in order of preference.
    pub api_addrs: Vec<String>,
    /// Whether it stays a learner even when it has caught up.
    pub stays_learner: bool,
    /// Whether it keeps everything in memory. Its data is then lost when its process ends, and another member may replace it.
    pub in_memory: bool,
    /// The voter that it replaces once it has caught up. Ignored if that member is no voter any more.
    pub replaces: Option<NodeId>,
    /// The newest version of the state machine that its program has: see [`StateMachine::version`](crate::StateMachine::version).
    pub machine_version: u32,
    /// What its program knows of Quorate's own features: see [`FEATURE_LEVEL`].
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
    /// The newest version of the state machine that all members have.
    pub fn machine_version(&self) -> u32 {
        self.members.values().map(|member| member.machine_version).min().unwrap_or(0)
    }

    /// The highest feature level that all members know: see [`FEATURE_LEVEL`].
    pub fn feature_level(&self) -> u32 {
        self.members.values().map(|member| member.feature_level).min().unwrap_or(0)
    }

    /// Whether a cluster with this membership can get to the `next` one: from every configuration to another one there is a joint one in between.
    /// If it cannot, a node was forced to go on without the others.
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

/// What this program knows. Programs are upgraded one node at a time, so a cluster uses a new kind of log entry only when every member knows it.
/// Its level never falls: a node that knows less is refused.
///
/// | level | what it adds |
/// |---|---|
/// | 1 | [stamps](Stamp) on commands |
/// | 2 | the [time](crate::cluster_time) in commands, and ticks |
/// | 3 | the number of [restores](crate::Context::restores) |
/// | 4 | [store format 2](crate::store_index), to which each node converts its own store |
pub const FEATURE_LEVEL: u32 = 4;

/// Says which write of a client a command is: see [`exactly_once`](crate::exactly_once).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The node that took the write from its client.
    pub origin: NodeId,
    /// Counts the starts of that node.
    pub boot_epoch: u64,
    /// The number of the write since that start. The first one is random.
    pub number: u64,
    /// The oldest write of the node that was under way when this one was taken.
    pub oldest: u64,
}

/// A command for the state machine.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Command {
    /// Which write it is; none in a cluster that still has a member that does not know stamps.
    pub stamp: Option<Stamp>,
    /// How long its leader had led when it proposed the command, in nanoseconds: see [`cluster_time`](crate::cluster_time). None in a cluster
    /// that still has a member that does not know the time.
    pub led_ns: Option<u64>,
    /// Whether no client asked for it: it only brings the time, and the state waits for that.
    pub is_tick: bool,
    /// Encoded once, where it was proposed.
    pub bytes: Bytes,
}

impl Command {
    /// A command that only brings the time.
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
        match self.is_tick {
            true => f.write_str("tick"),
            false => write!(f, "command of {} bytes", self.bytes.len()),
        }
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
    /// Its id.
    pub log_id: LogId,
    /// Its content.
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
        let (three, joint, one) = (of(&[&[1, 2, 3]]), of(&[&[1, 2, 3], &[1]]), of(&[&[1]]));
        assert!(Membership::default().leads_to(&three), "the first one");
        assert!(three.leads_to(&joint) && joint.leads_to(&one) && one.leads_to(&one));
        assert!(!three.leads_to(&one) && !one.leads_to(&three));
    }
}
