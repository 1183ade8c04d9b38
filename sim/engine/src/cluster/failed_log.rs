//! Checks that a node stops soon after its log fails, even if the other nodes form a quorum without it.

use quorate::Node;
use quorate_check::history::Violation;

use crate::monitor::RunMonitor;
use crate::platform::SimPlatform;
use crate::property::STOPS_WHEN_DISK_FAILS;

/// Consensus must have stopped before this many checks have found the log failed. The limit counts checks instead of
/// time, because a process may be paused.
const CHECKS_MAX: u32 = 5;

/// The failed log check of one process.
#[derive(Default)]
pub(super) struct FailedLogCheck {
    /// How many checks have found the log failed.
    failed: u32,
}

impl FailedLogCheck {
    /// Called when a node's metrics change, which they do only while its consensus runs.
    pub(super) fn check(&mut self, number: u32, node: &Node<SimPlatform>, monitor: &RunMonitor) {
        let Some(error) = node.log().failure() else { return };
        self.failed += 1;
        if self.failed == CHECKS_MAX {
            let what = format!("n{number} still takes part in consensus after its log failed: {error}");
            monitor.report(Violation::new(STOPS_WHEN_DISK_FAILS, what, []));
        }
    }
}
