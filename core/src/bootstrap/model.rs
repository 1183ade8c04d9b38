//! Simulates whole bootstraps, with crashes at any point, lost disks, broken links and late nodes, in any order.

use std::collections::BTreeSet;
use std::time::Duration;

use proptest::prelude::*;

use super::decide::promises_needed;
use super::*;
use crate::types::NodeId;

const GRACE: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Default)]
struct Disk {
    promise: Option<Promise>,
    bootstrapped: Option<BootstrapRecord>,
    joined: Option<ClusterId>,
}

#[derive(Debug)]
struct Node {
    name: String,
    id: u64,
    disk: Disk,
    /// Set while the node runs and belongs to no cluster.
    process: Option<Bootstrap>,
    running: bool,
    /// The time since this start.
    age: Duration,
}

/// A step of a run. The numbers are node indexes, modulo the node count.
#[derive(Clone, Debug)]
enum Step {
    /// The first node polls the second.
    Poll(usize, usize),
    /// The first node cannot reach the second.
    PollFails(usize, usize),
    Act(usize),
    /// The node crashes before its decision is durable (`false`), or afterwards but before a peer sees it (`true`).
    ActAndCrash(usize, bool),
    Crash(usize),
    Start(usize),
    Wipe(usize),
    /// Time passes for one node.
    Wait(usize),
}

#[derive(Debug)]
struct World {
    list: InitialCluster,
    nodes: Vec<Node>,
    /// All records that were bootstrapped.
    bootstrapped: Vec<BootstrapRecord>,
    /// Ids whose disk is lost.
    wiped: BTreeSet<u64>,
    next_id: u64,
}

impl World {
    fn new(size: usize) -> Self {
        let names: Vec<_> = (0..size).map(|n| format!("n{n}")).collect();
        let members = names.iter().map(|name| (name.clone(), vec![format!("{name}:1")])).collect();
        let node = |(n, name)| {
            // Not in the order of names.
            Node {
                name,
                id: 1000 - n as u64 * 7 % 5,
                disk: Disk::default(),
                process: None,
                running: false,
                age: Duration::ZERO,
            }
        };
        let nodes = names.into_iter().enumerate().map(node).collect();
        let list = InitialCluster { token: "t".to_owned(), members };
        Self { list, nodes, bootstrapped: Vec::new(), wiped: BTreeSet::new(), next_id: 2000 }
    }

    fn start(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        if node.running {
            return;
        }
        node.running = true;
        node.age = Duration::ZERO;
        if node.disk.bootstrapped.is_none() && node.disk.joined.is_none() {
            let announcement = Announcement { name: node.name.clone(), node_id: node.id, ..Announcement::default() };
            let saved = node.disk.promise.clone();
            node.process = Some(Bootstrap::new(self.list.clone(), announcement, saved, GRACE).expect("it is listed"));
        }
    }

    fn crash(&mut self, at: usize) {
        self.nodes[at].running = false;
        self.nodes[at].process = None;
    }

    fn wipe(&mut self, at: usize) {
        self.crash(at);
        let node = &mut self.nodes[at];
        self.wiped.insert(node.id);
        node.id = self.next_id;
        node.disk = Disk::default();
        self.next_id += 1;
    }

    fn announcement(&self, at: usize) -> Option<Announcement> {
        let node = &self.nodes[at];
        let base = Announcement { name: node.name.clone(), node_id: node.id, ..Announcement::default() };
        match (&node.process, &node.disk) {
            _ if !node.running => None,
            (Some(process), _) => Some(process.announcement().clone()),
            (None, Disk { bootstrapped: Some(record), .. }) => {
                Some(Announcement { cluster: record.cluster_id().0, record: Some(record.clone()), ..base })
            }
            (None, Disk { joined: Some(cluster), .. }) => Some(Announcement { cluster: cluster.0, ..base }),
            (None, _) => None,
        }
    }

    fn poll(&mut self, at: usize, other: usize) {
        let announcement = self.announcement(other);
        let name = self.nodes[other].name.clone();
        let Some(process) = &mut self.nodes[at].process else { return };
        if at == other {
            return;
        }
        match announcement.map(|announcement| process.handle_announcement(&name, announcement)) {
            None => process.handle_silence(&name),
            Some(Ok(())) => {}
            Some(Err(_)) if !matches!(process.decide(), Decision::Ask { .. }) => {}
            // The node stops: an operator must act.
            Some(Err(BootstrapError::Changed(_))) => self.crash(at),
            Some(Err(error)) => panic!("{error}"),
        }
    }

    /// Performs one decision of the node; `durable` is whether the result reaches the disk.
    fn act(&mut self, at: usize, durable: bool) -> bool {
        let node = &mut self.nodes[at];
        let Some(process) = &mut node.process else { return false };
        match process.decide() {
            Decision::Ask { .. } => return false,
            Decision::Keep(promise) if durable => {
                node.disk.promise = Some(promise.clone());
                process.on_persisted(promise);
            }
            Decision::Found(record) => {
                // The cluster is bootstrapped whether or not this node persists the record.
                if durable {
                    node.disk.bootstrapped = Some(record.clone());
                    node.process = None;
                }
                self.bootstrapped.push(record);
            }
            Decision::Join { cluster, .. } if durable => {
                node.disk.joined = Some(cluster);
                node.process = None;
            }
            Decision::Keep(_) | Decision::Join { .. } => {}
        }
        true
    }

    fn step(&mut self, step: &Step) {
        let size = self.nodes.len();
        let at = |n: usize| n % size;
        match *step {
            Step::Poll(a, b) => self.poll(at(a), at(b)),
            Step::PollFails(a, b) => {
                let a = at(a);
                let b = at(b);
                let name = self.nodes[b].name.clone();
                if let Some(process) = self.nodes[a].process.as_mut().filter(|_| a != b) {
                    process.handle_silence(&name);
                }
            }
            Step::Act(a) => _ = self.act(at(a), true),
            Step::ActAndCrash(a, durable) => {
                let a = at(a);
                self.act(a, durable);
                self.crash(a);
            }
            Step::Crash(a) => self.crash(at(a)),
            Step::Start(a) => self.start(at(a)),
            Step::Wipe(a) => self.wipe(at(a)),
            Step::Wait(a) => {
                let node = &mut self.nodes[at(a)];
                node.age += GRACE / 2;
                let age = node.age;
                if let Some(process) = &mut node.process {
                    process.handle_time(age);
                }
            }
        }
    }

    /// Time passes, and every running node polls all others and acts.
    fn round(&mut self) {
        for at in 0..self.nodes.len() {
            self.step(&Step::Wait(at));
            for other in 0..self.nodes.len() {
                self.poll(at, other);
            }
            while self.act(at, true) {}
        }
    }

    /// Whether more initial members of the first record have lost their disk than the protocol tolerates.
    fn exceeds_tolerance(&self) -> bool {
        let initial_members = self.bootstrapped.first().map(|record| record.membership().members).unwrap_or_default();
        let wiped = initial_members.keys().filter(|NodeId(id)| self.wiped.contains(id)).count();
        wiped > initial_members.len().saturating_sub(1) / 2
    }

    fn clusters(&self) -> BTreeSet<ClusterId> {
        self.bootstrapped.iter().map(BootstrapRecord::cluster_id).collect()
    }

    fn unjoined(&self) -> usize {
        self.nodes.iter().filter(|node| node.running && node.process.is_some()).count()
    }
}

/// `wipes` is the weight of lost disks.
fn steps(wipes: u32) -> impl Strategy<Value = Vec<Step>> {
    let n = 0..60_usize;
    let step = prop_oneof![
        30 => (n.clone(), n.clone()).prop_map(|(a, b)| Step::Poll(a, b)),
        2 => (n.clone(), n.clone()).prop_map(|(a, b)| Step::PollFails(a, b)),
        20 => n.clone().prop_map(Step::Act),
        2 => (n.clone(), any::<bool>()).prop_map(|(a, durable)| Step::ActAndCrash(a, durable)),
        1 => n.clone().prop_map(Step::Crash),
        6 => n.clone().prop_map(Step::Start),
        wipes => n.clone().prop_map(Step::Wipe),
        5 => n.prop_map(Step::Wait),
    ];
    proptest::collection::vec(step, 0..400)
}

fn some_running(world: &mut World, running: u8) {
    for n in (0..world.nodes.len()).filter(|n| running & (1 << n) != 0) {
        world.start(n);
    }
}

proptest! {
    /// There is at most one cluster, unless its initial members have lost too many disks. Without disk loss, all nodes
    /// eventually enter it.
    #[test]
    fn at_most_one_cluster_forms_and_all_nodes_eventually_join(
        size in 1..8_usize,
        running in any::<u8>(),
        steps in prop_oneof![steps(0), steps(1)],
    ) {
        let mut world = World::new(size);
        some_running(&mut world, running);
        for step in &steps {
            world.step(step);
            prop_assert!(world.clusters().len() < 2 || world.exceeds_tolerance(), "{:?}", world);
        }
        if world.wiped.is_empty() {
            for at in 0..size {
                world.start(at);
            }
            for _ in 0..12 {
                world.round();
            }
            prop_assert_eq!(world.clusters().len(), 1, "{:?}", world);
            prop_assert_eq!(world.unjoined(), 0, "{:?}", world);
        }
    }

    /// A connected quorum bootstraps a cluster even if the other nodes never start.
    #[test]
    fn a_quorum_of_nodes_eventually_bootstraps(size in 1..8_usize, shift in 0..8_usize, steps in steps(0)) {
        let mut world = World::new(size);
        let up: Vec<_> = (0..promises_needed(size)).map(|n| (n + shift) % size).collect();
        for at in &up {
            world.start(*at);
        }
        // Only steps among these nodes are taken, so no other node is started.
        for step in &steps {
            let mine = |n: &usize| up.contains(&(n % size));
            let theirs = match step {
                Step::Poll(a, b) | Step::PollFails(a, b) => mine(a) && mine(b),
                Step::Act(a) | Step::ActAndCrash(a, _) => mine(a),
                Step::Crash(a) | Step::Start(a) | Step::Wipe(a) | Step::Wait(a) => mine(a),
            };
            if theirs {
                world.step(step);
            }
        }
        for at in &up {
            world.start(*at);
        }
        for _ in 0..12 {
            world.round();
        }
        prop_assert_eq!(world.clusters().len(), 1, "{:?}", world);
        prop_assert_eq!(world.unjoined(), 0, "{:?}", world);
    }
}

/// The limitation in the module's documentation. Also shows that the model can detect a second cluster.
#[test]
fn wiped_one_of_two_members_can_form_a_second_cluster_with_a_new_node() {
    let mut world = World::new(3);
    for at in [0, 1] {
        world.start(at);
    }
    for _ in 0..6 {
        world.round();
    }
    assert_eq!(world.clusters().len(), 1);
    world.wipe(1);
    world.crash(0);
    for at in [1, 2] {
        world.start(at);
    }
    for _ in 0..6 {
        world.round();
    }
    assert!(world.clusters().len() == 2 && world.exceeds_tolerance());
}

/// A wiped node cannot bootstrap again, even before the third initial member has learnt of the bootstrap.
#[test]
fn wiped_one_of_three_members_cannot_form_a_second_cluster() {
    for (wiped, other, away) in [(0, 1, 2), (0, 2, 1), (1, 0, 2), (1, 2, 0), (2, 0, 1), (2, 1, 0)] {
        let mut world = World::new(3);
        for at in 0..3 {
            world.start(at);
        }
        while world.bootstrapped.is_empty() {
            for at in 0..3 {
                for other in 0..3 {
                    world.poll(at, other);
                }
                world.act(at, true);
            }
        }
        world.wipe(wiped);
        world.crash(away);
        world.crash(other);
        for at in [wiped, other] {
            world.start(at);
        }
        for _ in 0..9 {
            world.round();
        }
        assert!(world.clusters().len() == 1 && !world.exceeds_tolerance());
    }
}
