//! Imposes the conditions of a plan, and knows what a cluster can do under them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft_rt::AsyncRuntime;

use crate::cluster::{SimCluster, config};
use crate::plan::{Condition, Role, RunPlan};
use crate::platform::{Machine, SimRuntime, global_now};
use crate::trace::Event;

/// The latencies up to which a quorum must serve.
const SYNC_MS_MAX: u64 = 1_500;
const ROUND_TRIP_MS_MAX: u64 = 600;

/// The timeout of a ping, and the longest round trip that one condition causes.
const PING_MS_MAX: u64 = 1_000;
/// Longer than any run.
const FOREVER: Duration = Duration::from_secs(24 * 3_600);
/// How long a starved process runs between two pauses.
const TIME_SLICE: Duration = Duration::from_millis(50);

/// The state of one machine.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct NodeState {
    pub(super) sync_ms: u64,
    pub(super) is_hung: bool,
    pub(super) pause_ms: u64,
    round_trip_ms: u64,
}

/// The conditions in effect.
pub(super) struct Conditions {
    /// The nodes that run.
    nodes: BTreeMap<u32, NodeState>,
    voters: usize,
    /// From the first node to the second. A connection needs both directions.
    blocked: BTreeSet<(u32, u32)>,
    is_over: Arc<AtomicBool>,
}

impl Conditions {
    pub(super) fn impose(cluster: &mut SimCluster, plan: &RunPlan, voters: &[u32], leader: u32) -> Self {
        let nodes = voters.iter().map(|node| (*node, NodeState::default())).collect();
        let mut this = Self { nodes, voters: voters.len(), blocked: BTreeSet::new(), is_over: Arc::default() };
        let followers: Vec<u32> = voters.iter().copied().filter(|node| *node != leader).collect();
        let resolve = |role| match role {
            Role::Leader => vec![leader],
            Role::Follower(number) => Vec::from_iter(followers.get(number as usize - 1).copied()),
            Role::Followers => followers.clone(),
            Role::All => voters.to_vec(),
        };
        for condition in &plan.degradation.conditions {
            record(cluster, "fault", &condition.to_string());
            match *condition {
                Condition::SlowSyncs(role, ms) => this.update(&resolve(role), |state| state.sync_ms = ms),
                Condition::HungDisk(role) => this.update(&resolve(role), |state| state.is_hung = true),
                Condition::RoundTrip(role, ms) => this.update(&resolve(role), |state| state.round_trip_ms = ms),
                Condition::Starved(role, ms) => this.update(&resolve(role), |state| state.pause_ms = ms),
                Condition::NarrowLink(role, kib_per_s) => {
                    for (from, to) in pairs(voters, &resolve(role)) {
                        cluster.world.network().limit_speed(from, to, Some(kib_per_s << 10));
                    }
                }
                Condition::OneWay(from, to) => this.blocked.extend(pairs(&resolve(from), &resolve(to))),
                Condition::Link(a, b) => {
                    this.blocked.extend(pairs(&resolve(a), &resolve(b)));
                    this.blocked.extend(pairs(&resolve(b), &resolve(a)));
                }
            }
        }
        this.apply(cluster, voters);
        this
    }

    fn update(&mut self, nodes: &[u32], change: impl Fn(&mut NodeState)) {
        for node in nodes {
            self.nodes.entry(*node).and_modify(&change);
        }
    }

    fn apply(&self, cluster: &mut SimCluster, voters: &[u32]) {
        for (node, state) in &self.nodes {
            let index = *node as usize - 1;
            let machine = cluster.members[index].machine.clone();
            if state.is_hung {
                machine.drive().stall(FOREVER);
            } else if state.sync_ms > 0 {
                cluster.set_sync_latency(index, Some(state.sync_ms));
            }
            if state.pause_ms > 0 {
                drop(SimRuntime::spawn(starve(machine, Duration::from_millis(state.pause_ms), self.is_over.clone())));
            }
        }
        let network = cluster.world.network();
        for (from, to) in pairs(voters, voters) {
            let round_trip_ms = self.nodes[&from].round_trip_ms.max(self.nodes[&to].round_trip_ms);
            if round_trip_ms > 0 {
                network.set_link_profile(from, to, config::link(round_trip_ms * 1_000 / 2));
            }
        }
        for (from, to) in &self.blocked {
            network.block(*from, *to);
        }
    }

    /// Ends all conditions, and restarts the nodes that are down.
    pub(super) fn lift(self, cluster: &mut SimCluster, plan: &RunPlan) {
        record(cluster, "fault heal", "");
        self.is_over.store(true, Ordering::Relaxed);
        let machines: Vec<u32> = (1..=plan.machines()).collect();
        let network = cluster.world.network();
        network.heal_all();
        network.set_profile(&config::link(plan.setup.latency_us));
        for (from, to) in pairs(&machines, &machines) {
            network.limit_speed(from, to, None);
        }
        for index in 0..cluster.members.len() {
            cluster.members[index].machine.resume();
            cluster.members[index].machine.drive().end_stall();
            cluster.set_sync_latency(index, None);
        }
        cluster.boot_all();
    }

    pub(super) fn record_loss(&mut self, node: u32) {
        self.nodes.remove(&node);
    }

    /// The nodes that run.
    pub(super) fn nodes(&self) -> impl Iterator<Item = (u32, NodeState)> {
        self.nodes.iter().map(|(node, state)| (*node, *state))
    }

    /// Whether both nodes run, and can talk to each other at any latency.
    pub(super) fn are_connected(&self, a: u32, b: u32) -> bool {
        let are_running = self.nodes.contains_key(&a) && self.nodes.contains_key(&b);
        are_running && !self.blocked.contains(&(a, b)) && !self.blocked.contains(&(b, a))
    }

    /// Whether they can do so within the promised latency.
    pub(super) fn are_close(&self, a: u32, b: u32) -> bool {
        self.are_connected(a, b) && (a == b || self.round_trip_ms(a, b) <= ROUND_TRIP_MS_MAX)
    }

    /// Whether each of them responds to a ping of the other in time. Several conditions together can prevent that.
    pub(super) fn are_within_ping(&self, a: u32, b: u32) -> bool {
        self.are_connected(a, b) && (a == b || self.round_trip_ms(a, b) <= PING_MS_MAX)
    }

    fn round_trip_ms(&self, a: u32, b: u32) -> u64 {
        let [a, b] = [self.nodes[&a], self.nodes[&b]];
        a.round_trip_ms.max(b.round_trip_ms) + a.pause_ms + b.pause_ms
    }

    /// The nodes that belong to a quorum within the promised latencies. Empty if nothing is promised.
    pub(super) fn must_serve(&self) -> BTreeSet<u32> {
        // A starved process learns of a sync only after its pause.
        let is_capable = |state: &NodeState| !state.is_hung && state.sync_ms + state.pause_ms <= SYNC_MS_MAX;
        self.in_quorums(|node| is_capable(&self.nodes[&node]), |a, b| self.are_close(a, b))
    }

    /// The nodes of [`Self::must_serve`] that can reach this leader, which may be outside every promised quorum. A node
    /// cannot adapt its timeouts to a round trip that outlasts a ping, so it is excused if another node has to serve.
    pub(super) fn must_serve_under(&self, leader: u32) -> Vec<u32> {
        let connected = self.must_serve().into_iter().filter(|node| self.are_connected(*node, leader));
        let (near, far): (Vec<u32>, Vec<u32>) = connected.partition(|node| self.are_within_ping(*node, leader));
        if near.is_empty() { far } else { near }
    }

    /// Whether a write could commit at any latency, if the node `stopped` were stopped.
    pub(super) fn can_commit(&self, stopped: Option<u32>) -> bool {
        let can_sync = |node| Some(node) != stopped && !self.nodes[&node].is_hung;
        !self.in_quorums(can_sync, |a, b| self.are_connected(a, b)).is_empty()
    }

    /// The nodes that form a quorum with one that could lead, because it is linked to each of them.
    fn in_quorums(&self, counts: impl Fn(u32) -> bool, are_linked: impl Fn(u32, u32) -> bool) -> BTreeSet<u32> {
        let counted: Vec<u32> = self.nodes.keys().copied().filter(|node| counts(*node)).collect();
        let around = |leader: &u32| Vec::from_iter(counted.iter().copied().filter(|node| are_linked(*leader, *node)));
        counted.iter().map(around).filter(|group| group.len() > self.voters / 2).flatten().collect()
    }

    /// The longest sync plus the longest round trip among these nodes, as far as they are promised, in milliseconds.
    pub(super) fn latency_ms(&self, nodes: &BTreeSet<u32>) -> u64 {
        let nodes = Vec::from_iter(nodes.iter().copied());
        let sync_ms = nodes.iter().map(|node| self.nodes[node].sync_ms).max();
        let round_trip_ms = pairs(&nodes, &nodes).into_iter().map(|(a, b)| self.round_trip_ms(a, b)).max();
        sync_ms.unwrap_or(0) + round_trip_ms.unwrap_or(0).min(ROUND_TRIP_MS_MAX)
    }
}

/// Each node of the first list with each other node of the second.
fn pairs(first: &[u32], second: &[u32]) -> Vec<(u32, u32)> {
    let all = first.iter().flat_map(|a| second.iter().map(|b| (*a, *b)));
    all.filter(|(a, b)| a != b).collect()
}

pub(super) fn record(cluster: &SimCluster, kind: &'static str, subject: &str) {
    cluster.world.trace().event(Event { at: global_now(), node: 0, kind, subject, numbers: [0, 0], payload: &[] });
}

async fn starve(machine: Machine, pause: Duration, is_over: Arc<AtomicBool>) {
    while !is_over.load(Ordering::Relaxed) {
        machine.pause();
        SimRuntime::sleep(pause).await;
        machine.resume();
        SimRuntime::sleep(TIME_SLICE).await;
    }
}
