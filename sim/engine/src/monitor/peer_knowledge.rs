//! What processes remember of each other: the progress that each node has reported to them.

use std::collections::BTreeMap;

/// A process: its machine, and its incarnation on that machine.
pub(crate) type ProcessId = (u32, u64);

/// A node's progress: its term, and its last log index.
pub(crate) type LogReach = (u64, Option<u64>);

#[derive(Debug, Default)]
struct SeenProgress {
    /// The newest term in which the node voted for itself.
    vote: u64,
    /// The newest term in which the node acknowledged entries, and up to which index. Within a term a log only grows.
    acknowledged: LogReach,
}

/// The progress of each node, as each process has seen it.
#[derive(Debug, Default)]
pub(super) struct PeerKnowledge(BTreeMap<(u64, ProcessId), SeenProgress>);

impl PeerKnowledge {
    /// Records that a process got a vote request from a candidate, or a request from a leader, of this term.
    pub(super) fn record_vote(&mut self, process: ProcessId, candidate: u64, term: u64) {
        let seen = self.0.entry((candidate, process)).or_default();
        seen.vote = seen.vote.max(term);
    }

    /// Records that a node has acknowledged everything up to an index to the process that leads this term.
    pub(super) fn record_ack(&mut self, process: ProcessId, node: u64, term: u64, index: u64) {
        let seen = self.0.entry((node, process)).or_default();
        seen.acknowledged = seen.acknowledged.max((term, Some(index)));
    }

    /// The processes that have seen the node beyond the given progress.
    pub(super) fn peers_ahead_of(&self, node: u64, (term, last): LogReach) -> Vec<ProcessId> {
        let more =
            |seen: &SeenProgress| seen.vote > term || (seen.acknowledged.0 >= term && seen.acknowledged.1 > last);
        let of = self.0.range((node, (0, 0))..=(node, (u32::MAX, u64::MAX)));
        of.filter(|(_, seen)| more(seen)).map(|((_, process), _)| *process).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_that_saw_newer_votes_or_acks_are_ahead() {
        let mut knowledge = PeerKnowledge::default();
        knowledge.record_ack((1, 1), 7, 2, 10);
        knowledge.record_ack((1, 1), 7, 2, 8);
        knowledge.record_vote((2, 1), 7, 3);
        knowledge.record_vote((2, 2), 8, 9);
        assert_eq!(knowledge.peers_ahead_of(7, (2, Some(9))), [(1, 1), (2, 1)]);
        assert_eq!(knowledge.peers_ahead_of(7, (2, Some(10))), [(2, 1)]);
        assert_eq!(knowledge.peers_ahead_of(7, (3, Some(9))), [], "a new leader had removed that entry before");
        knowledge.record_ack((1, 1), 7, 4, 9);
        assert_eq!(knowledge.peers_ahead_of(7, (3, Some(8))), [(1, 1)]);
    }
}
