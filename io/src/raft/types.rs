//! openraft's type configuration, and conversions between its structs and ours.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use openraft::vote::leader_id_std::CommittedLeaderId;
use openraft_rt::OptionalSend;
use quorate_core::{Command, Entry, LogId, Member, Membership, NodeId, Payload, StoredMembership, Vote};

use crate::platform::Runtime;

/// The state machine's response; `None` if the entry has no command, or is a duplicate.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ApplyResponse(pub Option<Bytes>);

impl fmt::Debug for ApplyResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Some(response) => write!(f, "response of {} bytes", response.len()),
            None => f.write_str("no response"),
        }
    }
}

/// openraft's node type. Shared, because openraft clones it with every membership.
pub type SharedMember = Arc<Member>;

/// openraft's type configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Types;

impl openraft::RaftTypeConfig for Types {
    type D = Command;
    type R = ApplyResponse;
    type NodeId = NodeId;
    type Node = SharedMember;
    type Term = u64;
    type LeaderId = openraft::impls::leader_id_std::LeaderId<u64, NodeId>;
    type Vote = openraft::Vote<Self::LeaderId>;
    type Membership = raft::Membership;
    type MembershipEdit = openraft::ChangeMembers<NodeId, SharedMember>;
    type Payload = raft::Payload;
    type Entry = openraft::Entry<CommittedLeaderId<u64>, Self::Payload>;
    type AsyncRuntime = Runtime;
    type Responder<T: OptionalSend + 'static> = openraft::impls::OneshotResponder<Self, T>;
    type Batch<T: OptionalSend + 'static> = openraft::impls::InlineBatch<T>;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

/// openraft's structs with our types. They do not depend on the runtime.
pub mod raft {
    use super::*;

    /// Term and index of an entry.
    pub type LogId = openraft::LogId<CommittedLeaderId<u64>>;
    /// Term, candidate, and whether it won.
    pub type Vote = openraft::Vote<openraft::impls::leader_id_std::LeaderId<u64, NodeId>>;
    /// A membership configuration.
    pub type Membership = openraft::Membership<NodeId, SharedMember>;
    /// A membership configuration and the id of its entry.
    pub type StoredMembership = openraft::StoredMembership<CommittedLeaderId<u64>, Membership>;
    /// The payload of an entry.
    pub type Payload = openraft::EntryPayload<Command, Membership>;
    /// A log entry.
    pub type Entry = openraft::Entry<CommittedLeaderId<u64>, Payload>;
    /// The position and membership that a snapshot covers.
    pub type SnapshotMeta = openraft::SnapshotMeta<CommittedLeaderId<u64>, Membership>;
}

/// Converts from openraft's type.
pub fn log_id_from(id: &raft::LogId) -> LogId {
    LogId { term: id.committed_leader_id().term, index: id.index() }
}

/// Converts to openraft's type.
pub fn log_id_to(id: LogId) -> raft::LogId {
    raft::LogId::new(CommittedLeaderId { term: id.term }, id.index)
}

/// Converts from openraft's type.
pub fn vote_from(vote: &raft::Vote) -> Vote {
    Vote { term: vote.leader_id.term, node: vote.leader_id.voted_for, committed: vote.committed }
}

/// Converts to openraft's type.
pub fn vote_to(vote: &Vote) -> raft::Vote {
    let mut to = raft::Vote::new(vote.term, vote.node);
    to.committed = vote.committed;
    to
}

/// Converts from openraft's type.
pub fn membership_from(membership: &raft::Membership) -> Membership {
    Membership {
        configs: membership.get_joint_config().clone(),
        members: membership.nodes().map(|(id, member)| (*id, Member::clone(member))).collect(),
    }
}

/// Converts to openraft's type.
pub(super) fn nodes_to(members: &BTreeMap<NodeId, Member>) -> BTreeMap<NodeId, SharedMember> {
    members.iter().map(|(id, member)| (*id, Arc::new(member.clone()))).collect()
}

/// Converts to openraft's type. Cannot fail for a decoded [`Membership`], in which every voter is a member.
///
/// # Errors
/// openraft rejects the membership.
pub(crate) fn membership_to(membership: &Membership) -> Result<raft::Membership, String> {
    raft::Membership::new(membership.configs.clone(), nodes_to(&membership.members)).map_err(|e| e.to_string())
}

/// Converts from openraft's type.
pub fn stored_membership_from(stored: &raft::StoredMembership) -> StoredMembership {
    StoredMembership {
        log_id: stored.log_id().as_ref().map(log_id_from),
        membership: membership_from(stored.membership()),
    }
}

/// Converts to openraft's type.
///
/// # Errors
/// openraft rejects the membership.
pub fn stored_membership_to(stored: &StoredMembership) -> Result<raft::StoredMembership, String> {
    if stored.log_id.is_none() && stored.membership.configs.is_empty() {
        return Ok(raft::StoredMembership::default());
    }
    Ok(raft::StoredMembership::new(stored.log_id.map(log_id_to), membership_to(&stored.membership)?))
}

/// Converts from openraft's type without copying the command.
pub fn entry_from(entry: &raft::Entry) -> Entry {
    Entry {
        log_id: log_id_from(&entry.log_id),
        payload: match &entry.payload {
            raft::Payload::Blank => Payload::Blank,
            raft::Payload::Normal(command) => Payload::Command(command.clone()),
            raft::Payload::Membership(membership) => Payload::Membership(membership_from(membership)),
        },
    }
}

/// Converts to openraft's type without copying the command.
///
/// # Errors
/// openraft rejects the entry's membership.
pub fn entry_to(entry: Entry) -> Result<raft::Entry, String> {
    Ok(raft::Entry {
        log_id: log_id_to(entry.log_id),
        payload: match entry.payload {
            Payload::Blank => raft::Payload::Blank,
            Payload::Command(command) => raft::Payload::Normal(command),
            Payload::Membership(membership) => raft::Payload::Membership(membership_to(&membership)?),
        },
    })
}
