//! Random choices that many kinds of faults share: a time, a node, a weighted option.

use crate::SplitMix;

/// The longest delay from the start of a burst to a fault that targets it.
const IN_BURST_MS: u64 = 120;

/// A time at which clients are busy.
pub(super) fn in_a_burst(rng: &mut SplitMix, bursts_ms: &[u64]) -> u64 {
    bursts_ms[rng.below(bursts_ms.len() as u64) as usize] + rng.skewed(1, IN_BURST_MS)
}

/// Draws an index by weight. At least one weight must be positive.
pub(super) fn weighted(rng: &mut SplitMix, weights: &[u64]) -> usize {
    let mut ticket = rng.below(weights.iter().sum());
    let drawn = weights.iter().position(|&weight| {
        let here = ticket < weight;
        ticket = ticket.saturating_sub(weight);
        here
    });
    drawn.unwrap_or(0)
}

/// `count` distinct nodes, in ascending order.
pub(super) fn some_nodes(rng: &mut SplitMix, nodes: u32, count: u32) -> Vec<u32> {
    let mut all: Vec<u32> = (1..=nodes).collect();
    while all.len() > count as usize {
        all.remove(rng.below(all.len() as u64) as usize);
    }
    all
}

/// Two distinct nodes.
pub(super) fn two_nodes(rng: &mut SplitMix, nodes: u32) -> (u32, u32) {
    let node = 1 + rng.below(u64::from(nodes)) as u32;
    (node, 1 + (node + rng.below(u64::from(nodes) - 1) as u32) % nodes)
}
