//! The last term whose leader an operator has chosen. Leader priorities do not undo that choice at once.

use std::time::Duration;

use super::PeerTracker;
use crate::platform::{Instant, Moment};
use crate::sync::lock;

impl PeerTracker {
    /// Records that an operator has chosen the leader of `term`.
    pub(crate) fn record_chosen_term(&self, term: u64) {
        *lock(&self.chosen_term) = (term, Moment::now());
    }

    /// The same from a peer's announcement. All members repeat it, because the operator may stop the old leader.
    pub(crate) fn learn_chosen_term(&self, term: u64) {
        let mut chosen = lock(&self.chosen_term);
        if term > chosen.0 {
            *chosen = (term, Moment::now());
        }
    }

    /// How long ago an operator has chosen the leader of `term`, if at all.
    pub(crate) fn chosen_for(&self, term: u64) -> Option<Duration> {
        let (chosen, since) = *lock(&self.chosen_term);
        (chosen == term).then(|| since.elapsed())
    }
}
