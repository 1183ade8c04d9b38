//! Checks that a log stays within its size limit, even if a follower still needs its entries.

use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::SerdeInstant;
use quorate::{CompactionConfig, Node};
use quorate_check::history::Violation;

use crate::monitor::RunMonitor;
use crate::platform::{SimPlatform, global_now};
use crate::property::LOGS_ARE_CUT;

/// A log must be too long in this many consecutive checks, since it takes a moment to end its readers.
const CHECKS_MAX: u32 = 20;
/// A leader may suspend its streams if no quorum has responded for this long: the shortest leader lease.
const QUORUM_LOST_AFTER_NS: u64 = 500_000_000;

/// The log size check of one process.
#[derive(Default)]
pub(super) struct LogLengthCheck {
    /// How many consecutive checks have found the log too long.
    too_long: u32,
    /// The last purged index at the last check.
    purged: Option<u64>,
    /// The newest heartbeat that a quorum has acknowledged, and when a check first saw it.
    quorum_acked: (Option<quorate::inside::Moment>, u64),
    has_reported_slow: bool,
}

impl LogLengthCheck {
    /// Called when a node's metrics change, so a node that hangs is not checked.
    pub(super) fn check(&mut self, number: u32, node: &Node<SimPlatform>, bytes_max: usize, monitor: &RunMonitor) {
        let now = global_now();
        // No run fills a log of the default size, and the cluster's status is costly.
        let may_overflow = bytes_max < CompactionConfig::default().log_bytes_max;
        if may_overflow && !self.has_reported_slow && !node.cluster().too_slow.is_empty() {
            self.has_reported_slow = true;
            monitor.reached("nodes that reported a slow follower");
        }
        let (snapshot, purged, is_leader) = {
            let metrics = node.raft().metrics();
            let metrics = metrics.borrow_watched();
            let [snapshot, purged] = [&metrics.snapshot, &metrics.purged].map(|id| id.as_ref().map(|id| id.index));
            let acked = metrics.last_quorum_acked.map(SerdeInstant::into_inner);
            // The only voter is a quorum without any acknowledgement.
            let is_quorum = metrics.membership_config.membership().voter_ids().eq([metrics.id]);
            if is_quorum || acked != self.quorum_acked.0 {
                self.quorum_acked = (acked, now);
            }
            (snapshot, purged, metrics.state.is_leader())
        };
        // A suspended stream keeps its entries and cannot be ended. Backpressure bounds the log meanwhile.
        if is_leader && now > self.quorum_acked.1 + QUORUM_LOST_AFTER_NS {
            return;
        }
        // A leader may have to wait for its streams, and writes may outpace a node's purges, until backpressure applies
        // at twice the limit. The receiver of a snapshot gets as much credit as it was sent.
        let has_purged = std::mem::replace(&mut self.purged, purged) != purged;
        let allowed = if is_leader || has_purged { 2 * bytes_max } else { bytes_max };
        let excess = node.log().purge_point(allowed + node.store().log_credit_bytes() as usize);
        let is_too_long = excess.is_some() && excess <= snapshot;
        self.too_long = if is_too_long { self.too_long + 1 } else { 0 };
        if self.too_long == CHECKS_MAX {
            let kib = node.log().bytes() >> 10;
            let what = format!("the log of n{number} has {kib} KiB, but must be compacted at {}", bytes_max >> 10);
            monitor.report(Violation::new(LOGS_ARE_CUT, what, []));
        }
    }
}
