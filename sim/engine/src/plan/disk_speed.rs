//! Disk throughput, and a state that is large for one of the disks.
//!
//! No run moves gigabytes. What matters is the time that a disk needs for the whole state, relative to the timeouts. So
//! in some runs one disk's speed is scaled down by the same factor as the state.

use super::{FaultSpec, NodeSetup, TimedFault, Victim, Workload};
use crate::SplitMix;

/// The share of runs whose disks have different speeds, from a network volume to a good SSD.
const MIXED_PER_MILLE: u32 = 300;
const MIXED_KIB_PER_S: (u64, u64) = (10_000, 1_000_000);

/// The share of runs in which a node needs a snapshot that keeps its disk busy for up to minutes.
const LARGE_PER_MILLE: u32 = 25;
const LARGE_KIB_PER_S: (u64, u64) = (15, 100);

pub(super) fn draw(
    rng: &mut SplitMix,
    nodes: u32,
    heal_ms: u64,
    setup: &mut NodeSetup,
    workload: &mut Workload,
) -> Vec<TimedFault> {
    if rng.chance(MIXED_PER_MILLE) {
        let (slow, fast) = MIXED_KIB_PER_S;
        setup.disks_kib_per_s = (0..nodes).map(|_| rng.skewed(slow, fast)).collect();
    }
    if !rng.chance(LARGE_PER_MILLE) {
        return Vec::new();
    }
    let node = 1 + rng.below(u64::from(nodes)) as u32;
    setup.disks_kib_per_s.resize(nodes as usize, 0);
    setup.disks_kib_per_s[node as usize - 1] = rng.between(LARGE_KIB_PER_S.0, LARGE_KIB_PER_S.1);
    setup.store_cache_bytes = setup.store_cache_bytes.max(64 << 10);
    setup.snapshot_every_entries = rng.between(3, 20);
    setup.keep_entries = rng.below(2);
    // The node is down while the state grows.
    let away = rng.between(600, 1_500);
    let back = rng.between(away + 1_500, heal_ms - 500);
    workload.keys = rng.between(24, 60) as u32;
    workload.padding_bytes = rng.between(8_000, 30_000) as usize;
    workload.clients = workload.clients.max(4);
    workload.bursts_ms = (0..rng.between(2, 5)).map(|_| rng.between(away + 100, back)).collect();
    workload.bursts_ms.sort_unstable();
    workload.burst_ops =
        (rng.between(80, 200) / (u64::from(workload.clients) * workload.bursts_ms.len() as u64)) as u32 + 1;
    workload.read_per_mille = 100;
    workload.delete_per_mille = 50;
    // A conditional write whose condition fails writes nothing.
    workload.conditional_per_mille = 0;
    vec![TimedFault { at_ms: away, for_ms: back - away, kind: FaultSpec::Kill(Victim::Node(node)) }]
}
