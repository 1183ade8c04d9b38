//! The length of a log has a limit, whoever needs its entries.

use openraft::async_runtime::watch::WatchReceiver;
use quorate::Node;
use quorate_check::history::Violation;

use crate::platform::{SimPlatform, global_now};
use crate::property::LOGS_ARE_CUT;
use crate::witness::Witness;

/// The time between two looks, in nanoseconds.
const LOOK_EVERY: u64 = 100_000_000;
/// After so many looks in a row a log is too long for good: it takes a moment to end what still reads from it.
const LOOKS_MAX: u32 = 20;

/// Looks at the log of one process.
#[derive(Default)]
pub(super) struct LogLength {
    looked_ns: u64,
    /// How many of the last looks have found it too long.
    too_long: u32,
    has_told_of_slow_ones: bool,
}

impl LogLength {
    /// Called when a node reports something. So a node that hangs is not looked at.
    pub(super) fn look(&mut self, number: u32, node: &Node<SimPlatform>, bytes_max: usize, witness: &Witness) {
        let now = global_now();
        if now < self.looked_ns + LOOK_EVERY {
            return;
        }
        self.looked_ns = now;
        if !self.has_told_of_slow_ones && !node.cluster().too_slow.is_empty() {
            self.has_told_of_slow_ones = true;
            witness.reached("nodes that knew of a follower that could not keep up");
        }
        // Clients may write that much more before they have to wait, and the receiver of a snapshot is given as much as it was sent.
        let excess = node.log().excess(2 * bytes_max + node.store().log_credit_bytes() as usize);
        let snapshot = node.raft().metrics().borrow_watched().snapshot.as_ref().map(|last| last.index);
        let is_too_long = excess.is_some() && excess <= snapshot;
        self.too_long = if is_too_long { self.too_long + 1 } else { 0 };
        if self.too_long == LOOKS_MAX {
            let kib = node.log().bytes() >> 10;
            let what = format!("the log of n{number} has {kib} KiB, and is to be cut at {}", bytes_max >> 10);
            witness.report(Violation::new(LOGS_ARE_CUT, what, []));
        }
    }
}
