//! The faults that explain why a graceful stop gives up waiting for the disk.

use std::ops::Range;

use super::FaultModel;
use crate::plan::RunPlan;
use crate::platform::global_now;

const MS: u64 = 1_000_000;
/// How long a stop waits for the disk, unless the plan sets [`STEP_TIMEOUT_KNOB`].
const STEP_TIMEOUT_MS: u64 = 5_000;
const STEP_TIMEOUT_KNOB: &str = "stop.step_timeout";
/// A disk without a fault needs less than this to close the log. Faults must account for the rest of the wait.
const CLOSE_MS_MAX: u64 = 1_000;
/// A disk with a lower throughput is slow for the whole run.
const KIB_PER_S_MIN: u64 = 1_000;

/// What may have delayed the last stop of a machine.
#[derive(Debug, Default)]
pub(super) struct StopDelays {
    /// The incarnation that was last asked to stop.
    incarnation: u64,
    /// When that process was first asked to stop.
    requested_ns: u64,
    /// How far its clock has jumped since.
    clock_steps_ms: u64,
    /// When its disk is stalled or slow, or its process is paused.
    periods_ns: Vec<Range<u64>>,
}

impl StopDelays {
    fn record_request(&mut self, incarnation: u64, now_ns: u64) {
        // A second request joins the stop that is under way, whose timeouts keep running.
        if self.incarnation == incarnation {
            return;
        }
        self.incarnation = incarnation;
        self.requested_ns = now_ns;
        self.clock_steps_ms = 0;
    }

    fn explain(&self, timeout_ms: u64, now_ns: u64) -> bool {
        let overlap_ns =
            |period: &Range<u64>| period.end.min(now_ns).saturating_sub(period.start.max(self.requested_ns));
        let delay_ms = self.clock_steps_ms + self.periods_ns.iter().map(overlap_ns).sum::<u64>() / MS;
        delay_ms > 0 && delay_ms + CLOSE_MS_MAX >= timeout_ms
    }
}

impl FaultModel {
    /// Records the timeout of a stop in this plan, and the disks that are always slow.
    pub(crate) fn expect_stops_of(&self, plan: &RunPlan) {
        let mut ledger = self.lock();
        ledger.stop_timeout_ms = plan.knobs.get(STEP_TIMEOUT_KNOB).copied();
        for (node, kib_per_s) in (1..).zip(&plan.setup.disks_kib_per_s) {
            if (1..KIB_PER_S_MIN).contains(kib_per_s) {
                ledger.stops.entry(node).or_default().periods_ns.push(0..u64::MAX);
            }
        }
    }

    /// Records that a node's process is asked to stop.
    pub(crate) fn record_stop_request(&self, node: u32, incarnation: u64) {
        self.lock().stops.entry(node).or_default().record_request(incarnation, global_now());
    }

    /// Records that a node's clock jumps.
    pub(crate) fn record_clock_step(&self, node: u32, ms: u64) {
        self.lock().stops.entry(node).or_default().clock_steps_ms += ms;
    }

    /// Records that a node's disk is stalled or slow, or its process is paused, from now on.
    pub(crate) fn record_delay(&self, node: u32, for_ms: u64) {
        let now_ns = global_now();
        self.lock().stops.entry(node).or_default().periods_ns.push(now_ns..now_ns + for_ms * MS);
    }

    /// Whether faults explain that the wait of a node's stop for its disk has just timed out.
    pub(super) fn explains_stop_timeout(&self, node: u32) -> bool {
        let ledger = self.lock();
        let timeout_ms = ledger.stop_timeout_ms.unwrap_or(STEP_TIMEOUT_MS);
        ledger.stops.get(&node).is_some_and(|delays| delays.explain(timeout_ms, global_now()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_delays_during_the_stop_explain_its_timeout() {
        let explains = |period_ms: Range<u64>, clock_steps_ms, timeout_ms| {
            let period_ns = period_ms.start * MS..period_ms.end * MS;
            let periods_ns = vec![period_ns];
            let delays = StopDelays { incarnation: 1, requested_ns: 10_000 * MS, clock_steps_ms, periods_ns };
            delays.explain(timeout_ms, 15_000 * MS)
        };
        assert!(explains(9_000..14_000, 0, 5_000));
        assert!(!explains(9_000..13_000, 0, 5_000));
        assert!(explains(9_000..13_000, 1_000, 5_000));
        assert!(explains(9_000..10_400, 0, 500));
        assert!(!explains(0..10_000, 0, 500));
    }

    #[test]
    fn a_clock_step_explains_the_stop_of_its_process_however_often_that_is_requested() {
        let mut delays = StopDelays::default();
        delays.record_request(1, 0);
        delays.clock_steps_ms = 5_000;
        delays.record_request(1, MS);
        assert!(delays.explain(5_000, 2 * MS));
        delays.record_request(2, 3 * MS);
        assert!(!delays.explain(5_000, 4 * MS));
    }
}
