//! How fast the members' disks are, and whether a write can commit on them.
//!
//! Heartbeats need no disk, so a leader keeps its quorum even if every disk hangs. Each member therefore measures the
//! syncs of its log, and reports them in its responses to pings.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_core::NodeId;

use super::{PeerState, PeerTracker};
use crate::platform::{Instant, Moment};

/// A disk is stalled once a sync outlasts the request timeout, and this, however short that timeout is.
const STALLED_AFTER_MIN: Duration = Duration::from_secs(3);
const OVERDUE_MARGIN: Duration = Duration::from_millis(200);

/// How fast a member's disk syncs its log. An idle member probes its disk every two seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskLatency {
    /// The recent latency of one sync.
    pub sync: Duration,
    /// How long the sync in flight has waited; zero if there is none. A commit of the store counts once it has blocked
    /// writes for longer than the request timeout.
    pub waiting: Duration,
    /// Whether either exceeds the member's [request timeout](crate::NodeConfig::request_timeout), and 3 s.
    pub is_stalled: bool,
}

impl DiskLatency {
    /// How long the next sync will probably take.
    pub(crate) fn expected(&self) -> Duration {
        self.sync.max(self.waiting)
    }

    /// Whether the sync in flight takes much longer than usual: the disk may have begun to hang.
    pub(crate) fn is_overdue(&self) -> bool {
        self.waiting > 2 * self.sync + OVERDUE_MARGIN
    }
}

impl PeerTracker {
    /// `None` in memory mode.
    pub(crate) fn own_disk(&self) -> Option<DiskLatency> {
        let syncs = self.ctx.log.syncs()?;
        let sync = syncs.latency();
        // A large commit of the store takes seconds on a working disk, and delays writes only if they wait for it.
        let blocked = Some(self.ctx.store.apply_blocked_for()).filter(|blocked| *blocked > self.stalled_after());
        let waiting = syncs.waiting(Moment::now()).max(blocked.unwrap_or_default());
        let is_stalled = sync.max(waiting) > self.stalled_after();
        Some(DiskLatency { sync, waiting, is_stalled })
    }

    fn stalled_after(&self) -> Duration {
        self.ctx.config.request_timeout.max(STALLED_AFTER_MIN)
    }

    /// The disks of this node and of the members that it reaches.
    fn reachable_disks(&self) -> BTreeMap<NodeId, Option<DiskLatency>> {
        let own = (self.ctx.node_id(), self.own_disk());
        let peers = self.members();
        let reachable = peers.iter().filter(|(_, peer)| peer.reachable).map(|(id, peer)| (*id, peer.disk));
        reachable.chain([own]).collect()
    }

    /// The members, including this node, that respond and have a stalled disk.
    pub(crate) fn stalled_members(&self) -> Vec<NodeId> {
        let disks = self.reachable_disks().into_iter();
        disks.filter(|(_, disk)| disk.is_some_and(|disk| disk.is_stalled)).map(|(id, _)| id).collect()
    }

    /// Fails if the disks of some voters are stalled, and neither this node nor its leader reaches a quorum of others.
    pub(crate) fn check_quorum_of_disks(&self) -> Result<(), String> {
        let mut stalled = self.stalled_members();
        if stalled.is_empty() || self.leader_can_commit() {
            return Ok(());
        }
        let membership = self.ctx.consensus.members().membership();
        stalled.retain(|id| membership.is_voter(*id));
        let can_sync = |id| !stalled.contains(&id) && (id == self.ctx.node_id() || self.is_reachable(id));
        if stalled.is_empty() || membership.has_quorum(can_sync) {
            return Ok(());
        }
        let names: Vec<_> = stalled.into_iter().map(|id| self.ctx.display_name(id)).collect();
        Err(format!("no write can commit, because the disk is stalled at {}", names.join(", ")))
    }

    /// Whether full or stalled disks leave no quorum that can write.
    pub(crate) fn quorum_cannot_write(&self) -> bool {
        let cannot_write = |peer: &PeerState| peer.disk_full || peer.disk.is_some_and(|disk| disk.is_stalled);
        self.no_quorum_without(cannot_write) || self.check_quorum_of_disks().is_err()
    }

    /// Whether this node follows a leader that announces a quorum with fast disks, which this node may not reach.
    fn leader_can_commit(&self) -> bool {
        let Some(leader) = self.ctx.consensus.leader() else { return false };
        let is_fast = |peer: &PeerState| peer.disk.is_some() && peer.leading_latency < STALLED_AFTER_MIN / 2;
        self.members().get(&leader).is_some_and(|peer| peer.reachable && is_fast(peer))
    }

    /// How well this node could lead: the latency within which its own disk can sync, and the disks of a quorum that it
    /// reaches. `None` if it reaches no quorum.
    pub(crate) fn leading_latency(&self) -> Option<Duration> {
        let expected = |disk: Option<DiskLatency>| disk.map_or(Duration::ZERO, |disk| disk.expected());
        let latencies: BTreeMap<_, _> =
            self.reachable_disks().into_iter().map(|(id, disk)| (id, expected(disk))).collect();
        let membership = self.ctx.consensus.members().membership();
        let suffices = |limit: &Duration| membership.has_quorum(|id| latencies.get(&id).is_some_and(|it| it <= limit));
        let of_quorum = latencies.values().copied().filter(suffices).min()?;
        Some(of_quorum.max(expected(self.own_disk())))
    }
}
