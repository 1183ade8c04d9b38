//! The member registry: the member ids and alarms of etcd's API, which Raft does not know.
//!
//! ```text
//! 'm' "roll"   a MemberRegistry, as protobuf
//! ```
//!
//! The state machine cannot see the Raft membership: a node decides on a change and proposes the next edition.

use bytes::Bytes;
use prost::Message as _;
use quorate_core::{StateMut, StateRef, probe};

use crate::quota::Quota;
use crate::{KvError, KvResult};

const REGISTRY: &[u8] = b"mroll";

/// The member slots and alarms of a cluster.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberRegistry {
    /// The number of changes so far.
    #[prost(uint64, tag = "1")]
    pub edition: u64,
    /// The slots. Only members that were added or updated through etcd's API have one.
    #[prost(message, repeated, tag = "2")]
    pub seats: Vec<MemberSlot>,
    /// The manually raised alarms.
    #[prost(message, repeated, tag = "3")]
    pub alarms: Vec<Alarm>,
}

/// A public member id, and the node that has or will get it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberSlot {
    /// The public id.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// The peer URLs, as the client sent them.
    #[prost(string, repeated, tag = "2")]
    pub peer_urls: Vec<String>,
    /// Whether the slot is for a learner.
    #[prost(bool, tag = "3")]
    pub is_learner: bool,
    /// The node that has the slot or is being added for it; 0 for none.
    #[prost(fixed64, tag = "4")]
    pub node: u64,
    /// Whether that node became a member. No other node can take the slot then.
    #[prost(bool, tag = "5")]
    pub is_taken: bool,
    /// Until the slot is taken: the nodes that were seen as members with other ids, and cannot take it.
    #[prost(fixed64, repeated, tag = "6")]
    pub not_for: Vec<u64>,
    /// Once the slot is taken: the node's addresses when the URLs were set. If the node moves, the URLs are stale.
    #[prost(string, repeated, tag = "7")]
    pub seen_at: Vec<String>,
    /// Whether the slot was removed while its node was being added. The leader removes that node if it joins.
    #[prost(bool, tag = "8")]
    pub is_cancelled: bool,
}

/// An alarm: etcd's `AlarmMember`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Alarm {
    /// The public id of the affected member.
    #[prost(uint64, tag = "1")]
    pub member: u64,
    /// [`NO_SPACE`](Self::NO_SPACE) or [`CORRUPT`](Self::CORRUPT).
    #[prost(int32, tag = "2")]
    pub kind: i32,
}

impl Alarm {
    /// Puts and lease grants are rejected.
    pub const NO_SPACE: i32 = 1;
    /// Reads and writes are rejected.
    pub const CORRUPT: i32 = 2;

    /// etcd's name for the alarm's kind.
    pub fn name(self) -> &'static str {
        if self.kind == Self::CORRUPT { "CORRUPT" } else { "NOSPACE" }
    }
}

impl MemberRegistry {
    /// Reads the registry.
    pub fn read(state: &(impl StateRef + ?Sized)) -> Self {
        state.get(REGISTRY).and_then(|bytes| Self::decode(bytes).ok()).unwrap_or_default()
    }

    /// Stores the registry, if it is the next edition.
    pub(crate) fn write(&self, state: &mut dyn StateMut, quota: &mut Quota) -> KvResult<()> {
        if self.edition.checked_sub(1) != Some(Self::read(state).edition) {
            probe!("members: a registry was derived from an outdated edition");
            return Err(KvError::Outdated);
        }
        let has = |kind| self.alarms.iter().any(|alarm| alarm.kind == kind);
        quota.no_space = has(Alarm::NO_SPACE);
        quota.corrupt = has(Alarm::CORRUPT);
        state.put(Bytes::from_static(REGISTRY), self.encode_to_vec().into());
        Ok(())
    }

    /// Clears the registry when the store moves to another cluster, which has other members.
    pub(crate) fn forget(state: &mut dyn StateMut, quota: &mut Quota) {
        if state.get(REGISTRY).is_some() {
            state.delete(REGISTRY);
            quota.no_space = false;
            quota.corrupt = false;
        }
    }
}
