//! Followers that cannot keep up with what is written. The log cannot hold for long what they lack, so they get snapshots.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use quorate_core::NodeId;

use crate::jobs::lock;
use crate::platform::Instant;

/// A follower keeps up again when it has needed nothing that was purged for so long, and is near the end of the log.
const RECOVERED_AFTER: Duration = Duration::from_secs(60);

/// The slow followers of this leader, and when something that each needed was purged last.
#[derive(Debug)]
pub(crate) struct SlowFollowers<I>(Mutex<BTreeMap<NodeId, I>>);

impl<I: Instant> SlowFollowers<I> {
    pub(crate) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Something that a follower needed was purged. Returns whether it kept up before.
    pub(crate) fn add(&self, follower: NodeId) -> bool {
        lock(&self.0).insert(follower, I::now()).is_none()
    }

    pub(crate) fn all(&self) -> BTreeSet<NodeId> {
        lock(&self.0).keys().copied().collect()
    }

    /// Removes and returns the followers that keep up again.
    pub(crate) fn recovered(&self, is_near_the_end: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
        let mut all = lock(&self.0);
        let keeps_up = |id: &NodeId, since: &I| since.elapsed() >= RECOVERED_AFTER && is_near_the_end(*id);
        all.extract_if(.., |id, since| keeps_up(id, since)).map(|(id, _)| id).collect()
    }

    /// This node does not lead any more.
    pub(crate) fn clear(&self) {
        lock(&self.0).clear();
    }
}
