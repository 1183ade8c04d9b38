//! The disk and wire encoding of Raft's types: protobuf messages with explicit tags, and log entries.
//!
//! A decoder returns an error for input that breaks an invariant of the type. It never panics, and allocates at most a
//! small multiple of its input. Command bytes are slices of the input, not copies. Unknown fields are skipped, so that
//! a later version may add some.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, Bytes};
use prost::Message;

use crate::types::{Command, Entry, LogId, Member, Membership, NodeId, Payload, Stamp, StoredMembership, Vote};

/// The most bytes that an encoded membership may have: enough for some thousand members.
pub const MEMBERSHIP_BYTES_MAX: usize = 256 * 1024;

/// Why bytes cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The bytes are not the expected protobuf message.
    #[error("malformed message: {0}")]
    Malformed(String),
    /// A required field is missing.
    #[error("{0} is missing")]
    Missing(&'static str),
    /// The fields contradict each other or an invariant of the type.
    #[error("invalid {what}: {why}")]
    Invalid {
        /// What was decoded.
        what: &'static str,
        /// What is wrong with it.
        why: &'static str,
    },
}

impl From<prost::DecodeError> for DecodeError {
    fn from(e: prost::DecodeError) -> Self {
        Self::Malformed(e.to_string())
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct LogIdProto {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

impl From<LogId> for LogIdProto {
    fn from(id: LogId) -> Self {
        Self { term: id.term, index: id.index }
    }
}

impl From<LogIdProto> for LogId {
    fn from(id: LogIdProto) -> Self {
        Self { term: id.term, index: id.index }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct VoteProto {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(uint64, tag = "2")]
    pub node: u64,
    #[prost(bool, tag = "3")]
    pub committed: bool,
}

impl From<&Vote> for VoteProto {
    fn from(vote: &Vote) -> Self {
        Self { term: vote.term, node: vote.node.0, committed: vote.committed }
    }
}

impl From<VoteProto> for Vote {
    fn from(vote: VoteProto) -> Self {
        Self { term: vote.term, node: NodeId(vote.node), committed: vote.committed }
    }
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct MemberProto {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(string, repeated, tag = "3")]
    peer_addrs: Vec<String>,
    #[prost(string, repeated, tag = "4")]
    api_addrs: Vec<String>,
    #[prost(bool, tag = "5")]
    stays_learner: bool,
    #[prost(bool, tag = "6")]
    in_memory: bool,
    #[prost(uint64, optional, tag = "7")]
    replaces: Option<u64>,
    #[prost(uint32, tag = "8")]
    machine_version: u32,
    #[prost(uint32, tag = "9")]
    feature_level: u32,
}

impl MemberProto {
    pub(crate) fn new(id: NodeId, member: &Member) -> Self {
        let Member { name, peer_addrs, api_addrs, stays_learner, in_memory, replaces, machine_version, feature_level } =
            member.clone();
        let id = id.0;
        let replaces = replaces.map(|id| id.0);
        Self { id, name, peer_addrs, api_addrs, stays_learner, in_memory, replaces, machine_version, feature_level }
    }

    pub(crate) fn into_parts(self) -> (NodeId, Member) {
        let id = NodeId(self.id);
        let replaces = self.replaces.map(NodeId);
        let Self { name, peer_addrs, api_addrs, stays_learner, in_memory, machine_version, feature_level, .. } = self;
        let member =
            Member { name, peer_addrs, api_addrs, stays_learner, in_memory, replaces, machine_version, feature_level };
        (id, member)
    }
}

#[derive(Clone, PartialEq, Eq, Message)]
struct ConfigProto {
    #[prost(uint64, repeated, tag = "1")]
    voters: Vec<u64>,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct MembershipProto {
    #[prost(message, repeated, tag = "1")]
    configs: Vec<ConfigProto>,
    #[prost(message, repeated, tag = "2")]
    members: Vec<MemberProto>,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct StoredMembershipProto {
    #[prost(message, optional, tag = "1")]
    log_id: Option<LogIdProto>,
    /// A `MembershipProto`, whose size is checked before it is decoded.
    #[prost(bytes = "bytes", optional, tag = "2")]
    membership: Option<Bytes>,
}

/// The encoded membership.
pub(crate) fn encode_membership(membership: &Membership) -> Vec<u8> {
    let configs = membership.configs.iter().map(|c| ConfigProto { voters: c.iter().map(|id| id.0).collect() });
    let members = membership.members.iter().map(|(id, member)| MemberProto::new(*id, member));
    MembershipProto { configs: configs.collect(), members: members.collect() }.encode_to_vec()
}

/// The membership in `bytes`: one configuration or two (joint), none of them empty, and every voter a member.
pub(crate) fn decode_membership(bytes: &[u8]) -> Result<Membership, DecodeError> {
    let invalid = |why| DecodeError::Invalid { what: "membership", why };
    if bytes.len() > MEMBERSHIP_BYTES_MAX {
        return Err(invalid("it is too large"));
    }
    let proto = MembershipProto::decode(bytes)?;
    if !(1..=2).contains(&proto.configs.len()) {
        return Err(invalid("it has neither one configuration nor two"));
    }
    let mut members = BTreeMap::new();
    for member in proto.members {
        let (id, member) = member.into_parts();
        if members.insert(id, member).is_some() {
            return Err(invalid("a member occurs twice"));
        }
    }
    let mut configs = Vec::with_capacity(proto.configs.len());
    for config in proto.configs {
        let count = config.voters.len();
        let voters: BTreeSet<_> = config.voters.into_iter().map(NodeId).collect();
        if voters.is_empty() {
            return Err(invalid("a configuration is empty"));
        }
        if voters.len() != count {
            return Err(invalid("a voter occurs twice"));
        }
        if !voters.iter().all(|id| members.contains_key(id)) {
            return Err(invalid("a voter is not a member"));
        }
        configs.push(voters);
    }
    Ok(Membership { configs, members })
}

/// The encoded stored membership. The empty one (no entry, no configuration) is encoded as no bytes.
pub(crate) fn encode_stored_membership(stored: &StoredMembership) -> Vec<u8> {
    let membership = (!stored.membership.configs.is_empty()).then(|| encode_membership(&stored.membership).into());
    StoredMembershipProto { log_id: stored.log_id.map(Into::into), membership }.encode_to_vec()
}

/// The stored membership in `bytes`: as [`decode_membership`], or the empty one without an entry.
pub(crate) fn decode_stored_membership(bytes: Bytes) -> Result<StoredMembership, DecodeError> {
    let proto = StoredMembershipProto::decode(bytes)?;
    let log_id = proto.log_id.map(LogId::from);
    match (log_id, proto.membership) {
        (None, None) => Ok(StoredMembership::default()),
        (Some(_), None) => Err(DecodeError::Missing("membership")),
        (log_id, Some(bytes)) => Ok(StoredMembership { log_id, membership: decode_membership(&bytes)? }),
    }
}

/// The length in bytes of what comes before an entry's payload: term u64 | index u64 | kind u8, little endian.
pub(crate) const ENTRY_HEAD_BYTES: usize = 17;
/// The length in bytes of a stamp: origin u64 | boot epoch u64 | number u64 | oldest u64.
const STAMP_BYTES: usize = 32;
/// The length in bytes of a command's leader time: nanoseconds u64.
const TIME_BYTES: usize = 8;

const BLANK: u8 = 0;
const COMMAND: u8 = 1;
const MEMBERSHIP: u8 = 2;
const STAMPED_COMMAND: u8 = 3;
const TIMED_COMMAND: u8 = 4;
const STAMPED_TIMED_COMMAND: u8 = 5;
const TICK: u8 = 6;

/// The length in bytes of an encoded command with its stamp and its time.
pub(crate) fn command_len(command: &Command) -> usize {
    let stamp = command.stamp.map_or(0, |_| STAMP_BYTES);
    stamp + command.led_ns.map_or(0, |_| TIME_BYTES) + command.bytes.len()
}

/// Appends the encoded entry, identical on disk and on the wire, without its command's bytes. Those come last and are
/// returned, so that a vectored writer need not copy them.
pub(crate) fn encode_entry_head<'a>(entry: &'a Entry, out: &mut Vec<u8>) -> Option<&'a Bytes> {
    out.extend_from_slice(&entry.log_id.term.to_le_bytes());
    out.extend_from_slice(&entry.log_id.index.to_le_bytes());
    match &entry.payload {
        Payload::Blank => out.push(BLANK),
        Payload::Command(Command { stamp, led_ns, is_tick, bytes }) => {
            out.push(match (stamp, led_ns) {
                (None, Some(_)) if *is_tick => TICK,
                (None, None) => COMMAND,
                (Some(_), None) => STAMPED_COMMAND,
                (None, Some(_)) => TIMED_COMMAND,
                (Some(_), Some(_)) => STAMPED_TIMED_COMMAND,
            });
            let stamp = stamp.map(|stamp| [stamp.origin.0, stamp.boot_epoch, stamp.number, stamp.oldest]);
            for number in stamp.into_iter().flatten().chain(*led_ns) {
                out.extend_from_slice(&number.to_le_bytes());
            }
            return Some(bytes);
        }
        Payload::Membership(membership) => {
            out.push(MEMBERSHIP);
            out.extend_from_slice(&encode_membership(membership));
        }
    }
    None
}

/// The entry in `bytes`. Its command is a slice of them.
pub(crate) fn decode_entry(mut bytes: Bytes) -> Result<Entry, DecodeError> {
    let invalid = |why| DecodeError::Invalid { what: "entry", why };
    if bytes.len() < ENTRY_HEAD_BYTES {
        return Err(invalid("it ends too early"));
    }
    let log_id = LogId { term: bytes.get_u64_le(), index: bytes.get_u64_le() };
    let payload = match bytes.get_u8() {
        BLANK if bytes.is_empty() => Payload::Blank,
        MEMBERSHIP => Payload::Membership(decode_membership(&bytes)?),
        kind @ COMMAND | kind @ STAMPED_COMMAND..=TICK => {
            let has_stamp = matches!(kind, STAMPED_COMMAND | STAMPED_TIMED_COMMAND);
            let has_time = kind >= TIMED_COMMAND;
            let head = usize::from(has_stamp) * STAMP_BYTES + usize::from(has_time) * TIME_BYTES;
            if bytes.len() < head {
                return Err(invalid("its command ends too early"));
            }
            let mut next = || bytes.get_u64_le();
            let stamp =
                has_stamp.then(|| Stamp { origin: NodeId(next()), boot_epoch: next(), number: next(), oldest: next() });
            let led_ns = has_time.then(next);
            Payload::Command(Command { stamp, led_ns, is_tick: kind == TICK, bytes })
        }
        _ => return Err(invalid("its payload is of an unknown kind")),
    };
    Ok(Entry { log_id, payload })
}

#[cfg(test)]
pub(crate) mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::option;
    use proptest::prelude::*;

    use super::*;

    fn encode_entry(entry: &Entry, out: &mut Vec<u8>) {
        if let Some(command) = encode_entry_head(entry, out) {
            out.extend_from_slice(command);
        }
    }

    pub(crate) fn log_id() -> impl Strategy<Value = LogId> {
        prop_oneof![
            (0..5u64, 0..9u64).prop_map(|(t, i)| LogId::new(t, i)),
            (any::<u64>(), any::<u64>()).prop_map(|(t, i)| LogId::new(t, i)),
        ]
    }

    pub(crate) fn vote() -> impl Strategy<Value = Vote> {
        (any::<u64>(), any::<u64>(), any::<bool>()).prop_map(|(term, node, committed)| Vote {
            term,
            node: NodeId(node),
            committed,
        })
    }

    pub(crate) fn bytes() -> impl Strategy<Value = Bytes> {
        vec(any::<u8>(), 0..200).prop_map(Bytes::from)
    }

    pub(crate) fn member() -> impl Strategy<Value = Member> {
        let addrs = || vec("[a-z]{1,6}:[0-9]{1,4}", 0..3);
        (".{0,8}", addrs(), addrs(), any::<(bool, bool, Option<u64>, u32, u32)>()).prop_map(
            |(name, peer_addrs, api_addrs, rest)| {
                let (stays_learner, in_memory, replaces, machine_version, feature_level) = rest;
                let replaces = replaces.map(NodeId);
                Member {
                    name,
                    peer_addrs,
                    api_addrs,
                    stays_learner,
                    in_memory,
                    replaces,
                    machine_version,
                    feature_level,
                }
            },
        )
    }

    pub(crate) fn membership() -> impl Strategy<Value = Membership> {
        (btree_map(any::<u64>().prop_map(NodeId), member(), 1..6), any::<u8>(), option::of(any::<u8>())).prop_map(
            |(members, first, second)| {
                let pick = |mask: u8| -> BTreeSet<NodeId> {
                    let chosen: BTreeSet<_> =
                        members.keys().enumerate().filter(|(i, _)| mask >> i & 1 == 1).map(|(_, id)| *id).collect();
                    if chosen.is_empty() { members.keys().copied().collect() } else { chosen }
                };
                let configs = std::iter::once(first).chain(second).map(pick).collect();
                Membership { configs, members }
            },
        )
    }

    pub(crate) fn stamp() -> impl Strategy<Value = Stamp> {
        any::<[u64; 4]>().prop_map(|[origin, boot_epoch, number, oldest]| Stamp {
            origin: NodeId(origin),
            boot_epoch,
            number,
            oldest,
        })
    }

    fn command() -> impl Strategy<Value = Command> {
        (option::of(stamp()), option::of(any::<u64>()), any::<bool>(), bytes()).prop_map(
            |(stamp, led_ns, flag, bytes)| Command {
                stamp,
                led_ns,
                is_tick: flag && stamp.is_none() && led_ns.is_some(),
                bytes,
            },
        )
    }

    pub(crate) fn payload() -> impl Strategy<Value = Payload> {
        prop_oneof![
            Just(Payload::Blank),
            command().prop_map(Payload::Command),
            membership().prop_map(Payload::Membership)
        ]
    }

    pub(crate) fn entry() -> impl Strategy<Value = Entry> {
        (log_id(), payload()).prop_map(|(log_id, payload)| Entry { log_id, payload })
    }

    proptest! {
        #[test]
        fn round_trips(entry in entry(), stored in (option::of(log_id()), membership())) {
            let mut out = Vec::new();
            encode_entry(&entry, &mut out);
            if let Payload::Command(command) = &entry.payload {
                prop_assert_eq!(out.len(), command_len(command) + ENTRY_HEAD_BYTES);
            }
            prop_assert_eq!(decode_entry(out.into()), Ok(entry));
            let stored = StoredMembership { log_id: stored.0, membership: stored.1 };
            prop_assert_eq!(decode_stored_membership(encode_stored_membership(&stored).into()), Ok(stored));
        }

        #[test]
        fn an_entry_with_a_truncated_header_is_an_error(entry in entry(), len in 0..ENTRY_HEAD_BYTES) {
            let mut out = Vec::new();
            encode_entry(&entry, &mut out);
            out.truncate(len);
            prop_assert!(decode_entry(out.into()).is_err());
        }

        #[test]
        fn garbage_never_panics(bytes in bytes()) {
            let _ = decode_entry(bytes.clone());
            let _ = decode_stored_membership(bytes);
        }

        #[test]
        fn a_voter_that_is_not_a_member_is_rejected(mut membership in membership()) {
            let voter = *membership.configs[0].first().unwrap();
            membership.members.remove(&voter);
            prop_assert!(decode_membership(&encode_membership(&membership)).is_err());
        }
    }

    #[test]
    fn a_membership_without_voters_is_rejected() {
        let members = BTreeMap::from([(NodeId(1), Member::default())]);
        for configs in [vec![], vec![BTreeSet::new()], vec![BTreeSet::from([NodeId(1)]), BTreeSet::new()]] {
            let membership = Membership { configs, members: members.clone() };
            assert!(decode_membership(&encode_membership(&membership)).is_err());
        }
    }

    #[test]
    fn the_stored_membership_of_a_new_node_round_trips() {
        let none = StoredMembership::default();
        assert_eq!(decode_stored_membership(encode_stored_membership(&none).into()), Ok(none));
    }

    #[test]
    fn a_decoded_command_is_a_slice_of_the_input() {
        let entry = Entry { log_id: LogId::new(1, 2), payload: Payload::Command(Bytes::from(vec![7; 4096]).into()) };
        let mut out = Vec::new();
        encode_entry(&entry, &mut out);
        let input = Bytes::from(out);
        let range = input.as_ptr_range();
        let Payload::Command(command) = decode_entry(input).unwrap().payload else { panic!("a command") };
        assert!(range.contains(&command.bytes.as_ptr()));
    }
}
