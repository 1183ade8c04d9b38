//! Commands that are slow to apply on every node: among other faults, or alone while many clients write. A slow command
//! must never depose the leader.

use super::choice::in_a_burst;
use super::{Core, FaultSpec, NodeSetup, RunPlan, TimedFault, Workload};
use crate::SplitMix;

pub(super) const CLASS: &str = "slow command";

/// The share of runs with a slow command among other faults.
const PER_MILLE: u32 = 150;
/// The share of runs with only a slow command and a crowd of clients. Each costs as much as ten other runs.
const CROWDS_PER_MILLE: u32 = 10;

pub(super) fn draw(rng: &mut SplitMix, _: u32, heal_ms: u64, bursts_ms: &[u64]) -> Vec<TimedFault> {
    if !rng.chance(PER_MILLE) {
        return Vec::new();
    }
    let at_ms = in_a_burst(rng, bursts_ms);
    let for_ms = rng.skewed(50, 4_000).min(heal_ms - at_ms);
    vec![TimedFault { at_ms, for_ms, kind: FaultSpec::SlowCommand }]
}

/// Turns some plans into ones with a crowd, whose clients do not wait for responses. Many clients fill the backlog of
/// entries while the command is applied. A few clients that write for longer make more than a thousand commits, which
/// many would share.
pub(super) fn draw_crowd(rng: &mut SplitMix, plan: RunPlan) -> RunPlan {
    if !rng.chance(CROWDS_PER_MILLE) {
        return plan;
    }
    let at_ms = rng.between(1_500, 2_500);
    let (clients, burst_ops, for_ms) = if rng.chance(500) {
        (rng.between(15, 20), rng.between(130, 160), rng.between(3_000, 4_000))
    } else {
        (4, rng.between(1_150, 1_250), rng.between(12_000, 13_000))
    };
    let workload = Workload {
        clients: clients as u32,
        // The burst starts first, because a service may hold back all writes until its first one is applied.
        bursts_ms: vec![at_ms - 100],
        burst_ops: burst_ops as u32,
        read_per_mille: 0,
        crash_per_mille: 1_000,
        ..Workload::default()
    };
    let heal_ms = at_ms + for_ms;
    let faults = vec![TimedFault { at_ms, for_ms, kind: FaultSpec::SlowCommand }];
    RunPlan { spares: 0, heal_ms, setup: NodeSetup::default(), workload, faults, core: Core::default(), ..plan }
}
