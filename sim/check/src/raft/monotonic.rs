//! Progress (Raft §5.1 and figure 2, "volatile state on all servers"): terms and indexes never decrease.

use std::collections::BTreeMap;

use super::{At, violation};
use crate::history::Violation;
use crate::text::numbered;

/// The term, the commit index and the applied index of a node never decrease.
pub const MONOTONIC: &str = "monotonic term, commit and applied";

/// The progress of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The highest term seen.
    pub term: u64,
    /// The last index known to be committed; `None` before there is any.
    pub commit: Option<u64>,
    /// The last index applied; `None` before there is any.
    pub applied: Option<u64>,
}

/// Current term increases monotonically, as do commit index and last applied.
#[derive(Clone, Debug, Default)]
pub struct Monotonic {
    /// Node → (incarnation, progress).
    progress: BTreeMap<u64, ((u64, Progress), At)>,
}

impl Monotonic {
    /// `at.node` has made this progress. `incarnation` counts its starts. A restart may decrease all three: commit and
    /// applied are not durable, and a term may be observed before it is durable.
    ///
    /// # Errors
    /// One of the three decreased within an incarnation, or the node applied more than is
    /// committed.
    pub fn observe(&mut self, at: At, incarnation: u64, progress: Progress) -> Result<(), Violation> {
        if progress.applied > progress.commit {
            let applied = numbered("index", progress.applied);
            let commit = numbered("index", progress.commit);
            return violation(MONOTONIC, format!("{at} applied {applied}, but has committed {commit}"));
        }
        match self.progress.insert(at.node, ((incarnation, progress), at)) {
            Some(((same, old), before))
                if same == incarnation
                    && (progress.term < old.term || progress.commit < old.commit || progress.applied < old.applied) =>
            {
                let [new, old] = [progress, old].map(describe);
                violation(MONOTONIC, format!("{at} regressed to {new}; at {} ns it was in {old}", before.time_ns))
            }
            _ => Ok(()),
        }
    }
}

fn describe(Progress { term, commit, applied }: Progress) -> String {
    format!("term {term}, with {} committed and {} applied", numbered("index", commit), numbered("index", applied))
}
