//! Durability (Raft §5.4: "the leader ... never loses committed entries"; §8: acknowledged writes persist).

use super::{At, violation};
use crate::history::Violation;
use crate::text::numbered;

/// An entry that one node has applied, and so may have acknowledged, is eventually applied by all nodes.
pub const APPLIED_STAYS: &str = "applied entries are never lost";

/// Once a cluster is quiescent, every node has applied every entry that any node ever applied.
#[derive(Clone, Debug, Default)]
pub struct AppliedStays {
    furthest: Option<(u64, At)>,
}

impl AppliedStays {
    /// `at.node` has applied the entry `index`, so it may have been acknowledged to its client.
    pub fn observe_applied(&mut self, at: At, index: u64) {
        if self.furthest.is_none_or(|(furthest, _)| index > furthest) {
            self.furthest = Some((index, at));
        }
    }

    /// The last entry that any node has applied.
    pub fn furthest(&self) -> Option<u64> {
        self.furthest.map(|(index, _)| index)
    }

    /// The cluster is quiescent, all faults are healed, and `at.node` has applied everything up to `applied`.
    ///
    /// # Errors
    /// Another node had applied more.
    pub fn observe_rest(&self, at: At, applied: Option<u64>) -> Result<(), Violation> {
        match self.furthest {
            Some((furthest, before)) if applied < Some(furthest) => {
                let applied = numbered("index", applied);
                let what = format!("finally {at} has applied {applied}, and {before} had applied index {furthest}");
                violation(APPLIED_STAYS, what)
            }
            _ => Ok(()),
        }
    }
}
