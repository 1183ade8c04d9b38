//! What a node does while its disk, or a peer's, is full.
//!
//! It keeps answering reads and voting. It takes no commands: a leader refuses them before consensus sees them (an entry
//! that it was given must be written, or the node stops), a follower refuses appends from the first new command
//! on. It still takes commands of earlier terms, as long as a quarter of the reserve is left: they may have been under way
//! when the disks became full, and no new leader can commit anything before they are committed. Everything else in an append,
//! and votes, truncations and purges, use the space of the [reserve](crate::reserve). A leader hands leadership to a voter that
//! has space. A node that does not lead does not campaign, unless there is no leader: then a leader without space is better
//! than none, since reads need one.
//!
//! The log itself may be what fills the disk. So it is purged, except for entries that the store lacks, and entries that followers
//! without space can still take: they take no snapshot. The store may use half of the reserve to make durable what it lacks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_core::wire::{AppendRequest, Reason};
use quorate_core::{Entry, NodeId, Payload};

use crate::node::Node;
use crate::node::context::NodeContext;
use crate::node::tracker::PeerTracker;
use crate::platform::Platform;
use crate::reserve::Reserve;

impl<P: Platform> Node<P> {
    /// Whether this node's disk is full: a write found no space, and there has been none since. Then the node takes no commands.
    pub fn disk_full(&self) -> bool {
        self.inner.space.disk_full()
    }
}

/// Who has space on its disk, and what follows from that.
pub(crate) struct SpaceTracker<P: Platform> {
    /// Whether the newest commands from the leader found no space on this node's disk.
    dropped_commands: AtomicBool,
    ctx: Arc<NodeContext<P>>,
    tracker: Arc<PeerTracker<P>>,
}

impl<P: Platform> SpaceTracker<P> {
    pub(crate) fn new(ctx: &Arc<NodeContext<P>>, tracker: &Arc<PeerTracker<P>>) -> Self {
        Self { dropped_commands: AtomicBool::new(false), ctx: ctx.clone(), tracker: tracker.clone() }
    }

    /// See [`Node::disk_full`].
    pub(crate) fn disk_full(&self) -> bool {
        self.ctx.dir.reserve.as_ref().is_some_and(Reserve::is_full)
    }

    /// Whether others have written something for which this node has no space. Until it has some, linearizable reads here wait.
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

    /// Whether a command that this leader took could not be committed for lack of space: it has none, or the voters that
    /// have space and can be reached are no quorum.
    pub(crate) fn no_space_to_commit(&self) -> bool {
        self.disk_full() || self.tracker.no_quorum_without(|peer| peer.disk_full)
    }

    /// Why something that was proposed is not committed when its time is over: for want of space, if too many disks are full.
    pub(crate) fn uncommitted_reason(&self, otherwise: Reason) -> Reason {
        match self.tracker.no_quorum_without(|peer| peer.disk_full) || self.has_dropped_commands() {
            true => Reason::DiskFull(self.full_member_names()),
            false => otherwise,
        }
    }

    /// Removes from an append what a full disk has no space for: the first command that must be refused, and all entries after
    /// it. Returns whether it removed anything. Commands that the log already has stay, so that a new leader learns of them.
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
        // A heartbeat says nothing about it.
        if !request.entries.is_empty() {
            self.dropped_commands.store(first.is_some(), Ordering::Relaxed);
        }
        let Some(first) = first else { return false };
        request.entries.truncate(first);
        true
    }
}

#[cfg(test)]
mod tests;
