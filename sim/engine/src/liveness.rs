//! Liveness checks once the faults are over: first of the core alone, then of all nodes.
//!
//! # The core
//!
//! TigerBeetle's VOPR heals a random quorum and makes the faults of the others permanent; so does a plan's [`Core`].
//! Each member must serve writes and linearizable reads, and all must apply the same log, in bounded time, and again
//! after two election timeouts: an outsider that can send but not receive must not keep disrupting the core.
//!
//! A core consists of healthy nodes. A drawn member that is retired or has a corrupt log or store is replaced by an
//! intact outsider, because a member that rebuilds its store may need an outsider's state if the other members lag.
//! There is no core if too few nodes are left, if a member never learned that the cluster was bootstrapped, or if the
//! members are not a quorum of the current configuration. The cluster may stall then; this is counted.
//!
//! The bound, where E is the longest election timeout (ten heartbeats):
//!
//! ```text
//!   start and replay   40 syncs, 4 of which stall (200 ms), and the log through the disk once
//!   election           10 E: split votes, the quiet period after a start, a leader that learns that it was deposed
//!   backoff            a half-open connection found dead (1.5 s), connect (1 s), handshake (2 s), backoff (0.5 s),
//!                      openraft's own (0.5 s)
//!   snapshot           a chunk stream that waits for a peer that is gone (2 s), and the state through two disks
//!   polling            until a disk is seen to have space again (1 s), and a peer to have the state (1 s)
//!   requests           for each member one request that was sent too early and reaches its deadline (3 s)
//! ```
//!
//! The bound is a quarter longer where clocks drift. It also includes the time that the slowest disk needs for all
//! writes, and the time that the slowest link needs for the bytes in flight when it heals.

use std::time::Duration;

use futures_channel::oneshot;
use openraft::async_runtime::watch::WatchReceiver;
use openraft_rt::AsyncRuntime;
use quorate::Health;
use quorate_check::history::Violation;
use quorate_core::FEATURE_LEVEL;

use crate::client::SimClient;
use crate::cluster::{SimCluster, SimMember};
use crate::fault_model::has_cluster;
use crate::monitor::RunMonitor;
use crate::nemesis::Nemesis;
use crate::plan::{Core, PermanentFault, RunPlan};
use crate::platform::{SimRuntime, global_now};
use crate::process::ProcessHandle;
use crate::property::{ALIVE, CORE_LIVENESS, DEADLINES_COME, LIVENESS, READINESS, STEADY, STOPS_WHEN_DISK_FAILS};
use crate::subject::{OpStatus, Subject};
use crate::text::{list, node_names, or_none};

/// How many election timeouts a node may stay ready after its last contact with a leader; two allow for clock skew.
const READY_FOR: u64 = 4 + 2;

/// The cluster must serve through every node this soon after everything has healed, if no disk needs longer.
const LIVENESS_WITHIN: Duration = Duration::from_secs(20);
/// How long the last probe may take to replicate. Probes write, and over slow links they may use up the time.
const PROBE_REPLICATION_TIME: Duration = Duration::from_secs(1);
/// A leader counts as stable after this many maximum election timeouts without a fault.
const STEADY_FOR: u64 = 4;
/// How long an orchestrator waits for the response to a probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A leader may propose a tick at every heartbeat. Polls at that same interval could each find one in flight.
const FINE_POLL_INTERVAL: Duration = Duration::from_millis(7);

/// The plan's core with the members that can serve, or why there is no core.
fn viable_core(cluster: &SimCluster, plan: &RunPlan) -> Result<Core, &'static str> {
    let fault_model = &cluster.fault_model;
    if cluster.has_removals() {
        return Err("healthy quorums skipped during a membership change");
    }
    if cluster.has_force_flag() {
        return Err("healthy quorums skipped for a force flag");
    }
    let has_cluster = |node: u32| has_cluster(cluster.members[node as usize - 1].machine.drive());
    let is_member = |node: u32| fault_model.identities().is_voter(node) || !fault_model.is_wiped(node);
    let is_intact = |node: u32| fault_model.is_healthy(node) && is_member(node) && fault_model.has_intact_store(node);
    let mut core = plan.core.clone();
    for member in &mut core.members {
        if is_intact(*member) {
            continue;
        }
        let substitute = core.outsiders.iter_mut().find(|(node, _)| is_intact(*node));
        let (node, _) = substitute.ok_or("healthy quorums skipped for a corrupt member")?;
        std::mem::swap(node, member);
    }
    let is_bootstrapped = if plan.setup.memory {
        fault_model.identities().initial_members().is_some()
    } else {
        core.members.iter().all(|node| has_cluster(*node))
    };
    if !is_bootstrapped || cluster.awaits_existing_data() {
        return Err("healthy quorums skipped before bootstrap");
    }
    // A plan whose core is a minority must fail.
    let is_majority = core.members.len() as u32 > plan.nodes / 2;
    if is_majority && !fault_model.identities().are_a_quorum(&core.members) {
        return Err("healthy quorums skipped for too few voters");
    }
    if plan.setup.memory
        && core.outsiders.iter().any(|(_, fault)| matches!(fault, PermanentFault::Dead | PermanentFault::Off))
    {
        Err("healthy quorums skipped for in-memory peers")
    } else {
        Ok(core)
    }
}

/// The time within which a core must serve; the module's documentation derives it.
fn bound(plan: &RunPlan, members: usize) -> Duration {
    let setup = &plan.setup;
    let value_kib = plan.workload.padding_bytes as u64 / 1024 + 1;
    let log_kib = value_kib * plan.workload.operations();
    let state_kib = value_kib * u64::from(plan.workload.keys + 1);
    let stalls_ms = if setup.sync_stall_per_mille > 0 { 4 * 200 } else { 0 };
    let replay_ms = 40 * setup.sync_us_max / 1_000 + stalls_ms + log_kib * setup.us_per_kib / 1_000;
    let election_ms = 10 * 10 * setup.heartbeat_ms;
    let backoff_ms = 1_500 + 1_000 + 2_000 + 500 + 500;
    let snapshot_ms = 2_000 + 2 * state_kib * setup.us_per_kib / 1_000;
    let polls_ms = 2 * 1_000;
    let requests_ms = 3_000 * members as u64;
    let slowest_ms = plan.slowest_disk_ms() + plan.slowest_link_ms();
    let all_ms = replay_ms + election_ms + backoff_ms + snapshot_ms + polls_ms + requests_ms + slowest_ms;
    // Clocks are wrong by at most a tenth.
    Duration::from_millis(if plan.has_clocks() { all_ms * 5 / 4 } else { all_ms })
}

/// Checks that the plan's core, if it has one, serves while all other nodes are faulty.
///
/// # Errors
/// What the core fails to do.
pub async fn check_core<S: Subject>(
    nemesis: &mut Nemesis<'_>,
    cluster: &mut SimCluster,
    client: &mut SimClient<S>,
    plan: &RunPlan,
    monitor: &RunMonitor,
) -> Result<(), Violation> {
    if plan.core.is_empty() {
        return Ok(());
    }
    nemesis.finish_stops(cluster);
    let core = match viable_core(cluster, plan) {
        Ok(core) => core,
        Err(why) => {
            monitor.reached(why);
            return Ok(());
        }
    };
    nemesis.heal_core(cluster, &core);
    let within = bound(plan, core.members.len());
    for _ in 0..2 {
        let check = LivenessCheck::new(CORE_LIVENESS, &core.members, within);
        if let Err(Violation { property, explanation, .. }) = check.await_service(cluster, client).await {
            let quorum = node_names(&core.members);
            let others = list(core.outsiders.iter().map(|(node, fault)| format!("n{node} ({fault})")));
            let why = format!("{explanation}; the healthy quorum is {quorum}, and the others are {others}");
            return Err(Violation::new(property, why, []));
        }
        SimRuntime::sleep(Duration::from_millis(2 * 10 * plan.setup.heartbeat_ms)).await;
    }
    let is_out_of_reach =
        |it: &PermanentFault| matches!(it, PermanentFault::CutOff | PermanentFault::Deaf | PermanentFault::Walled);
    let out_of_reach: Vec<_> = core.outsiders.iter().filter(|(_, it)| is_out_of_reach(it)).collect();
    if !out_of_reach.is_empty() {
        SimRuntime::sleep(Duration::from_millis(READY_FOR * 10 * plan.setup.heartbeat_ms)).await;
    }
    for (node, _) in out_of_reach {
        let member = &cluster.members[*node as usize - 1];
        let reports_ready = || {
            let quorum = node_names(&core.members);
            let why = format!("n{node} reports ready, although no leader reaches it; the healthy quorum is {quorum}");
            Violation::new(READINESS, why, [])
        };
        // The server's probe also makes a read, whose failure would hide a wrong result of the library.
        if node_health(member).await.is_some_and(|health| health.ready.is_ok()) {
            return Err(reports_ready());
        }
        let Some(health) = client.probe(&member.process(), POLL_INTERVAL).await else { continue };
        // Corruption is a reason only once the store has run into it.
        let has_found_corruption = !cluster.fault_model.has_intact_store(*node)
            && member.live().is_none_or(|live| live.node.store().fault().is_some());
        if let Err(why) = health.live
            && cluster.fault_model.is_healthy(*node)
            && !has_found_corruption
            && !member.must_stop()
        {
            let why = format!("n{node} fails its liveness probe while no leader reaches it: {why}");
            return Err(Violation::new(ALIVE, why, []));
        }
        if health.ready.is_ok() {
            return Err(reports_ready());
        }
        monitor.reached("leaderless nodes that reported not ready");
    }
    monitor.reached("healthy quorums that served alone");
    for (_, fault) in &core.outsiders {
        monitor.reached(fault.class());
    }
    Ok(())
}

/// What `Node::health` returns in the node's process, whose clock it reads. `None` if that is down or paused.
async fn node_health(member: &SimMember) -> Option<Health> {
    let node = member.live()?.node;
    let (sender, receiver) = oneshot::channel();
    member.machine.spawn(async move { _ = sender.send(node.health()) })?;
    SimRuntime::timeout(POLL_INTERVAL, receiver).await.ok()?.ok()
}

/// Checks that a write and a read through every node succeed, and that all nodes then have the same state and
/// fault-free disks, and have synced the clients' writes. Nothing is required of a node with a corrupt log.
///
/// # Errors
/// What does not happen in time.
pub async fn check_all<S: Subject>(
    cluster: &mut SimCluster,
    client: &mut SimClient<S>,
    plan: &RunPlan,
) -> Result<(), Violation> {
    let within = recovery_time(plan);
    await_removals(cluster, within).await?;
    for index in (0..plan.nodes as usize).filter(|_| plan.setup.repairs) {
        if cluster.request_replacement(index) {
            await_removals(cluster, within).await?;
        }
    }
    let healthy: Vec<u32> = cluster.healthy().map(|member| member.machine.node()).collect();
    let check = LivenessCheck::new(LIVENESS, &healthy, within);
    let written = cluster.monitor().furthest_applied();
    check.await_service(cluster, client).await?;
    // A node applies what a quorum has synced, so it can serve while its own disk is far behind. It has not recovered
    // yet: it may still hand leadership over, and cannot follow the next leader until it has synced its vote.
    if check.unsynced_node(cluster, written).is_some() {
        cluster.monitor().reached("nodes that served before their logs were synced");
        check.await_sync(cluster, written).await?;
        check.await_service(cluster, client).await?;
    }
    loop {
        let processes = check.processes(cluster);
        check.await_convergence(cluster, &processes).await?;
        let failed = cluster.members.iter().find(|member| member.must_stop());
        let full = processes.iter().find_map(|process| reported_full_disk(process, &processes));
        if failed.is_none() && full.is_none() {
            cluster.record_recovery();
            check_deadlines(cluster, plan, &healthy).await?;
            return if plan.setup.loses_leader {
                check_failover(cluster, client, plan, &healthy).await
            } else {
                check_stable_leader(cluster, plan, &healthy).await
            };
        }
        if check.is_expired() {
            return Err(match (failed, full) {
                (Some(member), _) => {
                    let node = member.machine.node();
                    let failures = member.machine.drive().failures();
                    let files = list(failures.iter().map(|failure| format!("{:?} of {:?}", failure.act, failure.path)));
                    Violation::new(
                        STOPS_WHEN_DISK_FAILS,
                        format!("n{node} still runs after its disk failed: {files}"),
                        [],
                    )
                }
                (None, full) => check.timed_out(&or_none(full)),
            });
        }
        SimRuntime::sleep(POLL_INTERVAL).await;
    }
}

/// Upgrades the nodes that no restart has upgraded yet, and checks that the cluster then uses the new version.
///
/// # Errors
/// What does not happen in time.
pub async fn complete_upgrade<S: Subject>(
    cluster: &mut SimCluster,
    client: &mut SimClient<S>,
    plan: &RunPlan,
    version: u32,
) -> Result<(), Violation> {
    if cluster.machine_version() >= Some(version) {
        cluster.monitor().reached("upgrades from a release that ended during the faults");
        return Ok(());
    }
    let mut healthy: Vec<u32> = cluster.healthy().map(|member| member.machine.node()).collect();
    // A leader that was killed at the end starts first.
    healthy.sort_by_key(|node| cluster.members[*node as usize - 1].machine.is_running());
    let check = || LivenessCheck::new(LIVENESS, &healthy, recovery_time(plan));
    for node in &healthy {
        // A node without a disk must get the state back before the next one loses it.
        if cluster.upgrade(*node as usize - 1, version) && plan.setup.memory {
            check().await_service(cluster, client).await?;
        }
    }
    let check = check();
    check.await_service(cluster, client).await?;
    while cluster.machine_version() < Some(version) {
        if !cluster.all_support(version) {
            cluster.monitor().reached("upgrades from a release that a member prevented");
            return Ok(());
        }
        if check.is_expired() {
            return Err(check.timed_out(&format!("all members support version {version}, and none uses it")));
        }
        SimRuntime::sleep(POLL_INTERVAL).await;
    }
    cluster.monitor().reached("upgrades from a release that ended after the faults");
    check.await_service(cluster, client).await
}

fn recovery_time(plan: &RunPlan) -> Duration {
    LIVENESS_WITHIN + Duration::from_millis(plan.slowest_disk_ms() + plan.slowest_link_ms())
}

/// Waits until all running nodes have applied the same log. Ticks may follow, so this holds only for a moment.
///
/// # Errors
/// The nodes do not converge in time.
pub async fn await_quiescence(cluster: &mut SimCluster, plan: &RunPlan) -> Result<(), Violation> {
    // A leader that was killed at the end stays down.
    let live: Vec<u32> = cluster.healthy().filter(|it| it.live().is_some()).map(|it| it.machine.node()).collect();
    let check = LivenessCheck::new(CORE_LIVENESS, &live, bound(plan, live.len()));
    let processes = check.processes(cluster);
    loop {
        check.await_convergence(cluster, &processes).await?;
        // A node may have applied an entry that its readers do not see yet. An oracle reports it if the others never
        // get the entry.
        let applied = processes.iter().filter_map(|(_, live)| live()?.node.store().applied());
        if applied.map(|last| last.index).min() >= cluster.monitor().furthest_applied() || check.is_expired() {
            return Ok(());
        }
        SimRuntime::sleep(POLL_INTERVAL).await;
    }
}

/// Checks that the state machine's deadline fires without any client request.
async fn check_deadlines(cluster: &mut SimCluster, plan: &RunPlan, nodes: &[u32]) -> Result<(), Violation> {
    let tick_interval = Duration::from_millis(plan.setup.waits_for_ms);
    let check = LivenessCheck::new(DEADLINES_COME, nodes, 2 * tick_interval + bound(plan, nodes.len()));
    let know_time = |(_, live): &ProcessHandle| {
        live().is_some_and(|live| live.node.store().view().membership().membership.feature_level() >= FEATURE_LEVEL)
    };
    if tick_interval.is_zero() || !check.processes(cluster).iter().all(know_time) {
        return Ok(());
    }
    let before = cluster.monitor().last_tick();
    while cluster.monitor().last_tick() == before {
        check.restart_ended(cluster);
        if check.is_expired() {
            let last = or_none(before);
            let what = format!("the machine waits for {tick_interval:?}, and the index of its last tick is {last}");
            return Err(check.timed_out(&what));
        }
        SimRuntime::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Checks that an idle, fault-free cluster keeps its leader.
async fn check_stable_leader(cluster: &mut SimCluster, plan: &RunPlan, nodes: &[u32]) -> Result<(), Violation> {
    let check = LivenessCheck::new(STEADY, nodes, LIVENESS_WITHIN);
    loop {
        let before = check.terms(cluster);
        SimRuntime::sleep(Duration::from_millis(STEADY_FOR * 10 * plan.setup.heartbeat_ms)).await;
        let terms = check.terms(cluster);
        if terms == before {
            return Ok(());
        }
        if check.is_expired() {
            let [before, terms] = [before, terms].map(|terms| list(terms.into_iter().map(or_none)));
            return Err(check.timed_out(&format!("leadership is unstable: the terms were {before}, and are {terms}")));
        }
    }
}

/// Kills the leader after the recovery, and checks that the others serve. This finds nodes that look recovered but can
/// no longer campaign, vote or be reached.
async fn check_failover<S: Subject>(
    cluster: &mut SimCluster,
    client: &mut SimClient<S>,
    plan: &RunPlan,
    healthy: &[u32],
) -> Result<(), Violation> {
    let Some(leader) = cluster.leader() else { return Ok(()) };
    let others: Vec<u32> = healthy.iter().copied().filter(|node| *node != leader as u32 + 1).collect();
    if !cluster.fault_model.identities().are_a_quorum(&others) || !cluster.crash(leader, false) {
        return Ok(());
    }
    cluster.monitor().reached("leaders lost after the recovery");
    let check = LivenessCheck::new(CORE_LIVENESS, &others, bound(plan, others.len()));
    check.await_service(cluster, client).await.map_err(|Violation { property, explanation, .. }| {
        let why = format!("{explanation}; n{}, which led, was lost after everything had healed", leader + 1);
        Violation::new(property, why, [])
    })
}

/// Waits until pending removals are finished and their nodes have stopped; then their machines rejoin.
async fn await_removals(cluster: &mut SimCluster, within: Duration) -> Result<(), Violation> {
    let check = LivenessCheck::new(LIVENESS, &[], within);
    while let Some((node, what)) = cluster.pending_removal() {
        cluster.restart_ended();
        if check.is_expired() {
            return Err(check.timed_out(&format!("n{node} {what}")));
        }
        SimRuntime::sleep(POLL_INTERVAL).await;
    }
    cluster.poll_removals(u64::MAX);
    Ok(())
}

/// Describes a disk of these processes that a node still reports as full. Peers learn of new space from their next
/// ping, and until then a leader may reject writes.
fn reported_full_disk((machine, live): &ProcessHandle, processes: &[ProcessHandle]) -> Option<String> {
    let node = live()?.node;
    let mut full_ids = node.cluster().disk_full;
    // It may not be a member yet.
    if node.disk_full() {
        full_ids.insert(node.node_id());
    }
    let is_full = |(_, other): &&ProcessHandle| other().is_some_and(|other| full_ids.contains(&other.node.node_id()));
    let (full, _) = processes.iter().find(is_full)?;
    Some(format!("n{} has not noticed that the disk of n{} has space again", machine.node(), full.node()))
}

/// A property that some nodes must satisfy by a deadline.
struct LivenessCheck<'a> {
    property: &'static str,
    nodes: &'a [u32],
    within: Duration,
    deadline: u64,
}

impl<'a> LivenessCheck<'a> {
    fn new(property: &'static str, nodes: &'a [u32], within: Duration) -> Self {
        Self { property, nodes, within, deadline: global_now() + within.as_nanos() as u64 }
    }

    fn is_expired(&self) -> bool {
        global_now() > self.deadline
    }

    fn timed_out(&self, what: &str) -> Violation {
        Violation::new(self.property, format!("{:?} after healing: {what}", self.within), [])
    }

    fn processes(&self, cluster: &SimCluster) -> Vec<ProcessHandle> {
        let wanted = |member: &&SimMember| self.nodes.contains(&member.machine.node());
        cluster.members.iter().filter(wanted).map(SimMember::process).collect()
    }

    /// The term of each running node.
    fn terms(&self, cluster: &SimCluster) -> Vec<Option<u64>> {
        let term =
            |(_, live): &ProcessHandle| live().map(|live| live.node.raft().metrics().borrow_watched().current_term);
        self.processes(cluster).iter().map(term).collect()
    }

    /// Restarts every node that has exited on its own.
    fn restart_ended(&self, cluster: &mut SimCluster) {
        match self.property {
            LIVENESS => cluster.restart_ended(),
            _ => cluster.restart_ended_of(|index| self.nodes.contains(&(index as u32 + 1))),
        };
    }

    async fn await_service<S: Subject>(
        &self,
        cluster: &mut SimCluster,
        client: &mut SimClient<S>,
    ) -> Result<(), Violation> {
        let processes = self.processes(cluster);
        for process in &processes {
            let write = client.probe_write();
            self.await_success(cluster, client, process, Some(write)).await?;
        }
        for process in &processes {
            let read = client.probe_read();
            self.await_success(cluster, client, process, read).await?;
        }
        self.await_convergence(cluster, &processes).await?;
        for process in &processes {
            self.await_ready(cluster, client, process).await?;
        }
        Ok(())
    }

    /// A node whose log has an unsynced entry at or before `index`.
    fn unsynced_node(&self, cluster: &SimCluster, index: Option<u64>) -> Option<u32> {
        self.processes(cluster).iter().find_map(|(machine, live)| {
            let first = live()?.node.log().first_unflushed()?;
            (Some(first.index) <= index).then(|| machine.node())
        })
    }

    /// All nodes must sync their logs up to `index`.
    async fn await_sync(&self, cluster: &mut SimCluster, index: Option<u64>) -> Result<(), Violation> {
        while let Some(node) = self.unsynced_node(cluster, index) {
            if self.is_expired() {
                return Err(self.timed_out(&format!("n{node} has not synced its log up to index {}", or_none(index))));
            }
            SimRuntime::sleep(POLL_INTERVAL).await;
            self.restart_ended(cluster);
        }
        Ok(())
    }

    /// A node that serves must report that it is ready.
    async fn await_ready<S: Subject>(
        &self,
        cluster: &mut SimCluster,
        client: &SimClient<S>,
        process: &ProcessHandle,
    ) -> Result<(), Violation> {
        loop {
            self.restart_ended(cluster);
            let health = client.probe(process, PROBE_TIMEOUT).await;
            if health.as_ref().is_some_and(|health| health.live.is_ok() && health.ready.is_ok()) {
                return Ok(());
            }
            if self.is_expired() {
                let why = health.and_then(|health| health.live.and(health.ready).err());
                let why = why.as_deref().unwrap_or("its probe gets no response");
                return Err(self.timed_out(&format!("n{} serves, but reports not ready: {why}", process.0.node())));
            }
            SimRuntime::sleep(POLL_INTERVAL).await;
        }
    }

    /// An operation must succeed through a node.
    async fn await_success<S: Subject>(
        &self,
        cluster: &mut SimCluster,
        client: &mut SimClient<S>,
        process: &ProcessHandle,
        op: Option<S::Op>,
    ) -> Result<(), Violation> {
        let Some(mut op) = op else { return Ok(()) };
        loop {
            self.restart_ended(cluster);
            let is_write = S::is_write(&op);
            if let Some(live) = process.1() {
                if S::fate(&client.perform(process, &live, op).await) == OpStatus::Done {
                    return Ok(());
                }
                let retry = if is_write { Some(client.probe_write()) } else { client.probe_read() };
                let Some(retry) = retry else { return Ok(()) };
                op = retry;
            }
            if self.is_expired() {
                let what = if is_write { "write" } else { "read" };
                return Err(self.timed_out(&format!("no {what} through n{} succeeds", process.0.node())));
            }
            SimRuntime::sleep(POLL_INTERVAL).await;
        }
    }

    /// All nodes must have applied the same log. A hosted program may never pause, so then they must reach the end of
    /// the longest log that was applied at the start.
    async fn await_convergence(&self, cluster: &mut SimCluster, processes: &[ProcessHandle]) -> Result<(), Violation> {
        let spread_ns = global_now() + PROBE_REPLICATION_TIME.as_nanos() as u64;
        let mut target = None;
        loop {
            self.restart_ended(cluster);
            let applied: Vec<_> =
                processes.iter().map(|(_, live)| live().and_then(|live| live.node.store().applied())).collect();
            if applied.windows(2).all(|pair| pair[0] == pair[1] && pair[0].is_some()) {
                return Ok(());
            }
            let indexes = applied.iter().map(|applied| applied.map(|last| last.index));
            target = target.or(indexes.clone().max().flatten());
            if cluster.program.is_some() && target.is_some() && indexes.min().flatten() >= target {
                return Ok(());
            }
            if self.is_expired() && global_now() > spread_ns {
                let nodes = processes.iter().map(|(machine, _)| machine.node());
                let ends = list(nodes.zip(applied).map(|(node, last)| format!("n{node} up to {}", or_none(last))));
                return Err(self.timed_out(&format!("nodes have applied different logs: {ends}")));
            }
            let is_last_second = global_now() + PROBE_REPLICATION_TIME.as_nanos() as u64 > self.deadline;
            SimRuntime::sleep(if is_last_second { FINE_POLL_INTERVAL } else { POLL_INTERVAL }).await;
        }
    }
}
