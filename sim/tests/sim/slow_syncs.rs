//! Leader and membership changes on three nodes under load, whose syncs take far longer than an election timeout.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft_rt::AsyncRuntime;
use quorate::{Node, NodeConfig};
use quorate_core::{Context, StateMachine, StateMut};
use quorate_sim::platform::{
    DiskProfile, Machine, SimPlatform, SimRuntime, World, WorldConfig, global_now, run, start,
};
use quorate_sim::{SplitMix, Trace};

const NODES: usize = 3;
const SEEDS: u64 = 6;
/// Writes per second. With syncs of 500 ms, more are in flight than a member may lack when it has caught up.
const HIGH_RATE: u32 = 1_000;
/// A run that takes longer is stuck.
const RUN_NS_MAX: u64 = 300_000_000_000;

#[test]
fn the_chosen_node_wins_a_transfer_in_one_election() {
    for seed in 0..SEEDS {
        run(seed, move || async move {
            let cluster = SlowCluster::start(seed).await;
            let leader = cluster.leader().await;
            let next = (leader + 1 + seed as usize % 2) % NODES;
            let term = cluster.term(leader);
            // On the slowest disks the request times out before the election is over.
            let transfer = async move |node: Node<SimPlatform>| drop(node.transfer_leadership(Some(&name(next))).await);
            cluster.on(leader, transfer).await;
            let successor = cluster.leader_after(term).await;
            assert_eq!((successor, cluster.term(successor)), (next, term + 1), "seed {seed}");
        });
    }
}

#[test]
fn a_stopping_leader_is_replaced_in_one_election() {
    for seed in 0..SEEDS {
        run(seed, move || async move {
            let cluster = SlowCluster::start(seed).await;
            let leader = cluster.leader().await;
            let term = cluster.term(leader);
            // As the server does, which drains its clients in between.
            cluster.on(leader, async |node| node.resign().await).await;
            cluster.on(leader, async |node| node.stop().await.expect("it stops")).await;
            cluster.machines[leader].kill();
            let successor = cluster.leader_after(term).await;
            assert_eq!(cluster.term(successor), term + 1, "seed {seed}");
        });
    }
}

#[test]
fn a_leader_behind_a_firewall_hands_over_under_steady_writes() {
    for seed in 0..SEEDS {
        run(seed, move || async move {
            let cluster = SlowCluster::start(seed).await;
            let leader = cluster.leader().await;
            let term = cluster.term(leader);
            cluster.add_steady_writes(leader, 20).await;
            cluster.block_inbound_connections(leader);
            assert_ne!(cluster.leader_after(term).await, leader, "seed {seed}");
        });
    }
}

#[test]
fn a_leader_behind_a_firewall_stays_if_no_other_node_can_be_elected() {
    run(0, || async {
        let cluster = SlowCluster::start(0).await;
        let leader = cluster.leader().await;
        let term = cluster.term(leader);
        cluster.add_steady_writes(leader, 20).await;
        cluster.machines[(leader + 1) % NODES].kill();
        cluster.block_inbound_connections(leader);
        SimRuntime::sleep(Duration::from_secs(30)).await;
        assert_eq!((cluster.leader().await, cluster.term(leader)), (leader, term));
    });
}

#[test]
fn a_leader_without_a_quorum_has_no_leader_when_it_is_deposed() {
    for seed in 0..SEEDS {
        run(seed, move || async move {
            let cluster = SlowCluster::start(seed).await;
            let leader = cluster.leader().await;
            let term = cluster.term(leader);
            let has_leader = || cluster.on(leader, async |node| node.has_leader());
            cluster.isolate(leader);
            cluster.leader_after(term).await;
            while has_leader().await {
                cluster.wait("the isolated leader reports a quorum").await;
            }
            // Now it learns of the new term from responses, but its successor cannot reach it.
            cluster.world.network().heal_all();
            cluster.block_inbound_connections(leader);
            while cluster.nodes[leader].leadership().current().is_local {
                cluster.wait("the old leader is not deposed").await;
            }
            assert!(!has_leader().await, "seed {seed}");
        });
    }
}

#[test]
fn a_transfer_succeeds_with_many_writes_in_flight() {
    run(1, || async {
        let cluster = SlowCluster::start(1).await;
        let leader = cluster.leader().await;
        cluster.add_steady_writes(leader, HIGH_RATE).await;
        let successor = cluster.on(leader, async |node| node.transfer_leadership(None).await).await;
        successor.expect("a voter has the committed entries");
    });
}

#[test]
fn a_replacement_becomes_a_voter_with_many_writes_in_flight() {
    run(1, || async {
        let mut cluster = SlowCluster::start(1).await;
        let leader = cluster.leader().await;
        let lost = (leader + 1) % NODES;
        cluster.remove(lost).await;
        cluster.add_steady_writes(leader, HIGH_RATE).await;
        cluster.nodes[lost] = boot(&cluster.machines[lost], lost).await;
        cluster.await_ready(lost).await;
    });
}

#[test]
fn the_leader_can_fail_as_soon_as_a_replacement_is_ready() {
    for seed in 0..SEEDS {
        run(seed, move || async move {
            let mut cluster = SlowCluster::start(seed).await;
            let leader = cluster.leader().await;
            let lost = (leader + 1) % NODES;
            cluster.remove(lost).await;
            cluster.nodes[lost] = boot(&cluster.machines[lost], lost).await;
            cluster.await_ready(lost).await;
            let leader = cluster.leader().await;
            let term = cluster.term(leader);
            cluster.machines[leader].kill();
            cluster.leader_after(term).await;
        });
    }
}

struct Register;

impl StateMachine for Register {
    fn apply(&self, _: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        state.put(Bytes::from_static(b"value"), command.clone());
        Bytes::new()
    }
}

struct SlowCluster {
    seed: u64,
    world: World,
    machines: Vec<Machine>,
    nodes: Vec<Node<SimPlatform>>,
}

impl SlowCluster {
    /// Returns once the nodes know the latency of each other's disks.
    async fn start(seed: u64) -> Self {
        let sync_ns = [250, 500, 1_400][seed as usize % 3] * 1_000_000;
        let disk = DiskProfile { sync_ns_min: sync_ns, sync_ns_max: sync_ns + sync_ns / 20, ..DiskProfile::default() };
        let world = World::new(WorldConfig { seed, disk, link: Default::default(), trace: Trace::default() });
        let machines: Vec<_> = (0..NODES).map(|index| world.machine(&name(index))).collect();
        let booting = machines.iter().enumerate().map(|(index, machine)| boot(machine, index));
        let nodes = futures_util::future::join_all(booting).await;
        let cluster = Self { seed, world, machines, nodes };
        for index in 0..NODES {
            cluster.await_ready(index).await;
        }
        SimRuntime::sleep(Duration::from_millis(SplitMix::labelled(seed, "load").between(8_000, 10_000))).await;
        cluster
    }

    async fn on<F>(&self, index: usize, action: impl FnOnce(Node<SimPlatform>) -> F) -> F::Output
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        let task = self.machines[index].spawn(action(self.nodes[index].clone()));
        task.expect("it runs").await.expect("nobody kills it meanwhile")
    }

    /// Wipes a follower's disk, and removes its member.
    async fn remove(&self, lost: usize) {
        let leader = self.leader().await;
        self.machines[lost].wipe();
        // On the slowest disks the request times out, but the change continues.
        let removal = self.on(leader, async move |node| node.remove_member(&name(lost), false).await).await;
        while self.nodes[leader].cluster().nodes.len() == NODES {
            self.wait(&format!("the member is not removed: {removal:?}")).await;
        }
    }

    /// Starts writes without waiting for their responses, so no follower ever has the whole log.
    async fn add_steady_writes(&self, index: usize, per_second: u32) {
        let node = self.nodes[index].clone();
        drop(self.machines[index].spawn(async move {
            loop {
                let node = node.clone();
                drop(SimRuntime::spawn(async move { drop(node.write(Bytes::from_static(b"load")).await) }));
                SimRuntime::sleep(Duration::from_secs(1) / per_second).await;
            }
        }));
        SimRuntime::sleep(Duration::from_secs(2)).await;
    }

    fn block_inbound_connections(&self, index: usize) {
        for (other, target) in self.links_to(index) {
            self.world.network().refuse(other, target);
            self.world.network().reset(other, target);
        }
    }

    fn isolate(&self, index: usize) {
        for (other, target) in self.links_to(index) {
            self.world.network().block(other, target);
            self.world.network().block(target, other);
        }
    }

    fn links_to(&self, index: usize) -> impl Iterator<Item = (u32, u32)> {
        let target = self.machines[index].node();
        self.machines.iter().map(Machine::node).filter(move |node| *node != target).map(move |other| (other, target))
    }

    fn term(&self, index: usize) -> u64 {
        self.nodes[index].leadership().current().term
    }

    async fn await_ready(&self, index: usize) {
        while let Err(why) = self.on(index, async |node| node.health().ready).await {
            self.wait(&why).await;
        }
    }

    async fn leader(&self) -> usize {
        self.leader_after(0).await
    }

    async fn leader_after(&self, term: u64) -> usize {
        let leads = |index: &usize| {
            let leadership = self.nodes[*index].leadership().current();
            self.machines[*index].is_running() && leadership.is_local && leadership.term > term
        };
        loop {
            match (0..NODES).find(leads) {
                Some(leader) => return leader,
                None => self.wait("there is no leader").await,
            }
        }
    }

    async fn wait(&self, why: &str) {
        assert!(global_now() < RUN_NS_MAX, "seed {}: {why}", self.seed);
        SimRuntime::sleep(Duration::from_millis(50)).await;
    }
}

impl Drop for SlowCluster {
    fn drop(&mut self) {
        for machine in &self.machines {
            machine.kill();
        }
    }
}

/// Starts a node with the default timing, and a client that writes through it.
async fn boot(machine: &Machine, index: usize) -> Node<SimPlatform> {
    let mut config = NodeConfig::durable(name(index), "/data").listen(addr(index)).advertise(addr(index));
    config.initial_cluster.members = (0..NODES).map(|index| (name(index), vec![addr(index)])).collect();
    // Small, since a simulated disk is in memory.
    config.reserve_bytes = 4 << 20;
    config.log.options.segment_bytes = 512 << 10;
    config.command_bytes_max = 64 << 10;
    config.transport.append_bytes_max = 64 << 10;
    config.transport.stream_bytes_max = 256 << 10;
    let process = machine.boot(|platform| async move {
        let node = start(platform, config, Arc::new(Register)).await.expect("its disk is intact");
        drop(SimRuntime::spawn(keep_writing(node.clone())));
        node
    });
    process.await.expect("nobody kills it meanwhile")
}

/// Ends with its machine.
async fn keep_writing(node: Node<SimPlatform>) {
    loop {
        // Writes fail during an election; they only keep the disks busy.
        drop(node.write(Bytes::from_static(b"load")).await);
        SimRuntime::sleep(Duration::from_millis(100)).await;
    }
}

fn name(index: usize) -> String {
    format!("n{}", index + 1)
}

fn addr(index: usize) -> String {
    format!("{}:2380", name(index))
}
