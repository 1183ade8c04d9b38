//! What the simulator has observed of Raft and of the processes. Times are in nanoseconds of the simulation.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::call::Call;
use crate::state::cluster::Nodes;

/// A node can act on an event this long before the simulator observes it.
const OBSERVED_WITHIN_NS: u64 = 1_000_000;
/// A health check waits 600 ms for a read. At a follower that takes up to six round trips: three for the read in
/// progress, and three for its own.
const FAST_ROUND_TRIP_NS_MAX: u64 = 90_000_000;
/// The first request at a follower may have to confirm its credentials and start the history. That takes five reads of
/// up to three round trips each, and several writes of two.
const START_ROUND_TRIPS_MAX: u64 = 30;

#[derive(Clone, Debug, Default)]
pub struct Raft {
    /// Every configuration that some node has had in its log, by ascending index.
    pub configurations: Vec<Configuration>,
    /// The node id of each term's leader, and when it was elected.
    pub leaders: BTreeMap<u64, (u64, u64)>,
    /// When a process ran under each node name.
    pub uptimes: BTreeMap<String, Vec<Range<u64>>>,
    /// The ids of the healthy nodes that ran after the recovery.
    pub recovered: BTreeSet<u64>,
    /// Whether a disk can have been full.
    pub has_full_disks: bool,
    /// The time of a round trip between two nodes, without faults.
    pub round_trip_ns: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Configuration {
    pub index: u64,
    pub nodes: Nodes,
    pub appended_ns: u64,
    pub committed_ns: Option<u64>,
}

impl Raft {
    /// The configurations that a call can have seen, the oldest first.
    pub(crate) fn window(&self, call: &Call, is_linearizable: bool) -> Vec<&Nodes> {
        let is_known = |it: &&Configuration| {
            it.committed_ns.is_some_and(|ns| it.index <= call.node_index || (is_linearizable && ns < call.sent_ns))
        };
        let first = self.configurations.iter().rfind(is_known).map_or(0, |it| it.index);
        let is_seen = |it: &&Configuration| it.index >= first && it.appended_ns <= observed_by(call);
        self.configurations.iter().filter(is_seen).map(|it| &it.nodes).collect()
    }

    /// The nodes that were elected in this term or a later one, before the call completed.
    pub(crate) fn leaders_since(&self, term: u64, call: &Call) -> impl Iterator<Item = u64> {
        self.leaders.range(term..).filter(|(_, (_, ns))| *ns <= observed_by(call)).map(|(_, (node, _))| *node)
    }

    /// Whether a read can take longer than a health check waits, even without faults.
    pub(crate) fn has_slow_links(&self) -> bool {
        self.round_trip_ns > FAST_ROUND_TRIP_NS_MAX
    }

    /// Whether the distance between the nodes explains that a call had not begun its own work before this time.
    pub(crate) fn may_be_starting(&self, call: &Call, at_ns: u64) -> bool {
        at_ns < call.sent_ns + START_ROUND_TRIPS_MAX * self.round_trip_ns
    }

    /// Whether a node had a process at some time during the call.
    pub(crate) fn has_run(&self, name: &str, call: &Call) -> bool {
        self.uptimes.get(name).into_iter().flatten().any(|up| up.start <= call.completed_ns && call.sent_ns <= up.end)
    }
}

fn observed_by(call: &Call) -> u64 {
    call.completed_ns.saturating_add(OBSERVED_WITHIN_NS)
}
