//! What etcd's API knows of the members and consensus does not: their public ids, and alarms.
//!
//! ```text
//! 'm' "roll"   a [`MemberRegistry`], as protobuf
//! ```
//!
//! The machine does not see the membership, so it only keeps the roll. A node decides about a change, and proposes the next edition.

use bytes::Bytes;
use prost::Message as _;
use quorate_core::{StateMut, StateRef};

use crate::quota::Quota;
use crate::{KvError, KvResult};

const REGISTRY: &[u8] = b"mroll";

/// The seats and alarms of a cluster.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberRegistry {
    /// Counts the changes.
    #[prost(uint64, tag = "1")]
    pub edition: u64,
    /// Only members that were added or updated through etcd's API have one.
    #[prost(message, repeated, tag = "2")]
    pub seats: Vec<MemberSlot>,
    /// Those that were raised by hand.
    #[prost(message, repeated, tag = "3")]
    pub alarms: Vec<Alarm>,
}

/// A public id, and who has it or will get it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberSlot {
    /// The public id.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// As the client wrote them.
    #[prost(string, repeated, tag = "2")]
    pub peer_urls: Vec<String>,
    /// Whether it is for a learner.
    #[prost(bool, tag = "3")]
    pub is_learner: bool,
    /// The node that has it, or is being added for it; 0: none.
    #[prost(fixed64, tag = "4")]
    pub node: u64,
    /// Whether that node became a member: then no other one gets it.
    #[prost(bool, tag = "5")]
    pub is_taken: bool,
    /// Until then, the nodes that were seen as members with other ids: it is for none of them.
    #[prost(fixed64, repeated, tag = "6")]
    pub not_for: Vec<u64>,
    /// From then on, where the node was when the URLs were set. If it moves, they are outdated.
    #[prost(string, repeated, tag = "7")]
    pub seen_at: Vec<String>,
    /// Whether a client removed it while its node was being added. If that node becomes a member, the leader removes it.
    #[prost(bool, tag = "8")]
    pub is_cancelled: bool,
}

/// An alarm: etcd's `AlarmMember`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Alarm {
    /// The public id of the member that it is about.
    #[prost(uint64, tag = "1")]
    pub member: u64,
    /// [`NO_SPACE`](Self::NO_SPACE) or [`CORRUPT`](Self::CORRUPT).
    #[prost(int32, tag = "2")]
    pub kind: i32,
}

impl Alarm {
    /// Nothing can be put, and no lease granted.
    pub const NO_SPACE: i32 = 1;
    /// Nothing can be read or written.
    pub const CORRUPT: i32 = 2;

    /// What etcd calls its kind.
    pub fn name(self) -> &'static str {
        if self.kind == Self::CORRUPT { "CORRUPT" } else { "NOSPACE" }
    }
}

impl MemberRegistry {
    /// The roll of a store.
    pub fn read(state: &(impl StateRef + ?Sized)) -> Self {
        state.get(REGISTRY).and_then(|bytes| Self::decode(bytes).ok()).unwrap_or_default()
    }

    /// Stores it, if it is the next edition.
    pub(crate) fn write(&self, state: &mut dyn StateMut, quota: &mut Quota) -> KvResult<()> {
        if self.edition.checked_sub(1) != Some(Self::read(state).edition) {
            return Err(KvError::Outdated);
        }
        let has = |kind| self.alarms.iter().any(|alarm| alarm.kind == kind);
        (quota.no_space, quota.corrupt) = (has(Alarm::NO_SPACE), has(Alarm::CORRUPT));
        state.put(Bytes::from_static(REGISTRY), self.encode_to_vec().into());
        Ok(())
    }

    /// The store has become that of another cluster, which has other members.
    pub(crate) fn forget(state: &mut dyn StateMut, quota: &mut Quota) {
        if state.get(REGISTRY).is_some() {
            state.delete(REGISTRY);
            (quota.no_space, quota.corrupt) = (false, false);
        }
    }
}
