//! Human-readable summaries of the frames between nodes.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::DecodeError;
use quorate_core::wire::{
    AppendRequest, AppendResponse, Frame, FrameKind, HandshakeError, Hello, MemberAction, PullRequest, PulledPart,
    Request, Response, SnapshotPart, SnapshotReply, TransferError, VoteRequest, VoteResponse, Welcome,
};
use quorate_core::{Entry, LogId, NodeId, Payload, Vote};

use crate::abbreviate::{collapse_runs, shorten};
use crate::text::list;

/// The names of nodes by their Raft ids.
pub(super) type NamesById = BTreeMap<u64, String>;

/// Longer commands are shortened.
const COMMAND_CHARS_MAX: usize = 80;

/// The names and functions that are needed to describe a frame.
#[derive(Clone, Copy, Debug)]
pub(super) struct FrameContext<'a> {
    pub(super) names: &'a NamesById,
    /// Describes a command of the state machine under test.
    pub(super) command: fn(&Bytes) -> String,
}

impl FrameContext<'_> {
    fn command(self, command: &Bytes) -> String {
        shorten(&collapse_runs(&(self.command)(command)), COMMAND_CHARS_MAX)
    }
}

/// The category of a message, in the order of [`KINDS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TrafficKind {
    Append,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    Vote,
    Snapshot,
    Forward,
    Bootstrap,
    Handshake,
    Control,
}

/// The names of all [`TrafficKind`]s, for the page's filter.
pub(super) const KINDS: [&str; 10] = [
    "append entries",
    "append reply",
    "heartbeat",
    "heartbeat reply",
    "vote",
    "snapshot",
    "forwarded request",
    "bootstrap",
    "handshake",
    "ping and stream control",
];

/// The description of a frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FrameSummary {
    pub(super) kind: TrafficKind,
    pub(super) text: String,
}

fn summary(kind: TrafficKind, text: impl Into<String>) -> FrameSummary {
    FrameSummary { kind, text: text.into() }
}

/// Describes a frame. Only the request shows whether an append's response belongs to a heartbeat.
pub(super) fn describe(frame: &Frame, context: FrameContext<'_>, is_heartbeat: bool) -> FrameSummary {
    let names = context.names;
    let payload = frame.payload.clone();
    let described = match frame.kind {
        FrameKind::Hello => Hello::decode(payload).map(|hello| {
            summary(
                TrafficKind::Handshake,
                format!("hello from {}, start {}, for {:?}", hello.name, hello.process.boot_epoch, hello.purpose),
            )
        }),
        FrameKind::Welcome => Welcome::decode(payload).map(|it| {
            summary(TrafficKind::Handshake, format!("welcome from {}, start {}", it.name, it.process.boot_epoch))
        }),
        FrameKind::Refused => {
            HandshakeError::decode(payload).map(|error| summary(TrafficKind::Handshake, error.to_string()))
        }
        FrameKind::Request => Request::decode(frame.what, payload).map(|it| request(it, context)),
        FrameKind::Response => Response::decode(frame.what, payload).map(|it| response(it, names)),
        FrameKind::ResponsePart => {
            Ok(summary(TrafficKind::Control, format!("a part of a response, {} B", payload.len())))
        }
        FrameKind::StreamItem => item(frame, context),
        FrameKind::StreamReply => reply(frame, names, is_heartbeat),
        FrameKind::StreamEnd => Ok(summary(TrafficKind::Control, "end of stream")),
        FrameKind::Ping => Ok(summary(TrafficKind::Control, "ping")),
        FrameKind::Pong => Ok(summary(TrafficKind::Control, "pong")),
    };
    described
        .unwrap_or_else(|error| summary(TrafficKind::Control, format!("{:?} that cannot be read: {error}", frame.kind)))
}

fn item(frame: &Frame, context: FrameContext<'_>) -> Result<FrameSummary, DecodeError> {
    let payload = frame.payload.clone();
    if let Ok(pull) = PullRequest::decode(frame.what, payload.clone()) {
        return Ok(summary(
            TrafficKind::Snapshot,
            match pull {
                PullRequest::Begin { at_least, begun: None } => format!("requests a snapshot, at least {at_least}"),
                PullRequest::Begin { begun: Some(started), .. } => {
                    format!("requests the rest of a snapshot, after chunk {}", started.point.tally.chunks)
                }
                PullRequest::Next => "requests the next part of a snapshot".to_owned(),
            },
        ));
    }
    if let Ok(part) = SnapshotPart::decode(frame.what, payload.clone()) {
        return Ok(summary(
            TrafficKind::Snapshot,
            match part {
                SnapshotPart::Begin { vote, meta } => {
                    format!("snapshot up to {}, {}", id(meta.last_log_id), from_leader(&vote, context.names))
                }
                SnapshotPart::Chunk(bytes) => format!("snapshot chunk, {} B", bytes.len()),
                SnapshotPart::End(_) => "end of snapshot".to_owned(),
            },
        ));
    }
    AppendRequest::decode(payload).map(|it| append(&it, context))
}

fn reply(frame: &Frame, names: &NamesById, is_heartbeat: bool) -> Result<FrameSummary, DecodeError> {
    let payload = frame.payload.clone();
    if let Ok(part) = PulledPart::decode(frame.what, payload.clone()) {
        return Ok(summary(
            TrafficKind::Snapshot,
            match part {
                PulledPart::Begin(_) => "beginning of the requested snapshot".to_owned(),
                PulledPart::Chunk(bytes) => format!("snapshot chunk, {} B", bytes.len()),
                PulledPart::End(_) => "end of snapshot".to_owned(),
                PulledPart::Failed(failure) => format!("no snapshot: {failure}"),
            },
        ));
    }
    if let Ok(reply) = SnapshotReply::decode(frame.what, payload.clone()) {
        return Ok(summary(
            TrafficKind::Snapshot,
            match reply {
                SnapshotReply::Taken => "snapshot part accepted".to_owned(),
                SnapshotReply::GoOn(point) => format!("has {} chunks of the snapshot", point.tally.chunks),
                SnapshotReply::Working => "still installing the snapshot".to_owned(),
                SnapshotReply::Installed(vote) => format!("snapshot installed; {}", vote_text(&vote, names)),
                SnapshotReply::Failed(failure) => format!("snapshot failed: {failure}"),
            },
        ));
    }
    AppendResponse::decode(payload).map(|it| append_response(&it, names, is_heartbeat))
}

fn request(request: Request, context: FrameContext<'_>) -> FrameSummary {
    let names = context.names;
    match request {
        Request::Append(request) => append(&request, context),
        Request::Vote(request) => {
            summary(TrafficKind::Vote, format!("requests a vote: {}", vote_request(&request, names)))
        }
        Request::PreVote(request) => {
            summary(TrafficKind::Vote, format!("requests a pre-vote: {}", vote_request(&request, names)))
        }
        Request::TransferLeader(transfer) => summary(
            TrafficKind::Vote,
            format!("transfers leadership to {}, log up to {}", name(transfer.to, names), id(transfer.last_log_id)),
        ),
        Request::Write(write) => {
            summary(TrafficKind::Forward, format!("forwards {}", context.command(&write.command.bytes)))
        }
        Request::ReadIndex => summary(TrafficKind::Forward, "requests the read index"),
        Request::Bootstrap(bytes) => summary(TrafficKind::Bootstrap, format!("bootstrap record, {} B", bytes.len())),
        Request::Member(request) => summary(TrafficKind::Forward, member_action(&request.action)),
    }
}

fn member_action(action: &MemberAction) -> String {
    match action {
        MemberAction::Join { member, .. } => format!("requests to join as {}", member.name),
        MemberAction::Add { name, peer_addrs, stays_learner } => {
            let role = if *stays_learner { "learner" } else { "voter" };
            format!("requests to add {name} at {} as a {role}", list(peer_addrs))
        }
        MemberAction::Admit { cluster, at } => format!("admits the node to cluster {cluster} with entry {at}"),
        MemberAction::Remove { who, force: false } => format!("requests to remove {who}"),
        MemberAction::Remove { who, force: true } => format!("requests to remove {who} by force"),
        MemberAction::Promote { who } => format!("requests to promote {who}"),
        MemberAction::Transfer { to } => {
            format!("requests a leadership transfer to {}", to.as_deref().unwrap_or("any voter"))
        }
        MemberAction::Moved { peer_addrs, machine_version, feature_level, .. } => {
            let addrs = list(peer_addrs);
            format!("reports its addresses {addrs}, machine version {machine_version}, feature level {feature_level}")
        }
    }
}

fn transfer_error(error: TransferError) -> String {
    match error {
        TransferError::VoteChanged { expected, actual } => format!("its vote is {actual}, not {expected}"),
        TransferError::LogNotFlushed { expected, actual } => {
            format!("its log is durable up to {}, not up to {}", id(actual), id(expected))
        }
    }
}

fn response(response: Response, names: &NamesById) -> FrameSummary {
    match response {
        Response::Failed(failure) => summary(TrafficKind::Forward, format!("failed: {failure}")),
        Response::Append(response) => append_response(&response, names, false),
        Response::Vote(response) => summary(TrafficKind::Vote, vote_response(&response, names)),
        Response::TransferLeader(Ok(())) => summary(TrafficKind::Vote, "takes leadership"),
        Response::TransferLeader(Err(error)) => {
            summary(TrafficKind::Vote, format!("does not take leadership: {}", transfer_error(error)))
        }
        Response::Written { log_id, .. } => summary(TrafficKind::Forward, format!("written as entry {log_id}")),
        Response::ReadIndex(log_id) => summary(TrafficKind::Forward, format!("read index: entry {log_id}")),
        Response::NotLeader(None) => summary(TrafficKind::Forward, "is not the leader, and knows of none"),
        Response::NotLeader(Some(hint)) => {
            summary(TrafficKind::Forward, format!("is not the leader: ask {}", hint.member.name))
        }
        Response::Bootstrap(bytes) => summary(TrafficKind::Bootstrap, format!("bootstrap response, {} B", bytes.len())),
        Response::Member(Ok(done)) => summary(TrafficKind::Forward, format!("done in membership {}", done.at)),
        Response::Member(Err(error)) => summary(TrafficKind::Forward, format!("membership not changed: {error}")),
    }
}

fn append(request: &AppendRequest, context: FrameContext<'_>) -> FrameSummary {
    let by = from_leader(&request.vote, context.names);
    let commit = format!("after {}, commit {}", id(request.prev), id(request.leader_commit));
    match &request.entries[..] {
        [] => summary(TrafficKind::Heartbeat, format!("heartbeat {by}, {commit}")),
        [one] => summary(TrafficKind::Append, format!("entry {}: {}; {by}, {commit}", one.log_id, entry(one, context))),
        [first, .., last] => {
            let count = request.entries.len();
            summary(
                TrafficKind::Append,
                format!(
                    "{count} entries {}..{}: {}, …; {by}, {commit}",
                    first.log_id,
                    last.log_id,
                    entry(first, context)
                ),
            )
        }
    }
}

fn append_response(response: &AppendResponse, names: &NamesById, is_heartbeat: bool) -> FrameSummary {
    let kind = if is_heartbeat { TrafficKind::HeartbeatReply } else { TrafficKind::AppendReply };
    match response {
        AppendResponse::Success(up_to) => summary(kind, format!("has the log up to {}", id(*up_to))),
        AppendResponse::Conflict(prev) => summary(TrafficKind::AppendReply, format!("conflict: has no entry {prev}")),
        AppendResponse::HigherVote(vote) => {
            summary(TrafficKind::AppendReply, format!("rejects: {}", vote_text(vote, names)))
        }
        AppendResponse::DiskFull => summary(TrafficKind::AppendReply, "rejects: disk full"),
    }
}

fn vote_request(request: &VoteRequest, names: &NamesById) -> String {
    let transfer = if request.leadership_transfer { ", after a leadership transfer" } else { "" };
    let term = request.vote.term;
    let who = name(request.vote.node, names);
    format!("{who} for term {term}, log up to {}{transfer}", id(request.last_log_id))
}

fn vote_response(response: &VoteResponse, names: &NamesById) -> String {
    let decision = if response.granted { "grants the vote" } else { "rejects the vote" };
    format!("{decision}: {}, log up to {}", vote_text(&response.vote, names), id(response.last_log_id))
}

fn from_leader(vote: &Vote, names: &NamesById) -> String {
    format!("from leader {} of term {}", name(vote.node, names), vote.term)
}

fn vote_text(vote: &Vote, names: &NamesById) -> String {
    let who = name(vote.node, names);
    if vote.committed {
        format!("{who} leads term {}", vote.term)
    } else {
        format!("voted for {who} in term {}", vote.term)
    }
}

/// The name of a node, or its id if its name is not known yet.
pub(super) fn name(node: NodeId, names: &NamesById) -> String {
    names.get(&node.0).cloned().unwrap_or_else(|| node.to_string())
}

fn id(log_id: Option<LogId>) -> String {
    log_id.map_or_else(|| "nothing".to_owned(), |log_id| log_id.to_string())
}

fn entry(entry: &Entry, context: FrameContext<'_>) -> String {
    match &entry.payload {
        Payload::Blank => "blank".to_owned(),
        Payload::Membership(membership) => {
            let voters = |config: &std::collections::BTreeSet<NodeId>| {
                let names = config.iter().map(|id| membership.members.get(id).map_or("?", |member| &member.name));
                names.collect::<Vec<_>>().join(" ")
            };
            format!("membership [{}]", membership.configs.iter().map(voters).collect::<Vec<_>>().join("] and ["))
        }
        Payload::Command(command) => context.command(&command.bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl<'a> FrameContext<'a> {
        /// For messages without a command.
        pub(in crate::timeline) fn of(names: &'a NamesById) -> Self {
            Self { names, command: |_| String::new() }
        }
    }

    fn frame(kind: FrameKind, (what, payload): (u8, Vec<Bytes>)) -> Frame {
        Frame { kind, what, id: 1, payload: payload.concat().into() }
    }

    #[test]
    fn frames_are_described() {
        let names = NamesById::from([(7, "n2".to_owned())]);
        let vote = Vote { term: 3, node: NodeId(7), committed: false };
        let leader = Vote { committed: true, ..vote };
        let request = VoteRequest { vote, last_log_id: Some(LogId::new(2, 9)), leadership_transfer: false };
        let blank = Entry { log_id: LogId::new(3, 10), payload: Payload::Blank };
        let beat = AppendRequest { vote: leader, prev: Some(LogId::new(2, 9)), leader_commit: None, entries: vec![] };
        let full = AppendRequest { entries: vec![blank], ..beat.clone() };
        let success = AppendResponse::Success(Some(LogId::new(3, 10))).encode();
        let cases = [
            (
                frame(FrameKind::Request, Request::Vote(request).encode()),
                TrafficKind::Vote,
                "n2 for term 3, log up to 2.9",
            ),
            (
                frame(FrameKind::StreamItem, (0, beat.encode())),
                TrafficKind::Heartbeat,
                "heartbeat from leader n2 of term 3",
            ),
            (frame(FrameKind::StreamItem, (0, full.encode())), TrafficKind::Append, "entry 3.10: blank"),
            (frame(FrameKind::StreamReply, (0, success)), TrafficKind::AppendReply, "has the log up to 3.10"),
            (
                frame(FrameKind::StreamItem, SnapshotPart::Chunk(Bytes::from_static(b"abc")).encode()),
                TrafficKind::Snapshot,
                "3 B",
            ),
            (frame(FrameKind::StreamItem, PullRequest::Next.encode()), TrafficKind::Snapshot, "next part"),
            (frame(FrameKind::Response, Response::NotLeader(None).encode()), TrafficKind::Forward, "is not the leader"),
            (frame(FrameKind::Ping, (0, vec![])), TrafficKind::Control, "ping"),
        ];
        for (frame, kind, text) in cases {
            let summary = describe(&frame, FrameContext::of(&names), false);
            assert_eq!(summary.kind, kind, "{summary:?}");
            assert!(summary.text.contains(text), "{summary:?}");
        }
    }

    #[test]
    fn undecodable_frame_is_described_as_such() {
        for kind in [FrameKind::Hello, FrameKind::Request, FrameKind::Response, FrameKind::StreamReply] {
            let summary = describe(
                &frame(kind, (99, vec![Bytes::from_static(b"\xff\xff")])),
                FrameContext::of(&NamesById::new()),
                false,
            );
            assert!(summary.text.contains("cannot be read"), "{summary:?}");
        }
    }
}
