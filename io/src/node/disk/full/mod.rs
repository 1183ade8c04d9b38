//! How a node behaves while its disk, or a peer's, is full (`ENOSPC`).
//!
//! The node keeps serving reads and voting, but accepts no commands. A leader rejects them before they reach consensus,
//! because a proposed entry must be written or the node stops. A follower rejects an append from its first new command
//! on. It still accepts commands of earlier terms while a quarter of the reserve is left: they may have been in flight
//! when the disks filled up, and a new leader can commit nothing before them. All other entries, and votes, truncations
//! and purges, use the [reserve](crate::reserve). A leader transfers leadership to a voter that has space. A follower
//! does not campaign unless there is no leader: reads need a leader, even one without space.
//!
//! The log itself may have filled the disk. So it is purged, except for entries that the store lacks and entries that
//! full followers, which accept no snapshot, can still accept. The store may use half of the reserve to commit.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_core::wire::{AppendRequest, Reason};
use quorate_core::{Entry, NodeId, Payload, probe};

use crate::node::Node;
use crate::node::context::NodeContext;
use crate::node::tracker::PeerTracker;
use crate::platform::Platform;
use crate::reserve::Reserve;

impl<P: Platform> Node<P> {
    /// Whether this node's disk is full: a write ran out of space, and none was freed since. It accepts no commands.
    pub fn disk_full(&self) -> bool {
        self.inner.space.disk_full()
    }
}

/// Tracks which members have a full disk, and decides what to reject.
pub(crate) struct SpaceTracker {
    /// Whether the leader's latest commands were dropped because this node's disk is full.
    dropped_commands: AtomicBool,
    ctx: Arc<NodeContext>,
    tracker: Arc<PeerTracker>,
}

impl SpaceTracker {
    pub(crate) fn new(ctx: &Arc<NodeContext>, tracker: &Arc<PeerTracker>) -> Self {
        Self { dropped_commands: AtomicBool::new(false), ctx: ctx.clone(), tracker: tracker.clone() }
    }

    /// See [`Node::disk_full`].
    pub(crate) fn disk_full(&self) -> bool {
        self.ctx.dir.reserve.as_ref().is_some_and(Reserve::is_full)
    }

    /// Whether this follower is missing writes for lack of space. Its linearizable reads wait until there is space.
    pub(crate) fn has_dropped_commands(&self) -> bool {
        self.disk_full() && self.dropped_commands.load(Ordering::Relaxed) && !self.ctx.is_leader()
    }

    /// The members that are known to have a full disk.
    pub(crate) fn full_members(&self) -> BTreeSet<NodeId> {
        let mut full: BTreeSet<_> =
            self.tracker.members().iter().filter(|(_, peer)| peer.disk_full).map(|(id, _)| *id).collect();
        if self.disk_full() {
            full.insert(self.ctx.node_id());
        }
        full
    }

    /// The names of the members whose disks are full, for messages.
    pub(crate) fn full_member_names(&self) -> String {
        self.full_members().into_iter().map(|id| self.ctx.display_name(id)).collect::<Vec<_>>().join(", ")
    }

    /// Whether this leader cannot commit a command for lack of space: its own disk is full, or the reachable voters
    /// with space are not a quorum.
    pub(crate) fn no_space_to_commit(&self) -> bool {
        self.disk_full() || self.tracker.no_quorum_without(|peer| peer.disk_full)
    }

    /// Why a proposal was not committed by its deadline: lack of space if too many disks are full, else `otherwise`.
    pub(crate) fn uncommitted_reason(&self, otherwise: Reason) -> Reason {
        if self.tracker.no_quorum_without(|peer| peer.disk_full) || self.has_dropped_commands() {
            Reason::DiskFull(self.full_member_names())
        } else {
            otherwise
        }
    }

    /// On a full disk, truncates an append at the first command that must be rejected. Returns whether it removed
    /// anything. Commands that are already in the log stay, so that a new leader learns of them.
    pub(crate) fn strip_commands(&self, request: &mut AppendRequest) -> bool {
        let full = self.ctx.dir.reserve.as_ref().filter(|reserve| reserve.is_full());
        let first = full.and_then(|reserve| {
            let old_terms_too = !reserve.has_quarter_left();
            let is_rejected = |entry: &Entry| {
                matches!(entry.payload, Payload::Command(_))
                    && (old_terms_too || entry.log_id.term == request.vote.term)
                    && !self.ctx.log.contains(entry.log_id)
            };
            request.entries.iter().position(is_rejected)
        });
        // A heartbeat has no commands to drop, so it leaves the flag unchanged.
        if !request.entries.is_empty() {
            self.dropped_commands.store(first.is_some(), Ordering::Relaxed);
        }
        let Some(first) = first else { return false };
        probe!("full disk: a follower rejects the commands of an append");
        request.entries.truncate(first);
        true
    }
}

#[cfg(test)]
mod tests;
