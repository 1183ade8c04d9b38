//! One run: executes a plan and checks the result.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate_check::history::{Operation, Violation};
use quorate_core::StateMachine;
use quorate_core::tuning::TunedThread;

use crate::abbreviate::{collapse_runs, shorten};
use crate::client::{ClientJournal, OpHistory, SimClient};
use crate::cluster::{SimCluster, SimMember};
use crate::fault_model::FaultModel;
use crate::identities::Identities;
use crate::monitor::{MonitorStats, RunMonitor, VersionedMachine};
use crate::nemesis::Nemesis;
use crate::plan::RunPlan;
use crate::platform::{
    DiskCounters, NetCounters, SimRuntime, Snapshot, global_now, meter, run as in_simulation, run_watched,
};
use crate::process::ProcessHandle;
use crate::property::NO_PANIC;
use crate::scenario::{self, Step};
use crate::subject::{Formatters, OpStatus, Subject};
use crate::trace::{Recorded, Trace};
use crate::{degradation, guarantees, liveness, log, misuse, operator};

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::run::*;

/// Longer lines of a description are shortened.
const LINE_CHARS_MAX: usize = 1_000;

/// How long a client waits after it finds no process on the node that it chose.
const RECONNECT_DELAY: Duration = Duration::from_millis(5);

/// The statistics of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// The simulated time, in nanoseconds.
    pub simulated_ns: u64,
    /// Client operations that succeeded.
    pub acknowledged: u64,
    /// Writes whose outcome stayed unknown.
    pub unknown: u64,
    /// Operations that failed without effect.
    pub not_applied: u64,
    /// Faults, by class.
    pub faults: BTreeMap<&'static str, u64>,
    /// Process restarts.
    pub restarts: u64,
    /// How often the run reached each coverage target. A probe in Quorate's code counts once in a run.
    pub reached: BTreeMap<&'static str, u64>,
    /// Disk events, by name.
    pub disk: BTreeMap<&'static str, u64>,
    /// How often a disk crashed at each named crash point.
    pub points: BTreeMap<&'static str, u64>,
    /// Network events, by name.
    pub net: BTreeMap<&'static str, u64>,
}

/// One line for each kind of count. Probes, whose names are `area: event`, are too many to list.
impl Display for Stats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |counts: &BTreeMap<&str, u64>| {
            let counts = counts.iter().filter(|(what, count)| **count > 0 && !what.contains(": "));
            counts.map(|(what, count)| format!("{count} {what}")).collect::<Vec<_>>().join(", ")
        };
        let Self { acknowledged, unknown, not_applied, restarts, .. } = self;
        writeln!(f, "simulated: {:.1} s", self.simulated_ns as f64 / 1e9)?;
        write!(f, "operations: {acknowledged} acknowledged, {unknown} unknown, {not_applied} not applied; ")?;
        writeln!(f, "{restarts} restarts")?;
        writeln!(f, "faults: {}", list(&self.faults))?;
        writeln!(f, "reached: {}", list(&self.reached))?;
        writeln!(f, "disks: {}", list(&self.disk))?;
        writeln!(f, "cut: {}", list(&self.points))?;
        write!(f, "network: {}", list(&self.net))
    }
}

/// A run and its verdict. See [`RunReportOf`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RunReport<O> {
    /// The seed.
    pub seed: u64,
    /// The plan that was run.
    pub plan: RunPlan,
    /// The path of the plan's file, if the caller has set it.
    pub file: Option<String>,
    /// The trace hash: see [`crate::Trace`].
    pub hash: u64,
    /// The number of events in the hash.
    pub events: u64,
    /// The first violated property.
    pub violation: Option<Violation>,
    /// When the violation was reported, in nanoseconds of the run. The client history is checked after the run.
    pub violated_ns: Option<u64>,
    /// The client history, if a property was violated or the run was recorded.
    pub history: Vec<O>,
    /// The statistics of the run.
    pub stats: Stats,
    /// The last events of the trace, if the caller requested them.
    pub tail: Vec<String>,
}

/// A run of a subject, and its verdict.
pub type RunReportOf<S> = RunReport<Operation<<S as Subject>::Op, <S as Subject>::Outcome>>;

/// Runs a plan against a subject. The last `trace_keep` events of the trace are kept as text.
pub fn run_plan<S: Subject>(subject: &S, plan: &RunPlan, trace_keep: usize) -> RunReportOf<S> {
    run_into(subject, plan, Vec::new(), &Trace::new(trace_keep))
}

/// Like [`run_plan`], but also returns all events, and reports the history even if no property was violated.
pub fn record_plan<S: Subject>(subject: &S, plan: &RunPlan) -> (RunReportOf<S>, Vec<Recorded>) {
    let trace = Trace::recording();
    let report = run_into(subject, plan, Vec::new(), &trace);
    (report, trace.take_recorded())
}

/// Runs the steps of a scenario on a cluster of this many nodes.
#[doc(hidden)]
pub fn run_scenario<S: Subject>(subject: &S, seed: u64, nodes: u32, steps: &[Step]) -> RunReportOf<S> {
    let mut plan = scenario::plan(seed, nodes);
    plan.setup.waits_for_ms = scenario::deadline_ms(steps);
    run_into(subject, &plan, steps.to_vec(), &Trace::default())
}

impl<O> RunReport<O> {
    /// Sets the path of the plan's file, which then names the run.
    #[must_use]
    pub fn with_file(self, file: Option<String>) -> Self {
        Self { file, ..self }
    }

    /// The run's name: a seed, or a file and the seed of its plan.
    pub fn name(&self) -> String {
        let seed = self.seed;
        self.file.as_ref().map_or_else(|| format!("seed {seed}"), |file| format!("{file} (seed: {seed})"))
    }
}

impl<O: Display> RunReport<O> {
    /// The same report, with the history as text.
    pub fn into_text(self) -> RunReport<String> {
        let Self { seed, plan, file, hash, events, violation, violated_ns, history, stats, tail } = self;
        let history = history.iter().map(O::to_string).collect();
        RunReport { seed, plan, file, hash, events, violation, violated_ns, history, stats, tail }
    }

    /// Describes a failure: the violation, the conflicting operations, and the command to run it `again`. Long values
    /// are shortened.
    pub fn describe(&self, again: &str) -> String {
        let name = self.name();
        let Some(violation) = &self.violation else {
            return format!("{name}: clean, hash {:016x}", self.hash);
        };
        let lines = violation.render(&self.history);
        let lines: String = lines.lines().map(|line| shorten(&collapse_runs(line), LINE_CHARS_MAX) + "\n").collect();
        format!("{name} violates: {}\n{lines}reproduce: {again}\n", violation.property)
    }
}

fn run_into<S: Subject>(subject: &S, plan: &RunPlan, steps: Vec<Step>, trace: &Trace) -> RunReportOf<S> {
    let identities = Identities::default();
    let monitor = RunMonitor::new(identities.clone(), trace.clone(), Formatters::of::<S>());
    let subject = subject.clone();
    let seed = plan.seed;
    let run = plan.clone();
    let observers = (monitor.clone(), trace.clone());
    let caught = catch_unwind(AssertUnwindSafe(move || {
        let disks = subject.initial_disks();
        let needs_watchdog = subject.needs_watchdog();
        let main = move || async move {
            let _lines = observers.1.is_recording().then(|| log::record(&observers.1));
            let disks = disks.unwrap_or_else(|violation| {
                observers.0.report(violation);
                Vec::new()
            });
            let thread = TunedThread::new(&run.knobs);
            let mut report = execute(subject, run, &steps, &disks, identities, observers).await;
            report.stats.reached.extend(thread.probes_hit().into_iter().map(|probe| (probe, 1)));
            report
        };
        if needs_watchdog { run_watched(seed, main) } else { in_simulation(seed, main) }
    }));
    caught.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned())).unwrap_or_default();
        // A violation that preceded the panic is its cause.
        let (violation, violated_ns) = monitor.violation().unzip();
        let violation = violation.or_else(|| panic.downcast_ref().map(|misuse| misuse::violation(misuse, plan)));
        let violation = violation.or_else(|| Some(Violation::new(NO_PANIC, text, vec![])));
        let stats = Stats::default();
        let hash = trace.hash();
        let events = trace.events();
        let tail = trace.tail();
        RunReport {
            seed,
            plan: plan.clone(),
            file: None,
            hash,
            events,
            violation,
            violated_ns,
            history: Vec::new(),
            stats,
            tail,
        }
    })
}

async fn execute<S: Subject>(
    subject: S,
    plan: RunPlan,
    steps: &[Step],
    disks: &[Snapshot],
    identities: Identities,
    (monitor, trace): (RunMonitor, Trace),
) -> RunReportOf<S> {
    let fault_model = FaultModel::new(plan.nodes, plan.setup.memory, identities);
    fault_model.expect_stops_of(&plan);
    let machines = subject.clone();
    let observers = (monitor.clone(), fault_model);
    let machines = move |newer| -> Arc<dyn StateMachine> {
        Arc::new(VersionedMachine { machine: machines.machine(), version: machines.version(newer) })
    };
    let mut cluster = SimCluster::new(&plan, Box::new(machines), observers, trace.clone());
    if subject.costs().needs_meter() {
        let limits = subject.clone();
        let reporter = monitor.clone();
        meter::start(subject.costs(), move |violation| reporter.report(violation));
        cluster.limit_commands(Arc::new(move |call| limits.work_max(call)));
    }
    if !subject.costs().row_price.is_zero()
        && steps.is_empty()
        && plan.faults.is_empty()
        && plan.maintenance().is_some()
    {
        drop(SimRuntime::spawn(keep_first_leader(monitor.clone(), Duration::from_millis(plan.setup.heartbeat_ms))));
    }
    let journal = ClientJournal::<S>::new(trace.clone(), monitor.in_flight());
    cluster.operator_api = operator::api_of(subject.clone(), plan.seed, journal.clone());
    cluster.program = subject.hosted_program();
    if subject.may_have_users() {
        cluster.set_peer_token();
    }
    cluster.set_backup(subject.backup().as_ref());
    cluster.install(disks, |machines| subject.launcher(machines));
    let mut nemesis = Nemesis::new(&plan, &mut cluster);
    nemesis.boot(&mut cluster);
    let until_ns = plan.heal_ms * 1_000_000;
    let clients: Vec<_> = (0..u64::from(plan.workload.clients))
        .map(|number| {
            let mut client = SimClient::new(subject.clone(), plan.seed, number + 1, journal.clone());
            client.set_crash_rate(plan.workload.crash_per_mille);
            SimRuntime::spawn(run_client(
                client,
                plan.clone(),
                cluster.members.iter().map(SimMember::process).collect(),
                until_ns,
            ))
        })
        .collect();
    nemesis.inject_faults(&mut cluster).await;
    let mut last = SimClient::new(subject.clone(), plan.seed, 0, journal.clone());
    if let Err(violation) = scenario::play(steps, &mut cluster, &mut last).await {
        monitor.report(violation);
    }
    if let Err(violation) = liveness::check_core(&mut nemesis, &mut cluster, &mut last, &plan, &monitor).await {
        monitor.report(violation);
    }
    let log_ends = cluster.log_ends();
    nemesis.heal(&mut cluster);
    let faults = std::mem::take(&mut nemesis.counts);
    for client in clients {
        // The client's task cannot fail; if it did, the simulation would have panicked.
        let _ = client.await;
    }
    let mut converged = liveness::check_all(&mut cluster, &mut last, &plan).await;
    if let Some(version) = subject.final_version().filter(|_| plan.setup.upgrades && converged.is_ok()) {
        converged = liveness::complete_upgrade(&mut cluster, &mut last, &plan, version).await;
    }
    if converged.is_ok() && !plan.degradation.is_empty() {
        converged = degradation::check(&mut cluster, &mut last, &plan).await;
    }
    let recovered = cluster.healthy().filter_map(|member| Some(member.live()?.node.node_id())).collect();
    let mut archived = None;
    if converged.is_ok() {
        let processes: Vec<_> = cluster.healthy().map(SimMember::process).collect();
        last.perform_final_ops(&processes).await;
        if let Err(violation) = cluster.finish_launch().await {
            monitor.report(violation);
        }
        if let Some(program) = cluster.program.take() {
            let nodes = processes.into_iter().filter_map(|(machine, live)| Some((machine, live()?.node)));
            program.finish(nodes.collect(), monitor.reporter()).await;
            cluster.kill_remote_clients();
        }
        cluster.check_self_repair().await;
        cluster.check_log_marks(&log_ends).await;
        archived = cluster.await_archive().await;
    }
    let has_late_failure = cluster
        .healthy()
        .filter(|it| !cluster.fault_model.has_intact_store(it.machine.node()))
        .any(|it| it.live().is_some_and(|live| live.node.store().fault().is_some()));
    last.disconnect();
    cluster.inspect().await;
    if converged.is_ok() {
        converged = liveness::await_quiescence(&mut cluster, &plan).await;
    }
    for member in cluster.healthy() {
        let node = member.machine.node();
        if !plan.setup.memory {
            monitor.check_durable(node, member.machine.drive());
        }
        if let Some(live) = member.live().filter(|_| converged.is_ok()) {
            monitor.check_quiescent(node, live.node.store().applied().map(|applied| applied.index));
        }
    }
    if let Err(violation) = converged {
        monitor.report(violation);
    }
    let simulated_ns = global_now();
    let history = journal.history();
    let mut log = monitor.run_log();
    let uptimes = |member: &SimMember| (format!("n{}", member.machine.node()), member.machine.uptimes());
    log.cluster.uptimes = cluster.members.iter().map(uptimes).collect();
    log.cluster.archived = archived;
    log.cluster.recovered = recovered;
    log.cluster.has_late_failure = has_late_failure;
    let result = subject.check_run(&history, &log);
    if let Some(violation) = result.violation {
        monitor.report(violation);
    }
    if let Err(violation) = guarantees::check::<S>(&plan, &history) {
        monitor.report(violation);
    }
    if let Err(violation) = guarantees::check_time::<S>(&plan, &history, &result.written, &log.applied) {
        monitor.report(violation);
    }
    let mut stats = Stats { simulated_ns, faults, restarts: cluster.restarts(), ..Stats::default() };
    for operation in &history {
        match S::fate(&operation.outcome) {
            OpStatus::NotApplied => stats.not_applied += 1,
            OpStatus::Unknown => stats.unknown += 1,
            // Client 0 only checks whether the cluster has healed.
            OpStatus::Done => stats.acknowledged += u64::from(operation.client != 0),
        }
    }
    stats.reached = reached(&monitor.stats(), &journal, plan.nodes);
    stats.reached.insert("runs with a quiet second", u64::from(plan.quiet_ms() >= 1_000));
    stats.reached.insert("runs in which a node found corruption after the recovery", has_late_failure.into());
    stats.reached.insert("runs in memory", u64::from(plan.setup.memory));
    stats.reached.insert("maintenance runs", u64::from(plan.maintenance().is_some()));
    let by_a_part = cluster
        .fault_model
        .identities()
        .initial_members()
        .is_some_and(|initial_members| initial_members < plan.nodes as usize && !plan.setup.others_join);
    stats.reached.insert("clusters bootstrapped by a subset of the initial members", by_a_part.into());
    stats.reached.extend(cluster.fault_model.counts());
    stats.reached.extend(result.reached);
    stats.reached.insert("ticks", log.applied.ticks.len() as u64);
    for drive in cluster.drives() {
        let counters = drive.counters();
        add_disk(&mut stats.disk, &counters);
        for (point, count) in &counters.points {
            *stats.points.entry(point).or_default() += count;
        }
    }
    add_net(&mut stats.net, &cluster.world.network().counters());
    cluster.shut_down().await;
    if monitor.violation().is_none() {
        let result = subject.epilogue(&cluster.world, &history, &log).await;
        if let Some(violation) = result.violation {
            monitor.report(violation);
        }
        for (what, count) in result.reached {
            *stats.reached.entry(what).or_default() += count;
        }
    }
    let hash = trace.hash();
    let events = trace.events();
    let tail = trace.tail();
    let (violation, violated_ns) = monitor.violation().unzip();
    let history: OpHistory<S> = if violation.is_some() || trace.is_recording() { history } else { Vec::new() };
    RunReport { seed: plan.seed, plan, file: None, hash, events, violation, violated_ns, history, stats, tail }
}

/// Requires that load alone causes no election.
async fn keep_first_leader(monitor: RunMonitor, heartbeat: Duration) {
    while monitor.stats().leaders.is_empty() {
        SimRuntime::sleep(heartbeat).await;
    }
    // The first election may still be contested.
    SimRuntime::sleep(10 * heartbeat).await;
    monitor.reached("runs in which load must not depose the leader");
    monitor.require_stable_leader();
}

async fn run_client<S: Subject>(mut client: SimClient<S>, plan: RunPlan, processes: Vec<ProcessHandle>, until_ns: u64) {
    for begins_ms in &plan.workload.bursts_ms {
        let rest = (begins_ms * 1_000_000).saturating_sub(global_now());
        SimRuntime::sleep(Duration::from_nanos(rest)).await;
        for _ in 0..plan.workload.burst_ops {
            if global_now() >= until_ns {
                return;
            }
            SimRuntime::sleep(client.pause(&plan.workload)).await;
            let process = &processes[client.node(processes.len())];
            let Some(live) = process.1() else {
                SimRuntime::sleep(RECONNECT_DELAY).await;
                continue;
            };
            let op = client.draw(&plan.workload);
            let outcome = client.perform(process, &live, op.clone()).await;
            if let Some(op) = client.retry(op, &outcome, &plan.workload) {
                let process = &processes[client.node(processes.len())];
                if let Some(live) = process.1() {
                    client.perform(process, &live, op).await;
                }
            }
        }
    }
}

fn reached<S: Subject>(stats: &MonitorStats, journal: &ClientJournal<S>, nodes: u32) -> BTreeMap<&'static str, u64> {
    let mut reached = BTreeMap::from([
        ("runs with one node", u64::from(nodes == 1)),
        ("runs with 3 nodes", u64::from(nodes == 3)),
        ("runs with 5 nodes", u64::from(nodes == 5)),
        ("forwarded writes", journal.forwarded()),
        ("writes rejected for a full disk", journal.rejected()),
        ("operations of clients that crashed", journal.crashed()),
        ("writes retried by clients", journal.retried()),
    ]);
    reached.extend(stats.counts());
    reached
}

fn add_disk(sum: &mut BTreeMap<&'static str, u64>, c: &DiskCounters) {
    for (what, count) in [
        ("writes", c.writes),
        ("syncs", c.syncs),
        ("operations undone by a kill", c.undone),
        ("unsynced sectors kept", c.sectors_kept),
        ("unsynced sectors lost", c.sectors_lost),
        ("torn writes", c.torn_writes),
        ("directory entries lost", c.entries_lost),
        ("short reads", c.short_reads),
        ("empty reads", c.empty_reads),
        ("stalls", c.stalls),
        ("failed syncs", c.failed_syncs),
        ("failed writes", c.failed_writes),
        ("operations rejected for lack of space", c.refused_for_space),
        ("corrupted bytes", c.damaged_bytes),
        ("lost writes", c.lost_writes),
        ("misdirected writes", c.misdirected_writes),
    ] {
        *sum.entry(what).or_default() += count;
    }
}

fn add_net(sum: &mut BTreeMap<&'static str, u64>, c: &NetCounters) {
    for (what, count) in [
        ("DNS lookups", c.look_ups),
        ("failed DNS lookups", c.look_ups_failed),
        ("connects", c.connects),
        ("connects refused", c.refused),
        ("connects that hung", c.connects_hung),
        ("bytes delivered", c.bytes_delivered),
        ("bytes delayed by a fault", c.bytes_delayed),
        ("resets", c.resets),
        ("resets in mid-write", c.resets_mid_write),
        ("half-open connections", c.half_open),
        ("connections stranded", c.stranded),
        ("late bytes of old connections", c.late_bytes),
    ] {
        *sum.entry(what).or_default() += count;
    }
}
