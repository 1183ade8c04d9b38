//! The thresholds of a run that requests can aim at.

use quorate_sim::plan::RunPlan;

/// A larger value would not fit into a request of every node.
const BYTES_MAX: u64 = 30_000;
/// More keys, leases or requests at once would make a run slow.
const COUNT_MAX: u64 = 16;

/// The small values among the knobs of a plan. A new knob needs no change here.
#[derive(Debug, Default)]
pub(super) struct Thresholds {
    pub(super) bytes: Vec<u64>,
    pub(super) counts: Vec<u64>,
}

impl Thresholds {
    pub(super) fn of(plan: &RunPlan) -> Self {
        let mut thresholds = Self::default();
        for (name, value) in &plan.knobs {
            if name.contains("bytes") {
                thresholds.bytes.extend((*value <= BYTES_MAX).then_some(value));
            } else {
                thresholds.counts.extend((*value <= COUNT_MAX).then_some(value));
            }
        }
        thresholds
    }
}
