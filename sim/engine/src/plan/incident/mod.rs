//! Incidents: correlated faults, under client load and with settings that make them matter. Independently drawn faults
//! seldom coincide like this. Examples: a node is offline until it needs a snapshot and then loses power while it
//! installs it; a majority loses power in the middle of an election.
//!
//! An incident consists of ordinary faults, so a plan describes it fully and `sim shrink` can take it apart.

mod disks;
mod leaders;
mod members;

use std::ops::Range;

use super::choice::{two_nodes, weighted};
use super::{DiskFault, FaultSpec, NodeSetup, TimedFault, Victim, Workload};
use crate::SplitMix;
use crate::platform::{CRASH_POINTS, CrashPoint};

/// The share of runs with an incident.
const PER_MILLE: u32 = 600;
/// The default share of incidents that are the only faults of their run.
const EXCLUSIVE_PER_MILLE: u32 = 400;
/// The share of bursts that are moved to the time of the incident.
const MOVED_PER_MILLE: u32 = 650;

/// The incident of a run.
#[derive(Debug, Default)]
pub(super) struct Incident {
    pub(super) faults: Vec<TimedFault>,
    /// Whether any of the faults needs disks.
    pub(super) needs_disks: bool,
    /// Whether the run has no other faults.
    pub(super) is_exclusive: bool,
}

/// Draws one incident, at about the given time.
type DrawIncident = fn(&mut IncidentBuilder<'_>, Range<u64>);

/// The kinds of incidents, and their weights.
const KINDS: [(u64, DrawIncident); 16] = [
    (6, |builder, time| builder.failed_install(time)),
    (4, |builder, time| builder.corrupt_catch_up(time)),
    (4, |builder, time| builder.full_and_behind(time)),
    (4, |builder, time| builder.slow_follower(time)),
    (3, |builder, time| builder.slow_log_offline(time)),
    (6, |builder, time| builder.slow_log_corrupt(time)),
    (5, |builder, time| builder.slow_log_leader(time)),
    (3, |builder, time| builder.slow_log_follower(time)),
    (5, |builder, time| builder.busy_store(time)),
    (9, |builder, time| builder.deposed_leader(time)),
    (5, |builder, time| builder.transfer_and_back(time)),
    (4, |builder, time| builder.lost_election(time)),
    (5, |builder, time| builder.jumping_clocks(time)),
    (2, |builder, time| builder.replace_in_partition(time)),
    (5, |builder, time| builder.repeated_join(time)),
    (2, |builder, time| builder.crash_loop(time)),
];

/// Draws an incident, or none, and changes the run's settings so that the incident matters.
pub(super) fn draw(
    rng: &mut SplitMix,
    nodes: u32,
    heal_ms: u64,
    setup: &mut NodeSetup,
    workload: &mut Workload,
) -> Incident {
    if !rng.chance(PER_MILLE) {
        return Incident::default();
    }
    let begins = rng.between(1_000, heal_ms - 3_500);
    let time = begins..begins + rng.between(1_200, 3_500);
    for burst in &mut workload.bursts_ms {
        if rng.chance(MOVED_PER_MILLE) {
            *burst = begins - 50 + rng.below(time.end - begins);
        }
    }
    let mut builder =
        IncidentBuilder { rng, nodes, setup, workload, faults: Vec::new(), exclusive_per_mille: EXCLUSIVE_PER_MILLE };
    let kind = weighted(builder.rng, &KINDS.map(|(weight, _)| weight));
    KINDS[kind].1(&mut builder, time);
    let mut faults = builder.faults;
    let exclusive_per_mille = builder.exclusive_per_mille;
    workload.bursts_ms.sort_unstable();
    for fault in &mut faults {
        fault.at_ms = fault.at_ms.min(heal_ms);
        fault.for_ms = fault.for_ms.min(heal_ms - fault.at_ms);
    }
    let needs_disks = faults.iter().any(|fault| matches!(fault.kind, FaultSpec::Disk(_)));
    Incident { faults, needs_disks, is_exclusive: rng.chance(exclusive_per_mille) }
}

struct IncidentBuilder<'a> {
    rng: &'a mut SplitMix,
    nodes: u32,
    setup: &'a mut NodeSetup,
    workload: &'a mut Workload,
    faults: Vec<TimedFault>,
    exclusive_per_mille: u32,
}

impl IncidentBuilder<'_> {
    fn add(&mut self, time: Range<u64>, kind: FaultSpec) {
        self.faults.push(TimedFault { at_ms: time.start, for_ms: time.end.saturating_sub(time.start), kind });
    }

    fn node(&mut self) -> u32 {
        1 + self.rng.below(u64::from(self.nodes)) as u32
    }

    /// Three distinct nodes.
    fn three_nodes(&mut self) -> [u32; 3] {
        let (one, other) = two_nodes(self.rng, self.nodes);
        let rest: Vec<u32> = (1..=self.nodes).filter(|node| ![one, other].contains(node)).collect();
        [one, other, rest[self.rng.below(rest.len() as u64) as usize]]
    }

    fn within(&mut self, time: &Range<u64>) -> u64 {
        self.rng.between(time.start, time.end)
    }

    /// Adds bursts of many clients with few operations each, since a client that waits for a response takes no part in
    /// what follows.
    fn busy_at<const N: usize>(&mut self, moments: [u64; N]) {
        self.workload.bursts_ms.extend(moments);
        self.workload.clients = self.workload.clients.max(self.rng.between(5, 10) as u32);
        self.workload.burst_ops = self.rng.between(1, 3) as u32;
        self.workload.pause_ms_max = self.rng.below(10);
    }

    /// Clients give up quickly, so their requests pile up where no node can finish them.
    fn crash_clients_often(&mut self) {
        self.workload.crash_per_mille = self.rng.between(300, 800) as u32;
        self.workload.burst_ops = self.rng.between(2, 8) as u32;
        self.workload.read_per_mille = self.rng.between(0, 300) as u32;
    }

    /// Makes a node that misses a few entries need a snapshot.
    fn purges_soon(&mut self) {
        self.setup.snapshot_every_entries = self.rng.between(2, 8);
        self.setup.keep_entries = self.rng.below(2);
    }

    /// Makes a node unreachable during `time`. Returns whether it restarts at the end.
    fn take_offline(&mut self, node: u32, time: Range<u64>) -> bool {
        let victim = Victim::Node(node);
        let kind = match self.rng.below(5) {
            0 => FaultSpec::Kill(victim),
            1 => FaultSpec::PowerLoss(victim),
            2 => FaultSpec::Clog(node),
            3 => FaultSpec::Pause(victim),
            _ => FaultSpec::Partition(vec![node]),
        };
        let starts_again = matches!(kind, FaultSpec::Kill(_) | FaultSpec::PowerLoss(_));
        self.add(time, kind);
        starts_again
    }

    /// A node crashes while it installs its next snapshot.
    fn crash_while_installing(&mut self, victim: Victim, from: u64) {
        self.crash_in_an_install(victim, from, false, CrashPoint::is_of_an_install);
    }

    /// Like `crash_while_installing`, for a node that restarts before it installs the snapshot.
    fn crash_while_installing_after_start(&mut self, victim: Victim, from: u64) {
        self.crash_in_an_install(victim, from, true, CrashPoint::is_of_an_install);
    }

    /// A node crashes after the received store has become the current one.
    fn crash_after_installing(&mut self, victim: Victim, from: u64) {
        self.crash_in_an_install(victim, from, false, CrashPoint::is_at_the_end_of_an_install);
    }

    fn crash_in_an_install(&mut self, victim: Victim, from: u64, starts: bool, fits: fn(&CrashPoint) -> bool) {
        let points: Vec<&CrashPoint> = CRASH_POINTS.iter().filter(|point| fits(point)).collect();
        let point = points[self.rng.below(points.len() as u64) as usize];
        let power = self.rng.chance(600);
        let down_ms = self.rng.skewed(5, 1_000);
        let nth = if starts && point.is_of_every_start() { 2 } else { 1 };
        let kind = FaultSpec::Disk(DiskFault::CrashPoint { victim, point, nth, power });
        self.add(from..from + down_ms, kind);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::RunPlan;

    #[test]
    fn incidents_fit_their_run_and_move_client_bursts() {
        let mut incidents = 0;
        let mut exclusive = 0;
        let mut moved = 0;
        for seed in 0..400 {
            let mut plan = RunPlan { faults: Vec::new(), ..RunPlan::draw(seed) };
            // Single-node runs have no incidents.
            plan.nodes = plan.nodes.max(3);
            // The latency between regions is drawn after the incident.
            plan.setup.memory = false;
            plan.setup.latency_us = 100;
            plan.workload.bursts_ms = vec![600; 4];
            let mut rng = SplitMix::new(seed);
            let incident = draw(&mut rng, plan.nodes, plan.heal_ms, &mut plan.setup, &mut plan.workload);
            incidents += u32::from(!incident.faults.is_empty());
            exclusive += u32::from(incident.is_exclusive);
            moved += u32::from(plan.workload.bursts_ms != [600; 4]);
            plan.faults = incident.faults;
            if plan.setup.memory {
                plan.faults.retain(|fault| !matches!(fault.kind, FaultSpec::Disk(_)));
            }
            plan.faults.sort_by_key(|fault| fault.at_ms);
            plan.check().expect("the plan is valid");
        }
        assert!(
            (200..280).contains(&incidents) && moved > incidents / 2,
            "{incidents} incidents, {moved} with clients"
        );
        assert!((40..incidents / 2).contains(&exclusive), "{exclusive} exclusive of {incidents}");
    }
}
