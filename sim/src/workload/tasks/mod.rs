//! What clients do. Each module draws the tasks of some features, from what its client remembers of earlier calls.

mod auth;
mod boundaries;
mod bulk;
mod cluster;
mod draw;
mod idempotency;
mod kv;
mod lease;
mod lock;
mod settings;
mod watch;

use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use model::api::Request;
use model::call::{Call, Protocol};
use openraft_rt::AsyncRuntime;
use quorate_sim::plan::RunPlan;
use quorate_sim::platform::SimRuntime;

pub(super) use self::draw::{Draw, OpId};
use super::client::Session;
use super::features::{Feature, Features};

/// Calls to one node. A flow is a task whose later calls depend on the responses to its earlier ones.
#[derive(Clone, Debug)]
pub(super) enum Task {
    Send(Request),
    /// Sends a request, and disconnects after this many milliseconds.
    SendFor(Request, u64),
    Sleep {
        ms: u64,
    },
    Sequence(Vec<Task>),
    Concurrent(Vec<Task>),
    By(Protocol, Box<Task>),
    Kv(kv::Flow),
    Watch(watch::Flow),
    Lease(lease::Flow),
    Lock(lock::Flow),
    Auth(auth::Flow),
    Idempotency(idempotency::Flow),
    Cluster(cluster::Flow),
    Settings(settings::Flow),
    UncheckedScan(bulk::UncheckedScan),
}

impl Task {
    pub(super) fn run<'a>(&'a self, session: &'a Session) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            match self {
                Self::Send(request) => drop(session.send(request.clone()).await),
                Self::SendFor(request, ms) => drop(session.send_for(request.clone(), Duration::from_millis(*ms)).await),
                Self::Sleep { ms } => SimRuntime::sleep(Duration::from_millis(*ms)).await,
                Self::Sequence(tasks) => {
                    for task in tasks {
                        task.run(session).await;
                    }
                }
                Self::Concurrent(tasks) => drop(join_all(tasks.iter().map(|task| task.run(session))).await),
                Self::By(protocol, task) => {
                    let mut session = session.clone();
                    session.protocol = *protocol;
                    task.run(&session).await;
                }
                Self::Kv(flow) => flow.run(session).await,
                Self::Watch(flow) => flow.run(session).await,
                Self::Lease(flow) => flow.run(session).await,
                Self::Lock(flow) => flow.run(session).await,
                Self::Auth(flow) => flow.run(session).await,
                Self::Idempotency(flow) => flow.run(session).await,
                Self::Cluster(flow) => flow.run(session).await,
                Self::Settings(flow) => flow.run(session).await,
                Self::UncheckedScan(scan) => scan.run(session).await,
            }
        })
    }

    pub(super) fn may_write(&self) -> bool {
        match self {
            Self::Send(request) | Self::SendFor(request, _) => request.is_write(),
            Self::Sleep { .. } => false,
            Self::Sequence(tasks) | Self::Concurrent(tasks) => tasks.iter().any(Self::may_write),
            Self::By(_, task) => task.may_write(),
            Self::Kv(flow) => flow.may_write(),
            Self::Watch(flow) => flow.may_write(),
            Self::Lease(flow) => flow.may_write(),
            Self::Lock(flow) => flow.may_write(),
            Self::Auth(flow) => flow.may_write(),
            Self::Idempotency(flow) => flow.may_write(),
            Self::Cluster(flow) => flow.may_write(),
            Self::Settings(_) | Self::UncheckedScan(_) => true,
        }
    }
}

/// What a client remembers of its calls.
#[derive(Debug, Default)]
pub struct Memory {
    kv: kv::Memory,
    watch: watch::Memory,
    lease: lease::Memory,
    lock: lock::Memory,
    auth: auth::Memory,
    idempotency: idempotency::Memory,
    settings: settings::Memory,
    cluster: cluster::Memory,
    bulk: bulk::Memory,
}

impl Memory {
    pub(super) fn remember(&mut self, call: &Call) {
        self.kv.remember(call);
        self.watch.remember(call);
        self.lease.remember(call);
        self.lock.remember(call);
        self.auth.remember(call);
        self.idempotency.remember(call);
        self.settings.remember(call);
        self.cluster.remember(call);
        self.bulk.remember(call);
    }
}

/// Draws a task for the current protocol; `None` if it has none to offer now.
type DrawTask = fn(&mut Draw<'_>) -> Option<Task>;

/// The tasks of each feature, and their weight.
const TASKS: &[(Feature, u64, DrawTask)] = &[
    (Feature::Transactions, 25, kv::draw_txn),
    (Feature::History, 12, kv::draw_history),
    (Feature::Watches, 15, watch::draw),
    (Feature::Leases, 15, lease::draw),
    (Feature::Locks, 15, lock::draw_lock),
    (Feature::Elections, 15, lock::draw_election),
    (Feature::Users, 20, auth::draw),
    (Feature::History, 4, settings::draw_retention),
    (Feature::Quota, 10, settings::draw),
    (Feature::Options, 2, settings::draw_large),
    (Feature::Members, 10, cluster::draw_members),
    (Feature::Backups, 3, cluster::draw_backup),
    (Feature::Maintenance, 8, cluster::draw_maintenance),
    (Feature::Bulk, 200, bulk::draw),
    (Feature::Boundaries, 10, boundaries::draw),
];
/// The weight of plain reads and writes.
const PLAIN_WEIGHT: u64 = 40;
/// Some workloads have hardly any reads.
const READ_ONLY_DRAWS_MAX: u32 = 10;

impl Draw<'_> {
    /// The task of a client's next operation.
    pub(super) fn operation(&mut self) -> Task {
        let urgent = [cluster::disarm, bulk::prepare, settings::free_space].iter().find_map(|draw| draw(self));
        let task = urgent.unwrap_or_else(|| self.any_task());
        let task = idempotency::wrap(self, task);
        Task::By(self.protocol, auth::with_credential(self, task).into())
    }

    /// A task of one of the enabled features.
    fn any_task(&mut self) -> Task {
        let features = self.features;
        let enabled = || TASKS.iter().filter(|(feature, ..)| features.has(*feature));
        let mut rest = self.rng.below(PLAIN_WEIGHT + enabled().map(|(_, weight, _)| weight).sum::<u64>());
        let chosen = enabled().find(|(_, weight, _)| rest.checked_sub(*weight).map(|less| rest = less).is_none());
        chosen.and_then(|(.., draw)| draw(self)).unwrap_or_else(|| kv::draw_plain(self))
    }

    /// The task of a client beside a program: it shows that the cluster serves, and changes no key of the program.
    pub(super) fn probe(&mut self) -> Task {
        if self.chance(self.workload.read_per_mille) { self.probe_read() } else { self.probe_write() }
    }

    /// The task of a client that never writes.
    pub(super) fn read_only(&mut self) -> Task {
        let drawn = (0..READ_ONLY_DRAWS_MAX).find_map(|_| Some(self.operation()).filter(|task| !task.may_write()));
        drawn.unwrap_or_else(|| self.probe_read())
    }

    /// A write that goes through the log, whatever the version, the users and the quota are.
    pub(super) fn probe_write(&mut self) -> Task {
        let task = kv::probe_write(self);
        auth::as_root(self, task)
    }

    /// A linearizable read of all keys, likewise.
    pub(super) fn probe_read(&mut self) -> Task {
        let task = kv::probe_read(self);
        auth::as_root(self, task)
    }

    /// The tasks that run concurrently, each at another node, after the cluster has recovered. They test liveness.
    pub(super) fn final_tasks(&mut self) -> Vec<Task> {
        let tasks =
            [watch::final_tasks, lease::final_tasks, lock::final_tasks, cluster::final_tasks].map(|draw| draw(self));
        let wrap = |task| {
            let task = settings::without_quota(self, task);
            Task::By(self.protocol, auth::as_root(self, task).into())
        };
        tasks.into_iter().flatten().map(wrap).collect()
    }
}

/// Adapts a drawn plan to its features.
pub(super) fn adapt(plan: &mut RunPlan, features: &Features) {
    if features.first_version.is_some() {
        cluster::add_upgrade(plan);
    }
    if features.has(Feature::Users) {
        auth::adapt(&mut plan.workload);
    }
    if features.has(Feature::Bulk) {
        bulk::adapt(plan);
    }
}
