//! The preset `applications`: a program that uses `Store` and the types that it returns, with a rule for each promise
//! in their documentation.
//!
//! Every process has one [`Actor`] for each enabled activity, except [`members`]. An actor performs rounds during the
//! bursts of the plan. After the recovery, the actors of one node perform a final round. A rule stands next to its
//! call, and takes one of three forms:
//!
//! - [`Actor::ensure`] checks what the process can see at once.
//! - [`Actor::expect`] and [`Actor::defer`] judge a result after the run, against the model's replay of the log.
//! - [`Actor::must`] waits for something that is promised. The wait may outlast the faults, but not the recovery.

mod actor;
mod cluster;
mod data;
mod elections;
mod history;
// As a dependency, that crate would compile the simulator once more, for its own subject.
#[path = "../../../store/src/instance.rs"]
mod instance;
mod keys;
mod leader_tasks;
mod leases;
mod locks;
mod members;
mod mirrors;
mod ranges;
mod reads;
mod records;
mod scans;
mod timers;
mod transactions;
mod updates;
mod watches;
mod writes;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_channel::oneshot;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use model::coverage::Coverage;
use model::timeline::Timeline;
use openraft_rt::AsyncRuntime;
use quorate::Node;
use quorate::inside::lock;
use quorate_check::history::Violation;
use quorate_sim::SplitMix;
use quorate_sim::hosted::{HostedProgram, Reporter};
use quorate_sim::plan::RunPlan;
use quorate_sim::platform::{Machine, SimPlatform, SimRuntime, global_now};
use quorate_sim::property::APPLICATION_RECOVERS;
use quorate_sim::subject::RunLog;
use quorate_store::Error;

use self::actor::{Actor, Process};
use self::records::Records;
use super::{Activities, ActivitySpec, Program, ProgramSpec};

const KEYS: ActivitySpec = ActivitySpec { name: "keys", per_mille: 600 };
const TRANSACTIONS: ActivitySpec = ActivitySpec { name: "transactions", per_mille: 450 };
const SCANS: ActivitySpec = ActivitySpec { name: "scans", per_mille: 150 };
const WATCHES: ActivitySpec = ActivitySpec { name: "watches", per_mille: 450 };
const LEASES: ActivitySpec = ActivitySpec { name: "leases", per_mille: 400 };
const LOCKS: ActivitySpec = ActivitySpec { name: "locks", per_mille: 550 };
const ELECTIONS: ActivitySpec = ActivitySpec { name: "elections", per_mille: 350 };
const HISTORY: ActivitySpec = ActivitySpec { name: "history", per_mille: 400 };
const QUOTA: ActivitySpec = ActivitySpec { name: "quota", per_mille: 120 };
const CLUSTER: ActivitySpec = ActivitySpec { name: "cluster", per_mille: 400 };
const LEADER_TASKS: ActivitySpec = ActivitySpec { name: "leader-tasks", per_mille: 500 };
const TIMERS: ActivitySpec = ActivitySpec { name: "timers", per_mille: 200 };
const MEMBERS: ActivitySpec = ActivitySpec { name: "members", per_mille: 250 };
const UPDATES: ActivitySpec = ActivitySpec { name: "updates", per_mille: 400 };
const MIRRORS: ActivitySpec = ActivitySpec { name: "mirrors", per_mille: 250 };
const SHARED_LEASES: ActivitySpec = ActivitySpec { name: "shared-leases", per_mille: 150 };

pub(crate) const SPEC: ProgramSpec = ProgramSpec {
    activities: &[
        KEYS,
        TRANSACTIONS,
        SCANS,
        WATCHES,
        LEASES,
        LOCKS,
        ELECTIONS,
        HISTORY,
        QUOTA,
        CLUSTER,
        LEADER_TASKS,
        TIMERS,
        MEMBERS,
        UPDATES,
        MIRRORS,
        SHARED_LEASES,
    ],
    create: |plan, activities| Arc::new(Application::new(plan, activities)),
    state_bytes: |activities| if activities.has(&SCANS) { scans::STATE_BYTES } else { 0 },
    epilogue: |_, activities, world| Box::pin(members::check(activities, world)),
};

/// A few calls of an activity. An error ends the round: its rule has judged it.
type Round = for<'a> fn(&'a Actor) -> BoxFuture<'a, Result<(), Error>>;

/// The round of each activity, and how many of them all nodes together perform in ten bursts.
const ROUNDS: &[(ActivitySpec, u64, Round)] = &[
    (KEYS, 13, |actor| keys::round(actor).boxed()),
    (TRANSACTIONS, 13, |actor| transactions::round(actor).boxed()),
    (SCANS, 3, |actor| scans::round(actor).boxed()),
    (WATCHES, 8, |actor| watches::round(actor).boxed()),
    (LEASES, 6, |actor| leases::round(actor).boxed()),
    (LOCKS, 10, |actor| locks::round(actor).boxed()),
    (ELECTIONS, 8, |actor| elections::round(actor).boxed()),
    (HISTORY, 10, |actor| history::round(actor).boxed()),
    (QUOTA, 5, |actor| history::quota_round(actor).boxed()),
    (CLUSTER, 10, |actor| cluster::round(actor).boxed()),
    (LEADER_TASKS, 0, |actor| leader_tasks::round(actor).boxed()),
    (TIMERS, 5, |actor| timers::round(actor).boxed()),
    (UPDATES, 10, |actor| updates::round(actor).boxed()),
    (MIRRORS, 6, |actor| mirrors::round(actor).boxed()),
];

/// What an activity does for as long as its process runs.
type Background = fn(Actor) -> BoxFuture<'static, ()>;

const BACKGROUND: &[(ActivitySpec, Background)] = &[
    (WATCHES, |actor| watches::follow(actor).boxed()),
    (LEASES, |actor| leases::hold_through_faults(actor).boxed()),
    (ELECTIONS, |actor| elections::follow(actor).boxed()),
    (LEADER_TASKS, |actor| leader_tasks::lead(actor).boxed()),
    (CLUSTER, |actor| cluster::await_stop(actor).boxed()),
    (MIRRORS, |actor| mirrors::follow(actor).boxed()),
    (SHARED_LEASES, |actor| locks::shared::contend(actor).boxed()),
];

/// How long the actors may take after the recovery.
const FINISH_TIMEOUT: Duration = Duration::from_secs(60);
const FINISH_POLL_INTERVAL: Duration = Duration::from_millis(23);

/// The application of one run.
struct Application {
    activities: Activities,
    records: Arc<Records>,
    /// Announces the recovery, with the name of the node that performs the final rounds.
    announce_recovery: Mutex<Option<oneshot::Sender<String>>>,
    recovered: Shared<oneshot::Receiver<String>>,
    /// Dropping the sender ends the application in all processes.
    running: Mutex<Option<oneshot::Sender<()>>>,
    finished: instance::Finished,
}

impl Application {
    fn new(plan: &RunPlan, activities: &Activities) -> Self {
        let (announce_recovery, recovered) = oneshot::channel();
        let (running, finished) = oneshot::channel();
        Self {
            activities: activities.clone(),
            records: Arc::new(Records::new(plan)),
            announce_recovery: Mutex::new(Some(announce_recovery)),
            recovered: recovered.shared(),
            running: Mutex::new(Some(running)),
            finished: finished.shared(),
        }
    }
}

impl HostedProgram for Application {
    fn start(&self, node: &Node<SimPlatform>, reporter: Reporter) {
        let (store, background) = instance::attach(node, Some(self.finished.clone()));
        drop(SimRuntime::spawn(background));
        let process = Arc::new(Process::new(node, self.records.clone(), reporter));
        let actor = |label: &str| Actor::new(store.clone(), process.clone(), label);
        for (activity, rounds, round) in ROUNDS.iter().filter(|(activity, ..)| self.activities.has(activity)) {
            store.spawn(perform(actor(activity.name), activity.name, *rounds, *round, self.recovered.clone()));
        }
        for (activity, task) in BACKGROUND.iter().filter(|(activity, _)| self.activities.has(activity)) {
            store.spawn(task(actor(&format!("background of {}", activity.name))));
        }
    }

    fn finish(&self, nodes: Vec<(Machine, Node<SimPlatform>)>, reporter: Reporter) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let names: Vec<_> = nodes.iter().map(|(_, node)| node.name().to_owned()).collect();
            let chosen = SplitMix::labelled(self.records.plan.seed, "final rounds").below(names.len() as u64);
            if let Some(sender) = lock(&self.announce_recovery).take() {
                drop(sender.send(names.get(chosen as usize).cloned().unwrap_or_default()));
            }
            let deadline_ns = global_now() + FINISH_TIMEOUT.as_nanos() as u64;
            // A node that finds corruption only now may take the quorum with it.
            while let Some(wait) = self.records.most_telling_wait(&names)
                && nodes.iter().all(|(_, node)| !node.is_ending())
            {
                if global_now() > deadline_ns {
                    let seconds = FINISH_TIMEOUT.as_secs();
                    let why = format!("{seconds} s after the recovery, {} still waits for {}", wait.node, wait.what);
                    reporter.report(Violation::new(wait.property, why, []));
                    break;
                }
                SimRuntime::sleep(FINISH_POLL_INTERVAL).await;
            }
            lock(&self.running).take();
        })
    }
}

impl Program for Application {
    fn check(&self, timeline: &Timeline, log: &RunLog, coverage: &mut Coverage) -> Result<(), Violation> {
        self.records.counters.add_to(coverage);
        writes::check_applied_once(timeline)?;
        self.records.judge(timeline, log)
    }
}

/// The life of an actor.
async fn perform(
    mut actor: Actor,
    name: &str,
    rounds_in_ten_bursts: u64,
    round: Round,
    recovered: Shared<oneshot::Receiver<String>>,
) {
    let _wait = actor.begin_wait(APPLICATION_RECOVERS, format!("the end of its activity {name}"));
    let plan = actor.records().plan.clone();
    let started_ms = global_now() / 1_000_000;
    // A process also makes calls as soon as it starts, when it may have no leader yet.
    let bursts_ms = plan.workload.bursts_ms.iter().copied().filter(|at_ms| *at_ms > started_ms);
    for at_ms in std::iter::once(started_ms).chain(bursts_ms) {
        let divisor = 10 * u64::from(plan.nodes);
        for _ in 0..(rounds_in_ten_bursts + actor.below(divisor)) / divisor {
            SimRuntime::sleep(Duration::from_nanos((at_ms * 1_000_000).saturating_sub(global_now()))).await;
            if actor.has_faults_ahead() {
                actor.pause(100).await;
                drop(round(&actor).await);
            }
        }
    }
    if recovered.await.is_ok_and(|chosen| chosen == actor.store.name()) {
        actor.is_final = true;
        drop(round(&actor).await);
    }
}
