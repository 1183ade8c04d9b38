//! A follower that cannot keep up: clients write more than its links carry. The log is short, so the other nodes soon
//! purge the entries that it lacks. The snapshots that it gets take long enough for resets to interrupt them.

use super::{FaultSpec, NodeSetup, TimedFault, Workload};
use crate::SplitMix;

pub(super) const CLASS: &str = "slow link";

/// The share of runs with a slow link.
const PER_MILLE: u32 = 120;
/// The bandwidth of each connection to the node.
const KIB_PER_S: (u64, u64) = (80, 600);
/// The log size limit in such a run.
const LOG_KIB: (u64, u64) = (256, 700);
/// The share of those runs in which the node's connections are reset, and the pause between two resets.
const RESETS_PER_MILLE: u32 = 500;
const RESET_EVERY_MS: (u64, u64) = (300, 1_500);

/// Drawn after the other faults, which depend on the times of the client bursts.
pub(super) fn draw(
    rng: &mut SplitMix,
    nodes: u32,
    heal_ms: u64,
    setup: &mut NodeSetup,
    workload: &mut Workload,
) -> Vec<TimedFault> {
    if !rng.chance(PER_MILLE) {
        return Vec::new();
    }
    let node = 1 + rng.below(nodes.into()) as u32;
    let at_ms = rng.between(1_000, heal_ms / 3);
    let for_ms = rng.between(heal_ms / 3, heal_ms - at_ms);
    setup.log_kib_max = rng.skewed(LOG_KIB.0, LOG_KIB.1);
    workload.padding_bytes = workload.padding_bytes.max(rng.between(8_000, 30_000) as usize);
    workload.keys = workload.keys.min(8);
    workload.read_per_mille = workload.read_per_mille.min(200);
    workload.bursts_ms.extend((0..3).map(|_| at_ms + rng.below(for_ms / 2)));
    workload.bursts_ms.sort_unstable();
    let operations = rng.between(200, 400);
    let each = operations / (u64::from(workload.clients) * workload.bursts_ms.len() as u64);
    workload.burst_ops = workload.burst_ops.max(each as u32);
    let kind = FaultSpec::SlowLink(node, rng.skewed(KIB_PER_S.0, KIB_PER_S.1));
    let mut faults = vec![TimedFault { at_ms, for_ms, kind }];
    if rng.chance(RESETS_PER_MILLE) {
        let every_ms = rng.between(RESET_EVERY_MS.0, RESET_EVERY_MS.1);
        for at_ms in (at_ms + every_ms..at_ms + for_ms).step_by(every_ms as usize) {
            // The plan does not know which peer leads.
            let peers = (1..=nodes).filter(|peer| *peer != node);
            faults.extend(peers.map(|peer| TimedFault { at_ms, for_ms: 0, kind: FaultSpec::Reset(peer, node) }));
        }
    }
    faults
}
