//! Draws a plan from a seed.

use super::choice::{in_a_burst, some_nodes, two_nodes, weighted};
use super::{
    Core, FaultSpec, MemberFault, NodeSetup, RunPlan, TimedFault, Victim, Workload, bandwidth, clock, connection,
    delayed_responses, disk, disk_speed, dns, first_node, incident, log_tail, maintenance, member, mistake, short_log,
    slow_command,
};
use crate::SplitMix;

impl RunPlan {
    /// Draws the plan of a seed.
    pub fn draw(seed: u64) -> Self {
        let mut shape = SplitMix::labelled(seed, "shape");
        // A run with five nodes takes twice the time, and few faults need more than three.
        let nodes = if shape.chance(800) { 3 } else { 5 };
        let heal_ms = shape.between(5_000, 15_000);
        let mut workload = Workload::draw(&mut SplitMix::labelled(seed, "workload"), heal_ms);
        workload.draw_crashes_and_retries(&mut SplitMix::labelled(seed, "client habits"));
        workload.draw_bulk(&mut SplitMix::labelled(seed, "bulk"));
        workload.draw_conditions(&mut SplitMix::labelled(seed, "conditions"));
        workload.draw_inputs(&mut SplitMix::labelled(seed, "inputs"));
        workload.history_s = draw_history(&mut SplitMix::labelled(seed, "history"));
        let mut setup = NodeSetup::draw(&mut SplitMix::labelled(seed, "setup"));
        setup.short_reads_per_mille = disk::draw_short_reads(&mut SplitMix::labelled(seed, "short reads"));
        setup.clocks = clock::draw_setup(&mut SplitMix::labelled(seed, "clocks"), nodes);
        setup.copy_on_write = draw_nodes(&mut SplitMix::labelled(seed, "copy on write"), nodes, 500);
        setup.reserves_nothing = draw_nodes(&mut SplitMix::labelled(seed, "reservations"), nodes, 700);
        setup.dead_addresses = dns::draw_dead_addresses(&mut SplitMix::labelled(seed, "dead addresses"), nodes);
        setup.upgrades = SplitMix::labelled(seed, "upgrades").chance(500);
        setup.loses_leader = SplitMix::labelled(seed, "last leader").chance(LOSES_LEADER_PER_MILLE);
        setup.waits_for_ms = draw_wait(&mut SplitMix::labelled(seed, "deadlines"));
        setup.dirty_kib_max = draw_dirty_limit(&mut SplitMix::labelled(seed, "dirty limit"));
        let mut incident = SplitMix::labelled(seed, "incident");
        let incident = incident::draw(&mut incident, nodes, heal_ms, &mut setup, &mut workload);
        let slow =
            disk_speed::draw(&mut SplitMix::labelled(seed, "disk speeds"), nodes, heal_ms, &mut setup, &mut workload);
        let concerns: [(&str, DrawFaults); 9] = [
            ("faults", draw_faults),
            ("disk faults", disk::draw),
            ("clock faults", clock::draw),
            ("suspensions", clock::draw_suspension),
            ("connection faults", connection::draw),
            ("names", dns::draw),
            ("absences", draw_absence),
            ("slow commands", slow_command::draw),
            ("log tails", log_tail::draw),
        ];
        let drawn = concerns
            .map(|(label, draw)| draw(&mut SplitMix::labelled(seed, label), nodes, heal_ms, &workload.bursts_ms));
        let mut faults = if incident.is_exclusive { Vec::new() } else { drawn.concat() };
        faults.sort_by_key(|fault| fault.at_ms);
        add_quiet_period(&mut SplitMix::labelled(seed, "quiet"), &mut faults, heal_ms);
        faults.extend(incident.faults);
        faults.extend(slow);
        let mut members = SplitMix::labelled(seed, "members");
        setup.memory |= member::draw_memory(&mut members) && !incident.needs_disks;
        let members = member::draw(&mut members, nodes, heal_ms, &workload.bursts_ms, &mut setup);
        faults.extend(members.faults);
        if setup.memory {
            // An in-memory cluster has no disks.
            faults.retain(|fault| !fault.kind.needs_disk());
        }
        let mut bandwidth = SplitMix::labelled(seed, "bandwidth");
        faults.extend(bandwidth::draw(&mut bandwidth, nodes, heal_ms, &mut setup, &mut workload));
        if !incident.is_exclusive {
            faults.extend(delayed_responses::draw(
                &mut SplitMix::labelled(seed, "delayed responses"),
                &faults,
                heal_ms,
            ));
        }
        let mistake = mistake::draw(&mut SplitMix::labelled(seed, "mistakes"), nodes, heal_ms, setup.memory);
        mistake.clear_quiet_period(&mut faults);
        faults.extend(mistake.faults);
        workload.bursts_ms.extend(mistake.bursts_ms);
        workload.bursts_ms.sort_unstable();
        faults.sort_by_key(|fault| fault.at_ms);
        // Drawn last, since it depends on the heartbeat interval. A client that reads a large state in pages would time
        // out: each page takes several round trips.
        if workload.keys as usize * workload.padding_bytes < FAR_STATE_BYTES_MAX {
            setup.draw_distance(&mut SplitMix::labelled(seed, "distance"));
        }
        let core = Core::draw(seed, nodes);
        let plan = Self { spares: members.spares, setup, workload, faults, core, ..Self::new(seed, nodes, heal_ms) };
        if SplitMix::labelled(seed, "single node").chance(SINGLE_NODE_PER_MILLE) {
            return plan.into_single_node();
        }
        let plan = first_node::draw(&mut SplitMix::labelled(seed, "first node"), plan);
        let plan = maintenance::draw(&mut SplitMix::labelled(seed, "maintenance"), plan);
        let plan = short_log::draw(&mut SplitMix::labelled(seed, "short log"), plan);
        let plan = slow_command::draw_crowd(&mut SplitMix::labelled(seed, "crowds"), plan);
        super::self_repair::draw(&mut SplitMix::labelled(seed, "self-repair"), plan)
    }

    /// Adapts the plan to a single node, which has no peer to recover lost data from.
    fn into_single_node(mut self) -> Self {
        self.nodes = 1;
        self.spares = 0;
        self.core = Core::default();
        // The last member can be neither removed nor replaced.
        self.setup.repairs = false;
        self.setup.clocks.truncate(1);
        self.setup.disks_kib_per_s.truncate(1);
        self.setup.copy_on_write.retain(|node| *node == 1);
        self.setup.reserves_nothing.retain(|node| *node == 1);
        self.setup.dead_addresses.retain(|node| *node == 1);
        let faults = std::mem::take(&mut self.faults);
        let removes = |fault: &TimedFault| {
            matches!(fault.kind, FaultSpec::Member(MemberFault::Remove(_) | MemberFault::Replace(_)))
        };
        let is_possible = |fault: &TimedFault| {
            !removes(fault) && Self { faults: vec![fault.clone()], ..self.clone() }.check().is_ok()
        };
        self.faults = faults.into_iter().filter(is_possible).collect();
        self
    }
}

/// The share of single-node runs.
const SINGLE_NODE_PER_MILLE: u32 = 50;

/// The number of fault classes that `draw_faults` chooses from.
const CLASSES: u64 = 18;

/// Draws one group of faults, given its stream, the number of nodes, the healing time, and the bursts.
type DrawFaults = fn(&mut SplitMix, u32, u64, &[u64]) -> Vec<TimedFault>;

/// The share of runs with a fault-free period, in which the cluster recovers before the next fault.
const QUIET_PER_MILLE: u32 = 400;

/// The share of clusters that lose their leader once more after recovery.
const LOSES_LEADER_PER_MILLE: u32 = 300;

/// The share of multi-region runs, in which a round trip takes longer than the heartbeat interval.
const FAR_PER_MILLE: u32 = 50;
/// The largest state of a multi-region cluster.
const FAR_STATE_BYTES_MAX: usize = 200_000;

/// The share of runs that start without one of the initial members.
const ABSENCES_PER_MILLE: u32 = 80;

/// An initial member is down while the others bootstrap the cluster, or for most of that time.
fn draw_absence(rng: &mut SplitMix, nodes: u32, heal_ms: u64, _: &[u64]) -> Vec<TimedFault> {
    if !rng.chance(ABSENCES_PER_MILLE) {
        return Vec::new();
    }
    let node = 1 + rng.below(u64::from(nodes)) as u32;
    let at_ms = rng.skewed(0, 100);
    let for_ms = rng.between(1_000, heal_ms / 2);
    vec![TimedFault { at_ms, for_ms, kind: FaultSpec::Kill(Victim::Node(node)) }]
}

/// In half of the clusters the state machine has periodic deadlines.
fn draw_wait(rng: &mut SplitMix) -> u64 {
    if rng.chance(500) { rng.skewed(100, 3_000) } else { 0 }
}

/// Some stores commit by size, and so delay writes, reject them and stop applying while a commit is slow.
fn draw_dirty_limit(rng: &mut SplitMix) -> u64 {
    if rng.chance(150) { rng.skewed(16, 128) } else { 0 }
}

/// In some clusters the history retention is shorter than the run.
fn draw_history(rng: &mut SplitMix) -> u32 {
    if rng.chance(300) { rng.between(1, 6) as u32 } else { 0 }
}

/// No nodes with probability `none_per_mille`; otherwise some or all.
fn draw_nodes(rng: &mut SplitMix, nodes: u32, none_per_mille: u32) -> Vec<u32> {
    if rng.chance(none_per_mille) {
        return Vec::new();
    }
    let all = rng.chance(500);
    (1..=nodes).filter(|_| all || rng.chance(500)).collect()
}

/// Removes the faults from one period, and ends earlier faults before it.
pub(super) fn add_quiet_period(rng: &mut SplitMix, faults: &mut Vec<TimedFault>, heal_ms: u64) {
    if !rng.chance(QUIET_PER_MILLE) {
        return;
    }
    let for_ms = rng.between(1_000, 4_000).min(heal_ms / 2);
    let begins = rng.between(500, heal_ms - for_ms);
    faults.retain(|fault| !(begins..begins + for_ms).contains(&fault.at_ms));
    for fault in faults.iter_mut().filter(|fault| fault.at_ms < begins) {
        fault.for_ms = fault.for_ms.min(begins - fault.at_ms);
    }
}

impl NodeSetup {
    pub(super) fn draw(rng: &mut SplitMix) -> Self {
        let often = rng.chance(600);
        Self {
            snapshot_every_entries: if often { rng.between(3, 40) } else { rng.between(200, 2_000) },
            keep_entries: if often { rng.below(8) } else { rng.below(200) },
            segment_kib: [32, 32, 32, 64, 64, 64, 128, 256][rng.below(8) as usize],
            cache_bytes: [1 << 20, 1 << 20, rng.below(8_000), rng.below(200)][rng.below(4) as usize] as usize,
            latency_us: rng.skewed(50, 5_000),
            heartbeat_ms: if rng.chance(400) { 50 } else { rng.between(50, 150) },
            sync_us_max: [(200, 2_000), (2_000, 20_000), (20_000, 50_000)].map(|(low, high)| rng.between(low, high))
                [[0, 0, 1, 1, 2][rng.below(5) as usize]],
            us_per_kib: if rng.chance(400) { 0 } else { rng.between(5, 300) },
            sync_stall_per_mille: if rng.chance(300) { rng.between(1, 30) as u32 } else { 0 },
            store_cache_bytes: if rng.chance(600) { rng.below(32 << 10) as usize } else { 1 << 20 },
            ..NodeSetup::default()
        }
    }

    fn draw_distance(&mut self, rng: &mut SplitMix) {
        if rng.chance(FAR_PER_MILLE) {
            self.latency_us = 1_000 * rng.between(self.heartbeat_ms / 2, self.heartbeat_ms);
        }
    }
}

impl Workload {
    fn draw(rng: &mut SplitMix, heal_ms: u64) -> Self {
        let clients = rng.between(2, 10);
        let mut bursts_ms: Vec<u64> = (0..rng.between(2, 10)).map(|_| rng.between(500, heal_ms - 200)).collect();
        bursts_ms.sort_unstable();
        let operations = rng.between(60, 300);
        Self {
            clients: clients as u32,
            keys: rng.between(1, 8) as u32,
            burst_ops: (operations / (clients * bursts_ms.len() as u64)).max(1) as u32,
            bursts_ms,
            pause_ms_max: if rng.chance(500) { 0 } else { rng.skewed(1, 400) },
            read_per_mille: rng.between(100, 700) as u32,
            stale_per_mille: if rng.chance(500) { 200 } else { 0 },
            delete_per_mille: rng.between(0, 300) as u32,
            padding_bytes: if rng.chance(400) { rng.skewed(200, 16_000) as usize } else { 0 },
            ..Self::default()
        }
    }

    /// Less common requests. Like faults they mask each other, so each is left out of most runs, and some runs have no
    /// reads or no deletes.
    fn draw_inputs(&mut self, rng: &mut SplitMix) {
        self.odd_names = rng.chance(250);
        self.revalidate_per_mille = if rng.chance(350) { rng.between(100, 1_000) as u32 } else { 0 };
        self.page_items = if rng.chance(350) { rng.between(1, 5) as u32 } else { 0 };
        if rng.chance(100) {
            self.read_per_mille = 0;
        }
        if rng.chance(250) {
            self.delete_per_mille = 0;
        }
        self.backup_per_mille = if rng.chance(250) { rng.between(100, 1_000) as u32 } else { 0 };
    }

    fn draw_conditions(&mut self, rng: &mut SplitMix) {
        self.conditional_per_mille = if rng.chance(500) { rng.between(50, 900) as u32 } else { 0 };
    }

    /// Some states are larger than one snapshot chunk.
    fn draw_bulk(&mut self, rng: &mut SplitMix) {
        if rng.chance(80) {
            self.keys = rng.between(24, 60) as u32;
            self.padding_bytes = rng.between(8_000, 30_000) as usize;
        }
    }

    fn draw_crashes_and_retries(&mut self, rng: &mut SplitMix) {
        self.crash_per_mille = if rng.chance(400) { rng.between(5, 150) as u32 } else { 0 };
        self.retry_per_mille = if rng.chance(500) { rng.between(200, 1_000) as u32 } else { 0 };
    }
}

/// Half of the faults start in a burst, so that they interrupt requests.
fn draw_faults(rng: &mut SplitMix, nodes: u32, heal_ms: u64, bursts_ms: &[u64]) -> Vec<TimedFault> {
    let mut weights: Vec<u64> = (0..CLASSES).map(|_| if rng.chance(450) { rng.between(1, 10) } else { 0 }).collect();
    if weights.iter().all(|w| *w == 0) {
        weights[10] = 1;
    }
    let every_ms = rng.skewed(100, 3_000);
    let for_ms_max = if rng.chance(300) { rng.between(2_000, 6_000) } else { rng.skewed(50, 4_000) };
    let mut at_ms = rng.between(100, 2_500);
    let mut faults = Vec::new();
    while at_ms < heal_ms {
        let kind = draw_kind(rng, &weights, nodes);
        let begins = if rng.chance(500) { in_a_burst(rng, bursts_ms) } else { at_ms };
        let for_ms = rng.skewed(5, for_ms_max).min(heal_ms - begins);
        faults.push(TimedFault { at_ms: begins, for_ms, kind });
        at_ms += rng.between(1, 2 * every_ms);
    }
    faults
}

/// Draws from all classes of `draw_faults`, with equal weights.
pub(super) fn draw_any_kind(rng: &mut SplitMix, nodes: u32) -> FaultSpec {
    draw_kind(rng, &[1; CLASSES as usize], nodes)
}

fn draw_kind(rng: &mut SplitMix, weights: &[u64], nodes: u32) -> FaultSpec {
    let class = weighted(rng, weights);
    let (node, other) = two_nodes(rng, nodes);
    match class {
        0 => FaultSpec::Partition(some_nodes(rng, nodes, (nodes - 1) / 2)),
        1 => FaultSpec::Partition(some_nodes(rng, nodes, nodes / 2 + 1)),
        2 => FaultSpec::IsolateLeader,
        3 => FaultSpec::OneWay(node, other),
        4 => FaultSpec::LeaderHalfDeaf(rng.chance(500)),
        5 => FaultSpec::Link(node, other),
        6 => FaultSpec::Stall(node, other),
        7 => FaultSpec::Latency(rng.skewed(5, 400)),
        8 => FaultSpec::Reset(node, other),
        9 => FaultSpec::Kill(Victim::Node(node)),
        10 => FaultSpec::Kill(Victim::Leader),
        11 => FaultSpec::PowerLoss(Victim::Node(node)),
        12 => FaultSpec::PowerLoss(Victim::Leader),
        13 => FaultSpec::PowerLossAll,
        14 => FaultSpec::KillAll,
        15 => FaultSpec::PowerLossMajority(some_nodes(rng, nodes, nodes / 2 + 1)),
        16 => FaultSpec::Pause(if rng.chance(500) { Victim::Leader } else { Victim::Node(node) }),
        _ => FaultSpec::DiskStall(if rng.chance(500) { Victim::Leader } else { Victim::Node(node) }),
    }
}
