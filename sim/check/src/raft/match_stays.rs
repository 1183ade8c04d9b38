//! A follower keeps the entries that it has acknowledged (Raft §5.3 and figure 2: `matchIndex`).

use std::collections::BTreeMap;

use super::{At, violation};
use crate::history::Violation;
use crate::text::numbered;

/// A follower's acknowledged entries survive a crash.
pub const MATCH_STAYS: &str = "a follower retains acknowledged entries";

/// "matchIndex: for each server, index of highest log entry known to be replicated on server" (Raft, figure 2). It
/// never decreases while a leader leads. Only a newer leader may remove such entries from a
/// follower's log.
#[derive(Clone, Debug, Default)]
pub struct MatchStays {
    /// Node → the newest term with a match index for it, the highest such index, and the observation.
    matched: BTreeMap<u64, (u64, u64, At)>,
}

impl MatchStays {
    /// `at.node` leads `term`, and knows that `follower` has everything up to `index`.
    pub fn observe_matched(&mut self, at: At, term: u64, follower: u64, index: u64) {
        let matched = self.matched.entry(follower).or_insert((term, index, at));
        if (matched.0, matched.1) < (term, index) {
            *matched = (term, index, at);
        }
    }

    /// `at.node`, whose id is `id`, is in `term`, and its log or its snapshot ends at `last`.
    ///
    /// # Errors
    /// The leader of this term had a higher match index for the node.
    pub fn observe_log(&self, at: At, id: u64, term: u64, last: Option<u64>) -> Result<(), Violation> {
        match self.matched.get(&id) {
            Some((of, index, before)) if *of == term && last < Some(*index) => {
                let last = numbered("index", last);
                let known = format!("its leader {before} knew of index {index}");
                violation(MATCH_STAYS, format!("in term {term} the log of {at} ends at {last}, but {known}"))
            }
            _ => Ok(()),
        }
    }
}
