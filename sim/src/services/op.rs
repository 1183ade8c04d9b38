//! What clients ask for, and what they learn.

use std::fmt;

pub(super) type Operation = quorate_check::history::Operation<Op, Outcome>;

/// The name of the lock.
pub(super) const LOCK: &str = "lock";
/// The name of the election.
pub(super) const ELECTION: &str = "election";

#[derive(Clone, Debug)]
pub enum Op {
    Acquire(Claim),
    Unlock(String),
    Resign(Held),
    Proclaim(Held),
    Revoke(u64),
    Observe { name: &'static str, lasts_ms: u64 },
    Put { key: String, bytes: usize },
    Compact(u64),
    Hash(u64),
    Quota(u64),
    Raise(u64),
    Disarm(u64),
    Add { url: String, is_learner: bool },
    Update { id: u64, url: String },
    Promote(u64),
    Remove(u64),
    List,
}

/// A call of `Lock` or `Campaign`. Its lease is granted first, if it is not there.
#[derive(Clone, Copy, Debug)]
pub struct Claim {
    pub(super) name: &'static str,
    pub(super) lease: u64,
    pub(super) ttl_s: u64,
    /// The client gives up after this long,
    pub(super) waits_ms: u64,
    /// and the node notices it so much later.
    pub(super) lingers_ms: u64,
}

/// A key that is said to be the first of its queue at a revision.
#[derive(Clone, Debug)]
pub struct Held {
    pub(super) key: String,
    pub(super) lease: u64,
    /// `Lock` does not say it.
    pub(super) created: Option<u64>,
    pub(super) revision: u64,
}

#[derive(Clone, Debug, Default)]
pub enum Outcome {
    /// With the store's revision; 0 if the answer has none.
    Done(u64),
    /// A put has made this revision, and then the same node showed an older one.
    Unseen(u64),
    Holds(Held),
    GaveUp,
    Observed(Vec<Held>),
    Hashed {
        revision: u64,
        compacted: u64,
        hash: u64,
    },
    Added(u64),
    Listed(List),
    /// By the quota, an alarm or a full disk.
    NoSpace,
    Refused(String),
    /// It was not carried out. A claim may have left its key.
    Failed,
    #[default]
    Unknown,
}

/// The members and alarms, with all changes before it was asked for.
#[derive(Clone, Debug)]
pub struct List {
    /// The node that answered,
    pub(super) node: u64,
    /// and its public id.
    pub(super) own_id: u64,
    pub(super) members: Vec<Member>,
    /// The ids for which `NOSPACE` is raised.
    pub(super) alarms: Vec<u64>,
}

#[derive(Clone, Debug)]
pub struct Member {
    pub(super) id: u64,
    /// Empty until its node has joined.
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
    /// A revision that the store has reached; 0 if it says none.
    pub(super) fn revision(&self) -> u64 {
        match self {
            Self::Done(revision) | Self::Holds(Held { revision, .. }) | Self::Hashed { revision, .. } => *revision,
            _ => 0,
        }
    }
}

impl List {
    pub(super) fn member(&self, id: u64) -> Option<&Member> {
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
