//! When a node may ask for votes.

use std::time::Duration;

use super::Leaders;
use crate::platform::{AsyncRuntime, Platform};

/// How often a node checks whether its peers have been asked about its disk.
const ASKS_AGAIN: Duration = Duration::from_millis(10);
/// After this many of the longest election timeouts without a leader, a node with a full disk campaigns.
const PATIENCE: u32 = 4;

impl<P: Platform> Leaders<P> {
    /// Decides whether this node may campaign: not during the first `quiet` (a restarted voter does not remember whose lease it
    /// acknowledged), and not while the disk is full and there is a leader, or may soon be one.
    pub(crate) async fn campaign_or_not(&self, quiet: Option<Duration>) {
        if let Some(quiet) = quiet {
            P::Runtime::sleep(quiet).await;
            while !self.tracker.is_disk_accepted() {
                P::Runtime::sleep(ASKS_AGAIN).await;
            }
        }
        let timeout = Duration::from_millis(self.base.config.timing.election_timeout_max_ms());
        let mut campaigns = quiet.is_none();
        loop {
            self.hears_itself();
            let may = !self.space.disk_full() || self.silence() >= timeout * PATIENCE;
            if may != campaigns {
                self.base.consensus.may_campaign(may);
                campaigns = may;
            }
            P::Runtime::sleep(timeout).await;
        }
    }
}
