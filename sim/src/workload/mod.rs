//! The clients of Quorate's server. They call the production router, and the [`model`] judges what they get.
//!
//! ```text
//! seed ─► features ─► tasks ─► client ─► server ─► node
//!                                │ calls              │ the log
//!                                ▼                    ▼
//!                           model::rules ◄────────── log
//! ```

mod archive;
mod budgets;
mod bursts;
mod client;
pub mod degradation;
mod features;
mod log;
mod migration;
mod op;
mod options;
mod passwords;
mod preset;
mod restore;
mod server;
mod situations;
mod tasks;
mod thresholds;

use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use model::call::{Call, Outcome};
use model::coverage::{Coverage, Goal, PROBE};
use model::environment::Environment;
use model::raft::Raft;
use model::timeline::Timeline;
use quorate::inside::lock;
use quorate::{BackupConfig, Health, Node, Work};
use quorate_check::history::{Operation, Violation};
use quorate_core::StateMachine;
use quorate_sim::SplitMix;
use quorate_sim::cost::{ApplyCall, Costs};
use quorate_sim::hosted::HostedProgram;
use quorate_sim::launcher::Launcher;
use quorate_sim::plan::{RunPlan, Workload};
use quorate_sim::platform::{Machine, SimPlatform, Snapshot, World};
use quorate_sim::subject::{
    Applied, CheckResult, HealthReport, OpResponse, OpStatus, OperatorRequest, RunLog, Serials, Subject,
};

use self::archive::SimBucket;
use self::features::{Feature, Features};
use self::migration::{MigrationRun, MigrationSpec, Variant};
use self::op::{Op, OpResult};
pub use self::preset::Preset;
use self::server::Server;
use self::tasks::{Draw, Memory};
use self::thresholds::Thresholds;
use crate::applications::{self, Program, ProgramSpec, library};
use crate::knobs;

/// The situations that a sweep of the mixed workload must reach.
pub fn goals() -> Vec<Goal> {
    let own = [
        ("upgrades from a release that ended during the faults", 35),
        ("upgrades from a release that ended after the faults", PROBE),
        ("slow quorums that served steadily", 25),
        ("leaders lost under persistent conditions", 15),
        ("conditions under which no write can commit", 4),
        ("transfers that outlasted a higher priority", PROBE),
    ];
    [&model::rules::goals()[..], &own, archive::GOALS, migration::GOALS, applications::GOALS].concat()
}

/// The server as a [`Subject`], for the runs of one plan.
#[derive(Clone, Debug)]
pub struct ServerSubject(Arc<Setup>);

/// What clients, servers and rules know of a plan.
#[derive(Debug)]
struct Setup {
    plan: RunPlan,
    features: Features,
    thresholds: Thresholds,
    program_spec: Option<&'static ProgramSpec>,
    /// The program of the current run, until it is judged.
    program: Mutex<Option<Arc<dyn Program>>>,
    migration_spec: Option<MigrationSpec>,
    /// The current run, if it is a migration. Its cluster owns it.
    migration: Mutex<Weak<MigrationRun>>,
    /// The archive of the current run, until it is judged.
    bucket: Mutex<Option<SimBucket>>,
}

impl ServerSubject {
    /// # Panics
    /// If the plan has an unknown feature. [`Preset::load`] rejects such a plan.
    pub fn of(plan: &RunPlan) -> Self {
        let features = preset::features_of(plan).unwrap_or_else(|error| panic!("{error}"));
        let thresholds = Thresholds::of(plan);
        let program_spec = preset::of(plan).ok().and_then(Preset::program);
        let migration_spec = (preset::of(plan) == Ok(Preset::Migration)).then(|| MigrationSpec::of(plan));
        Self(Arc::new(Setup {
            plan: plan.clone(),
            features,
            thresholds,
            program_spec,
            program: Mutex::default(),
            migration_spec,
            migration: Mutex::default(),
            bucket: Mutex::default(),
        }))
    }

    /// Draws an operation without a client's memory.
    fn draw_with<T>(&self, rng: &mut SplitMix, serials: &mut Serials, draw: impl FnOnce(&mut Draw<'_>) -> T) -> T {
        let memory = &Memory::default();
        let workload = &self.0.plan.workload;
        draw(&mut Draw::new(&self.0, workload, memory, rng, (serials.client, serials.take())))
    }
}

impl Subject for ServerSubject {
    type Service = Server;
    type Op = Op;
    type Outcome = OpResult;
    type Memory = Memory;

    const NOT_APPLIED: OpResult = OpResult::NOT_APPLIED;

    /// An upgrade goes from a release directly to today's version. Later ones change only the number.
    fn version(&self, upgrades: u32) -> u32 {
        let newest = quorate_kv::Kv.version();
        match self.0.features.first_version {
            Some(first) if upgrades == 0 => first,
            Some(_) => newest + upgrades - 1,
            None => newest + upgrades,
        }
    }

    fn final_version(&self) -> Option<u32> {
        self.0.features.first_version.map(|_| quorate_kv::Kv.version())
    }

    fn machine(&self) -> Arc<dyn StateMachine> {
        if self.0.is_library() {
            library::journal::beside_store()
        } else {
            Arc::new(quorate_store::inside::CachingKv::default())
        }
    }

    fn costs(&self) -> Costs {
        if self.0.features.has(Feature::Bulk) { budgets::costs() } else { Costs::default() }
    }

    fn work_max(&self, call: &ApplyCall<'_>) -> Work {
        if self.0.features.has(Feature::Bulk) { budgets::work_max(call) } else { Work::UNLIMITED }
    }

    fn hosted_program(&self) -> Option<Arc<dyn HostedProgram>> {
        let program = (self.0.program_spec?.create)(&self.0.plan, &self.0.features.activities);
        *lock(&self.0.program) = Some(program.clone());
        Some(program)
    }

    fn initial_disks(&self) -> Result<Vec<Snapshot>, Violation> {
        if self.0.migration_spec.is_some() { migration::disks(&self.0.plan) } else { Ok(Vec::new()) }
    }

    fn launcher(&self, machines: &[Machine]) -> Option<Arc<dyn Launcher>> {
        self.0.migration_spec.as_ref()?;
        let run = Arc::new(MigrationRun::new(self.0.clone(), machines));
        *lock(&self.0.migration) = Arc::downgrade(&run);
        Some(run)
    }

    fn backup(&self) -> Option<BackupConfig> {
        let (bucket, config) = self.0.features.has(Feature::Archive).then(|| archive::start(&self.0.plan))?;
        *lock(&self.0.bucket) = Some(bucket);
        Some(config)
    }

    fn may_have_users(&self) -> bool {
        self.0.features.has(Feature::Users)
    }

    fn serve(&self, node: &Node<SimPlatform>) -> Server {
        let started = self.0.migration().and_then(|run| run.server(node));
        started.unwrap_or_else(|| Server::new(node.clone(), self.0.clone()))
    }

    /// Only numbers the operation. Its task depends on the client's memory, so `hang` draws it.
    fn draw(&self, _workload: &Workload, _rng: &mut SplitMix, serials: &mut Serials) -> Op {
        Op::empty((serials.client, serials.take()))
    }

    fn hang(&self, op: Op, memory: &Memory, workload: &Workload, rng: &mut SplitMix) -> Op {
        let mut draw = Draw::new(&self.0, workload, memory, rng, op.id);
        if self.0.has_variant(Variant::ReadOnly) {
            return Op::new(op.id, draw.read_only());
        }
        Op::new(op.id, if self.0.program_spec.is_some() { draw.probe() } else { draw.operation() })
    }

    fn remember(&self, memory: &mut Memory, op: &Op, _outcome: &OpResult) {
        for call in op.log.calls().iter() {
            memory.remember(call);
        }
    }

    fn again(&self, op: Op, _workload: &Workload, _serials: &mut Serials) -> Op {
        Op::new(op.id, op.task)
    }

    fn probe_write(&self, rng: &mut SplitMix, serials: &mut Serials) -> Op {
        let is_read_only = self.0.has_variant(Variant::ReadOnly);
        self.draw_with(rng, serials, |draw| {
            Op::new(draw.id, if is_read_only { draw.probe_read() } else { draw.probe_write() })
        })
    }

    fn probe_read(&self, rng: &mut SplitMix, serials: &mut Serials) -> Option<Op> {
        Some(self.draw_with(rng, serials, |draw| Op::new(draw.id, draw.probe_read())))
    }

    fn final_ops(&self, rng: &mut SplitMix, serials: &mut Serials) -> Vec<Op> {
        self.draw_with(rng, serials, |draw| {
            let id = draw.id;
            let mut tasks = draw.final_tasks();
            tasks.retain(|task| !(self.0.has_variant(Variant::ReadOnly) && task.may_write()));
            tasks.into_iter().map(|task| Op { is_after_faults: true, ..Op::new(id, task) }).collect()
        })
    }

    fn operator_op(&self, request: &OperatorRequest, rng: &mut SplitMix, serials: &mut Serials) -> Option<Op> {
        self.draw_with(rng, serials, |draw| Some(Op::new(draw.id, draw.operator_task(request)?)))
    }

    fn is_granted(outcome: &OpResult) -> bool {
        outcome.is_granted
    }

    fn is_write(op: &Op) -> bool {
        op.task.may_write()
    }

    fn has_write_in_flight(op: &Op) -> bool {
        op.log.calls().iter().any(op::is_unknown_write)
    }

    fn fate(outcome: &OpResult) -> OpStatus {
        outcome.status
    }

    async fn ask(server: Server, op: Op) -> OpResponse<OpResult> {
        op.execute(server).await
    }

    async fn probe(server: Server) -> Option<Health> {
        client::probe(&server).await
    }

    async fn health_report(server: Server) -> Option<HealthReport> {
        Some(client::health_report(&server).await)
    }

    fn command_in_words(command: &Bytes) -> String {
        log::describe_command(command)
    }

    fn response_in_words(response: &Bytes) -> String {
        log::describe_response(response)
    }

    fn op_fingerprint(op: &Op) -> String {
        op.fingerprint()
    }

    fn outcome_fingerprint(outcome: &OpResult) -> String {
        outcome.fingerprint()
    }

    fn revision(outcome: &OpResult) -> Option<u64> {
        outcome.revision
    }

    fn judge(&self, _history: &[Operation<Op, OpResult>], _log: &Applied) -> CheckResult {
        unreachable!("the simulator calls check_run")
    }

    fn check_run(&self, history: &[Operation<Op, OpResult>], log: &RunLog) -> CheckResult {
        let program = lock(&self.0.program).take();
        let mut result = match program {
            Some(program) => check_program(&self.0, &*program, log),
            None => self.0.check(calls_of(history), log::raft(&self.0.plan, &log.cluster), log, None),
        };
        // An operation whose client has crashed goes on after its recorded end.
        result.written.retain(|(operation, _)| history[*operation].outcome.status != OpStatus::Unknown);
        result.reached.extend(preset::of(&self.0.plan).map(|preset| (preset.counter(), 1)));
        result
    }

    async fn epilogue(&self, world: &World, history: &[Operation<Op, OpResult>], log: &RunLog) -> CheckResult {
        // The model follows a store through one restore only.
        let mut result = if self.0.features.has(Feature::Backups) && !self.0.has_variant(Variant::Backup) {
            restore::check(&self.0, world, &calls_of(history), log).await
        } else if preset::of(&self.0.plan) == Ok(Preset::Bursts) {
            bursts::check(self.0.plan.seed, world).await
        } else if let Some(program) = self.0.program_spec {
            (program.epilogue)(&self.0.plan, &self.0.features.activities, world).await
        } else {
            CheckResult::default()
        };
        let mut add = |CheckResult { violation, reached, .. }| {
            result.violation = result.violation.take().or(violation);
            result.reached.extend(reached);
        };
        if let Some(run) = self.0.migration() {
            add(migration::epilogue(&run, &self.0.plan).await);
        }
        let bucket = lock(&self.0.bucket).take();
        if let Some(bucket) = bucket {
            let model = self.0.model_timeline(history, log).expect("the run has no violation");
            add(archive::check(&self.0.plan, world, &bucket, log, &model).await);
        }
        result
    }
}

impl Setup {
    fn is_library(&self) -> bool {
        preset::of(&self.plan) == Ok(Preset::Library)
    }

    fn migration(&self) -> Option<Arc<MigrationRun>> {
        lock(&self.migration).upgrade()
    }

    /// Whether the plan is a migration with this variant.
    fn has_variant(&self, variant: Variant) -> bool {
        self.migration_spec.as_ref().is_some_and(|spec| spec.has(variant))
    }

    /// The model's state at every point of the log.
    fn model_timeline(&self, history: &[Operation<Op, OpResult>], log: &RunLog) -> Result<Timeline, Violation> {
        let environment = options::environment(self, calls_of(history).iter().map(|call| call.node));
        let initial = self.migration().map(|run| run.initial_log()).unwrap_or_default();
        model::rules::check_log(&log::decode_after(&initial, log, None)?, &environment, &mut Coverage::default())
    }

    /// Judges calls by the model. See [`log::decode`] for `restored`.
    fn check(&self, mut calls: Vec<Call>, raft: Raft, log: &RunLog, restored: Option<u64>) -> CheckResult {
        let environment = Environment { raft, ..options::environment(self, calls.iter().map(|call| call.node)) };
        for call in &mut calls {
            environment.node(call.node).fill_in(&mut call.request);
        }
        let is_easily_overloaded = knobs::is_easily_overloaded(&self.plan);
        for call in &mut calls {
            call.is_after_faults &= !log.cluster.has_late_failure;
            call.is_after_faults &= !(is_easily_overloaded && has_timed_out_in_queue(call));
        }
        let mut coverage = Coverage::default();
        let migration = self.migration();
        let initial = migration.as_ref().map(|run| run.initial_log()).unwrap_or_default();
        let checked = log::decode_after(&initial, log, restored).and_then(|entries| {
            if let Some(run) = migration.filter(|_| restored.is_none()) {
                run.check(&entries, &calls, log, &mut coverage)?;
            }
            model::rules::check(&entries, &calls, &environment, &mut coverage)
        });
        let written = checked.as_ref().cloned().unwrap_or_default();
        CheckResult { violation: checked.err(), reached: coverage.0, written }
    }
}

/// The model's rules for calls require that clients have sent every command, so here it judges only the log.
fn check_program(setup: &Setup, program: &dyn Program, log: &RunLog) -> CheckResult {
    let environment = options::environment(setup, std::iter::empty());
    let mut coverage = Coverage::default();
    let timeline =
        log::decode(log, None).and_then(|entries| model::rules::check_log(&entries, &environment, &mut coverage));
    let checked = timeline.and_then(|timeline| program.check(&timeline, log, &mut coverage));
    CheckResult { violation: checked.err(), reached: coverage.0, written: Vec::new() }
}

fn calls_of(history: &[Operation<Op, OpResult>]) -> Vec<Call> {
    let mut calls = Vec::new();
    for (operation, Operation { op, .. }) in history.iter().enumerate() {
        calls.extend(op.log.calls().iter().map(|call| Call { operation, ..call.clone() }));
    }
    calls
}

/// Whether a call failed after it had waited for about the request timeout of a simulated node, which is 3 s. Its
/// outcome is unknown if it left the queue just before that.
fn has_timed_out_in_queue(call: &Call) -> bool {
    const WAITED_NS_MIN: u64 = 2_500_000_000;
    let has_failed = matches!(call.outcome, Outcome::NotApplied | Outcome::Unknown) && call.completed_ns != u64::MAX;
    has_failed && call.completed_ns - call.sent_ns >= WAITED_NS_MIN
}
