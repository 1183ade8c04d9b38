//! The preset `library`: a program that uses the library's `Node`, on bytes and on its own types.
//!
//! | module | calls |
//! |---|---|
//! | [`requests`] | writes, reads, backups and defragmentation, which [`history`] compares with the log |
//! | [`leader_tasks`] | `while_leader` |
//! | [`transfers`] | `transfer_leadership` and `resign` |
//! | [`watches`] | `leadership`, `applied` and `ready` |
//! | [`status`] | the methods that describe a node |
//! | [`lifecycle`] | start, stop and membership changes, on machines of its own |

mod history;
pub(crate) mod journal;
mod leader_tasks;
mod leaders;
mod lifecycle;
mod process;
mod requests;
mod status;
mod transfers;
mod watches;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use model::coverage::Coverage;
use model::timeline::Timeline;
use openraft_rt::AsyncRuntime;
use quorate::Node;
use quorate::inside::lock;
use quorate_check::history::Violation;
use quorate_sim::hosted::{HostedProgram, Reporter};
use quorate_sim::platform::{Machine, SimPlatform, SimRuntime};
use quorate_sim::subject::RunLog;

use self::process::{Process, Shared};
use super::{ActivitySpec, Program, ProgramSpec};

const WRITES: ActivitySpec = ActivitySpec { name: "writes", per_mille: 900 };
const READS: ActivitySpec = ActivitySpec { name: "reads", per_mille: 800 };
const BACKUPS: ActivitySpec = ActivitySpec { name: "backups", per_mille: 400 };
const DEFRAGMENTATION: ActivitySpec = ActivitySpec { name: "defragmentation", per_mille: 300 };
const LEADER_TASKS: ActivitySpec = ActivitySpec { name: "leader-tasks", per_mille: 950 };
const TRANSFERS: ActivitySpec = ActivitySpec { name: "transfers", per_mille: 900 };
const WATCHES: ActivitySpec = ActivitySpec { name: "watches", per_mille: 600 };
const STATUS: ActivitySpec = ActivitySpec { name: "status", per_mille: 600 };
const LIFECYCLE: ActivitySpec = ActivitySpec { name: "lifecycle", per_mille: 250 };

pub(crate) const SPEC: ProgramSpec = ProgramSpec {
    activities: &[WRITES, READS, BACKUPS, DEFRAGMENTATION, LEADER_TASKS, TRANSFERS, WATCHES, STATUS, LIFECYCLE],
    create: |plan, activities| Arc::new(Library(Arc::new(Shared::new(plan, activities)))),
    state_bytes: |_| 0,
    epilogue: |plan, activities, world| Box::pin(lifecycle::check(plan.seed, activities, world)),
};

struct Library(Arc<Shared>);

impl HostedProgram for Library {
    fn start(&self, node: &Node<SimPlatform>, reporter: Reporter) {
        let process = Process::new(self.0.clone(), node, reporter);
        let activities = &self.0.activities;
        drop(SimRuntime::spawn(requests::run(process.clone())));
        if activities.has(&LEADER_TASKS) {
            drop(SimRuntime::spawn(leader_tasks::run(process.clone())));
        }
        // A maintenance run must serve every request, and keep its leader.
        if activities.has(&TRANSFERS) && self.0.plan.maintenance().is_none() {
            drop(SimRuntime::spawn(transfers::run(process.clone())));
        }
        if activities.has(&WATCHES) {
            watches::start(&process);
        }
        if activities.has(&STATUS) {
            drop(SimRuntime::spawn(status::run(process)));
        }
    }

    fn finish(&self, nodes: Vec<(Machine, Node<SimPlatform>)>, reporter: Reporter) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Err(violation) = requests::await_responses(&self.0).await {
                reporter.report(violation);
            }
            if self.0.activities.has(&LEADER_TASKS)
                && let Err(violation) = leader_tasks::await_task(&self.0).await
                // A node that finds corruption only now may take the quorum with it.
                && !nodes.iter().any(|(_, node)| node.is_ending())
            {
                reporter.report(violation);
            }
        })
    }
}

impl Program for Library {
    fn check(&self, _: &Timeline, log: &RunLog, coverage: &mut Coverage) -> Result<(), Violation> {
        self.0.leader_tasks.count_run(&self.0.counters);
        self.0.counters.add_to(coverage);
        lock(&self.0.history).check(log)
    }
}
