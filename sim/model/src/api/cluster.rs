//! Members, alarms, backups and maintenance.

use std::collections::{BTreeMap, BTreeSet};

use super::ByteString;
use super::kv::KeyValue;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterRequest {
    // etcd's members, by their member ids.
    MemberList { linearizable: bool },
    MemberAdd { urls: Vec<String>, is_learner: bool },
    MemberUpdate { id: u64, urls: Vec<String> },
    MemberPromote { id: u64 },
    MemberRemove { id: u64 },
    MoveLeader { id: u64 },

    // The nodes of the REST API, by their names or node ids.
    NodeList,
    NodeAdd { name: String, addrs: Vec<String>, is_learner: bool },
    NodePromote { node: String },
    NodeRemove { node: String, force: bool },
    Transfer { to: Option<String> },

    AlarmList { kind: Option<AlarmKind> },
    AlarmRaise(Alarm),
    AlarmDisarm(Alarm),

    Backup { stale: bool },
    Status,
    Hash,
    HashKv { revision: i64 },
    Defragment,
    Downgrade,

    Probe(Probe),
    Health,
    Usage { prefix: ByteString, stale: bool },
    LastWriter { key: ByteString, stale: bool },
    Writers { revisions: Vec<i64>, stale: bool },
    Metrics,
    Page(Page),
}

/// A health check of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Probe {
    /// etcd's `/health`.
    Etcd { serializable: bool, exclude: Option<AlarmKind> },
    /// `grpc.health.v1.Health`: `Check`, or the first response of `Watch`.
    Grpc { service: String, watch: bool },
    /// `/healthz`.
    Alive,
    /// `/readyz`, or `/livez`.
    Named { readiness: bool, check: Option<&'static str>, exclude: Option<&'static str>, verbose: bool },
}

/// The named checks of `/readyz`. `/livez` has only the first.
pub const CHECKS: [&str; 4] = ["serializable_read", "data_corruption", "linearizable_read", "non_learner"];

/// A response of which only the shape is specified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Page {
    Index,
    IndexOptions,
    Version,
    SlowRequests,
    Clients,
    /// Starts a pass of the scrubber on all members.
    Scrub,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterResponse {
    Done,
    /// `added` is the id that `MemberAdd` has reserved.
    Members {
        added: Option<u64>,
        members: Vec<Member>,
    },
    /// The members by node id.
    Nodes(BTreeMap<u64, Node>),
    /// The node id of the member that was changed, or that leads now.
    Node(u64),
    Alarms(BTreeSet<Alarm>),
    /// `index` is the last log entry in the backup.
    Backup {
        index: u64,
        contents: Contents,
        file: ByteString,
    },
    /// `leader` is a member id.
    Status {
        index: u64,
        revision: i64,
        leader: Option<u64>,
        alarms: BTreeSet<Alarm>,
    },
    /// `revision` is the current one. `Hash` does not report `compacted`.
    Hash {
        revision: i64,
        hashed: i64,
        compacted: Option<i64>,
        hash: u32,
    },
    Probe(ProbeResult),
    /// `members` has their node ids.
    Health {
        is_healthy: bool,
        reason: String,
        revision: i64,
        members: BTreeSet<u64>,
    },
    Usage {
        revision: i64,
        prefixes: BTreeMap<ByteString, PrefixUsage>,
    },
    /// The revisions that the response describes. `deleted` is for the last change of a key.
    Writers {
        revisions: Vec<i64>,
        deleted: Option<bool>,
    },
    Metrics {
        revision: i64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProbeResult {
    Passed,
    Alarm(AlarmKind),
    /// The node cannot serve, for this reason.
    Unavailable(String),
    UnknownCheck,
}

/// A member in etcd's API. The name is empty until its node has started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub id: u64,
    pub name: String,
    pub urls: Vec<String>,
    pub is_learner: bool,
}

/// A member of the Raft configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub name: String,
    pub addrs: Vec<String>,
    pub is_voter: bool,
}

/// The member id of a node for which no id was reserved. All releases must derive the same one.
pub fn member_id(node_id: u64) -> u64 {
    node_id.wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Alarm {
    pub member: u64,
    pub kind: AlarmKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AlarmKind {
    /// Puts and lease grants are rejected.
    NoSpace = 1,
    /// Reads and writes of keys are rejected.
    Corrupt = 2,
}

impl AlarmKind {
    pub fn name(self) -> &'static str {
        if self == Self::NoSpace { "NOSPACE" } else { "CORRUPT" }
    }

    pub fn named(name: &str) -> Option<Self> {
        [Self::NoSpace, Self::Corrupt].into_iter().find(|kind| kind.name() == name)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PrefixUsage {
    pub keys: u64,
    pub bytes: u64,
}

/// The data in a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    pub revision: i64,
    pub kvs: Vec<KeyValue>,
    /// The TTL of each lease, in seconds.
    pub leases: BTreeMap<i64, i64>,
    /// The roles of each user.
    pub users: BTreeMap<String, BTreeSet<String>>,
}

/// Who may send a request while authentication is enabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Public,
    User,
    Root,
}

impl ClusterRequest {
    /// The results depend on the Raft configuration or on the node, which are not part of the state.
    pub(super) fn semantics(&self) -> super::Semantics {
        let is_write = matches!(
            self,
            Self::MemberAdd { .. }
                | Self::MemberUpdate { .. }
                | Self::MemberPromote { .. }
                | Self::MemberRemove { .. }
                | Self::MoveLeader { .. }
                | Self::NodeAdd { .. }
                | Self::NodePromote { .. }
                | Self::NodeRemove { .. }
                | Self::Transfer { .. }
                | Self::AlarmRaise(_)
                | Self::AlarmDisarm(_)
        );
        super::Semantics::Compound { is_write }
    }

    /// Whether the result must reflect all that was committed before the request.
    pub fn is_linearizable(&self) -> bool {
        match self {
            Self::MemberList { linearizable } => *linearizable,
            Self::Backup { stale } | Self::Usage { stale, .. } | Self::LastWriter { stale, .. } => !stale,
            Self::Probe(Probe::Etcd { serializable, .. }) => !serializable,
            Self::MemberAdd { .. } | Self::MemberUpdate { .. } | Self::MemberPromote { .. } => true,
            Self::MemberRemove { .. } | Self::AlarmRaise(_) | Self::AlarmDisarm(_) => true,
            _ => false,
        }
    }

    pub fn access(&self) -> Access {
        match self {
            Self::Probe(_) | Self::Page(Page::Index | Page::IndexOptions | Page::Version) => Access::Public,
            Self::MemberList { .. } | Self::NodeList | Self::AlarmList { .. } => Access::User,
            Self::Status | Self::Health | Self::Metrics => Access::User,
            _ => Access::Root,
        }
    }
}

impl From<ClusterRequest> for super::Request {
    fn from(request: ClusterRequest) -> Self {
        Self::Cluster(request)
    }
}
