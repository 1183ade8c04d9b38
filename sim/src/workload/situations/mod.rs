//! Aimed situations: a few faults, features and knobs that make rare events coincide.
//!
//! Some branches need three or four conditions at once, which independent draws meet less than once in a long sweep. A
//! situation fixes only those conditions. The other knobs and all timing still vary with the seed.

mod clients;
mod cluster;
mod disks;
mod programs;

use quorate_sim::SplitMix;
use quorate_sim::plan::{DiskFault, FaultSpec, RunPlan, TimedFault, Victim, Workload};

pub(super) use self::programs::add_slow_partition;
use super::features::{Feature, name_of};
use crate::knobs;

const NODES: u32 = 3;
/// The cluster has a leader by this time.
const READY_MS: u64 = 1_500;
/// How long a run continues after its last fault or burst.
const TAIL_MS: u64 = 1_000;

/// Seeds take these in turn, so `--shard` selects one.
const SITUATIONS: &[fn(&mut Situation)] = &[
    disks::full_with_long_log,
    disks::full_without_leader,
    disks::full_during_rewrite,
    disks::full_before_a_retry,
    disks::slow_commit_during_backup,
    disks::lost_write_before_power_loss,
    disks::interrupted_rebuild,
    disks::corrupt_older_segment,
    cluster::stop_with_stalled_disk,
    cluster::removal_during_writes,
    cluster::restarts_between_writes,
    cluster::partition_after_forwarded_writes,
    cluster::watchers_without_quorum,
    cluster::waiters_without_quorum,
    cluster::suspended_archiver,
    clients::concurrent_large_reads,
    clients::scans_of_deleted_keys,
    clients::idempotent_writes_of_few_users,
    clients::compactions_beside_observers,
    clients::idempotency_keys_after_their_expiry,
    clients::reuse_during_sweeps,
];

/// The plan of a seed, before its knobs are [adapted](knobs::adapt). Its `api` has only the features.
pub(super) fn draw(seed: u64) -> RunPlan {
    let mut situation = Situation::new(seed);
    SITUATIONS[(seed % SITUATIONS.len() as u64) as usize](&mut situation);
    situation.into_plan()
}

/// A plan in the making. It starts without faults.
struct Situation {
    plan: RunPlan,
    rng: SplitMix,
}

impl Situation {
    fn new(seed: u64) -> Self {
        let mut rng = SplitMix::labelled(seed, "situation");
        let mut plan = RunPlan::new(seed, NODES, 0);
        plan.knobs = knobs::draw(seed);
        // Neither is the default, so the plan is not a maintenance run, in which every request must succeed.
        plan.setup.latency_us = rng.skewed(200, 2_000);
        plan.setup.sync_us_max = rng.skewed(2_000, 8_000);
        Self { plan, rng }
    }

    fn into_plan(self) -> RunPlan {
        let mut plan = self.plan;
        plan.faults.sort_by_key(|fault| fault.at_ms);
        let fault_ends_ms = plan.faults.iter().map(|fault| fault.at_ms + fault.for_ms);
        let burst_ends_ms = plan.workload.bursts_ms.iter().map(|at_ms| at_ms + TAIL_MS);
        plan.heal_ms = fault_ends_ms.chain(burst_ends_ms).max().unwrap_or(READY_MS);
        plan
    }

    /// Sets the clients and their features.
    fn clients(&mut self, features: &[Feature], workload: Workload) {
        let words: Vec<_> = features.iter().map(name_of).collect();
        self.plan.workload = Workload { api: words.join(" "), ..workload };
    }

    /// Draws a knob from a part of its range.
    fn knob(&mut self, name: &str, min: u64, max: u64) {
        self.plan.knobs.insert(name.to_owned(), self.rng.between(min, max));
    }

    fn fault(&mut self, at_ms: u64, for_ms: u64, kind: FaultSpec) {
        self.plan.faults.push(TimedFault::new(at_ms, for_ms, kind));
    }

    fn disk_fault(&mut self, at_ms: u64, for_ms: u64, fault: DiskFault) {
        self.fault(at_ms, for_ms, FaultSpec::Disk(fault));
    }

    fn any_node(&mut self) -> u32 {
        self.rng.between(1, NODES.into()) as u32
    }

    fn padding_bytes(&mut self, min: u64, max: u64) -> usize {
        self.rng.between(min, max) as usize
    }
}

fn all_nodes() -> impl Iterator<Item = Victim> {
    (1..=NODES).map(Victim::Node)
}

/// `count` moments at equal intervals.
fn every(interval_ms: u64, first_ms: u64, count: u64) -> Vec<u64> {
    (0..count).map(|number| first_ms + number * interval_ms).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_situation_is_valid_and_keeps_its_knobs_in_their_ranges() {
        let specs = knobs::all();
        for plan in (0..20 * SITUATIONS.len() as u64).map(draw) {
            plan.check().expect("a situation is a valid plan");
            assert_eq!(plan.maintenance(), None, "{plan}");
            for (name, value) in &plan.knobs {
                assert!(specs.iter().any(|knob| knob.name == name && knob.drawn.contains(value)), "{name}: {value}");
            }
        }
    }
}
