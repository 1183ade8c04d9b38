//! The nemesis: injects and ends the faults of a plan.

mod core;
mod disk;
mod mistake;
mod remote_client;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate_check::history::Violation;

use crate::cluster::{DueRejection, NodeSnapshot, SimCluster, config};
use crate::fault_model::ExitCause;
use crate::monitor::RunMonitor;
use crate::plan::{DiskFault, FaultSpec, Maintenance, MemberFault, RunPlan, TimedFault, Victim};
use crate::platform::{LookUps, SimRuntime, StalledConnections, global_now};
use crate::process::ProcessHandle;
use crate::property::STEADY;
use crate::trace::Event;

pub(crate) use disk::fill;

const MS: u64 = 1_000_000;

/// The action that ends a fault.
enum FaultEnd {
    Unblock(Vec<(u32, u32)>),
    Unclog(Vec<(u32, u32)>),
    Latency,
    /// DNS is fast again.
    LookUps,
    /// A node is no longer clogged.
    UnclogNode(u32),
    /// The connections to a node are fast again.
    LinkSpeed(u32),
    /// Connects work again.
    Connect(u32, u32),
    /// The sender learns that its connections are broken; this many milliseconds later the bytes on them arrive.
    Strand(StalledConnections, u64),
    Deliver(StalledConnections),
    /// A clock returns to its initial drift.
    ClockRate(usize),
    Boot(Vec<usize>),
    /// The grace period of a stop is over: the machine's index, and the process's incarnation.
    StopTimeout(usize, u64),
    /// A machine whose member was removed may rejoin.
    Rejoin,
    Resume(usize),
    /// The host process of a stopped node ends, by a power loss if the plan says so.
    Crash {
        index: usize,
        power: bool,
        for_ms: u64,
    },
    /// This machine's disk has reached a crash point.
    CrashPoint(usize),
    DiskSpace(usize),
    DiskSpeed(usize),
    /// A node is restarted from an old snapshot of its disk, after a power loss if `true`, otherwise after a kill.
    Restore(Box<NodeSnapshot>, bool),
    /// The second of these machines starts, as a clone of the first.
    Clone(usize, usize),
    /// The deadline for rejecting a restored disk, or one of two nodes with the same disk.
    CheckRejection(DueRejection),
    /// These foreign machines are switched off.
    SwitchOff(Vec<usize>),
    /// The remote client with this index starts again.
    BootClient(usize),
    ResumeClient(usize),
}

/// Injects the faults of a plan.
pub struct Nemesis<'a> {
    plan: &'a RunPlan,
    /// Keyed by the due time in nanoseconds, and a sequence number that breaks ties.
    schedule: BTreeMap<(u64, u64), FaultEnd>,
    last_number: u64,
    /// The number of injected faults, by class.
    pub counts: BTreeMap<&'static str, u64>,
    /// Faults that wait for a disk operation: I/O errors and crash points.
    armed: Vec<(usize, DiskFault, u64)>,
    /// Nodes with all links clogged.
    clogged: BTreeSet<u32>,
}

impl<'a> Nemesis<'a> {
    /// Prepares the faults that exist before the first process starts.
    pub fn new(plan: &'a RunPlan, cluster: &mut SimCluster) -> Self {
        let mut nemesis = Self {
            plan,
            schedule: BTreeMap::new(),
            last_number: 0,
            counts: BTreeMap::new(),
            armed: Vec::new(),
            clogged: BTreeSet::new(),
        };
        for fault in plan.faults.iter().filter(|fault| fault.at_ms == 0) {
            nemesis.inject(cluster, fault);
        }
        nemesis
    }

    /// Starts the remote clients and all nodes, except those that are down from the start.
    pub fn boot(&self, cluster: &mut SimCluster) {
        let down = self
            .schedule
            .values()
            .filter_map(|ending| if let FaultEnd::Boot(nodes) = ending { Some(nodes) } else { None });
        let down: BTreeSet<usize> = down.flatten().copied().collect();
        for index in (0..cluster.members.len()).filter(|index| !down.contains(index)) {
            cluster.boot(index);
        }
        for index in 0..cluster.remote_clients.len() {
            cluster.boot_remote_client(index);
        }
    }

    /// Injects the faults into the cluster, until the healing time.
    pub async fn inject_faults(&mut self, cluster: &mut SimCluster) {
        let plan = self.plan;
        let mut faults = plan.faults.iter().filter(|fault| fault.at_ms > 0).peekable();
        let heal = plan.heal_ms * MS;
        loop {
            let next_fault = faults.peek().map_or(heal, |fault| fault.at_ms * MS);
            let next_ending = self.schedule.first_key_value().map_or(heal, |((at, _), _)| *at);
            let next = next_fault.min(next_ending).min(heal);
            let wake = cluster.wake.clone();
            // A wake-up ends this sleep early.
            let rest = Duration::from_nanos(next.saturating_sub(global_now()));
            let _ = SimRuntime::timeout(rest, wake.wait()).await;
            self.poll(cluster);
            let now = global_now();
            while let Some(entry) = self.schedule.first_entry().filter(|entry| entry.key().0 <= now) {
                let ending = entry.remove();
                self.end(cluster, ending);
            }
            if now >= heal {
                return;
            }
            while let Some(fault) = faults.next_if(|fault| fault.at_ms * MS <= now) {
                self.inject(cluster, fault);
            }
        }
    }

    /// Ends all faults: links open, disks work, machines run.
    pub fn heal(&mut self, cluster: &mut SimCluster) {
        let at = global_now();
        cluster.world.trace().event(Event {
            at,
            node: 0,
            kind: "fault heal",
            subject: "",
            numbers: [0, 0],
            payload: &[],
        });
        cluster.world.network().heal_all();
        self.end(cluster, FaultEnd::Latency);
        self.end(cluster, FaultEnd::LookUps);
        for index in 0..cluster.members.len() {
            self.repair(cluster, index);
        }
        // Nothing is awaited: lingering host processes end now, and follow-up actions run at once.
        while !self.schedule.is_empty() {
            for ending in std::mem::take(&mut self.schedule).into_values() {
                self.end(cluster, ending);
            }
        }
        cluster.restart_ended();
        cluster.boot_all();
    }

    /// Ends all faults of a machine and its process.
    fn repair(&mut self, cluster: &mut SimCluster, index: usize) {
        self.end(cluster, FaultEnd::Resume(index));
        self.end(cluster, FaultEnd::DiskSpace(index));
        self.end(cluster, FaultEnd::DiskSpeed(index));
        self.end(cluster, FaultEnd::ClockRate(index));
        cluster.members[index].machine.drive().disarm();
        self.end(cluster, FaultEnd::CrashPoint(index));
    }

    fn schedule_at(&mut self, at: u64, ending: FaultEnd) {
        self.last_number += 1;
        self.schedule.insert((at, self.last_number), ending);
    }

    fn schedule_in(&mut self, for_ms: u64, ending: FaultEnd) {
        self.schedule_at(global_now() + for_ms * MS, ending);
    }

    /// Handles processes that have exited on their own, and disks that have reached a crash point.
    fn poll(&mut self, cluster: &mut SimCluster) {
        for index in 0..cluster.members.len() {
            let member = &mut cluster.members[index];
            let running = member.machine.is_running();
            match member.take_exit_cause().filter(|_| running) {
                Some(ExitCause::DiskFailed) => self.disk_failed(index),
                Some(ExitCause::StoreCorrupt) => {
                    self.schedule_in(0, FaultEnd::Crash { index, power: false, for_ms: 50 })
                }
                Some(ExitCause::Retired | ExitCause::Removed) => member.machine.kill(),
                Some(ExitCause::Cloned) => cluster.reset(index),
                Some(ExitCause::InitialMemberReset) => cluster.reset_all(index),
                Some(ExitCause::NoKnownPeers) => cluster.restart_with_peers(index),
                None => {}
            }
            self.poll_crash_point(cluster, index);
        }
        cluster.poll_removals(global_now());
    }

    /// Schedules the crash of a disk that has reached a crash point, or is about to.
    fn poll_crash_point(&mut self, cluster: &SimCluster, index: usize) {
        let cut = cluster.members[index].machine.drive().cut().map(|(at, _)| at);
        let known =
            self.schedule.values().any(|ending| matches!(ending, FaultEnd::CrashPoint(known) if *known == index));
        if let Some(at) = cut.filter(|_| !known) {
            self.schedule_at(at, FaultEnd::CrashPoint(index));
        }
    }

    fn inject(&mut self, cluster: &mut SimCluster, fault: &TimedFault) {
        *self.counts.entry(fault.kind.class()).or_default() += 1;
        let text = fault.kind.to_string();
        let affected: Vec<String> = affected(cluster, &fault.kind).into_iter().map(|node| format!("n{node}")).collect();
        let at = global_now();
        let numbers = [fault.for_ms, 0];
        let payload = affected.join(" ");
        let payload = payload.as_bytes();
        cluster.world.trace().event(Event { at, node: 0, kind: "fault", subject: &text, numbers, payload });
        record_delay(cluster, fault);
        let ending = match &fault.kind {
            FaultSpec::Disk(kind) => self.inject_disk(cluster, kind, fault.for_ms),
            FaultSpec::LoseLogTail { victim, loss, pick, power } => {
                disk::lose_log_tail(cluster, *victim, *loss, *pick, *power)
            }
            FaultSpec::Member(kind) => inject_member(cluster, *kind, fault.for_ms),
            FaultSpec::Mistake(mistake) => self.inject_mistake(cluster, *mistake),
            FaultSpec::RemoteClient(client, kind) => remote_client::inject(cluster, *client, *kind),
            FaultSpec::Clog(node) => Some(self.clog(cluster, *node)),
            FaultSpec::SlowCommand => {
                self.delay_apply(cluster, fault.for_ms);
                None
            }
            FaultSpec::LateBytes(from, to) => {
                let detained = cluster.world.network().detain(*from, *to);
                self.schedule_in(fault.for_ms / 2, FaultEnd::Strand(detained, fault.for_ms.div_ceil(2)));
                None
            }
            FaultSpec::DelayedResponses(target) => {
                let node = victim(cluster, *target) as u32 + 1;
                Some(FaultEnd::Deliver(cluster.world.network().detain_responses(node)))
            }
            _ => inject(cluster, fault),
        };
        if let Some(ending) = ending {
            self.schedule_in(fault.for_ms, ending);
        }
    }

    fn end(&mut self, cluster: &mut SimCluster, ending: FaultEnd) {
        let network = cluster.world.network();
        match ending {
            FaultEnd::Unblock(links) => {
                for (from, to) in &links {
                    network.unblock(*from, *to);
                }
            }
            FaultEnd::Unclog(links) => {
                for (from, to) in &links {
                    network.unclog(*from, *to);
                }
            }
            FaultEnd::Latency => {
                let usual = config::link(self.plan.setup.latency_us);
                network.set_profile(&usual);
            }
            FaultEnd::LookUps => network.set_look_ups(LookUps::Quick),
            FaultEnd::UnclogNode(node) => {
                self.clogged.remove(&node);
                for other in (1..=self.plan.machines()).filter(|other| !self.clogged.contains(other)) {
                    for (from, to) in both((node, other)) {
                        network.unclog(from, to);
                    }
                }
            }
            FaultEnd::LinkSpeed(node) => limit_speed(cluster, node, None),
            FaultEnd::Connect(a, b) => {
                for (from, to) in both((a, b)) {
                    network.connect_again(from, to);
                }
            }
            FaultEnd::Strand(detained, for_ms) => {
                network.strand(&detained);
                self.schedule_in(for_ms, FaultEnd::Deliver(detained));
            }
            FaultEnd::Deliver(detained) => network.release(&detained),
            FaultEnd::ClockRate(index) => {
                if self.plan.has_clocks() {
                    let usual = self.plan.setup.clocks.get(index).map_or(0, |clock| clock.drift_ppm);
                    cluster.members[index].machine.set_clock_drift(usual);
                }
            }
            FaultEnd::Boot(indexes) => {
                for index in indexes {
                    cluster.boot(index);
                }
            }
            FaultEnd::StopTimeout(index, incarnation) => cluster.on_stop_timeout(index, incarnation),
            FaultEnd::Rejoin => cluster.poll_removals(global_now()),
            FaultEnd::Resume(index) => cluster.members[index].machine.resume(),
            FaultEnd::BootClient(index) => cluster.boot_remote_client(index),
            FaultEnd::ResumeClient(index) => cluster.remote_clients[index].resume(),
            FaultEnd::Crash { index, power, for_ms } => {
                let ending = crash(cluster, vec![index], power);
                self.schedule_in(for_ms, ending);
            }
            FaultEnd::CrashPoint(index) => self.crash_at_point(cluster, index),
            FaultEnd::DiskSpace(index) => cluster.set_capacity(index, None),
            FaultEnd::DiskSpeed(index) => cluster.slow_down(index, 1),
            FaultEnd::Restore(..) | FaultEnd::Clone(..) | FaultEnd::CheckRejection(_) | FaultEnd::SwitchOff(_) => {
                self.end_mistake(cluster, ending);
            }
        }
    }
}

impl Nemesis<'_> {
    fn clog(&mut self, cluster: &SimCluster, node: u32) -> FaultEnd {
        self.clogged.insert(node);
        for other in (1..=self.plan.machines()).filter(|other| *other != node) {
            for (from, to) in both((node, other)) {
                cluster.world.network().clog(from, to);
            }
        }
        FaultEnd::UnclogNode(node)
    }

    /// Makes the next apply on every node take `for_ms`.
    fn delay_apply(&self, cluster: &SimCluster, for_ms: u64) {
        for drive in &cluster.drives() {
            drive.hold_up("apply", Duration::from_millis(for_ms));
        }
        if self.plan.maintenance() == Some(Maintenance::SlowCommand) {
            cluster.monitor().reached("slow commands among many writers");
            cluster.monitor().require_stable_leader();
            for member in &cluster.members {
                let check = check_consensus_responds(member.process(), for_ms, cluster.monitor().clone());
                drop(SimRuntime::spawn(check));
            }
        }
    }
}

/// Checks that consensus still runs near the end of a slow command. A stable leader does not prove that: if consensus
/// waits on every node, no node starts an election.
async fn check_consensus_responds((machine, live): ProcessHandle, command_ms: u64, monitor: RunMonitor) {
    const TIMEOUT_MS: u64 = 500;
    SimRuntime::sleep(Duration::from_millis(command_ms.saturating_sub(2 * TIMEOUT_MS))).await;
    let Some(live) = live() else { return };
    let response = live.node.raft().with_raft_state(|_| ());
    if SimRuntime::timeout(Duration::from_millis(TIMEOUT_MS), response).await.is_err() {
        let why = format!("consensus on n{} is blocked while a slow command is applied", machine.node());
        monitor.report(Violation::new(STEADY, why, []));
    }
}

fn victim(cluster: &SimCluster, victim: Victim) -> usize {
    match victim {
        Victim::Node(node) => node as usize - 1,
        Victim::Leader => cluster.leader().unwrap_or(0),
    }
}

/// Tells the fault model about a fault that can delay a graceful stop.
fn record_delay(cluster: &SimCluster, fault: &TimedFault) {
    let for_ms = match fault.kind {
        FaultSpec::Pause(_) | FaultSpec::DiskStall(_) | FaultSpec::Disk(DiskFault::Slow { .. }) => fault.for_ms,
        // The last slow sync outlasts the fault.
        FaultSpec::Disk(DiskFault::SlowSyncs { ms, .. }) => fault.for_ms + ms,
        _ => return,
    };
    for node in affected(cluster, &fault.kind) {
        cluster.fault_model.record_delay(node, for_ms);
    }
}

/// The nodes that a fault affects at this moment.
fn affected(cluster: &SimCluster, kind: &FaultSpec) -> Vec<u32> {
    match kind {
        FaultSpec::Latency(_)
        | FaultSpec::SlowLookUps(_)
        | FaultSpec::FailingLookUps
        | FaultSpec::PowerLossAll
        | FaultSpec::KillAll
        | FaultSpec::SlowCommand
        | FaultSpec::Member(MemberFault::MoveAll) => (1..=cluster.members.len() as u32).collect(),
        kind => kind.victims().into_iter().map(|target| victim(cluster, target) as u32 + 1).collect(),
    }
}

fn inject(cluster: &mut SimCluster, fault: &TimedFault) -> Option<FaultEnd> {
    let nodes = cluster.members.len() as u32;
    let index = |target: &Victim| victim(cluster, *target);
    let leader = index(&Victim::Leader) as u32 + 1;
    let others = (1..=nodes).filter(|n| *n != leader);
    match &fault.kind {
        FaultSpec::Partition(side) => {
            let across = (1..=nodes).filter(|n| !side.contains(n)).flat_map(|b| side.iter().map(move |a| (*a, b)));
            Some(block(cluster, across.flat_map(both).collect()))
        }
        FaultSpec::IsolateLeader => Some(block(cluster, others.map(|n| (leader, n)).flat_map(both).collect())),
        FaultSpec::OneWay(from, to) => Some(block(cluster, vec![(*from, *to)])),
        FaultSpec::LeaderHalfDeaf(mute) => {
            Some(block(cluster, others.map(|n| if *mute { (leader, n) } else { (n, leader) }).collect()))
        }
        FaultSpec::Link(a, b) => Some(block(cluster, both((*a, *b)).collect())),
        FaultSpec::Stall(a, b) => {
            let links: Vec<_> = both((*a, *b)).collect();
            for (from, to) in &links {
                cluster.world.network().clog(*from, *to);
            }
            Some(FaultEnd::Unclog(links))
        }
        FaultSpec::SlowLink(node, kib_per_s) => {
            limit_speed(cluster, *node, Some(kib_per_s << 10));
            Some(FaultEnd::LinkSpeed(*node))
        }
        FaultSpec::Latency(ms) => {
            let slow = config::link(ms * 1_000);
            cluster.world.network().set_profile(&slow);
            Some(FaultEnd::Latency)
        }
        FaultSpec::SlowLookUps(ms) => {
            cluster.world.network().set_look_ups(LookUps::Slow(ms * MS));
            Some(FaultEnd::LookUps)
        }
        FaultSpec::FailingLookUps => {
            cluster.world.network().set_look_ups(LookUps::Failing);
            Some(FaultEnd::LookUps)
        }
        FaultSpec::Reset(a, b) => {
            cluster.world.network().reset(*a, *b);
            None
        }
        FaultSpec::HalfOpen(a, b) => {
            cluster.world.network().forget_connections(*a, *b);
            None
        }
        FaultSpec::ConnectHang(a, b) => {
            for (from, to) in both((*a, *b)) {
                cluster.world.network().refuse(from, to);
            }
            Some(FaultEnd::Connect(*a, *b))
        }
        FaultSpec::ClockStep(victim, ms) => {
            let machine = &cluster.members[index(victim)].machine;
            cluster.fault_model.record_clock_step(machine.node(), *ms);
            machine.step_clock(Duration::from_millis(*ms));
            None
        }
        FaultSpec::ClockDrift(victim, ppm) => {
            cluster.members[index(victim)].machine.set_clock_drift(*ppm);
            Some(FaultEnd::ClockRate(index(victim)))
        }
        FaultSpec::Kill(victim) => Some(crash(cluster, vec![index(victim)], false)),
        FaultSpec::PowerLoss(victim) => Some(crash(cluster, vec![index(victim)], true)),
        FaultSpec::PowerLossMajority(nodes) => {
            Some(crash(cluster, nodes.iter().map(|node| *node as usize - 1).collect(), true))
        }
        FaultSpec::PowerLossAll => Some(crash(cluster, (0..nodes as usize).collect(), true)),
        FaultSpec::KillAll => Some(crash(cluster, (0..nodes as usize).collect(), false)),
        FaultSpec::Pause(victim) => {
            cluster.members[index(victim)].machine.pause();
            Some(FaultEnd::Resume(index(victim)))
        }
        FaultSpec::DiskStall(victim) => {
            cluster.members[index(victim)].machine.drive().stall(Duration::from_millis(fault.for_ms));
            None
        }
        FaultSpec::OtherFuture(number) => {
            cluster.world.fork_random(cluster.members.iter().map(|member| &member.machine), *number);
            None
        }
        // These are handled elsewhere.
        FaultSpec::Disk(_) | FaultSpec::Clog(_) | FaultSpec::LateBytes(..) | FaultSpec::SlowCommand => None,
        FaultSpec::Member(_) | FaultSpec::Mistake(_) | FaultSpec::DelayedResponses(_) => None,
        FaultSpec::RemoteClient(..) | FaultSpec::LoseLogTail { .. } => None,
    }
}

fn both((a, b): (u32, u32)) -> impl Iterator<Item = (u32, u32)> {
    [(a, b), (b, a)].into_iter()
}

fn limit_speed(cluster: &SimCluster, node: u32, bytes_per_sec_max: Option<u64>) {
    for other in (1..=cluster.members.len() as u32).filter(|other| *other != node) {
        cluster.world.network().limit_speed(other, node, bytes_per_sec_max);
    }
}

fn block(cluster: &SimCluster, links: Vec<(u32, u32)>) -> FaultEnd {
    for (from, to) in &links {
        cluster.world.network().block(*from, *to);
    }
    FaultEnd::Unblock(links)
}

fn crash(cluster: &mut SimCluster, mut indexes: Vec<usize>, power: bool) -> FaultEnd {
    indexes.retain(|index| cluster.crash(*index, power));
    FaultEnd::Boot(indexes)
}

fn inject_member(cluster: &mut SimCluster, fault: MemberFault, for_ms: u64) -> Option<FaultEnd> {
    match fault {
        MemberFault::Restart(target) => {
            let index = victim(cluster, target);
            cluster.request_stop(index).map(|incarnation| FaultEnd::StopTimeout(index, incarnation))
        }
        MemberFault::Remove(target) => {
            let index = victim(cluster, target);
            let rejoin_ns = global_now() + for_ms * MS;
            cluster.request_removal(index, rejoin_ns).then_some(FaultEnd::Rejoin)
        }
        MemberFault::Replace(node) => {
            cluster.request_replacement(node as usize - 1);
            Some(FaultEnd::Rejoin)
        }
        MemberFault::Transfer(node) => {
            cluster.request_transfer(node);
            None
        }
        MemberFault::Move(target) => {
            let index = victim(cluster, target);
            Some(change_addresses(cluster, vec![index]))
        }
        MemberFault::MoveAll => Some(change_addresses(cluster, (0..cluster.members.len()).collect())),
    }
}

fn change_addresses(cluster: &mut SimCluster, mut indexes: Vec<usize>) -> FaultEnd {
    // All nodes must have the same initial cluster list, so none moves before the bootstrap.
    indexes.retain(|index| cluster.is_bootstrapped() && cluster.crash(*index, false));
    cluster.change_addresses(&indexes);
    FaultEnd::Boot(indexes)
}
