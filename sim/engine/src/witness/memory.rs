//! What processes remember of each other: how far a node was, by what it reported to them.

use std::collections::BTreeMap;

/// A process: its machine, and its number on that machine.
pub(crate) type ProcessId = (u32, u64);

/// How far a node was: its term, and the index of the last entry in its log.
pub(crate) type Reach = (u64, Option<u64>);

#[derive(Debug, Default)]
struct Told {
    /// The newest term in which it voted for itself.
    vote: u64,
    /// The newest term in which it acknowledged entries, and up to which index. Within a term a log only gets longer.
    acknowledged: Reach,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Memories(BTreeMap<(u64, ProcessId), Told>);

impl Memories {
    /// A candidate asked a process for its vote in this term, or a leader of this term sent it a request.
    pub(super) fn asked(&mut self, process: ProcessId, candidate: u64, term: u64) {
        let told = self.0.entry((candidate, process)).or_default();
        told.vote = told.vote.max(term);
    }

    /// A process leads this term, and a node has acknowledged everything up to an index.
    pub(super) fn acknowledged(&mut self, process: ProcessId, node: u64, term: u64, index: u64) {
        let told = self.0.entry((node, process)).or_default();
        told.acknowledged = told.acknowledged.max((term, Some(index)));
    }

    /// The processes to which a node has reported more than it had when it had got this far.
    pub(super) fn know_more(&self, node: u64, (term, last): Reach) -> Vec<ProcessId> {
        let more = |told: &Told| told.vote > term || (told.acknowledged.0 >= term && told.acknowledged.1 > last);
        let of = self.0.range((node, (0, 0))..=(node, (u32::MAX, u64::MAX)));
        of.filter(|(_, told)| more(told)).map(|((_, process), _)| *process).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_was_told_more_knows_more() {
        let mut memories = Memories::default();
        memories.acknowledged((1, 1), 7, 2, 10);
        memories.acknowledged((1, 1), 7, 2, 8);
        memories.asked((2, 1), 7, 3);
        memories.asked((2, 2), 8, 9);
        assert_eq!(memories.know_more(7, (2, Some(9))), [(1, 1), (2, 1)]);
        assert_eq!(memories.know_more(7, (2, Some(10))), [(2, 1)]);
        assert_eq!(memories.know_more(7, (3, Some(9))), [], "a new leader had removed that entry before");
        memories.acknowledged((1, 1), 7, 4, 9);
        assert_eq!(memories.know_more(7, (3, Some(8))), [(1, 1)]);
    }
}
