//! What all processes know of each other's elections and leader tasks.

use std::collections::BTreeMap;
use std::sync::Mutex;

use openraft_rt::watch::Watch;
use quorate::inside::lock;
use quorate::inside::watch::OrderedWatch;
use quorate::{ClusterId, Fence};

use crate::applications::counters::Counters;
use crate::applications::goals;

/// The tasks and leaders of all processes. A node that has lost its disk may bootstrap a cluster of its own.
pub(super) struct LeaderTasks {
    pub(super) newest_leaders: <OrderedWatch as Watch>::Sender<BTreeMap<ClusterId, Election>>,
    pub(super) state: Mutex<TaskRecords>,
}

#[derive(Clone, Debug)]
pub(super) struct Election {
    pub(super) term: u64,
    pub(super) name: String,
    pub(super) at_ns: u64,
}

#[derive(Default)]
pub(super) struct TaskRecords {
    /// The fence of each term in which a task ran, and the name of its node.
    pub(super) fences: BTreeMap<ClusterId, BTreeMap<u64, (Fence, String)>>,
    pub(super) running: usize,
    /// How many tasks had to end for a leader transfer.
    pub(super) ended_by_transfer: u64,
}

impl LeaderTasks {
    pub(super) fn new() -> Self {
        Self { newest_leaders: OrderedWatch::channel(BTreeMap::new()).0, state: Mutex::default() }
    }

    /// Counts the runs that would show a task that outlives a transfer.
    pub(super) fn count_run(&self, counters: &Counters) {
        if lock(&self.state).ended_by_transfer > 0 {
            counters.count(goals::RUNS_WITH_ENDED_TASK);
        }
    }
}
