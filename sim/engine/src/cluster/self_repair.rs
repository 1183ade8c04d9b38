//! Checks that a pass of the scrubber removes the corruption that a running node can repair: values with a good copy,
//! and the log. The check reads the simulated medium, and so does not rely on what the node reports.

use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate_check::history::Violation;

use super::SimCluster;
use crate::platform::{SimRuntime, global_now};
use crate::property::REPAIRS_ITSELF;

/// Enough for a pass, a repair's longest backoff and a rewrite.
const REPAIRS_WITHIN_NS: u64 = 60_000_000_000;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

impl SimCluster {
    /// Call it once the cluster has recovered from all other faults.
    pub(crate) async fn check_self_repair(&self) {
        let corrupt: Vec<_> = (0..self.members.len()).filter(|at| self.repairable_corruption(*at).is_some()).collect();
        for index in &corrupt {
            let member = &self.members[*index];
            let node = member.live().expect("only a running node can repair itself").node;
            drop(member.machine.spawn(async move { node.start_scrub() }));
        }
        let due_ns = global_now() + REPAIRS_WITHIN_NS;
        for index in corrupt {
            while let Some(what) = self.repairable_corruption(index) {
                if global_now() >= due_ns {
                    let what = format!("n{} has not repaired {what}", self.members[index].machine.node());
                    return self.monitor.report(Violation::new(REPAIRS_ITSELF, what, []));
                }
                SimRuntime::sleep(POLL_INTERVAL).await;
            }
            self.monitor.reached("runs in which a requested scrub had corruption to repair");
        }
    }

    /// A node may also stop on its corruption, which other rules check.
    fn repairable_corruption(&self, index: usize) -> Option<String> {
        let member = &self.members[index];
        let number = member.machine.node();
        let node = member.live().filter(|_| self.is_running(index, member.boots))?.node;
        let is_member = self.fault_model.identities().is_voter(number) && !self.fault_model.is_retired(number);
        if !is_member || self.fault_model.is_untrusted(number) || node.store().fault().is_some() {
            return None;
        }
        let drive = member.machine.drive();
        let value = || self.fault_model.corrupt_value_in(number, drive, &node.store().view());
        self.fault_model.corrupt_segment_of(number, drive).or_else(value)
    }
}
