//! When a node may campaign.

use std::time::Duration;

use super::LeaderState;
use crate::platform::{AsyncRuntime, Runtime};
use crate::tuning::node::LEADERSHIP;

/// How often a node checks whether its peers have accepted its disk.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl LeaderState {
    /// Enables and disables campaigning. It is off for the first `quiet` (a restarted voter does not remember whose
    /// lease it acknowledged), and while the disk is full and there is a leader or may soon be one.
    pub(crate) async fn control_campaigning(&self, quiet: Option<Duration>) {
        if let Some(quiet) = quiet {
            Runtime::sleep(quiet).await;
            while !self.tracker.is_disk_accepted() {
                Runtime::sleep(POLL_INTERVAL).await;
            }
        }
        let timeout = self.ctx.election_timeout();
        let patience = timeout * LEADERSHIP.full_disk_timeouts.get();
        let mut campaigns = quiet.is_none();
        loop {
            self.record_self_contact();
            let may =
                !self.space.disk_full() || LEADERSHIP.full_disk_timeouts.record(self.since_last_contact() >= patience);
            if may != campaigns {
                self.ctx.consensus.enable_elections(may);
                campaigns = may;
            }
            Runtime::sleep(timeout).await;
        }
    }
}
