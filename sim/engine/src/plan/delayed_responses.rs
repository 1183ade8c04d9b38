//! Responses that are delayed just before another fault. The fault then finds requests that have taken effect, while
//! their senders still wait for the outcome. Independent faults hardly ever fall into that window of one round trip.

use super::{FaultSpec, TimedFault, Victim};
use crate::SplitMix;

pub(super) const CLASS: &str = "delayed responses";

/// The share of runs with this fault, and in those the share of the other faults that it precedes.
const RUNS_PER_MILLE: u32 = 300;
const FAULTS_PER_MILLE: u32 = 400;
/// A run has at most this many.
const COUNT_MAX: usize = 6;

pub(super) fn draw(rng: &mut SplitMix, faults: &[TimedFault], heal_ms: u64) -> Vec<TimedFault> {
    let mut delays = Vec::new();
    if !rng.chance(RUNS_PER_MILLE) {
        return delays;
    }
    for fault in faults.iter().filter(|fault| interrupts_requests(&fault.kind) && fault.at_ms > 1) {
        if !rng.chance(FAULTS_PER_MILLE) || delays.len() == COUNT_MAX {
            continue;
        }
        // The leader responds to forwarded writes and to reads, a follower to appends and to votes.
        let own = fault.kind.victims().first().copied().filter(|_| rng.chance(600));
        let at_ms = fault.at_ms.saturating_sub(rng.skewed(2, 400)).max(1);
        let ends_ms = (fault.at_ms + rng.skewed(1, 1_500)).min(heal_ms);
        let kind = FaultSpec::DelayedResponses(own.unwrap_or(Victim::Leader));
        delays.push(TimedFault { at_ms, for_ms: ends_ms - at_ms, kind });
    }
    delays
}

/// Whether a fault can end a process, a leadership or a membership.
fn interrupts_requests(kind: &FaultSpec) -> bool {
    use FaultSpec::*;
    matches!(
        kind,
        Kill(_)
            | KillAll
            | PowerLoss(_)
            | PowerLossMajority(_)
            | PowerLossAll
            | Pause(_)
            | Partition(_)
            | IsolateLeader
            | LeaderHalfDeaf(_)
            | Reset(..)
            | Member(_)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_starts_before_its_fault_and_outlasts_the_start() {
        let kill = [TimedFault::new(1_000, 500, FaultSpec::Kill(Victim::Node(2)))];
        let delays: Vec<_> = (0..200).flat_map(|seed| draw(&mut SplitMix::new(seed), &kill, 1_200)).collect();
        assert!(delays.iter().any(|delay| delay.kind == FaultSpec::DelayedResponses(Victim::Node(2))));
        for delay in delays {
            assert!(delay.at_ms < 1_000 && (1_001..=1_200).contains(&(delay.at_ms + delay.for_ms)), "{delay:?}");
        }
    }
}
