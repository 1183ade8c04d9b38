//! After a run, one of its backups is restored on a new machine. The log of the new cluster continues that of the
//! backup, so the model judges its clients like those of the run.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use model::api::cluster::ClusterResponse;
use model::api::{ByteString, Response};
use model::call::Call;
use model::raft::{Configuration, Raft};
use model::text::{configuration, joined};
use openraft_rt::AsyncRuntime;
use quorate::inside::{DynDisk, Platform, restore_on};
use quorate::{Node, NodeConfig, RestoreError};
use quorate_check::history::Violation;
use quorate_core::{Context, Layout, StateMachine, StateMut, StateRef};
use quorate_kv::Kv;
use quorate_kv::etcd::is_etcd_snapshot;
use quorate_sim::SplitMix;
use quorate_sim::platform::{Machine, SimPlatform, SimRuntime, World, global_now, start};
use quorate_sim::subject::{CheckResult, Committed, OpStatus, RunLog};

use super::op::Op;
use super::server::Server;
use super::tasks::{Draw, Memory, Task};
use super::{Setup, log};

const RESTORES: &str = "a backup can be restored, and its node serves";

/// The share of the runs with backups in Quorate's format that restore one.
const RESTORED_PER_MILLE: u32 = 950;
/// The name of the new node.
const NAME: &str = "restored";
/// No client of the run has this number.
const CLIENT: u64 = 999;
const READY_WITHIN: Duration = Duration::from_secs(30);
/// How long the client waits for an operation.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Draws an operation's task, and tells whether it must succeed.
type DrawTask = (fn(&mut Draw<'_>) -> Task, bool);

/// Reads before and after the first write, which makes the revision jump, and between them does what any client does.
const TASKS: [DrawTask; 9] = {
    let read: DrawTask = (|it| it.probe_read(), true);
    let any: DrawTask = (|it| it.operation(), false);
    [read, (|it| it.probe_write(), true), (|it| it.list_members(), true), read, any, any, any, any, read]
};

pub(super) async fn check(setup: &Arc<Setup>, world: &World, calls: &[Call], log: &RunLog) -> CheckResult {
    let mut rng = SplitMix::labelled(setup.plan.seed, "restore");
    let backups: Vec<_> = calls.iter().filter_map(backup_of).collect();
    if backups.is_empty() || !rng.chance(RESTORED_PER_MILLE) {
        return CheckResult::default();
    }
    let (call, index, file) = backups[rng.below(backups.len() as u64) as usize];
    let machine = world.machine(NAME);
    let recorder = Recorder::after(log, index);
    let served = async {
        restore(&machine, file, setup.plan.setup.sync_us_max, &mut rng).await?;
        serve(setup, &machine, boot(&machine, NAME, recorder.clone()).await?, &mut rng).await
    };
    let served = served.await;
    machine.kill();
    // Lets the tasks of the process end.
    SimRuntime::sleep(Duration::from_millis(2)).await;
    let mut result = match served {
        Ok((calls, raft)) => setup.check(calls, raft, &recorder.log(), Some(index)),
        Err(why) => CheckResult { violation: Some(Violation::new(RESTORES, why, [])), ..CheckResult::default() },
    };
    result.violation = result.violation.map(|Violation { property, explanation, .. }| {
        Violation::new(property, format!("after the restore of this backup: {explanation}"), [call.operation])
    });
    result
}

fn backup_of(call: &Call) -> Option<(&Call, u64, &ByteString)> {
    let Response::Cluster(ClusterResponse::Backup { index, file, .. }) = call.response()? else { return None };
    // A conversion gives every lease its full TTL, so the new log would not continue the old one.
    (!is_etcd_snapshot(file)).then_some((call, *index, file))
}

/// In half of the runs the power fails during a first attempt, or just after it.
async fn restore(machine: &Machine, file: &[u8], sync_us_max: u64, rng: &mut SplitMix) -> Result<(), String> {
    let pieces = file.chunks(rng.skewed(100, 100_000) as usize);
    let layout = rng.chance(700).then(|| Kv.layout());
    let pieces: Vec<_> = pieces.map(Bytes::copy_from_slice).collect();
    let attempt = || {
        let backup = stream::iter(pieces.clone().into_iter().map(Ok));
        machine.boot(move |platform| async move {
            restore_on(&DynDisk::new(platform.disk().clone()), &config(NAME), layout, backup).await
        })
    };
    let is_second = rng.chance(500);
    if is_second {
        drop(attempt());
        SimRuntime::sleep(Duration::from_micros(rng.between(1, 15 * sync_us_max))).await;
        machine.power_loss();
    }
    match attempt().await.expect("nothing kills it") {
        Ok(_) => {}
        Err(RestoreError::NotEmpty(_)) if is_second => {}
        Err(error) => return Err(error.to_string()),
    }
    // A restore that has returned is durable.
    machine.power_loss();
    Ok(())
}

pub(super) async fn boot(
    machine: &Machine,
    name: &'static str,
    recorder: Recorder,
) -> Result<Node<SimPlatform>, String> {
    let process = machine.boot(move |platform| async move {
        let node = start(platform, config(name), Arc::new(recorder)).await.map_err(|error| error.to_string())?;
        // The node upgrades a cluster of an older version.
        while node.health().ready.is_err() || node.machine_version() < Kv.version() {
            SimRuntime::sleep(Duration::from_millis(20)).await;
        }
        Ok(node)
    });
    let ready = SimRuntime::timeout(READY_WITHIN, process).await;
    ready.map_err(|_| "the node does not become ready".to_owned())?.expect("nothing kills it")
}

async fn serve(
    setup: &Arc<Setup>,
    machine: &Machine,
    node: Node<SimPlatform>,
    rng: &mut SplitMix,
) -> Result<(Vec<Call>, Raft), String> {
    let server = Server::new(node.clone(), setup.clone());
    let mut memory = Memory::default();
    let mut calls = Vec::new();
    for (serial, (draw, must_succeed)) in (1..).zip(TASKS) {
        let id = (CLIENT, serial);
        let op = Op::new(id, draw(&mut Draw::new(setup, &setup.plan.workload, &memory, rng, id)));
        let executed = machine.spawn(op.clone().execute(server.clone())).expect("the process runs");
        let status = SimRuntime::timeout(TIMEOUT, executed).await.ok().and_then(Result::ok).map(|it| it.outcome.status);
        if must_succeed && status != Some(OpStatus::Done) {
            let calls = joined(op.log.calls().iter(), "; then ");
            return Err(format!("an operation has failed; its calls: {calls}"));
        }
        for call in op.log.calls().iter() {
            memory.remember(call);
        }
        calls.push(op.log);
    }
    let nodes = log::nodes(&node.membership());
    if !nodes.values().map(|node| &node.name).eq([NAME]) {
        return Err(format!("the members are {}", configuration(&nodes)));
    }
    let raft = Raft {
        configurations: vec![Configuration { nodes, committed_ns: Some(0), ..Configuration::default() }],
        leaders: [(u64::MAX, (node.node_id().0, 0))].into(),
        uptimes: [(NAME.to_owned(), std::iter::once(0..u64::MAX).collect())].into(),
        ..Raft::default()
    };
    Ok((calls.iter().flat_map(|log| log.calls().clone()).collect(), raft))
}

pub(super) fn config(name: &str) -> NodeConfig {
    let addr = format!("{name}:2380");
    let mut config = NodeConfig::durable(name, "/data").listen(&addr).advertise(&addr);
    // Small, since a simulated disk is in memory.
    config.reserve_bytes = 1 << 20;
    config.log.options.segment_bytes = 64 << 10;
    config.command_bytes_max = 64 << 10;
    config.transport.append_bytes_max = 64 << 10;
    config.transport.stream_bytes_max = 256 << 10;
    config
}

/// The state machine of the new node, which appends what it applies to a log.
#[derive(Clone, Default)]
pub(super) struct Recorder(Arc<Mutex<RunLog>>);

impl Recorder {
    /// Starts with the entries of a log up to `index`.
    fn after(log: &RunLog, index: u64) -> Self {
        let mut log = log.clone();
        log.applied.commands.retain(|command| command.at.index <= index);
        log.applied.ticks.retain(|(at, _)| at.index <= index);
        Self(Arc::new(Mutex::new(log)))
    }

    fn log(&self) -> MutexGuard<'_, RunLog> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn record(&self, context: &Context) -> MutexGuard<'_, RunLog> {
        let mut log = self.log();
        log.versions.insert(context.log_id.index, context.version);
        log.applied_ns.insert(context.log_id.index, global_now());
        log
    }
}

impl StateMachine for Recorder {
    fn apply(&self, context: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        let response = Kv.apply(context, command, state);
        let committed =
            Committed { at: context.log_id, time: context.time, command: command.clone(), response: response.clone() };
        self.record(context).applied.commands.push(committed);
        response
    }

    fn on_deadline(&self, context: &Context, state: &mut dyn StateMut) {
        Kv.on_deadline(context, state);
        self.record(context).applied.ticks.push((context.log_id, context.time));
    }

    fn next_deadline(&self, context: &Context, state: &dyn StateRef) -> Option<Duration> {
        Kv.next_deadline(context, state)
    }

    /// The upgrades of a run go beyond the real version.
    fn version(&self) -> u32 {
        u32::MAX
    }

    fn layout(&self) -> Layout {
        Kv.layout()
    }

    fn archive_revisions(&self) -> Option<&'static dyn quorate_core::Revisions> {
        Kv.archive_revisions()
    }

    fn authentication(&self) -> Option<&'static dyn quorate_core::Authentication> {
        Kv.authentication()
    }
}
