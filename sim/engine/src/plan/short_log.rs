//! A log that exceeds its size limit while a follower is down, and a leadership that changes just then. The leader
//! postpones the purge for that follower, so the purge is pending when the leader steps down.

use super::choice::two_nodes;
use super::{Core, FaultSpec, MemberFault, NodeSetup, RunPlan, TimedFault, Victim, Workload};
use crate::SplitMix;

/// The share of such runs.
const PER_MILLE: u32 = 20;
/// How long the clients stay idle afterwards. Another write could cause a new purge.
const IDLE_MS: u64 = 3_500;

/// Turns some plans into such runs.
pub(super) fn draw(rng: &mut SplitMix, plan: RunPlan) -> RunPlan {
    if !rng.chance(PER_MILLE) {
        return plan;
    }
    let (down, successor) = two_nodes(rng, plan.nodes);
    let down_ms = rng.between(800, 1_500);
    let burst_ms = rng.between(2_500, 3_500);
    // The snapshot and the purge each wait for a round of the compaction task.
    let transfer_ms = burst_ms + rng.between(150, 400);
    let faults = vec![
        TimedFault { at_ms: down_ms, for_ms: burst_ms + 1_000 - down_ms, kind: FaultSpec::Kill(Victim::Node(down)) },
        TimedFault { at_ms: transfer_ms, for_ms: 0, kind: FaultSpec::Member(MemberFault::Transfer(successor)) },
    ];
    let workload = Workload {
        clients: rng.between(5, 7) as u32,
        bursts_ms: vec![burst_ms],
        burst_ops: 6,
        pause_ms_max: 0,
        read_per_mille: 0,
        padding_bytes: 20_000,
        ..Workload::default()
    };
    let setup = NodeSetup { log_kib_max: rng.between(256, 400), ..NodeSetup::default() };
    RunPlan { spares: 0, heal_ms: burst_ms + IDLE_MS, setup, workload, faults, core: Core::default(), ..plan }
}
