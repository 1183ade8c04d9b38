//! Requests, responses, and the parts of a snapshot.

use bytes::Bytes;
use prost::Message;

use super::append::{AppendRequest, AppendResponse};
use super::failure::WriteError;
use super::member::{MemberDone, MemberRequest, MembershipError, decode_reply, encode_reply};
use super::rope::Rope;
use crate::digest::Digest;
use crate::proto::{
    DecodeError, LogIdProto, MemberProto, VoteProto, decode_stored_membership, encode_stored_membership,
};
use crate::snapshot::ResumePoint;
use crate::types::{Command, LogId, Member, NodeId, Stamp, StoredMembership, Vote};

/// RequestVote (Raft §5.2), or a pre-vote (§9.6 of the Raft thesis).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoteRequest {
    /// The requested term, and the candidate.
    pub vote: Vote,
    /// The candidate's last entry.
    pub last_log_id: Option<LogId>,
    /// Whether the leader requested this election. Its lease then does not prevent a vote.
    pub leadership_transfer: bool,
}

/// The response to a [`VoteRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoteResponse {
    /// The voter's current vote.
    pub vote: Vote,
    /// Whether the vote is granted.
    pub granted: bool,
    /// The voter's last entry.
    pub last_log_id: Option<LogId>,
}

/// Leadership transfer: a leader asks another voter to take over (§3.10 of the Raft thesis).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransferLeader {
    /// The leader's vote.
    pub from: Vote,
    /// The new leader.
    pub to: NodeId,
    /// The leader's last entry.
    pub last_log_id: Option<LogId>,
}

/// Why a node does not take over leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransferError {
    /// The node's vote has changed meanwhile.
    VoteChanged {
        /// The leader's vote in the request.
        expected: Vote,
        /// The node's vote.
        actual: Vote,
    },
    /// The node's durable log does not reach the leader's last entry.
    LogNotFlushed {
        /// The leader's last entry in the request.
        expected: Option<LogId>,
        /// The node's last durable entry.
        actual: Option<LogId>,
    },
}

/// A client's write that a node forwards to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardWrite {
    /// The node that received the write from the client.
    pub origin: NodeId,
    /// How often the write was forwarded before.
    pub hops: u32,
    /// The sender's timeout, in milliseconds from the receipt of the request.
    pub deadline_ms: u64,
    /// The command, encoded and stamped by `origin`.
    pub command: Command,
}

/// A request. It gets one [`Response`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// One append outside a stream; the response is [`Response::Append`].
    Append(AppendRequest),
    /// A vote request; the response is [`Response::Vote`].
    Vote(VoteRequest),
    /// A pre-vote request; the response is [`Response::Vote`].
    PreVote(VoteRequest),
    /// A leadership transfer; the response is [`Response::TransferLeader`].
    TransferLeader(TransferLeader),
    /// A forwarded write; the response is [`Response::Written`] or [`Response::NotLeader`].
    Write(ForwardWrite),
    /// Requests the read index: the entry that must be applied before a linearizable read. The response is
    /// [`Response::ReadIndex`] or [`Response::NotLeader`].
    ReadIndex,
    /// A step of bootstrapping a cluster; the response is [`Response::Bootstrap`].
    Bootstrap(Bytes),
    /// A membership change; the response is [`Response::Member`] or [`Response::NotLeader`].
    Member(MemberRequest),
}

/// Where the leader is believed to be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderHint {
    /// The leader's node id.
    pub id: NodeId,
    /// The leader's record, with its addresses.
    pub member: Member,
}

/// The response to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// Any request failed.
    Failed(WriteError),
    /// To [`Request::Append`].
    Append(AppendResponse),
    /// To [`Request::Vote`] and [`Request::PreVote`].
    Vote(VoteResponse),
    /// To [`Request::TransferLeader`].
    TransferLeader(Result<(), TransferError>),
    /// The write was applied.
    Written {
        /// The entry.
        log_id: LogId,
        /// The state machine's response; `None` if an earlier entry had already applied the write.
        response: Option<Bytes>,
    },
    /// The read index: the entry that must be applied before the read.
    ReadIndex(LogId),
    /// The request was not applied: this node is not the leader.
    NotLeader(Option<LeaderHint>),
    /// To [`Request::Bootstrap`].
    Bootstrap(Bytes),
    /// To [`Request::Member`].
    Member(Result<MemberDone, MembershipError>),
}

/// What a snapshot covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotMeta {
    /// The last included entry.
    pub last_log_id: Option<LogId>,
    /// The membership at that entry.
    pub last_membership: StoredMembership,
    /// The state digest at that entry.
    pub digest: Digest,
}

/// A request of a snapshot stream: [`SnapshotPart::Begin`], chunks, [`SnapshotPart::End`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotPart {
    /// Opens the stream.
    Begin {
        /// The leader's vote.
        vote: Vote,
        /// The snapshot's metadata. [`SnapshotPart::decode`] checks that its last entry is not from a later term than
        /// `vote`, and that its membership is not newer than that entry.
        meta: SnapshotMeta,
    },
    /// The next encoded chunk.
    Chunk(Bytes),
    /// The encoded trailer, with the totals that all chunks must add up to.
    End(Bytes),
}

/// A response of a snapshot stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotReply {
    /// Acknowledges the oldest unacknowledged part: another may be sent.
    Taken,
    /// Acknowledges [`SnapshotPart::Begin`]; the receiver has a prefix from an earlier transfer, so resume after it.
    GoOn(ResumePoint),
    /// A keepalive, sent periodically however long a sync or an installation takes. So a sender that receives nothing
    /// at all may time out.
    Working,
    /// The final response: the receiver's vote. The snapshot is installed, unless this vote exceeds the sender's.
    Installed(Vote),
    /// The final response: the snapshot was not installed.
    Failed(WriteError),
}

mod what {
    pub(super) const APPEND: u8 = 1;
    pub(super) const VOTE: u8 = 2;
    pub(super) const PRE_VOTE: u8 = 3;
    pub(super) const TRANSFER_LEADER: u8 = 4;
    pub(super) const WRITE: u8 = 5;
    pub(super) const READ_INDEX: u8 = 6;
    pub(super) const BOOTSTRAP: u8 = 7;
    pub(super) const MEMBER: u8 = 8;
    pub(super) const FAILED: u8 = 16;
    pub(super) const NOT_LEADER: u8 = 17;
    pub(super) const SNAPSHOT_BEGIN: u8 = 32;
    pub(super) const SNAPSHOT_CHUNK: u8 = 33;
    pub(super) const SNAPSHOT_END: u8 = 34;
    pub(super) const SNAPSHOT_ACK: u8 = 35;
    pub(super) const SNAPSHOT_INSTALLED: u8 = 36;
    pub(super) const SNAPSHOT_FAILED: u8 = 37;
    pub(super) const SNAPSHOT_RESUME: u8 = 38;
    pub(super) const SNAPSHOT_WORKING: u8 = 39;
}

#[derive(Clone, PartialEq, Message)]
struct VoteRequestProto {
    #[prost(message, optional, tag = "1")]
    vote: Option<VoteProto>,
    #[prost(message, optional, tag = "2")]
    last_log_id: Option<LogIdProto>,
    #[prost(bool, tag = "3")]
    leadership_transfer: bool,
}

#[derive(Clone, PartialEq, Message)]
struct VoteResponseProto {
    #[prost(message, optional, tag = "1")]
    vote: Option<VoteProto>,
    #[prost(bool, tag = "2")]
    granted: bool,
    #[prost(message, optional, tag = "3")]
    last_log_id: Option<LogIdProto>,
}

#[derive(Clone, PartialEq, Message)]
struct TransferProto {
    #[prost(message, optional, tag = "1")]
    from: Option<VoteProto>,
    #[prost(uint64, tag = "2")]
    to: u64,
    #[prost(message, optional, tag = "3")]
    last_log_id: Option<LogIdProto>,
}

#[derive(Clone, PartialEq, Message)]
struct TransferResponseProto {
    #[prost(enumeration = "TransferCode", tag = "1")]
    code: i32,
    #[prost(message, optional, tag = "2")]
    vote_expected: Option<VoteProto>,
    #[prost(message, optional, tag = "3")]
    vote_actual: Option<VoteProto>,
    #[prost(message, optional, tag = "4")]
    log_expected: Option<LogIdProto>,
    #[prost(message, optional, tag = "5")]
    log_actual: Option<LogIdProto>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
enum TransferCode {
    Unspecified = 0,
    Accepted = 1,
    VoteChanged = 2,
    LogNotFlushed = 3,
}

#[derive(Clone, PartialEq, Message)]
struct WriteProto {
    #[prost(uint64, tag = "1")]
    origin: u64,
    #[prost(uint32, tag = "2")]
    hops: u32,
    #[prost(uint64, tag = "3")]
    deadline_ms: u64,
    #[prost(bytes = "bytes", tag = "4")]
    command: Bytes,
    #[prost(message, optional, tag = "5")]
    stamp: Option<StampProto>,
}

/// A [`Stamp`] of the node that forwards the write.
#[derive(Clone, Copy, PartialEq, Message)]
struct StampProto {
    #[prost(uint64, tag = "1")]
    boot_epoch: u64,
    #[prost(uint64, tag = "2")]
    number: u64,
    #[prost(uint64, tag = "3")]
    oldest: u64,
}

#[derive(Clone, PartialEq, Message)]
struct WrittenProto {
    #[prost(message, optional, tag = "1")]
    log_id: Option<LogIdProto>,
    #[prost(bytes = "bytes", tag = "2")]
    response: Bytes,
    #[prost(bool, tag = "3")]
    had_been_applied: bool,
}

#[derive(Clone, PartialEq, Message)]
struct NotLeaderProto {
    #[prost(message, optional, tag = "1")]
    leader: Option<MemberProto>,
}

#[derive(Clone, PartialEq, Message)]
struct SnapshotBeginProto {
    #[prost(message, optional, tag = "1")]
    vote: Option<VoteProto>,
    #[prost(message, optional, tag = "2")]
    last_log_id: Option<LogIdProto>,
    #[prost(bytes = "bytes", tag = "3")]
    last_membership: Bytes,
    #[prost(uint64, tag = "4")]
    digest: u64,
}

fn vote_or_missing(vote: Option<VoteProto>) -> Result<Vote, DecodeError> {
    vote.map(Vote::from).ok_or(DecodeError::Missing("the vote"))
}

pub(super) fn unknown_kind(what: &'static str) -> DecodeError {
    DecodeError::Invalid { what, why: "this version does not know its kind" }
}

pub(super) fn decode_resume_point(payload: Bytes) -> Result<ResumePoint, DecodeError> {
    ResumePoint::decode(payload)
        .map_err(|_| DecodeError::Invalid { what: "resume point", why: "this version cannot read it" })
}

fn single_part(message: &impl Message) -> Vec<Bytes> {
    vec![message.encode_to_vec().into()]
}

impl VoteRequest {
    fn encode(&self) -> Vec<Bytes> {
        let vote = Some((&self.vote).into());
        let last_log_id = self.last_log_id.map(Into::into);
        single_part(&VoteRequestProto { vote, last_log_id, leadership_transfer: self.leadership_transfer })
    }

    fn decode(payload: Bytes) -> Result<Self, DecodeError> {
        let proto = VoteRequestProto::decode(payload)?;
        let vote = vote_or_missing(proto.vote)?;
        if vote.committed {
            return Err(DecodeError::Invalid { what: "vote request", why: "the candidate says that it leads already" });
        }
        let last_log_id = proto.last_log_id.map(Into::into);
        Ok(Self { vote, last_log_id, leadership_transfer: proto.leadership_transfer })
    }
}

impl VoteResponse {
    fn encode(&self) -> Vec<Bytes> {
        let last_log_id = self.last_log_id.map(Into::into);
        single_part(&VoteResponseProto { vote: Some((&self.vote).into()), granted: self.granted, last_log_id })
    }

    fn decode(payload: Bytes) -> Result<Self, DecodeError> {
        let proto = VoteResponseProto::decode(payload)?;
        let vote = vote_or_missing(proto.vote)?;
        Ok(Self { vote, granted: proto.granted, last_log_id: proto.last_log_id.map(Into::into) })
    }
}

impl TransferLeader {
    fn encode(&self) -> Vec<Bytes> {
        let last_log_id = self.last_log_id.map(Into::into);
        single_part(&TransferProto { from: Some((&self.from).into()), to: self.to.0, last_log_id })
    }

    fn decode(payload: Bytes) -> Result<Self, DecodeError> {
        let proto = TransferProto::decode(payload)?;
        let from = vote_or_missing(proto.from)?;
        Ok(Self { from, to: NodeId(proto.to), last_log_id: proto.last_log_id.map(Into::into) })
    }
}

fn encode_transfer(result: &Result<(), TransferError>) -> Vec<Bytes> {
    let mut proto = TransferResponseProto::default();
    match result {
        Ok(()) => proto.set_code(TransferCode::Accepted),
        Err(TransferError::VoteChanged { expected, actual }) => {
            proto.set_code(TransferCode::VoteChanged);
            proto.vote_expected = Some(expected.into());
            proto.vote_actual = Some(actual.into());
        }
        Err(TransferError::LogNotFlushed { expected, actual }) => {
            proto.set_code(TransferCode::LogNotFlushed);
            proto.log_expected = expected.map(Into::into);
            proto.log_actual = actual.map(Into::into);
        }
    }
    single_part(&proto)
}

fn decode_transfer(payload: Bytes) -> Result<Result<(), TransferError>, DecodeError> {
    let proto = TransferResponseProto::decode(payload)?;
    Ok(match proto.code() {
        TransferCode::Unspecified => return Err(DecodeError::Missing("the outcome")),
        TransferCode::Accepted => Ok(()),
        TransferCode::VoteChanged => Err(TransferError::VoteChanged {
            expected: vote_or_missing(proto.vote_expected)?,
            actual: vote_or_missing(proto.vote_actual)?,
        }),
        TransferCode::LogNotFlushed => Err(TransferError::LogNotFlushed {
            expected: proto.log_expected.map(Into::into),
            actual: proto.log_actual.map(Into::into),
        }),
    })
}

impl ForwardWrite {
    fn encode(&self) -> Vec<Bytes> {
        let to_proto = |Stamp { boot_epoch, number, oldest, .. }| StampProto { boot_epoch, number, oldest };
        let stamp = self.command.stamp.map(to_proto);
        let origin = self.origin.0;
        let hops = self.hops;
        let deadline_ms = self.deadline_ms;
        let mut rope = Rope::default();
        rope.message(&WriteProto { origin, hops, deadline_ms, command: Bytes::new(), stamp })
            .field(4, &self.command.bytes);
        rope.finish()
    }

    fn decode(payload: Bytes) -> Result<Self, DecodeError> {
        let WriteProto { origin, hops, deadline_ms, command: bytes, stamp } = WriteProto::decode(payload)?;
        let origin = NodeId(origin);
        let stamp = stamp.map(|StampProto { boot_epoch, number, oldest }| Stamp { origin, boot_epoch, number, oldest });
        Ok(Self { origin, hops, deadline_ms, command: Command { stamp, ..bytes.into() } })
    }
}

impl Request {
    /// The message type (`what`) and the frame payload.
    pub fn encode(&self) -> (u8, Vec<Bytes>) {
        match self {
            Self::Append(request) => (what::APPEND, request.encode()),
            Self::Vote(request) => (what::VOTE, request.encode()),
            Self::PreVote(request) => (what::PRE_VOTE, request.encode()),
            Self::TransferLeader(request) => (what::TRANSFER_LEADER, request.encode()),
            Self::Write(request) => (what::WRITE, request.encode()),
            Self::ReadIndex => (what::READ_INDEX, vec![]),
            Self::Bootstrap(bytes) => (what::BOOTSTRAP, vec![bytes.clone()]),
            Self::Member(request) => (what::MEMBER, request.encode()),
        }
    }

    /// Reads a request.
    ///
    /// # Errors
    /// The payload is malformed, or this version does not know the message.
    pub fn decode(what: u8, payload: Bytes) -> Result<Self, DecodeError> {
        Ok(match what {
            what::APPEND => Self::Append(AppendRequest::decode(payload)?),
            what::VOTE => Self::Vote(VoteRequest::decode(payload)?),
            what::PRE_VOTE => Self::PreVote(VoteRequest::decode(payload)?),
            what::TRANSFER_LEADER => Self::TransferLeader(TransferLeader::decode(payload)?),
            what::WRITE => Self::Write(ForwardWrite::decode(payload)?),
            what::READ_INDEX => Self::ReadIndex,
            what::BOOTSTRAP => Self::Bootstrap(payload),
            what::MEMBER => Self::Member(MemberRequest::decode(payload)?),
            _ => return Err(unknown_kind("message")),
        })
    }
}

impl Response {
    /// The message type (`what`) and the frame payload.
    pub fn encode(&self) -> (u8, Vec<Bytes>) {
        match self {
            Self::Failed(failure) => (what::FAILED, failure.encode()),
            Self::Append(response) => (what::APPEND, response.encode()),
            Self::Vote(response) => (what::VOTE, response.encode()),
            Self::TransferLeader(result) => (what::TRANSFER_LEADER, encode_transfer(result)),
            Self::Written { log_id, response } => {
                let had_been_applied = response.is_none();
                let response = response.clone().unwrap_or_default();
                let head = WrittenProto { log_id: Some((*log_id).into()), response: Bytes::new(), had_been_applied };
                let mut rope = Rope::default();
                rope.message(&head).field(2, &response);
                (what::WRITE, rope.finish())
            }
            Self::ReadIndex(log_id) => (what::READ_INDEX, single_part(&LogIdProto::from(*log_id))),
            Self::NotLeader(hint) => {
                let leader = hint.as_ref().map(|hint| MemberProto::new(hint.id, &hint.member));
                (what::NOT_LEADER, single_part(&NotLeaderProto { leader }))
            }
            Self::Bootstrap(bytes) => (what::BOOTSTRAP, vec![bytes.clone()]),
            Self::Member(reply) => (what::MEMBER, encode_reply(reply)),
        }
    }

    /// Reads a response.
    ///
    /// # Errors
    /// The payload is malformed, or this version does not know the message.
    pub fn decode(what: u8, payload: Bytes) -> Result<Self, DecodeError> {
        Ok(match what {
            what::FAILED => Self::Failed(WriteError::decode(payload)?),
            what::APPEND => Self::Append(AppendResponse::decode(payload)?),
            what::VOTE => Self::Vote(VoteResponse::decode(payload)?),
            what::TRANSFER_LEADER => Self::TransferLeader(decode_transfer(payload)?),
            what::WRITE => {
                let WrittenProto { log_id, response, had_been_applied } = WrittenProto::decode(payload)?;
                let log_id = log_id.ok_or(DecodeError::Missing("the log id"))?.into();
                Self::Written { log_id, response: (!had_been_applied).then_some(response) }
            }
            what::READ_INDEX => Self::ReadIndex(LogIdProto::decode(payload)?.into()),
            what::NOT_LEADER => {
                let hint = NotLeaderProto::decode(payload)?.leader.map(MemberProto::into_parts);
                Self::NotLeader(hint.map(|(id, member)| LeaderHint { id, member }))
            }
            what::BOOTSTRAP => Self::Bootstrap(payload),
            what::MEMBER => Self::Member(decode_reply(payload)?),
            _ => return Err(unknown_kind("message")),
        })
    }
}

impl SnapshotPart {
    /// The message type (`what`) and the frame payload.
    pub fn encode(&self) -> (u8, Vec<Bytes>) {
        match self {
            Self::Begin { vote, meta } => {
                let proto = SnapshotBeginProto {
                    vote: Some(vote.into()),
                    last_log_id: meta.last_log_id.map(Into::into),
                    last_membership: encode_stored_membership(&meta.last_membership).into(),
                    digest: meta.digest.to_number(),
                };
                (what::SNAPSHOT_BEGIN, single_part(&proto))
            }
            Self::Chunk(bytes) => (what::SNAPSHOT_CHUNK, vec![bytes.clone()]),
            Self::End(bytes) => (what::SNAPSHOT_END, vec![bytes.clone()]),
        }
    }

    /// Reads a part.
    ///
    /// # Errors
    /// The payload is malformed, or its fields contradict each other.
    pub fn decode(what: u8, payload: Bytes) -> Result<Self, DecodeError> {
        match what {
            what::SNAPSHOT_BEGIN => {
                let proto = SnapshotBeginProto::decode(payload)?;
                let vote = vote_or_missing(proto.vote)?;
                let last_log_id = proto.last_log_id.map(LogId::from);
                let last_membership = decode_stored_membership(proto.last_membership)?;
                let invalid = |why| DecodeError::Invalid { what: "snapshot", why };
                if !vote.committed {
                    return Err(invalid("the sender is not a leader"));
                }
                if last_log_id.is_some_and(|last| last.term > vote.term) {
                    return Err(invalid("it is from a later term than its sender's"));
                }
                if last_membership.log_id > last_log_id {
                    return Err(invalid("its membership was written after it"));
                }
                let digest = Digest::from_number(proto.digest);
                Ok(Self::Begin { vote, meta: SnapshotMeta { last_log_id, last_membership, digest } })
            }
            what::SNAPSHOT_CHUNK => Ok(Self::Chunk(payload)),
            what::SNAPSHOT_END => Ok(Self::End(payload)),
            _ => Err(unknown_kind("message")),
        }
    }
}

impl SnapshotReply {
    /// Whether a reply with this `what` is [`SnapshotReply::Working`], which acknowledges no part.
    pub fn is_working(what: u8) -> bool {
        what == what::SNAPSHOT_WORKING
    }

    /// The message type (`what`) and the frame payload.
    pub fn encode(&self) -> (u8, Vec<Bytes>) {
        match self {
            Self::Taken => (what::SNAPSHOT_ACK, vec![]),
            Self::GoOn(point) => (what::SNAPSHOT_RESUME, point.encode()),
            Self::Working => (what::SNAPSHOT_WORKING, vec![]),
            Self::Installed(vote) => (what::SNAPSHOT_INSTALLED, single_part(&VoteProto::from(vote))),
            Self::Failed(failure) => (what::SNAPSHOT_FAILED, failure.encode()),
        }
    }

    /// Reads a reply.
    ///
    /// # Errors
    /// The payload is malformed.
    pub fn decode(what: u8, payload: Bytes) -> Result<Self, DecodeError> {
        match what {
            what::SNAPSHOT_ACK => Ok(Self::Taken),
            what::SNAPSHOT_RESUME => Ok(Self::GoOn(decode_resume_point(payload)?)),
            what::SNAPSHOT_WORKING => Ok(Self::Working),
            what::SNAPSHOT_INSTALLED => Ok(Self::Installed(VoteProto::decode(payload)?.into())),
            what::SNAPSHOT_FAILED => Ok(Self::Failed(WriteError::decode(payload)?)),
            _ => Err(unknown_kind("message")),
        }
    }
}

#[cfg(test)]
mod tests;
