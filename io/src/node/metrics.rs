//! A node's metrics, collected from the counters and histograms of its components.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use quorate_core::{LogId, NodeId};

use super::disk::ScrubProgress;
use super::{DiskLatency, Node};
use crate::platform::Platform;
use crate::raft::consensus::RaftProgress;
use crate::sync::timings::Timings;

/// A node's metrics, for any monitoring system. Counters and timings start at zero when the node starts. An index is 0
/// while there is no such entry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metrics {
    /// Whether the node is a non-voting member.
    pub is_learner: bool,
    /// The number of terms in which the node has seen a leader.
    pub leaders_seen: u64,
    /// The index of the last log entry.
    pub last_index: u64,
    /// The index of the last entry known to be committed.
    pub committed_index: u64,
    /// The index of the last applied entry.
    pub applied_index: u64,
    /// The index of the last entry in the durable state.
    pub snapshot_index: u64,
    /// Writes in flight, both local and forwarded to this node.
    pub writes_pending: u64,
    /// Calls of [`Node::write`] that returned an error.
    pub writes_failed: u64,
    /// The approximate size of the entries in the log.
    pub log_bytes: u64,
    /// The part of `log_bytes` that is not durable yet.
    pub log_unflushed_bytes: u64,
    /// The latency of writing and syncing a log batch. Empty in memory mode.
    pub log_flushes: Timings,
    /// How fast the log is synced at present; `None` in memory mode.
    pub disk: Option<DiskLatency>,
    /// The longest time in the last 10 s for which a timer was late, because the process got no CPU time.
    pub longest_pause: Duration,
    /// The file size of the durable state; 0 in memory mode.
    pub store_file_bytes: u64,
    /// Bytes of keys and values that are applied but not yet in the durable state.
    pub store_dirty_bytes: u64,
    /// The latency of applying a batch of entries.
    pub applies: Timings,
    /// The latency of committing the applied state, which is how a snapshot is taken. Excludes pacing pauses.
    pub store_commits: Timings,
    /// The number of snapshots installed from a leader.
    pub snapshots_installed: u64,
    /// Values that are known to be corrupt, and have no good copy yet.
    pub corrupt_values: u64,
    /// Corrupt values for which a good copy was found.
    pub values_repaired: u64,
    /// Whether the store awaits a defragmentation, which writes those copies to the disk, and replaces an index with a
    /// bad block.
    pub is_repair_pending: bool,
    /// Whether a defragmentation is in progress.
    pub is_defragmenting: bool,
    /// Whether the log has a corrupt segment, with which the node could not start again. The node discards it once its
    /// entries are committed.
    pub is_log_corrupt: bool,
    /// How often the node has discarded such a segment.
    pub log_repairs: u64,
    /// What the scrubber has verified.
    pub scrub: ScrubProgress,
    /// The other members.
    pub peers: BTreeMap<NodeId, PeerMetrics>,
}

/// A node's metrics about another member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerMetrics {
    /// Bytes sent to the peer, excluding handshakes.
    pub sent_bytes: u64,
    /// Bytes received from the peer, excluding handshakes.
    pub received_bytes: u64,
    /// Requests without a response, and streams that could not connect.
    pub failures: u64,
    /// Snapshots that this node has sent to the peer as leader.
    pub snapshots_sent: u64,
    /// Ping round-trip times, about one per second.
    pub round_trips: Timings,
    /// The round-trip time of the last ping; `None` if it failed.
    pub last_round_trip: Option<Duration>,
    /// The time since the last response to a ping, or else since this node started.
    pub silent_for: Duration,
    /// The peer's [`Metrics::disk`] in that response. Also `None` if its version reports none.
    pub disk: Option<DiskLatency>,
    /// The last entry known to be replicated to the peer; `None` unless this node leads.
    pub matched_index: Option<u64>,
}

impl<P: Platform> Node<P> {
    /// This node's metrics. Needs no leader and no disk I/O.
    ///
    /// ```
    /// # fn example(node: quorate::Node) {
    /// let flushes = node.metrics().log_flushes;
    /// println!("{} syncs of the log took {:?}", flushes.count(), flushes.sum());
    /// # }
    /// ```
    pub fn metrics(&self) -> Metrics {
        let log = self.log();
        let store = self.store();
        let own = self.node_id();
        let progress = self.inner.ctx.consensus.progress();
        let members = progress.members();
        let others = members.all().map(|(id, _)| id).filter(|id| *id != own);
        let index = |id: Option<LogId>| id.map_or(0, |id| id.index);
        let applied = store.applied();
        Metrics {
            is_learner: members.get(own).is_some() && members.voters().all(|id| id != own),
            leaders_seen: self.inner.leaders.leaders_seen(),
            // After startup or a snapshot, the state may be ahead of the log's commit index.
            committed_index: index(log.committed().max(applied)),
            last_index: log.last_index().unwrap_or(0),
            applied_index: index(applied),
            snapshot_index: index(store.durable()),
            writes_pending: self.inner.writes.pending() as u64,
            writes_failed: self.inner.writes.failed(),
            log_bytes: log.bytes() as u64,
            log_unflushed_bytes: log.unflushed_bytes() as u64,
            log_flushes: log.flushes(),
            disk: self.inner.tracker.own_disk(),
            longest_pause: self.inner.ctx.pauses.longest(),
            store_file_bytes: store.file_bytes(),
            store_dirty_bytes: store.dirty_bytes(),
            applies: store.metrics().applies.timings(),
            store_commits: store.metrics().commits.timings(),
            snapshots_installed: store.metrics().installs.load(Relaxed),
            corrupt_values: store.corrupt_values().count() as u64,
            values_repaired: store.corrupt_values().repaired(),
            is_repair_pending: store.is_repair_pending(),
            is_defragmenting: store.is_rewriting(),
            is_log_corrupt: log.is_corrupt(),
            log_repairs: log.repairs(),
            scrub: self.inner.scrubber.progress(),
            peers: others.map(|id| (id, self.peer_metrics(id, &progress))).collect(),
        }
    }

    fn peer_metrics(&self, peer: NodeId, progress: &RaftProgress) -> PeerMetrics {
        let traffic = self.inner.ctx.identity.traffic().of(peer);
        let tracker = &self.inner.tracker;
        let pinged = tracker.members().get(&peer).map(|state| (state.round_trip, state.responded_at, state.disk));
        let (last_round_trip, responded_at, disk) = pinged.unwrap_or_default();
        PeerMetrics {
            last_round_trip,
            silent_for: tracker.uptime().saturating_sub(responded_at),
            disk,
            sent_bytes: traffic.sent_bytes.load(Relaxed),
            received_bytes: traffic.received_bytes.load(Relaxed),
            failures: traffic.failures.load(Relaxed),
            snapshots_sent: traffic.snapshots_sent.load(Relaxed),
            round_trips: traffic.round_trips.timings(),
            matched_index: progress.replicates().then(|| progress.matched(peer).unwrap_or(0)),
        }
    }
}
