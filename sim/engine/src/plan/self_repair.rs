//! Runs without an operator, in which a cluster must repair itself: values rot on every node, or a disk is lost.

use super::choice::in_a_burst;
use super::{DiskFault, FaultSpec, MemberFault, Place, Rot, RunPlan, TimedFault, Victim};
use crate::SplitMix;

/// The share of runs in which values rot on all nodes.
const VALUES_PER_MILLE: u32 = 100;
/// The share of the runs with a lost disk in which its node replaces the lost member.
const REPLACES_PER_MILLE: u32 = 500;

pub(super) fn draw(rng: &mut SplitMix, mut plan: RunPlan) -> RunPlan {
    // Where the others join a first node, nothing may overlap its wipe, and it has no list of peers to ask.
    if plan.setup.memory || plan.setup.others_join || plan.nodes < 3 || plan.maintenance().is_some() {
        return plan;
    }
    if rng.chance(VALUES_PER_MILLE) {
        plan.setup.values_rot = true;
        for _ in 0..rng.skewed(3, 40) {
            let at_ms =
                if rng.chance(500) { in_a_burst(rng, &plan.workload.bursts_ms) } else { rng.below(plan.heal_ms) };
            let victim = Victim::Node(1 + rng.below(plan.nodes.into()) as u32);
            let rot =
                DiskFault::Rot { victim, place: Place::RunningStore, rot: Rot::Bit, pick: rng.next(), power: false };
            plan.faults.push(TimedFault { at_ms: at_ms.min(plan.heal_ms - 1), for_ms: 0, kind: FaultSpec::Disk(rot) });
        }
        plan.faults.sort_by_key(|fault| fault.at_ms);
    }
    let kinds = || plan.faults.iter().map(|fault| &fault.kind);
    let loses_disk = kinds().any(|kind| matches!(kind, FaultSpec::Disk(DiskFault::Wipe { .. })));
    // A replacement must have the lost member's address.
    let keeps_addresses =
        !kinds().any(|kind| matches!(kind, FaultSpec::Member(MemberFault::Move(_) | MemberFault::MoveAll)));
    if loses_disk && keeps_addresses && rng.chance(REPLACES_PER_MILLE) {
        plan.setup.replaces_lost_members = true;
    }
    plan
}
