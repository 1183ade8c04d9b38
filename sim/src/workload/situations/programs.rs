//! Situations for the presets with a program, which keep their own plans.

use quorate_sim::SplitMix;
use quorate_sim::plan::{FaultSpec, RunPlan, TimedFault};

const PER_MILLE: u32 = 600;
/// Late enough for a holder that polls its lease to notice, and early enough to renew a lease of one second.
const LATENCY_MS: (u64, u64) = (58, 72);
const SLOW_MS: u64 = 1_200;
/// Longer than such a lease.
const PARTITION_MS: u64 = 1_800;

/// The network slows down, and then cuts off a node. So the last response that the node gets is a late one, and a
/// timer that counts from that response runs for too long.
pub(crate) fn add_slow_partition(plan: &mut RunPlan) {
    let mut rng = SplitMix::labelled(plan.seed, "slow partition");
    // These runs have deadlines that allow for no further fault.
    let has_mistake = plan.faults.iter().any(|fault| matches!(fault.kind, FaultSpec::Mistake(_)));
    // A wiped first node that no member can reach bootstraps a new cluster: a documented limit.
    let wipes_first_node = plan.setup.others_join;
    let allows_faults = plan.nodes > 1 && plan.maintenance().is_none() && !has_mistake && !wipes_first_node;
    if !rng.chance(PER_MILLE) || !allows_faults {
        return;
    }
    let at_ms = rng.between(1_500, plan.heal_ms.saturating_sub(SLOW_MS + PARTITION_MS));
    if at_ms + SLOW_MS + PARTITION_MS > plan.heal_ms {
        return;
    }
    let node = rng.between(1, plan.nodes.into()) as u32;
    plan.faults.push(TimedFault::new(at_ms, SLOW_MS, FaultSpec::Latency(rng.between(LATENCY_MS.0, LATENCY_MS.1))));
    plan.faults.push(TimedFault::new(at_ms + SLOW_MS, PARTITION_MS, FaultSpec::Partition(vec![node])));
    plan.faults.sort_by_key(|fault| fault.at_ms);
}
