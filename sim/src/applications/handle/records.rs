//! What all processes of a run share. It outlives their crashes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use model::timeline::Timeline;
use quorate::inside::lock;
use quorate_check::history::Violation;
use quorate_sim::plan::RunPlan;
use quorate_sim::property::APPLICATION_RECOVERS;
use quorate_sim::subject::RunLog;

use crate::applications::counters::Counters;

/// A rule that judges a call after the run.
pub(super) type Deferred = Box<dyn FnOnce(&Timeline, &RunLog) -> Result<(), Violation> + Send>;

pub(super) struct Records {
    pub(super) plan: Arc<RunPlan>,
    pub(super) counters: Counters,
    /// The node that got each fence of a leader task, by its token.
    pub(super) fences: Mutex<BTreeMap<u64, String>>,
    /// When a leader task last ran, in nanoseconds of the run.
    pub(super) led_ns: AtomicU64,
    last_serial: AtomicU64,
    deferred: Mutex<Vec<Deferred>>,
    /// In the order in which they began.
    waits: Mutex<BTreeMap<u64, Wait>>,
}

/// A process waits for something that is promised.
#[derive(Clone)]
pub(super) struct Wait {
    pub(super) property: &'static str,
    pub(super) node: String,
    pub(super) what: String,
}

/// Ends a wait when it is dropped, also by the end of its process.
pub(super) struct WaitGuard {
    records: Arc<Records>,
    serial: u64,
}

impl Records {
    pub(super) fn new(plan: &RunPlan) -> Self {
        Self {
            plan: Arc::new(plan.clone()),
            counters: Counters::default(),
            fences: Mutex::default(),
            led_ns: AtomicU64::new(0),
            last_serial: AtomicU64::new(0),
            deferred: Mutex::default(),
            waits: Mutex::default(),
        }
    }

    /// A number that is unique in the run.
    pub(super) fn serial(&self) -> u64 {
        self.last_serial.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(super) fn defer(&self, rule: Deferred) {
        lock(&self.deferred).push(rule);
    }

    /// Runs the deferred rules, in the order of their calls.
    pub(super) fn judge(&self, timeline: &Timeline, log: &RunLog) -> Result<(), Violation> {
        let rules = std::mem::take(&mut *lock(&self.deferred));
        rules.into_iter().try_for_each(|rule| rule(timeline, log))
    }

    pub(super) fn begin_wait(self: &Arc<Self>, wait: Wait) -> WaitGuard {
        let serial = self.serial();
        lock(&self.waits).insert(serial, wait);
        WaitGuard { records: self.clone(), serial }
    }

    /// The oldest wait of these nodes for a particular promise, since later ones may follow from it; or else any.
    pub(super) fn most_telling_wait(&self, nodes: &[String]) -> Option<Wait> {
        let waits = lock(&self.waits);
        let own = waits.values().filter(|wait| nodes.contains(&wait.node));
        own.min_by_key(|wait| wait.property == APPLICATION_RECOVERS).cloned()
    }
}

impl Drop for WaitGuard {
    fn drop(&mut self) {
        lock(&self.records.waits).remove(&self.serial);
    }
}
