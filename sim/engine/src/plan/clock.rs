//! Clock skew: offsets, drift, and forward steps.
//!
//! Local clocks are monotonic. The rates of any two nodes differ by no more than production allows
//! ([`quorate_core::config::CLOCK_DRIFT_PER_MILLE`]). A forward step may be larger: it models a suspended machine.

use quorate_core::config::CLOCK_DRIFT_PER_MILLE;
use serde::{Deserialize, Serialize};

use super::choice::in_a_burst;
use super::{FaultSpec, TimedFault, Victim};
use crate::SplitMix;

/// A node's clock when its first process starts, and again after a clock fault has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Clock {
    /// The initial offset, in milliseconds.
    pub offset_ms: u64,
    /// The drift in parts per million; negative for a slow clock.
    pub drift_ppm: i64,
}

pub(super) const CLASSES: [&str; 2] = ["clock step", "clock drift"];

/// One fast and one slow clock with this drift are together just within production's limit.
const DRIFT_PPM: i64 = CLOCK_DRIFT_PER_MILLE as i64 * 1_000 * 48 / 100;

/// The share of runs that start with exact clocks, and the share without a clock fault.
const EXACT_PER_MILLE: u32 = 400;
const NONE_PER_MILLE: u32 = 550;

pub(super) fn draw_setup(rng: &mut SplitMix, nodes: u32) -> Vec<Clock> {
    if rng.chance(EXACT_PER_MILLE) {
        return Vec::new();
    }
    // A good quartz drifts by tens of ppm, a badly disciplined clock by far more.
    let worst = if rng.chance(500) { 100 } else { DRIFT_PPM };
    let clock = |_| Clock { offset_ms: rng.skewed(0, 86_400_000), drift_ppm: drift(rng, worst) };
    (0..nodes).map(clock).collect()
}

fn drift(rng: &mut SplitMix, worst: i64) -> i64 {
    rng.between(0, 2 * worst as u64) as i64 - worst
}

/// The share of runs in which the whole cluster is suspended.
const SUSPENDED_PER_MILLE: u32 = 60;

/// All machines are suspended at once, and resume much later.
pub(super) fn draw_suspension(rng: &mut SplitMix, nodes: u32, heal_ms: u64, _: &[u64]) -> Vec<TimedFault> {
    if !rng.chance(SUSPENDED_PER_MILLE) {
        return Vec::new();
    }
    let at_ms = rng.between(1_000, heal_ms);
    let slept_ms = rng.skewed(1_000, 3_600_000);
    let suspension = |node| TimedFault { at_ms, for_ms: 0, kind: FaultSpec::ClockStep(Victim::Node(node), slept_ms) };
    (1..=nodes).map(suspension).collect()
}

pub(super) fn draw(rng: &mut SplitMix, nodes: u32, heal_ms: u64, bursts_ms: &[u64]) -> Vec<TimedFault> {
    if rng.chance(NONE_PER_MILLE) {
        return Vec::new();
    }
    let steps_per_mille = [0, 500, 1_000][rng.below(3) as usize];
    let every_ms = rng.skewed(300, 6_000);
    let step_ms_max = rng.skewed(5, 5_000);
    let mut at_ms = rng.between(100, 2_500);
    let mut faults = Vec::new();
    while at_ms < heal_ms {
        let node = Victim::Node(1 + rng.below(u64::from(nodes)) as u32);
        let victim = if rng.chance(400) { Victim::Leader } else { node };
        let begins = if rng.chance(500) { in_a_burst(rng, bursts_ms) } else { at_ms };
        faults.push(if rng.chance(steps_per_mille) {
            let kind = FaultSpec::ClockStep(victim, rng.skewed(1, step_ms_max));
            TimedFault { at_ms: begins, for_ms: 0, kind }
        } else {
            let for_ms = rng.between(100, 6_000).min(heal_ms - begins);
            TimedFault { at_ms: begins, for_ms, kind: FaultSpec::ClockDrift(victim, drift(rng, DRIFT_PPM)) }
        });
        at_ms += rng.between(1, 2 * every_ms);
    }
    faults
}
