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
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_core::log::purge::Purgeable;
use quorate_core::wire::{AppendRequest, Reason};
use quorate_core::{Entry, NodeId, Payload};

use crate::node::peers::Peer;
use crate::node::{Node, StopError};
use crate::platform::{AsyncRuntime, Moment, Platform};
use crate::reserve::Reserve;

/// How often a full disk is checked for space.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// How often a node checks whether its peers have been asked about its disk.
const ASKS_AGAIN: Duration = Duration::from_millis(10);
/// After this many of the longest election timeouts without a leader, a node with a full disk campaigns.
const PATIENCE: u32 = 4;

impl<P: Platform> Node<P> {
    /// Whether this node's disk is full: a write found no space, and there has been none since. Then the node takes no commands.
    pub fn disk_full(&self) -> bool {
        self.inner.dir.reserve.as_ref().is_some_and(Reserve::is_full)
    }

    /// Whether others have written something for which this node has no space. Until it has some, linearizable reads here wait.
    pub(crate) fn lacks_commands(&self) -> bool {
        self.disk_full() && self.inner.dir.lacks_commands.load(Ordering::Relaxed) && !self.leads()
    }

    /// The members that are known to have a full disk.
    pub(crate) fn full_members(&self) -> BTreeSet<NodeId> {
        let mut full: BTreeSet<_> =
            self.inner.tracker.members().iter().filter(|(_, peer)| peer.disk_full).map(|(id, _)| *id).collect();
        if self.disk_full() {
            full.insert(self.node_id());
        }
        full
    }

    /// The names of the members whose disks are full, for messages.
    pub(crate) fn who_is_full(&self) -> String {
        self.full_members().into_iter().map(|id| self.named(id)).collect::<Vec<_>>().join(", ")
    }

    /// Whether a command that this leader took could not be committed for lack of space: it has none, or the voters that
    /// have space and can be reached are no quorum.
    pub(crate) fn no_space_to_commit(&self) -> bool {
        self.disk_full() || self.too_many(|peer| peer.disk_full)
    }

    /// Why something that was proposed is not committed when its time is over: for want of space, if too many disks are full.
    pub(crate) fn why_uncommitted(&self, otherwise: Reason) -> Reason {
        match self.too_many(|peer| peer.disk_full) || self.lacks_commands() {
            true => Reason::DiskFull(self.who_is_full()),
            false => otherwise,
        }
    }

    /// Whether some peers are `unfit`, and the voters that are fit and can be reached are no quorum.
    pub(crate) fn too_many(&self, unfit: impl Fn(&Peer<Moment<P>>) -> bool) -> bool {
        let without: BTreeSet<_> = {
            let peers = self.inner.tracker.members();
            if !peers.values().any(&unfit) {
                return false;
            }
            peers.iter().filter(|(_, peer)| unfit(peer) || !peer.reachable).map(|(id, _)| *id).collect()
        };
        !self.inner.consensus.members().membership().has_quorum(|id| !without.contains(&id))
    }

    /// Removes from an append what a full disk has no space for: the first command that must be refused, and all entries after
    /// it. Returns whether it removed anything. Commands that the log already has stay, so that a new leader learns of them.
    pub(crate) fn take_commands_off(&self, request: &mut AppendRequest) -> bool {
        let full = self.inner.dir.reserve.as_ref().filter(|reserve| reserve.is_full());
        let first = full.and_then(|reserve| {
            let old_terms_too = !reserve.has_quarter();
            let refused = |entry: &Entry| {
                matches!(entry.payload, Payload::Command(_))
                    && (old_terms_too || entry.log_id.term == request.vote.term)
                    && !self.inner.log.holds(entry.log_id)
            };
            request.entries.iter().position(refused)
        });
        // A heartbeat says nothing about it.
        if !request.entries.is_empty() {
            self.inner.dir.lacks_commands.store(first.is_some(), Ordering::Relaxed);
        }
        let Some(first) = first else { return false };
        request.entries.truncate(first);
        true
    }

    /// Decides whether this node may campaign: not during the first `quiet` (a restarted voter does not remember whose lease it
    /// acknowledged), and not while the disk is full and there is a leader, or may soon be one.
    pub(crate) async fn campaign_or_not(&self, quiet: Option<Duration>) {
        if let Some(quiet) = quiet {
            P::Runtime::sleep(quiet).await;
            while !self.has_asked_peers() {
                P::Runtime::sleep(ASKS_AGAIN).await;
            }
        }
        let timeout = Duration::from_millis(self.inner.config.timing.election_timeout_max_ms());
        let mut campaigns = quiet.is_none();
        loop {
            self.hears_itself();
            let may = !self.disk_full() || self.silence() >= timeout * PATIENCE;
            if may != campaigns {
                self.inner.consensus.may_campaign(may);
                campaigns = may;
            }
            P::Runtime::sleep(timeout).await;
        }
    }

    /// Purges entries that the store has, and makes the store durable with the others.
    async fn cut_log(&self) {
        let Some(upto) = self.inner.log.excess(self.inner.config.reserve_bytes as usize / 2) else { return };
        let consensus = &self.inner.consensus;
        let progress = consensus.progress();
        let (snapshot, purged) = (progress.snapshot(), progress.purged());
        // An error only says that consensus has ended.
        // Followers without space take no snapshot, but may still take entries.
        let needed = self.inner.log_limit.streams.first_needed(purged);
        let upto = Purgeable { must: None, may: snapshot.min(Some(upto)) }.upto(needed);
        if let Some(upto) = upto.filter(|upto| Some(*upto) > purged) {
            let _ = self.inner.store.sending().purging(upto);
            let _ = consensus.purge(upto).await;
        }
        if self.inner.store.applied() > self.inner.store.durable() {
            let _ = consensus.make_snapshot().await;
        }
    }

    /// While the disk is full: hands leadership over, and frees space.
    pub(crate) async fn watch_full_disk(&self) {
        let (Some(reserve), Some(jobs)) = (&self.inner.dir.reserve, self.inner.log.jobs()) else { return };
        loop {
            P::Runtime::sleep(LOOK_EVERY).await;
            if !reserve.is_full() && reserve.is_sparse() {
                let looked = reserve.clone();
                if jobs.run(move |_| looked.look()).await.is_err() {
                    return;
                }
            }
            if !reserve.is_full() {
                continue;
            }
            if !self.is_stopping() {
                // First, since a full disk may hang as well.
                self.step_aside().await;
            }
            self.cut_log().await;
            self.inner.log.make_room();
            let refilled = reserve.clone();
            match jobs.run(move |_| refilled.refill()).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => {
                    self.fail(StopError::Storage(format!("cannot refill the reserve for a full disk: {error}")));
                    self.inner.consensus.shutdown().await;
                    return;
                }
                Err(_) => return,
            }
        }
    }
}

#[cfg(test)]
mod tests;
