//! The operations of the services workload, and their outcomes.

use std::fmt;

pub(super) type Operation = quorate_check::history::Operation<Op, Outcome>;

/// The name of the lock.
pub(super) const LOCK: &str = "lock";
/// The name of the election.
pub(super) const ELECTION: &str = "election";

#[derive(Clone, Debug)]
pub enum Op {
    Acquire(AcquireCall),
    Unlock(String),
    Resign(HolderKey),
    Proclaim(HolderKey),
    Revoke(u64),
    Observe { name: &'static str, duration_ms: u64 },
    Put { key: String, bytes: usize },
    Compact(u64),
    Hash(u64),
    Quota(u64),
    RaiseAlarm(u64),
    Disarm(u64),
    Add { url: String, is_learner: bool },
    Update { id: u64, url: String },
    Promote(u64),
    Remove(u64),
    List,
}

/// A call of `Lock` or `Campaign`. Its lease is granted first, if it does not exist.
#[derive(Clone, Copy, Debug)]
pub struct AcquireCall {
    pub(super) name: &'static str,
    pub(super) lease: u64,
    pub(super) ttl_s: u64,
    /// How long the client waits.
    pub(super) timeout_ms: u64,
    /// How much later the node notices that the client has gone.
    pub(super) linger_ms: u64,
}

/// A key that was reported as the first of its queue at a revision.
#[derive(Clone, Debug)]
pub struct HolderKey {
    pub(super) key: String,
    pub(super) lease: u64,
    /// The create revision, which `Lock` does not return.
    pub(super) created: Option<u64>,
    pub(super) revision: u64,
}

#[derive(Clone, Debug, Default)]
pub enum Outcome {
    /// Success, with the store's revision; 0 if the response has none.
    Done(u64),
    /// A put created this revision, and the same node then returned an older one.
    StaleRead(u64),
    Acquired(HolderKey),
    TimedOut,
    Observed(Vec<HolderKey>),
    Hashed {
        revision: u64,
        compacted: u64,
        hash: u64,
    },
    Added(u64),
    Listed(MemberListing),
    /// Rejected because of the quota, an alarm or a full disk.
    NoSpace,
    Rejected(String),
    /// Not applied. An acquire call may have left its key behind.
    Failed,
    #[default]
    Unknown,
}

/// A linearizable listing of the members and alarms.
#[derive(Clone, Debug)]
pub struct MemberListing {
    /// The node that responded.
    pub(super) node: u64,
    /// That node's public id.
    pub(super) own_id: u64,
    pub(super) members: Vec<ListedMember>,
    /// The ids for which `NOSPACE` is raised.
    pub(super) alarms: Vec<u64>,
}

#[derive(Clone, Debug)]
pub struct ListedMember {
    pub(super) id: u64,
    /// Empty until the member's node has joined.
    pub(super) name: String,
    pub(super) url: String,
    pub(super) is_learner: bool,
}

impl Op {
    pub(super) fn is_write(&self) -> bool {
        !matches!(self, Self::Observe { .. } | Self::Hash(_) | Self::List)
    }
}

impl Outcome {
    /// A revision that the store has reached; 0 if the outcome has none.
    pub(super) fn revision(&self) -> u64 {
        match self {
            Self::Done(revision) | Self::Acquired(HolderKey { revision, .. }) | Self::Hashed { revision, .. } => {
                *revision
            }
            _ => 0,
        }
    }
}

impl MemberListing {
    pub(super) fn member(&self, id: u64) -> Option<&ListedMember> {
        self.members.iter().find(|member| member.id == id)
    }
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}
