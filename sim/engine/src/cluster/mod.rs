//! The nodes of a run: machines that boot the production [`Node`](quorate::Node), and reboot it after a crash.

mod addresses;
mod archive;
mod boot;
pub(crate) mod config;
mod copied_disks;
mod existing_data;
mod failed_log;
mod foreign_machines;
mod log_length;
mod log_marks;
mod operators;
mod remote_clients;
mod self_repair;
mod upgrades;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{RaftLogReader, storage::RaftLogStorage};
use openraft_rt::AsyncRuntime;
use quorate::NodeConfig;
use quorate_check::history::Violation;
use quorate_check::raft::LogEntry;
use quorate_core::{FEATURE_LEVEL, StateMachine};

use crate::fault_model::{ExitCause, FaultModel, has_cluster, has_fatal_failure};
use crate::hosted::HostedProgram;
use crate::launcher::Launcher;
use crate::monitor::{ObservedMachine, RunMonitor, WorkMax};
use crate::operator::{MemberRemoval, OperatorApi};
use crate::plan::RunPlan;
use crate::platform::{DiskProfile, Drive, Machine, SimRuntime, SimWake, World, WorldConfig, global_now};
use crate::process::{LiveNode, ProcessHandle};
use crate::property::{DELETES_OLD_STORES, REPLICAS_AGREE, STOPS_IN_TIME, STORE_COUNTS_ITS_ROWS};
use crate::trace::Trace;

use addresses::dead_address_refuses;
use boot::{NodeBoot, log_entry};
pub(crate) use copied_disks::{DueRejection, NodeSnapshot};
use foreign_machines::ForeignMachine;

/// The current store, a partly received one that may still be needed, and the target of a rewrite.
const STORES_MAX: usize = 3;
/// How long a deletion may wait behind a snapshot in the queue of the slowest disk.
const DELETES_WITHIN_NS: u64 = 120_000_000_000;
/// The same for a node that has caught up.
const HEALTHY_DELETES_WITHIN_NS: u64 = 5_000_000_000;

/// One machine and what runs on it.
pub struct SimMember {
    pub machine: Machine,
    config: NodeConfig,
    live: Arc<Mutex<Option<LiveNode>>>,
    boots: u64,
    /// Whether the last requested stop has finished.
    stopped: Arc<AtomicBool>,
    /// The state machine version of its binary.
    version: u32,
    /// Why the current or last process exited on its own.
    exited: Arc<Mutex<Option<ExitCause>>>,
    /// Why the previous process did, so that the next one counts as a recovery.
    last_exit: Option<ExitCause>,
    /// The disk's normal speeds.
    disk: DiskProfile,
    /// The factor by which the disk is slower now.
    slowdown: u64,
    /// The latency of every sync in milliseconds, while a condition sets it.
    sync_ms: Option<u64>,
    capacity_bytes: Option<u64>,
    /// Whether the node has detected a full disk and has not recovered yet.
    was_full: bool,
    /// How often its host name has changed with its address.
    moves: u32,
    /// The `moves` of every member when this member's process started.
    moves_at_start: Vec<u32>,
    /// Whether its start is postponed.
    is_held_back: bool,
    /// Whether its name also resolves to a dead address.
    has_dead_address: bool,
}

impl SimMember {
    /// The running process, once it has started.
    pub fn live(&self) -> Option<LiveNode> {
        self.process().1()
    }

    /// A handle to this machine that outlives restarts.
    pub fn process(&self) -> ProcessHandle {
        let machine = self.machine.clone();
        let live = self.live.clone();
        let running = machine.clone();
        let process =
            move || live.lock().unwrap_or_else(PoisonError::into_inner).clone().filter(|_| running.is_running());
        (machine, Arc::new(process))
    }

    /// Takes the reason why the process exited on its own, if it did.
    pub fn take_exit_cause(&mut self) -> Option<ExitCause> {
        let exit_cause = self.exited.lock().unwrap_or_else(PoisonError::into_inner).take();
        self.last_exit = exit_cause.or(self.last_exit);
        exit_cause
    }

    /// Whether the running process has hit a disk failure that must stop it.
    pub fn must_stop(&self) -> bool {
        self.machine.is_running() && has_fatal_failure(self.machine.drive())
    }

    /// Whether the last requested stop has finished.
    pub fn has_stopped(&self) -> bool {
        self.stopped.load(Ordering::Acquire)
    }

    fn slot(&self) -> MutexGuard<'_, Option<LiveNode>> {
        self.live.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Creates the state machine of a starting process, given how many versions its binary is ahead of the first.
pub type MachineFactory = Box<dyn Fn(u32) -> Arc<dyn StateMachine> + Send>;

/// All machines of a run.
pub struct SimCluster {
    pub world: World,
    /// In order: node 1 first.
    pub members: Vec<SimMember>,
    /// The machines of the remote clients, in order.
    pub(crate) remote_clients: Vec<Machine>,
    /// Which data may be corrupted, and which was.
    pub fault_model: FaultModel,
    /// Woken when a member or its disk needs attention.
    pub wake: SimWake,
    /// How the operator reaches the nodes.
    pub(crate) operator_api: OperatorApi,
    /// Started in every new process.
    pub(crate) program: Option<Arc<dyn HostedProgram>>,
    /// Prepares every start, if the cluster starts with existing data.
    launcher: Option<Arc<dyn Launcher>>,
    monitor: RunMonitor,
    factory: MachineFactory,
    /// Whether nodes keep everything in memory.
    memory: bool,
    /// The member removals in progress.
    removals: Vec<MemberRemoval>,
    /// Machines that do not belong to the cluster.
    foreign_machines: Vec<ForeignMachine>,
    /// Whether nodes start with `--force-new-cluster`.
    has_force_flag: bool,
    /// Whether nodes that start later run newer binaries.
    upgrades: bool,
    /// They are at least this many versions ahead of the first.
    upgrades_min: u64,
    /// See [`ObservedMachine::tick_interval`].
    tick_interval: Option<Duration>,
    /// See [`ObservedMachine::work_max`].
    work_max: Option<WorkMax>,
    canary: bool,
    /// Whether this is a maintenance run.
    is_maintenance: bool,
    /// Whether the name of some node also has a dead address.
    has_dead_addresses: bool,
}

impl SimCluster {
    /// Creates the machines, all switched off.
    pub fn new(
        plan: &RunPlan,
        machines: MachineFactory,
        (monitor, fault_model): (RunMonitor, FaultModel),
        trace: Trace,
    ) -> Self {
        let disk = DiskProfile {
            sync_ns_max: plan.setup.sync_us_max * 1_000,
            sync_ns_min: plan.setup.sync_us_max * 200,
            write_ns_per_kib: 60 + plan.setup.us_per_kib * 1_000,
            flush_ns_per_kib: 500 + plan.setup.us_per_kib * 1_000,
            stall_per_mille: plan.setup.sync_stall_per_mille,
            stall_ns_max: 200_000_000,
            short_reads_per_mille: plan.setup.short_reads_per_mille,
            ..DiskProfile::default()
        };
        let link = config::link(plan.setup.latency_us);
        let disk_of = |n: u32| {
            let kib_per_s = plan.setup.disks_kib_per_s.get(n as usize - 1).filter(|rate| **rate > 0);
            let flush_ns_per_kib = disk.flush_ns_per_kib + kib_per_s.map_or(0, |rate| 1_000_000_000 / rate);
            // The disk's speed is scaled down like the state, but a vote has its normal size, and would otherwise make
            // every election take many seconds.
            let cached_bytes = if kib_per_s.is_some() { 16 << 10 } else { 0 };
            DiskProfile { flush_ns_per_kib, cached_bytes, ..disk.clone() }
        };
        let world = World::new(WorldConfig { seed: plan.seed, disk: disk.clone(), link, trace });
        let wake = SimWake::default();
        let members = (1..=plan.machines()).map(|n| {
            let machine = world.machine(&format!("n{n}"));
            machine.drive().set_wake(wake.clone());
            machine.drive().set_profile(disk_of(n));
            if plan.setup.copy_on_write.contains(&n) {
                machine.drive().copy_on_write();
            }
            if plan.setup.reserves_nothing.contains(&n) {
                machine.drive().reserve_nothing();
            }
            let has_dead_address = plan.setup.dead_addresses.contains(&n);
            if has_dead_address {
                world.network().add_dead_address(&format!("n{n}"), dead_address_refuses(n));
            }
            if plan.has_clocks() {
                let clock = plan.setup.clocks.get(n as usize - 1).copied().unwrap_or_default();
                machine.set_clock_drift(clock.drift_ppm);
                machine.step_clock(Duration::from_millis(clock.offset_ms));
            }
            SimMember {
                machine,
                config: config::of_node(plan, n),
                live: Arc::default(),
                boots: 0,
                stopped: Arc::default(),
                version: 0,
                exited: Arc::default(),
                last_exit: None,
                disk: disk_of(n),
                slowdown: 1,
                sync_ms: None,
                capacity_bytes: None,
                was_full: false,
                moves: 0,
                moves_at_start: Vec::new(),
                is_held_back: false,
                has_dead_address,
            }
        });
        let members = members.collect();
        let remote_clients = remote_clients::add_machines(plan, &world);
        for spare in plan.nodes + 1..=plan.machines() {
            fault_model.retire(spare);
        }
        Self {
            world,
            members,
            remote_clients,
            fault_model,
            wake,
            operator_api: Arc::new(|_, _, _| None),
            program: None,
            launcher: None,
            monitor,
            factory: machines,
            memory: plan.setup.memory,
            removals: Vec::new(),
            foreign_machines: Vec::new(),
            has_force_flag: false,
            upgrades: plan.setup.upgrades,
            upgrades_min: 0,
            tick_interval: Some(Duration::from_millis(plan.setup.waits_for_ms))
                .filter(|tick_interval| !tick_interval.is_zero()),
            work_max: None,
            canary: plan.canary,
            is_maintenance: plan.maintenance().is_some(),
            has_dead_addresses: !plan.setup.dead_addresses.is_empty(),
        }
    }

    /// Checks the work of every command in the processes that start from now on.
    pub(crate) fn limit_commands(&mut self, work_max: WorkMax) {
        self.work_max = Some(work_max);
    }

    /// The state machine of the newest binary at this time.
    fn newest_machine(&self) -> Arc<dyn StateMachine> {
        // A new version exists once every member could have been started with the last one.
        let starts: u64 = self.members.iter().map(|member| member.boots).sum();
        let newer = if self.upgrades { starts / self.members.len() as u64 } else { 0 };
        (self.factory)(newer.max(self.upgrades_min) as u32)
    }

    /// All disks, from node 1.
    pub fn drives(&self) -> Vec<Drive> {
        self.members.iter().map(|member| member.machine.drive().clone()).collect()
    }

    /// Makes a disk `times` slower than normal.
    pub fn slow_down(&mut self, index: usize, times: u64) {
        self.members[index].slowdown = times;
        self.set_profile(index);
    }

    /// Makes every sync of a disk take almost this long; `None` is its normal latency.
    pub(crate) fn set_sync_latency(&mut self, index: usize, sync_ms: Option<u64>) {
        self.members[index].sync_ms = sync_ms;
        self.set_profile(index);
    }

    /// Sets a disk's capacity; `None` is unlimited.
    pub fn set_capacity(&mut self, index: usize, capacity_bytes: Option<u64>) {
        let member = &mut self.members[index];
        let limited = std::mem::replace(&mut member.capacity_bytes, capacity_bytes).is_some();
        if limited && member.live().is_some_and(|live| live.node.disk_full()) {
            member.was_full = true;
            self.monitor.reached("temporarily full disks");
            if member.machine.drive().reserves_nothing() {
                self.monitor.reached("full disks without preallocation");
            }
        }
        self.set_profile(index);
    }

    /// Counts the nodes that have recovered from a full disk, once everything has healed.
    pub fn record_recovery(&mut self) {
        for member in &mut self.members {
            if std::mem::take(&mut member.was_full) && member.live().is_some() {
                self.monitor.reached("nodes that recovered from a full disk");
            }
        }
    }

    fn set_profile(&self, index: usize) {
        let member = &self.members[index];
        let usual = &member.disk;
        let profile = DiskProfile {
            op_ns: usual.op_ns * member.slowdown,
            write_ns_per_kib: usual.write_ns_per_kib * member.slowdown,
            sync_ns_min: member.sync_ms.map_or(usual.sync_ns_min * member.slowdown, |ms| ms * 980_000),
            sync_ns_max: member.sync_ms.map_or(usual.sync_ns_max * member.slowdown, |ms| ms * 1_000_000),
            flush_ns_per_kib: usual.flush_ns_per_kib * member.slowdown,
            capacity_bytes: member.capacity_bytes,
            ..usual.clone()
        };
        member.machine.drive().set_profile(profile);
    }

    /// The members to which the liveness checks apply.
    pub fn healthy(&self) -> impl Iterator<Item = &SimMember> {
        self.members.iter().filter(|member| self.fault_model.is_healthy(member.machine.node()))
    }

    /// Cleans up every process that has exited on its own, and restarts it if possible. Returns whether there was one.
    pub fn restart_ended(&mut self) -> bool {
        self.restart_ended_of(|_| true)
    }

    /// Like `restart_ended`, for the members with the wanted indexes.
    pub fn restart_ended_of(&mut self, wanted: impl Fn(usize) -> bool) -> bool {
        let mut any = false;
        for index in (0..self.members.len()).filter(|index| wanted(*index)) {
            if let Some(exit_cause) = self.members[index].take_exit_cause() {
                any = true;
                self.members[index].machine.kill();
                match exit_cause {
                    ExitCause::Cloned => self.reset(index),
                    ExitCause::InitialMemberReset => self.reset_all(index),
                    ExitCause::NoKnownPeers => self.restart_with_peers(index),
                    _ => self.boot(index),
                }
            } else if self.is_outdated(index) {
                self.restart(index);
            }
        }
        any
    }

    /// Whether a node is not admitted because its binary is older than the cluster's version. An operator upgrades it.
    fn is_outdated(&self, index: usize) -> bool {
        let member = &self.members[index];
        member.machine.is_running() && self.machine_version().is_some_and(|version| version > member.version)
    }

    /// Starts every process that is not running.
    pub fn boot_all(&mut self) {
        for index in 0..self.members.len() {
            self.boot(index);
        }
    }

    /// Starts a process, unless one is running or the machine is retired.
    pub fn boot(&mut self, index: usize) {
        let moves = self.members.iter().map(|member| member.moves).collect();
        let machine = self.newest_machine();
        let is_first_launch = self.is_first_launch(self.members[index].machine.node());
        let member = &mut self.members[index];
        let number = member.machine.node();
        if member.machine.is_running() || self.fault_model.is_retired(number) || member.is_held_back {
            return;
        }
        member.moves_at_start = moves;
        let applied = member.slot().take().and_then(|ended| ended.node.store().applied());
        if let Some(applied) = applied.filter(|_| !self.fault_model.is_untrusted(number)) {
            self.monitor.ended_at(number, applied.index);
        }
        if self.memory && member.boots > 0 {
            self.monitor.next_generation(number);
        }
        member.boots += 1;
        member.version = machine.version();
        self.fault_model.record_boot(number);
        member.take_exit_cause();
        let torn = if self.fault_model.has_corrupt_log(number) || self.memory || is_first_launch {
            self.monitor.discard(number);
            false
        } else {
            self.monitor.record_boot(number, member.machine.drive())
        };
        let boot = NodeBoot {
            number,
            incarnation: member.boots,
            torn,
            last_exit: member.last_exit.take(),
            machine: member.machine.clone(),
            live: member.live.clone(),
            exited: member.exited.clone(),
            fault_model: self.fault_model.clone(),
            wake: self.wake.clone(),
            monitor: self.monitor.clone(),
            trace: self.world.trace().clone(),
            program: self.program.clone(),
            has_remote_clients: !self.remote_clients.is_empty(),
            launcher: self.launcher.clone(),
            is_first_launch,
        };
        let machine = machine;
        let applies_twice = self.canary && number == 1;
        let machine = ObservedMachine {
            node: number,
            monitor: self.monitor.clone(),
            machine,
            fault_model: self.fault_model.clone(),
            applies_twice,
            tick_interval: self.tick_interval,
            ticked_ns: AtomicU64::default(),
            work_max: self.work_max.clone(),
        };
        let mut config = member.config.clone();
        if self.upgrades {
            // The oldest binaries lack the later features.
            config.feature_level = member.version.min(FEATURE_LEVEL);
        }
        // A node without a cluster rejects the flag, so an operator starts a wiped machine without it.
        config.force_new_cluster = self.has_force_flag && has_cluster(member.machine.drive());
        if config.force_new_cluster {
            // By default this is also how long a node first searches for a majority.
            config.bootstrap_grace = Duration::from_secs(10);
        }
        drop(member.machine.boot(move |platform| boot.run(platform, config, machine)));
    }

    /// Kills a machine's process or cuts its power, unless the fault model forbids it. Returns whether it is down.
    pub fn crash(&mut self, index: usize, power: bool) -> bool {
        let machine = &self.members[index].machine;
        if machine.is_running() && !self.fault_model.may_kill(&self.drives(), machine.node()) {
            return false;
        }
        if self.leader() == Some(index) {
            let timing = self.members[index].config.timing;
            self.monitor.record_leader_crash(timing.election_timeout_max_ms() * 1_000_000);
        }
        // A paused process must be able to end.
        machine.resume();
        if power {
            machine.power_loss()
        } else {
            machine.kill()
        }
        true
    }

    /// Requests a graceful stop, unless the fault model forbids it. Returns the process's incarnation if it did.
    pub fn request_stop(&mut self, index: usize) -> Option<u64> {
        let member = &self.members[index];
        let live = member.live().filter(|_| self.fault_model.may_kill(&self.drives(), member.machine.node()))?;
        let incarnation = live.incarnation;
        self.fault_model.record_stop_request(member.machine.node(), incarnation);
        let monitor = self.monitor.clone();
        let stopped = Arc::new(AtomicBool::new(false));
        self.members[index].stopped = stopped.clone();
        drop(self.members[index].machine.spawn(async move {
            if live.node.stop().await.is_ok() {
                monitor.reached("graceful shutdowns");
            }
            stopped.store(true, Ordering::Release);
        }));
        Some(incarnation)
    }

    /// Handles the end of a stop's grace period: kills and restarts the process, unless that has happened already.
    pub fn on_stop_timeout(&mut self, index: usize, incarnation: u64) {
        if self.members[index].boots == incarnation {
            if self.is_maintenance && !self.members[index].has_stopped() {
                let text = format!("n{} was asked to stop, and still has not stopped", index + 1);
                self.monitor.report(Violation::new(STOPS_IN_TIME, text, []));
            }
            self.restart(index);
        }
    }

    /// Kills the running process, and starts another. The caller has checked that its data may be lost.
    fn restart(&mut self, index: usize) {
        self.members[index].machine.resume();
        self.members[index].machine.kill();
        self.boot(index);
    }

    /// Wipes a machine's disk, and ends its process.
    pub fn wipe(&mut self, index: usize) {
        let machine = &self.members[index].machine;
        // A paused process must be able to end.
        machine.resume();
        machine.wipe();
        // Faults that were still pending on the old disk must not hit the new one.
        machine.drive().disarm();
        self.fault_model.record_wipe(machine.node());
        self.monitor.next_generation(machine.node());
        let NodeConfig { initial_cluster, join, .. } = &self.members[index].config;
        if initial_cluster.members.is_empty() && join.is_empty() {
            self.monitor.reached("wiped first nodes without an initial cluster list");
        }
    }

    /// Lets a machine with an empty disk replace its lost member, and requires that it does.
    pub(crate) fn let_replace_lost_member(&mut self, index: usize) {
        self.members[index].config.replace_lost_member = true;
        self.fault_model.expect_rejoin(self.members[index].machine.node());
        self.monitor.reached("wiped nodes that had to replace their members");
    }

    /// From now on every node that starts has `--force-new-cluster` set.
    pub fn set_force_flag(&mut self) {
        self.has_force_flag = true;
    }

    /// Whether nodes start with `--force-new-cluster`, and so may leave a majority that stays unreachable.
    pub fn has_force_flag(&self) -> bool {
        self.has_force_flag
    }

    /// Whether all initial members know that there is a cluster.
    pub fn is_bootstrapped(&self) -> bool {
        self.fault_model.is_cluster_bootstrapped(&self.drives())
    }

    /// The index of the node that considers itself leader; if several do, of the one with the highest term.
    pub fn leader(&self) -> Option<usize> {
        let leads = |member: &SimMember| {
            let leadership = member.live()?.node.leadership().current();
            leadership.is_local.then_some(leadership.term)
        };
        let terms = self.members.iter().enumerate().filter_map(|(index, m)| Some((leads(m)?, index)));
        terms.max().map(|(_, index)| index)
    }

    /// Compares the logs and states of the processes that are up.
    pub async fn inspect(&self) {
        for (index, member) in self.members.iter().enumerate() {
            let Some(LiveNode { node, .. }) = member.live() else { continue };
            let number = member.machine.node();
            let monitor = self.monitor.clone();
            if self.fault_model.is_untrusted(number) {
                continue;
            }
            self.check_stores(index).await;
            let is_intact = self.fault_model.has_intact_store(number);
            let inspection = member.machine.spawn(async move {
                if let Some(other) = node.cluster().differ.first() {
                    let what = format!("n{number} reports that the state of {other} differs from its own");
                    monitor.report(Violation::new(REPLICAS_AGREE, what, vec![]));
                }
                let view = node.store().view();
                if let (Some(applied), Ok(hash)) = (view.applied(), view.state_hash()) {
                    monitor.confirmed(number, node.raft().metrics().borrow_watched().current_term, applied.index);
                    monitor.state(number, applied.index, &view, hash);
                    if let (true, Err(error)) = (is_intact, view.verify()) {
                        let what = format!("the store of n{number} has miscounted: {error}");
                        monitor.report(Violation::new(STORE_COUNTS_ITS_ROWS, what, vec![]));
                    }
                }
                let mut reader = node.log().clone().get_log_reader().await;
                if let Ok(entries) = reader.try_get_log_entries(..).await {
                    let entries: Vec<LogEntry> = entries.iter().map(log_entry).collect();
                    monitor.log(number, &entries);
                    monitor.reached("logs compared at the end");
                }
            });
            if let Some(inspection) = inspection {
                // A machine that is paused or killed meanwhile does not respond.
                let _ = SimRuntime::timeout(Duration::from_millis(200), inspection).await;
            }
        }
    }

    /// Checks that a node has deleted its old stores. A deletion has a low priority, and may still be in the disk's
    /// queue. The node gets time for it. A node that is not healthy may stop instead.
    async fn check_stores(&self, index: usize) {
        let member = &self.members[index];
        let number = member.machine.node();
        let is_healthy = self.fault_model.is_healthy(number);
        let due_ns = global_now() + if is_healthy { HEALTHY_DELETES_WITHIN_NS } else { DELETES_WITHIN_NS };
        loop {
            let files = member.machine.drive().files();
            let stores = files.iter().filter(|file| file.extension().is_some_and(|end| end == "db")).count();
            if stores <= STORES_MAX || !(is_healthy || self.is_running(index, member.boots)) {
                return;
            }
            if global_now() >= due_ns {
                let text = format!("n{number} has {stores} store files");
                return self.monitor.report(Violation::new(DELETES_OLD_STORES, text, []));
            }
            SimRuntime::sleep(Duration::from_millis(100)).await;
        }
    }

    pub fn monitor(&self) -> &RunMonitor {
        &self.monitor
    }

    /// Switches everything off, and lets the tasks that waited for it end.
    pub async fn shut_down(&self) {
        for member in &self.members {
            member.machine.kill();
            *member.slot() = None;
        }
        for machine in &self.foreign_machines {
            machine.kill();
        }
        self.kill_remote_clients();
        SimRuntime::sleep(Duration::from_millis(2)).await;
    }

    /// How many boots there were beyond the first of each machine.
    pub fn restarts(&self) -> u64 {
        self.members.iter().map(|member| member.boots.saturating_sub(1)).sum()
    }
}
