//! Persistence of term and vote (Raft §5.2 and figure 2).

use std::collections::BTreeMap;

use super::{At, violation};
use crate::history::Violation;
use crate::text::numbered;

/// A node persists its term and vote before sending them to another node.
pub const DURABLE_VOTE: &str = "votes are durable before they are sent";

/// Current term and vote are on stable storage before a server responds to any request (Raft §5.2 and figure 2,
/// "persistent state on all servers").
#[derive(Clone, Debug, Default)]
pub struct DurableVote {
    /// Node → the highest term that it may have sent.
    sent: BTreeMap<u64, (u64, At)>,
}

impl DurableVote {
    /// `at.node` may send messages in `term`: its storage has reported that the vote is durable.
    pub fn observe_sent(&mut self, at: At, term: u64) {
        let sent = self.sent.entry(at.node).or_insert((term, at));
        if sent.0 < term {
            *sent = (term, at);
        }
    }

    /// `at.node` is down, and `term` is the highest on its disk.
    ///
    /// # Errors
    /// The node has sent a higher term.
    pub fn observe_disk(&self, at: At, term: Option<u64>) -> Result<(), Violation> {
        self.compare(at, term, "finds", "on its disk")
    }

    /// `at.node` has started, and continues in `term`.
    ///
    /// # Errors
    /// The node has sent a higher term.
    pub fn observe_start(&self, at: At, term: Option<u64>) -> Result<(), Violation> {
        self.compare(at, term, "starts in", "by its log")
    }

    fn compare(&self, at: At, term: Option<u64>, does: &str, by: &str) -> Result<(), Violation> {
        match self.sent.get(&at.node) {
            Some((sent, before)) if Some(*sent) > term => {
                let at_ns = before.time_ns;
                let term = numbered("term", term);
                let what = format!("{at} {does} {term} {by}, and was in term {sent} at {at_ns} ns");
                violation(DURABLE_VOTE, what)
            }
            _ => Ok(()),
        }
    }
}
