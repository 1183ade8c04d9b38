//! Starts a pass of the scrubber on all members. The health report shows its progress.

use super::fanout::{FanoutResult, FanoutTopic};
use crate::service::Service;

/// The response discloses nothing, and the node that gets the request has authorized it.
const TOPIC: FanoutTopic = FanoutTopic { name: "scrub", needs_root: false };

impl Service {
    /// Registers this node's handler for the requests of other members.
    pub(crate) fn register_scrub(&self) {
        self.register_query(TOPIC, |store, ()| async move { store.node.start_scrub() });
    }

    /// Needs no quorum. Returns the names of the members that have started a pass.
    pub(crate) async fn start_scrub(&self) -> FanoutResult<(String, ())> {
        FanoutResult::of(self.fan_out(TOPIC, ()).await)
    }
}
