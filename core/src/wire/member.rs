//! Membership change requests, and the leader's responses.

use bytes::Bytes;
use prost::Message;

use crate::proto::{DecodeError, LogIdProto, MemberProto};
use crate::types::{ClusterId, LogId, Member, NodeId};

/// The change that is requested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberAction {
    /// An uninitialized node requests admission. A retry with the same id gets the same response.
    Join {
        /// The node's id.
        id: NodeId,
        /// The node's own record.
        member: Member,
        /// The node's addresses in its initial cluster, if it joins because of that list; empty if configured to join.
        listed_as: Vec<String>,
    },
    /// Admit the uninitialized node at these addresses.
    Add {
        /// The node's name.
        name: String,
        /// The node's peer addresses.
        peer_addrs: Vec<String>,
        /// Whether the node stays a learner.
        stays_learner: bool,
    },
    /// Notifies an added node of its admission.
    Admit {
        /// The cluster.
        cluster: ClusterId,
        /// A committed membership that contains the node.
        at: LogId,
    },
    /// Remove a member.
    Remove {
        /// The member's id or name.
        who: String,
        /// Remove the member even if too few other voters are reachable.
        force: bool,
    },
    /// Make a learner a voter.
    Promote {
        /// The learner's id or name.
        who: String,
    },
    /// Make another voter the leader.
    Transfer {
        /// The voter's id or name; `None` leaves the choice to the leader.
        to: Option<String>,
    },
    /// A member reports its current addresses, name and version.
    Moved {
        /// The member's id.
        id: NodeId,
        /// The new name; empty if unchanged.
        name: String,
        /// The addresses for peers.
        peer_addrs: Vec<String>,
        /// The addresses for clients.
        api_addrs: Vec<String>,
        /// See [`Member::machine_version`].
        machine_version: u32,
        /// See [`Member::feature_level`].
        feature_level: u32,
    },
}

/// A membership change for the leader. The response is [`Response::Member`](super::Response::Member) or
/// [`Response::NotLeader`](super::Response::NotLeader).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRequest {
    /// The sender's timeout, in milliseconds from the receipt of the request.
    pub deadline_ms: u64,
    /// The change that is requested.
    pub action: MemberAction,
}

/// The response to a successful change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberDone {
    /// The cluster.
    pub cluster: ClusterId,
    /// The member that was changed; after a transfer, the new leader.
    pub node: NodeId,
    /// The log id of a committed membership that includes the change.
    pub at: LogId,
}

/// Why a change is rejected. The numbers are on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum MemberErrorKind {
    /// The change conflicts with the current state, and may succeed later.
    Conflict = 0,
    /// No member has this name or id.
    NotFound = 1,
    /// Too few voters of the new configuration can be reached.
    WouldLoseQuorum = 2,
    /// The affected node does not respond.
    Unreachable = 3,
    /// Another member has this name or address, and keeps it.
    Taken = 4,
    /// The node was started with another token.
    OtherToken = 5,
}

/// A rejected change, which had no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct MembershipError {
    /// The machine-readable reason.
    pub kind: MemberErrorKind,
    /// The human-readable cause and remedy.
    pub text: String,
}

impl MemberErrorKind {
    /// A number that this version does not know is read as a conflict.
    fn from_number(number: u32) -> Self {
        use MemberErrorKind::*;
        let kinds = [NotFound, WouldLoseQuorum, Unreachable, Taken, OtherToken];
        kinds.into_iter().find(|kind| *kind as u32 == number).unwrap_or(Conflict)
    }
}

impl MembershipError {
    /// Creates a rejection.
    pub fn new(kind: MemberErrorKind, text: impl Into<String>) -> Self {
        Self { kind, text: text.into() }
    }
}

#[derive(Clone, PartialEq, Message)]
struct JoinProto {
    #[prost(message, required, tag = "1")]
    member: MemberProto,
    #[prost(string, repeated, tag = "2")]
    listed_as: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
struct AddProto {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, repeated, tag = "2")]
    peer_addrs: Vec<String>,
    #[prost(bool, tag = "3")]
    stays_learner: bool,
}

#[derive(Clone, PartialEq, Message)]
struct AdmitProto {
    #[prost(uint64, tag = "1")]
    cluster: u64,
    #[prost(message, optional, tag = "2")]
    at: Option<LogIdProto>,
}

#[derive(Clone, PartialEq, Message)]
struct RemoveProto {
    #[prost(string, tag = "1")]
    who: String,
    #[prost(bool, tag = "2")]
    force: bool,
}

#[derive(Clone, PartialEq, Message)]
struct TransferProto {
    #[prost(string, optional, tag = "1")]
    to: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
struct MovedProto {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(string, repeated, tag = "2")]
    peer_addrs: Vec<String>,
    #[prost(string, repeated, tag = "3")]
    api_addrs: Vec<String>,
    #[prost(string, tag = "4")]
    name: String,
    #[prost(uint32, tag = "5")]
    machine_version: u32,
    #[prost(uint32, tag = "6")]
    feature_level: u32,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum ActionProto {
    #[prost(message, tag = "2")]
    Join(JoinProto),
    #[prost(message, tag = "3")]
    Add(AddProto),
    #[prost(message, tag = "4")]
    Admit(AdmitProto),
    #[prost(message, tag = "5")]
    Remove(RemoveProto),
    #[prost(string, tag = "6")]
    Promote(String),
    #[prost(message, tag = "7")]
    Transfer(TransferProto),
    #[prost(message, tag = "8")]
    Moved(MovedProto),
}

#[derive(Clone, PartialEq, Message)]
struct RequestProto {
    #[prost(uint64, tag = "1")]
    deadline_ms: u64,
    #[prost(oneof = "ActionProto", tags = "2, 3, 4, 5, 6, 7, 8")]
    action: Option<ActionProto>,
}

#[derive(Clone, PartialEq, Message)]
struct DoneProto {
    #[prost(uint64, tag = "1")]
    cluster: u64,
    #[prost(uint64, tag = "2")]
    node: u64,
    #[prost(message, optional, tag = "3")]
    at: Option<LogIdProto>,
}

#[derive(Clone, PartialEq, Message)]
struct RejectedProto {
    #[prost(uint32, tag = "1")]
    kind: u32,
    #[prost(string, tag = "2")]
    text: String,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum OutcomeProto {
    #[prost(message, tag = "1")]
    Done(DoneProto),
    #[prost(message, tag = "2")]
    Rejected(RejectedProto),
}

#[derive(Clone, PartialEq, Message)]
struct ResponseProto {
    #[prost(oneof = "OutcomeProto", tags = "1, 2")]
    outcome: Option<OutcomeProto>,
}

impl MemberRequest {
    pub(super) fn encode(&self) -> Vec<Bytes> {
        let action = match self.action.clone() {
            MemberAction::Join { id, member, listed_as } => {
                ActionProto::Join(JoinProto { member: MemberProto::new(id, &member), listed_as })
            }
            MemberAction::Add { name, peer_addrs, stays_learner } => {
                ActionProto::Add(AddProto { name, peer_addrs, stays_learner })
            }
            MemberAction::Admit { cluster, at } => {
                ActionProto::Admit(AdmitProto { cluster: cluster.0, at: Some(at.into()) })
            }
            MemberAction::Remove { who, force } => ActionProto::Remove(RemoveProto { who, force }),
            MemberAction::Promote { who } => ActionProto::Promote(who),
            MemberAction::Transfer { to } => ActionProto::Transfer(TransferProto { to }),
            MemberAction::Moved { id, name, peer_addrs, api_addrs, machine_version, feature_level } => {
                ActionProto::Moved(MovedProto { id: id.0, peer_addrs, api_addrs, name, machine_version, feature_level })
            }
        };
        vec![RequestProto { deadline_ms: self.deadline_ms, action: Some(action) }.encode_to_vec().into()]
    }

    pub(super) fn decode(payload: Bytes) -> Result<Self, DecodeError> {
        let RequestProto { deadline_ms, action } = RequestProto::decode(payload)?;
        let action = match action.ok_or(DecodeError::Missing("the action"))? {
            ActionProto::Join(JoinProto { member, listed_as }) => {
                let (id, member) = member.into_parts();
                MemberAction::Join { id, member, listed_as }
            }
            ActionProto::Add(AddProto { name, peer_addrs, stays_learner }) => {
                MemberAction::Add { name, peer_addrs, stays_learner }
            }
            ActionProto::Admit(AdmitProto { cluster, at }) => {
                let at = at.ok_or(DecodeError::Missing("the log id"))?.into();
                MemberAction::Admit { cluster: ClusterId(cluster), at }
            }
            ActionProto::Remove(RemoveProto { who, force }) => MemberAction::Remove { who, force },
            ActionProto::Promote(who) => MemberAction::Promote { who },
            ActionProto::Transfer(TransferProto { to }) => MemberAction::Transfer { to },
            ActionProto::Moved(MovedProto { id, peer_addrs, api_addrs, name, machine_version, feature_level }) => {
                MemberAction::Moved { id: NodeId(id), name, peer_addrs, api_addrs, machine_version, feature_level }
            }
        };
        Ok(Self { deadline_ms, action })
    }
}

pub(super) fn encode_reply(reply: &Result<MemberDone, MembershipError>) -> Vec<Bytes> {
    let outcome = match reply {
        Ok(MemberDone { cluster, node, at }) => {
            OutcomeProto::Done(DoneProto { cluster: cluster.0, node: node.0, at: Some((*at).into()) })
        }
        Err(MembershipError { kind, text }) => {
            OutcomeProto::Rejected(RejectedProto { kind: *kind as u32, text: text.clone() })
        }
    };
    vec![ResponseProto { outcome: Some(outcome) }.encode_to_vec().into()]
}

pub(super) fn decode_reply(payload: Bytes) -> Result<Result<MemberDone, MembershipError>, DecodeError> {
    match ResponseProto::decode(payload)?.outcome.ok_or(DecodeError::Missing("the outcome"))? {
        OutcomeProto::Done(DoneProto { cluster, node, at }) => {
            let at = at.ok_or(DecodeError::Missing("the log id"))?.into();
            Ok(Ok(MemberDone { cluster: ClusterId(cluster), node: NodeId(node), at }))
        }
        OutcomeProto::Rejected(RejectedProto { kind, text }) => {
            Ok(Err(MembershipError { kind: MemberErrorKind::from_number(kind), text }))
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::proto::tests::{log_id, member};

    pub(in crate::wire) fn member_request() -> impl Strategy<Value = MemberRequest> {
        let addrs = || vec("[a-z]{1,6}:[0-9]{1,4}", 0..3);
        let action = prop_oneof![
            (any::<u64>(), member(), addrs()).prop_map(|(id, member, listed_as)| MemberAction::Join {
                id: NodeId(id),
                member,
                listed_as
            }),
            (".{0,8}", addrs(), any::<bool>()).prop_map(|(name, peer_addrs, stays_learner)| MemberAction::Add {
                name,
                peer_addrs,
                stays_learner
            }),
            (any::<u64>(), log_id()).prop_map(|(cluster, at)| MemberAction::Admit { cluster: ClusterId(cluster), at }),
            (".{0,8}", any::<bool>()).prop_map(|(who, force)| MemberAction::Remove { who, force }),
            ".{0,8}".prop_map(|who| MemberAction::Promote { who }),
            proptest::option::of(".{0,8}").prop_map(|to| MemberAction::Transfer { to }),
            (any::<(u64, u32, u32)>(), ".{0,8}", addrs(), addrs()).prop_map(
                |((id, machine_version, feature_level), name, peer_addrs, api_addrs)| {
                    MemberAction::Moved { id: NodeId(id), name, peer_addrs, api_addrs, machine_version, feature_level }
                }
            ),
        ];
        (any::<u64>(), action).prop_map(|(deadline_ms, action)| MemberRequest { deadline_ms, action })
    }

    pub(in crate::wire) fn member_reply() -> impl Strategy<Value = Result<MemberDone, MembershipError>> {
        prop_oneof![
            (any::<(u64, u64)>(), log_id()).prop_map(|((cluster, node), at)| Ok(MemberDone {
                cluster: ClusterId(cluster),
                node: NodeId(node),
                at
            })),
            (0..6u32, ".{0,20}")
                .prop_map(|(kind, text)| Err(MembershipError::new(MemberErrorKind::from_number(kind), text))),
        ]
    }
}
