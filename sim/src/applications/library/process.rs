//! What the program has in one process, and what the processes of a run share.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::lock;
use quorate::{Node, typed};
use quorate_check::history::Violation;
use quorate_sim::SplitMix;
use quorate_sim::hosted::Reporter;
use quorate_sim::plan::RunPlan;
use quorate_sim::platform::{SimPlatform, SimRuntime, global_now};

use super::history::{Call, History};
use super::journal::Journal;
use super::leaders::LeaderTasks;
use crate::applications::Activities;
use crate::applications::counters::Counters;

/// The state of a run's rules. Unlike a real program, they see all processes at once.
pub(super) struct Shared {
    pub(super) plan: RunPlan,
    pub(super) activities: Activities,
    pub(super) counters: Counters,
    pub(super) history: Mutex<History>,
    pub(super) leader_tasks: LeaderTasks,
    /// Every request in flight holds a clone, which a killed process drops too.
    pub(super) requests: Arc<()>,
    rng: Mutex<SplitMix>,
}

impl Shared {
    pub(super) fn new(plan: &RunPlan, activities: &Activities) -> Self {
        Self {
            plan: plan.clone(),
            activities: activities.clone(),
            counters: Counters::default(),
            history: Mutex::default(),
            leader_tasks: LeaderTasks::new(),
            requests: Arc::default(),
            rng: Mutex::new(SplitMix::labelled(plan.seed, "library")),
        }
    }

    pub(super) fn heartbeat(&self) -> Duration {
        Duration::from_millis(self.plan.setup.heartbeat_ms)
    }
}

/// The program in one process. Cheap to clone.
#[derive(Clone)]
pub(super) struct Process {
    pub(super) shared: Arc<Shared>,
    pub(super) node: Node<SimPlatform>,
    pub(super) typed: typed::Node<Journal, SimPlatform>,
    reporter: Reporter,
}

impl Process {
    pub(super) fn new(shared: Arc<Shared>, node: &Node<SimPlatform>, reporter: Reporter) -> Self {
        shared.counters.count("calls of typed::Node::new");
        Self { shared, node: node.clone(), typed: typed::Node::new(node.clone()), reporter }
    }

    pub(super) fn count(&self, what: &'static str) {
        self.shared.counters.count(what);
    }

    /// Counts a call that begins now. `counter` is `calls of ` and the method.
    pub(super) fn begin(&self, counter: &'static str) -> Call {
        self.count(counter);
        let method = counter.trim_start_matches("calls of ");
        Call { method, node: self.node.name().to_owned(), sent_ns: global_now() }
    }

    /// Fails the run unless a property holds. The name of the node is the subject of the explanation.
    pub(super) fn ensure(&self, holds: bool, property: &'static str, explanation: impl FnOnce() -> String) {
        if !holds {
            self.report(property, &explanation());
        }
    }

    pub(super) fn report(&self, property: &'static str, explanation: &str) {
        self.reporter.report(Violation::new(property, format!("{} {explanation}", self.node.name()), []));
    }

    /// A number from `low` to `high`, both included.
    pub(super) fn between(&self, low: u64, high: u64) -> u64 {
        lock(&self.shared.rng).between(low, high)
    }

    pub(super) fn chance(&self, per_mille: u32) -> bool {
        lock(&self.shared.rng).chance(per_mille)
    }

    /// Sleeps for up to `ms_max`, and returns whether the program may still make requests. It makes none after the
    /// faults, when the simulator requires an idle cluster with a stable leader.
    pub(super) async fn pause(&self, ms_max: u64) -> bool {
        SimRuntime::sleep(Duration::from_millis(self.between(1, ms_max))).await;
        global_now() < self.shared.plan.heal_ms * 1_000_000
    }
}
