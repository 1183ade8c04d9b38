//! Runs in which a node loses the end of its log, although the disk had confirmed it.

use serde::{Deserialize, Serialize};

use super::{FaultSpec, TimedFault, Victim};
use crate::SplitMix;

pub(super) const CLASS: &str = "lost end of a log";

/// The share of runs with this fault. The node stays out afterwards, so a second one would mostly be skipped.
const RUNS_PER_MILLE: u32 = 200;

/// How the end of a log is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum TailLoss {
    /// A segment is truncated at a block boundary.
    Cut,
    /// A segment is zeroed from a block boundary on.
    Zeroed,
    /// The newest segment is deleted.
    Deleted,
}

pub(super) fn draw(rng: &mut SplitMix, nodes: u32, heal_ms: u64, _bursts_ms: &[u64]) -> Vec<TimedFault> {
    if !rng.chance(RUNS_PER_MILLE) {
        return Vec::new();
    }
    let node = Victim::Node(1 + rng.below(nodes.into()) as u32);
    let victim = if rng.chance(300) { Victim::Leader } else { node };
    let loss = [TailLoss::Cut, TailLoss::Zeroed, TailLoss::Deleted][rng.below(3) as usize];
    let kind = FaultSpec::LoseLogTail { victim, loss, pick: rng.next(), power: rng.chance(500) };
    let at_ms = rng.between(heal_ms / 4, heal_ms - 1);
    let for_ms = rng.skewed(5, 2_000).min(heal_ms - at_ms);
    vec![TimedFault { at_ms, for_ms, kind }]
}
