//! Followers that cannot keep up with the write rate. The log cannot retain what they lack, so they receive snapshots.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use quorate_core::NodeId;

use crate::platform::Instant;
use crate::sync::lock;
use crate::tuning::node::FOLLOWERS;

/// This leader's slow followers, each with the last time that an entry it needed was purged.
#[derive(Debug)]
pub(crate) struct SlowFollowers<I>(Mutex<BTreeMap<NodeId, I>>);

impl<I: Instant> SlowFollowers<I> {
    pub(crate) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Records the purge of an entry that `follower` needed. Returns whether the follower is newly slow.
    pub(crate) fn add(&self, follower: NodeId) -> bool {
        lock(&self.0).insert(follower, I::now()).is_none()
    }

    pub(crate) fn all(&self) -> BTreeSet<NodeId> {
        lock(&self.0).keys().copied().collect()
    }

    /// Removes and returns the followers that have recovered.
    pub(crate) fn recovered(&self, is_near_the_end: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
        let mut all = lock(&self.0);
        let keeps_up =
            |id: &NodeId, since: &I| FOLLOWERS.recovered_after.is_reached_by(since.elapsed()) && is_near_the_end(*id);
        all.extract_if(.., |id, since| keeps_up(id, since)).map(|(id, _)| id).collect()
    }

    /// Called when this node no longer leads.
    pub(crate) fn clear(&self) {
        lock(&self.0).clear();
    }
}
