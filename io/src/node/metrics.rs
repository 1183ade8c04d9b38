//! What a node has counted and timed. Each part keeps its own numbers; this gathers them.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use quorate_core::{LogId, NodeId};

use super::Node;
use crate::platform::Platform;
use crate::raft::consensus::RaftProgress;
use crate::timings::Timings;

/// The numbers of a node, for any monitoring system. Counts and timings begin when the node starts. An index is 0 while there is no such entry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metrics {
    /// Whether it is a member without a vote.
    pub is_learner: bool,
    /// In how many terms it has seen a leader.
    pub leaders_seen: u64,
    /// The last entry of its log.
    pub last_index: u64,
    /// The last entry that it knows to be committed.
    pub committed_index: u64,
    /// The last entry that it has applied.
    pub applied_index: u64,
    /// The last entry that its durable state has.
    pub snapshot_index: u64,
    /// Writes that are under way: its own, and those that were forwarded to it.
    pub writes_pending: u64,
    /// Calls of [`Node::write`] that returned an error.
    pub writes_failed: u64,
    /// About the bytes of the entries in its log.
    pub log_bytes: u64,
    /// Those of them that are not durable yet.
    pub log_unflushed_bytes: u64,
    /// Writing and syncing a batch of the log. There is none in memory mode.
    pub log_flushes: Timings,
    /// The length of the file of its durable state; 0 in memory mode.
    pub store_file_bytes: u64,
    /// Bytes of keys and values that are applied, and not in the durable state yet.
    pub store_dirty_bytes: u64,
    /// Applying a batch of entries.
    pub applies: Timings,
    /// Making the applied state durable, which is how a snapshot is made. The pauses that spread it over time do not count.
    pub store_commits: Timings,
    /// How often a leader's snapshot has replaced its state.
    pub snapshots_installed: u64,
    /// The other members.
    pub peers: BTreeMap<NodeId, PeerMetrics>,
}

/// What a node has counted about another member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerMetrics {
    /// Bytes that were sent to it, without handshakes.
    pub sent_bytes: u64,
    /// Bytes that came from it, without handshakes.
    pub received_bytes: u64,
    /// Requests that it has not answered, and streams for which there was no connection.
    pub failures: u64,
    /// Snapshots that this node, as the leader, has sent to it.
    pub snapshots_sent: u64,
    /// From a ping to its answer. There is about one a second.
    pub round_trips: Timings,
    /// The last entry that it is known to have; `None` unless this node leads.
    pub matched_index: Option<u64>,
}

impl<P: Platform> Node<P> {
    /// What this node has counted and timed. It needs no leader, and waits for no disk.
    ///
    /// ```
    /// # fn example(node: quorate::Node) {
    /// let flushes = node.metrics().log_flushes;
    /// println!("{} syncs of the log took {:?}", flushes.count(), flushes.sum());
    /// # }
    /// ```
    pub fn metrics(&self) -> Metrics {
        let (log, store, own) = (self.log(), self.store(), self.node_id());
        let progress = self.inner.ctx.consensus.progress();
        let members = progress.members();
        let others = members.all().map(|(id, _)| id).filter(|id| *id != own);
        let index = |id: Option<LogId>| id.map_or(0, |id| id.index);
        let applied = store.applied();
        Metrics {
            is_learner: members.get(own).is_some() && members.voters().all(|id| id != own),
            leaders_seen: self.inner.leaders.leaders_seen(),
            // The state may be ahead of what the log has noted: after a start, or a snapshot.
            committed_index: index(log.committed().max(applied)),
            last_index: log.last_index().unwrap_or(0),
            applied_index: index(applied),
            snapshot_index: index(store.durable()),
            writes_pending: self.inner.writes.pending() as u64,
            writes_failed: self.inner.writes.failed(),
            log_bytes: log.bytes() as u64,
            log_unflushed_bytes: log.unflushed_bytes() as u64,
            log_flushes: log.flushes(),
            store_file_bytes: store.file_bytes(),
            store_dirty_bytes: store.dirty_bytes(),
            applies: store.metrics().applies.timings(),
            store_commits: store.metrics().commits.timings(),
            snapshots_installed: store.metrics().installs.load(Relaxed),
            peers: others.map(|id| (id, self.peer_metrics(id, &progress))).collect(),
        }
    }

    fn peer_metrics(&self, peer: NodeId, progress: &RaftProgress<P>) -> PeerMetrics {
        let traffic = self.inner.ctx.identity.traffic().of(peer);
        PeerMetrics {
            sent_bytes: traffic.sent_bytes.load(Relaxed),
            received_bytes: traffic.received_bytes.load(Relaxed),
            failures: traffic.failures.load(Relaxed),
            snapshots_sent: traffic.snapshots_sent.load(Relaxed),
            round_trips: traffic.round_trips.timings(),
            matched_index: progress.replicates().then(|| progress.matched(peer).unwrap_or(0)),
        }
    }
}
