//! What is demanded once faults are over: first of a core alone, then of all nodes.
//!
//! # The core
//!
//! TigerBeetle's VOPR heals a random quorum and makes the faults of the others permanent; so does a plan's
//! [`Core`]. Its members must serve writes and linearizable reads, each through itself, and apply the same log, in bounded
//! time, and again after two election timeouts: an outsider that can send but not receive must not keep disturbing the core.
//!
//! A core consists of nodes of which something may be demanded. A drawn member whose log or store was damaged, or that is
//! gone, is replaced by an outsider without damage. The reason: a member that must build its store again may need the state of
//! an outsider, if the other members are behind. There is no core if too few nodes are left, if a member has never learned that the
//! cluster was bootstrapped, or if the members are no quorum of the present configuration. The cluster may stall then; this is counted.
//!
//! The bound, where E is the longest election timeout (ten heartbeats):
//!
//! ```text
//!   start and replay   40 syncs, 4 of which stall (200 ms), and the log through the disk once
//!   election           10 E: split votes, the quiet time after a start, a leader that finds out that it was deposed
//!   backoff            a half-open connection found dead (1.5 s), connect (1 s), handshake (2 s), backoff (0.5 s),
//!                      openraft's own (0.5 s)
//!   snapshot           a chunk stream that waits for a peer that is gone (2 s), and the state through two disks
//!   looks              until a disk is seen to have space again (1 s), and a peer to have the state (1 s)
//!   requests           for each member one request that was sent too early and reaches its deadline (3 s)
//! ```
//!
//! The bound is a quarter longer where clocks drift. It is longer by the time that the slowest disk needs for all that is ever written,
//! and by the time that the slowest link needs for what is under way when it heals.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft_rt::AsyncRuntime;
use quorate_check::history::Violation;
use quorate_core::FEATURE_LEVEL;

use crate::allowed_damage::is_settled;
use crate::client::Client;
use crate::cluster::{Cluster, Member};
use crate::nemesis::Nemesis;
use crate::plan::{Core, PermanentFault, Plan};
use crate::platform::{SimRuntime, global_now};
use crate::process::ProcessHandle;
use crate::property::{ALIVE, CORE_LIVENESS, DEADLINES_COME, LIVENESS, READINESS, STEADY, STOPS_WHEN_DISK_FAILS};
use crate::subject::{Fate, Subject};
use crate::witness::Witness;

/// A node may count as led for this many election timeouts after it last heard from a leader; two of them are for inexact clocks.
const READY_FOR: u64 = 4 + 2;

/// The cluster must serve through every node this soon after everything has healed, if no disk needs longer.
const LIVENESS_WITHIN: Duration = Duration::from_secs(20);
/// The probes themselves write, and over slow links they may use up the time. So long the last of them may take to reach all nodes.
const LAST_PROBE_SPREADS_WITHIN: Duration = Duration::from_secs(1);
/// A leader counts as stable after this many of the longest election timeouts in which nothing was wrong.
const STEADY_FOR: u64 = 4;
/// How long an orchestrator waits for the answer to a probe.
const PROBE_WITHIN: Duration = Duration::from_secs(1);
/// The time between two checks.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The plan's core with the members that can serve, or why there is no core.
fn fit(cluster: &Cluster, plan: &Plan) -> Result<Core, &'static str> {
    let allowed_damage = &cluster.allowed_damage;
    if cluster.has_orders() {
        return Err("cores while the membership was being changed");
    }
    if cluster.has_force_flag() {
        return Err("cores whose outsiders may go on alone");
    }
    let is_settled = |node: u32| is_settled(cluster.members[node as usize - 1].machine.drive());
    let is_member = |node: u32| allowed_damage.identities().votes(node) || !allowed_damage.is_wiped(node);
    let whole = |node: u32| allowed_damage.is_sound(node) && is_member(node) && allowed_damage.has_whole_store(node);
    let mut core = plan.core.clone();
    for member in &mut core.members {
        if whole(*member) {
            continue;
        }
        let substitute = core.outsiders.iter_mut().find(|(node, _)| whole(*node));
        let (node, _) = substitute.ok_or("cores that would have had a damaged member")?;
        std::mem::swap(node, member);
    }
    let is_bootstrapped = match plan.setup.memory {
        true => allowed_damage.identities().initial_members().is_some(),
        false => core.members.iter().all(|node| is_settled(*node)),
    };
    if !is_bootstrapped {
        return Err("cores that were not bootstrapped");
    }
    // A plan whose core is a minority must be found out.
    let is_majority = core.members.len() as u32 > plan.nodes / 2;
    if is_majority && !allowed_damage.identities().are_a_quorum(&core.members) {
        return Err("cores that were no quorum of the members");
    }
    match plan.setup.memory
        && core.outsiders.iter().any(|(_, ailment)| matches!(ailment, PermanentFault::Dead | PermanentFault::Off))
    {
        true => Err("cores whose outsiders would have lost their memory"),
        false => Ok(core),
    }
}

/// See the module's documentation.
fn bound(plan: &Plan, members: usize) -> Duration {
    let setup = &plan.setup;
    let value_kib = plan.workload.padding_bytes as u64 / 1024 + 1;
    let log_kib = value_kib * plan.workload.operations();
    let state_kib = value_kib * u64::from(plan.workload.keys + 1);
    let stalls_ms = if setup.sync_stall_per_mille > 0 { 4 * 200 } else { 0 };
    let replay_ms = 40 * setup.sync_us_max / 1_000 + stalls_ms + log_kib * setup.us_per_kib / 1_000;
    let election_ms = 10 * 10 * setup.heartbeat_ms;
    let backoff_ms = 1_500 + 1_000 + 2_000 + 500 + 500;
    let snapshot_ms = 2_000 + 2 * state_kib * setup.us_per_kib / 1_000;
    let looks_ms = 2 * 1_000;
    let requests_ms = 3_000 * members as u64;
    let slowest_ms = plan.slowest_disk_ms() + plan.slowest_link_ms();
    let all_ms = replay_ms + election_ms + backoff_ms + snapshot_ms + looks_ms + requests_ms + slowest_ms;
    // Clocks are wrong by at most a tenth.
    Duration::from_millis(if plan.has_clocks() { all_ms * 5 / 4 } else { all_ms })
}

/// Demands that the plan's core, if it has one, serves while all other nodes are out of order.
///
/// # Errors
/// What the core does not do.
pub async fn of_core<S: Subject>(
    nemesis: &mut Nemesis<'_>,
    cluster: &mut Cluster,
    client: &mut Client<S>,
    plan: &Plan,
    witness: &Witness,
) -> Result<(), Violation> {
    if plan.core.is_empty() {
        return Ok(());
    }
    let core = match fit(cluster, plan) {
        Ok(core) => core,
        Err(why) => {
            witness.reached(why);
            return Ok(());
        }
    };
    nemesis.settle(cluster, &core);
    let within = bound(plan, core.members.len());
    for _ in 0..2 {
        let demand = Demand::new(CORE_LIVENESS, &core.members, within);
        let members = &core.members;
        if let Err(Violation { property, explanation, .. }) = demand.served(cluster, client).await {
            let why = format!("{explanation}; the core is {members:?}, and the others {:?}", core.outsiders);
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
        let Some(health) = client.probe(&member.process(), LOOK_EVERY).await else { continue };
        if let Err(why) = health.live
            && cluster.allowed_damage.is_sound(*node)
            && cluster.allowed_damage.has_whole_store(*node)
            && !member.must_stop()
        {
            let why = format!("n{node} says that it is not alive while no leader reaches it: {why}");
            return Err(Violation::new(ALIVE, why, []));
        }
        match health.ready {
            Ok(()) => {
                let why = format!(
                    "n{node} says that it is ready, although no leader reaches it; the core is {:?}",
                    core.members
                );
                return Err(Violation::new(READINESS, why, []));
            }
            Err(_) => witness.reached("nodes that no leader reaches and that say so"),
        }
    }
    witness.reached("cores that served alone");
    core.outsiders.iter().for_each(|(_, ailment)| witness.reached(ailment.class()));
    Ok(())
}

/// Demands that a write and a read through every node succeed, and that all nodes then have the same state and disks without
/// faults. Nothing is demanded of a node whose log is damaged.
///
/// # Errors
/// What does not happen in time.
pub async fn of_all<S: Subject>(cluster: &mut Cluster, client: &mut Client<S>, plan: &Plan) -> Result<(), Violation> {
    let within = LIVENESS_WITHIN + Duration::from_millis(plan.slowest_disk_ms() + plan.slowest_link_ms());
    orders(cluster, within).await?;
    for index in (0..plan.nodes as usize).filter(|_| plan.setup.repairs) {
        if cluster.order_replacement(index) {
            orders(cluster, within).await?;
        }
    }
    let sound: Vec<u32> = cluster.sound().map(|member| member.machine.node()).collect();
    let demand = Demand::new(LIVENESS, &sound, within);
    demand.served(cluster, client).await?;
    loop {
        let processes = demand.processes(cluster);
        demand.level(cluster, &processes).await?;
        let ailing = cluster.members.iter().find(|member| member.must_stop());
        let full = processes.iter().find(|process| is_full(process));
        if ailing.is_none() && full.is_none() {
            cluster.recovered();
            called(cluster, plan, &sound).await?;
            return match plan.setup.loses_leader {
                true => without_leader(cluster, client, plan, &sound).await,
                false => steady(cluster, plan, &sound).await,
            };
        }
        if demand.is_over() {
            return Err(match (ailing, full) {
                (Some(member), _) => {
                    let (node, failures) = (member.machine.node(), member.machine.drive().failures());
                    Violation::new(
                        STOPS_WHEN_DISK_FAILS,
                        format!("n{node} still runs after its disk failed: {failures:?}"),
                        [],
                    )
                }
                (None, full) => {
                    let node = full.map(|(machine, _)| machine.node());
                    demand.late(&format!("{node:?} has not noticed that its disk has space again"))
                }
            });
        }
        SimRuntime::sleep(LOOK_EVERY).await;
    }
}

/// Waits until all nodes that run have applied the same log. The state machine may still be called now and then, so this holds only for a moment.
///
/// # Errors
/// They do not.
pub async fn at_rest(cluster: &mut Cluster, plan: &Plan) -> Result<(), Violation> {
    // A leader that was lost at the end stays away.
    let live: Vec<u32> = cluster.sound().filter(|it| it.live().is_some()).map(|it| it.machine.node()).collect();
    let demand = Demand::new(CORE_LIVENESS, &live, bound(plan, live.len()));
    let processes = demand.processes(cluster);
    loop {
        demand.level(cluster, &processes).await?;
        // A node may have applied an entry that its readers do not see yet. If the others never get it, a rule says so.
        let applied = processes.iter().filter_map(|(_, live)| live()?.node.store().applied());
        if applied.map(|last| last.index).min() >= cluster.witness().furthest_applied() || demand.is_over() {
            return Ok(());
        }
        SimRuntime::sleep(LOOK_EVERY).await;
    }
}

/// The state machine is called when its deadline has come, although no client asks for anything.
async fn called(cluster: &mut Cluster, plan: &Plan, nodes: &[u32]) -> Result<(), Violation> {
    let waits_for = Duration::from_millis(plan.setup.waits_for_ms);
    let demand = Demand::new(DEADLINES_COME, nodes, 2 * waits_for + bound(plan, nodes.len()));
    let know_time = |(_, live): &ProcessHandle| {
        live().is_some_and(|live| live.node.store().view().membership().membership.feature_level() >= FEATURE_LEVEL)
    };
    if waits_for.is_zero() || !demand.processes(cluster).iter().all(know_time) {
        return Ok(());
    }
    let before = cluster.witness().last_tick();
    while cluster.witness().last_tick() == before {
        demand.restart_ended(cluster);
        if demand.is_over() {
            return Err(demand.late(&format!("the machine waits for {waits_for:?}, and was last called at {before:?}")));
        }
        SimRuntime::sleep(LOOK_EVERY).await;
    }
    Ok(())
}

/// A leader stays while nothing is wrong, and no client asks for anything.
async fn steady(cluster: &mut Cluster, plan: &Plan, nodes: &[u32]) -> Result<(), Violation> {
    let demand = Demand::new(STEADY, nodes, LIVENESS_WITHIN);
    loop {
        let before = demand.terms(cluster);
        SimRuntime::sleep(Duration::from_millis(STEADY_FOR * 10 * plan.setup.heartbeat_ms)).await;
        let terms = demand.terms(cluster);
        if terms == before {
            return Ok(());
        }
        if demand.is_over() {
            return Err(demand.late(&format!("no leader stays: the terms were {before:?}, and are {terms:?}")));
        }
    }
}

/// The next fault after the recovery: the leader is lost, and the others must serve. This finds nodes that look recovered and can no longer
/// campaign, vote or be reached.
async fn without_leader<S: Subject>(
    cluster: &mut Cluster,
    client: &mut Client<S>,
    plan: &Plan,
    sound: &[u32],
) -> Result<(), Violation> {
    let Some(leader) = cluster.leader() else { return Ok(()) };
    let others: Vec<u32> = sound.iter().copied().filter(|node| *node != leader as u32 + 1).collect();
    if !cluster.allowed_damage.identities().are_a_quorum(&others) || !cluster.end(leader, false) {
        return Ok(());
    }
    cluster.witness().reached("leaders lost after the recovery");
    let demand = Demand::new(CORE_LIVENESS, &others, bound(plan, others.len()));
    demand.served(cluster, client).await.map_err(|Violation { property, explanation, .. }| {
        let why = format!("{explanation}; n{}, which led, was lost after everything had healed", leader + 1);
        Violation::new(property, why, [])
    })
}

/// Members that were to be removed are removed, and their nodes have stopped; their machines come back.
async fn orders(cluster: &mut Cluster, within: Duration) -> Result<(), Violation> {
    let demand = Demand::new(LIVENESS, &[], within);
    while let Some((node, what)) = cluster.unfinished_order() {
        cluster.restart_ended();
        if demand.is_over() {
            return Err(demand.late(&format!("n{node} {what}")));
        }
        SimRuntime::sleep(LOOK_EVERY).await;
    }
    cluster.attend(u64::MAX);
    Ok(())
}

fn is_full((_, live): &ProcessHandle) -> bool {
    live().is_some_and(|live| live.node.disk_full())
}

/// Something that some nodes must do in time.
struct Demand<'a> {
    property: &'static str,
    nodes: &'a [u32],
    within: Duration,
    deadline: u64,
}

impl<'a> Demand<'a> {
    fn new(property: &'static str, nodes: &'a [u32], within: Duration) -> Self {
        Self { property, nodes, within, deadline: global_now() + within.as_nanos() as u64 }
    }

    fn is_over(&self) -> bool {
        global_now() > self.deadline
    }

    fn late(&self, what: &str) -> Violation {
        Violation::new(self.property, format!("{:?} after the healing: {what}", self.within), [])
    }

    fn processes(&self, cluster: &Cluster) -> Vec<ProcessHandle> {
        let wanted = |member: &&Member| self.nodes.contains(&member.machine.node());
        cluster.members.iter().filter(wanted).map(Member::process).collect()
    }

    /// The term of each node, for those that run.
    fn terms(&self, cluster: &Cluster) -> Vec<Option<u64>> {
        let term =
            |(_, live): &ProcessHandle| live().map(|live| live.node.raft().metrics().borrow_watched().current_term);
        self.processes(cluster).iter().map(term).collect()
    }

    /// Starts every node again that has ended by itself.
    fn restart_ended(&self, cluster: &mut Cluster) {
        match self.property {
            LIVENESS => cluster.restart_ended(),
            _ => cluster.restart_ended_of(|index| self.nodes.contains(&(index as u32 + 1))),
        };
    }

    async fn served<S: Subject>(&self, cluster: &mut Cluster, client: &mut Client<S>) -> Result<(), Violation> {
        let processes = self.processes(cluster);
        for process in &processes {
            let write = client.probe_write();
            self.answered(cluster, client, process, Some(write)).await?;
        }
        for process in &processes {
            let read = client.probe_read();
            self.answered(cluster, client, process, read).await?;
        }
        self.level(cluster, &processes).await?;
        for process in &processes {
            self.ready(cluster, client, process).await?;
        }
        Ok(())
    }

    /// A node that serves must say that it is ready.
    async fn ready<S: Subject>(
        &self,
        cluster: &mut Cluster,
        client: &Client<S>,
        process: &ProcessHandle,
    ) -> Result<(), Violation> {
        loop {
            self.restart_ended(cluster);
            let health = client.probe(process, PROBE_WITHIN).await;
            if health.as_ref().is_some_and(|health| health.live.is_ok() && health.ready.is_ok()) {
                return Ok(());
            }
            if self.is_over() {
                return Err(
                    self.late(&format!("n{} serves, but says that it is not ready: {health:?}", process.0.node()))
                );
            }
            SimRuntime::sleep(LOOK_EVERY).await;
        }
    }

    /// An operation must succeed through a node.
    async fn answered<S: Subject>(
        &self,
        cluster: &mut Cluster,
        client: &mut Client<S>,
        process: &ProcessHandle,
        op: Option<S::Op>,
    ) -> Result<(), Violation> {
        let Some(mut op) = op else { return Ok(()) };
        loop {
            self.restart_ended(cluster);
            let is_write = S::is_write(&op);
            if let Some(live) = process.1() {
                if S::fate(&client.perform(process, &live, op).await) == Fate::Done {
                    return Ok(());
                }
                let again = if is_write { Some(client.probe_write()) } else { client.probe_read() };
                let Some(again) = again else { return Ok(()) };
                op = again;
            }
            if self.is_over() {
                let what = if is_write { "write" } else { "read" };
                return Err(self.late(&format!("no {what} through n{} succeeds", process.0.node())));
            }
            SimRuntime::sleep(LOOK_EVERY).await;
        }
    }

    /// All nodes must have applied the same log.
    async fn level(&self, cluster: &mut Cluster, processes: &[ProcessHandle]) -> Result<(), Violation> {
        let spread_ns = global_now() + LAST_PROBE_SPREADS_WITHIN.as_nanos() as u64;
        loop {
            self.restart_ended(cluster);
            let applied: Vec<_> =
                processes.iter().map(|(_, live)| live().and_then(|live| live.node.store().applied())).collect();
            if applied.windows(2).all(|pair| pair[0] == pair[1] && pair[0].is_some()) {
                return Ok(());
            }
            if self.is_over() && global_now() > spread_ns {
                return Err(self.late(&format!("nodes have applied different logs: {applied:?}")));
            }
            SimRuntime::sleep(LOOK_EVERY).await;
        }
    }
}
