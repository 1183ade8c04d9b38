//! DNS faults: lookups that fail, lookups that take seconds because the first name server is dead, and names that
//! resolve to a dead address before the right one.

use super::{FaultSpec, TimedFault};
use crate::SplitMix;

/// The fault classes, in drawing order.
pub(super) const CLASSES: [&str; 2] = ["slow DNS lookups", "failing DNS lookups"];

/// The share of runs with each class.
const EACH_PER_MILLE: u32 = 250;
/// How long an operating system waits for a dead name server.
pub(super) const DEAD_SERVER_MS: u64 = 5_000;

pub(super) fn draw(rng: &mut SplitMix, _: u32, heal_ms: u64, _: &[u64]) -> Vec<TimedFault> {
    let mut faults = Vec::new();
    let kinds = [FaultSpec::SlowLookUps(rng.skewed(50, DEAD_SERVER_MS)), FaultSpec::FailingLookUps];
    for kind in kinds {
        let begins = rng.below(heal_ms);
        let for_ms = rng.skewed(100, heal_ms);
        if rng.chance(EACH_PER_MILLE) {
            faults.push(TimedFault { at_ms: begins.max(1), for_ms: for_ms.min(heal_ms - begins.max(1)), kind });
        }
    }
    faults
}

/// The nodes whose names also have a dead address: some or all nodes in a third of all runs.
pub(super) fn draw_dead_addresses(rng: &mut SplitMix, nodes: u32) -> Vec<u32> {
    if !rng.chance(333) {
        return Vec::new();
    }
    let all = rng.chance(300);
    (1..=nodes).filter(|_| all || rng.chance(400)).collect()
}
