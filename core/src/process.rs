//! The identity of one process of a node, sent in every handshake, and the node's durable promises.
//!
//! [`copied_disk`](crate::copied_disk) checks that the two are consistent.

use crate::types::LogId;

/// Identifies one process of a node, and the state that it started with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Process {
    /// Counts the starts on this data directory, this one included.
    pub boot_epoch: u64,
    /// Random per start, to distinguish processes on copies of one data directory. Zero means that the process has not
    /// opened its log: it takes no part in consensus, and only requests a snapshot.
    pub run: u64,
    /// The term of the stored vote at startup.
    pub term: u64,
    /// The last entry at startup, in the log or in a snapshot.
    pub last: Option<LogId>,
}

/// The state that a peer retains across restarts, unless its disk was replaced by an older copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Promises {
    /// The newest term in which the peer has voted or followed a leader.
    pub term: u64,
    /// The peer's last durable committed entry.
    pub committed: Option<LogId>,
    /// A term, and the last entry that the peer acknowledged to its leader.
    pub acknowledged: Option<(u64, LogId)>,
}

impl Promises {
    /// The union of these promises and `others`.
    pub fn with(self, others: Self) -> Self {
        Self {
            term: self.term.max(others.term),
            committed: self.committed.max(others.committed),
            acknowledged: self.acknowledged.max(others.acknowledged),
        }
    }

    /// Describes a promise that the disk of `process` lacked at startup; `None` if it had all.
    ///
    /// Log ids compare by term first, so an uncommitted entry of a later term hides missing entries of earlier terms.
    /// No commit depends on those: a leader counts replicas only for entries of its own term (Raft §5.4.2).
    pub(crate) fn broken_by(&self, process: &Process) -> Option<String> {
        let had = || process.last.map_or_else(|| "no entry".to_owned(), |last| format!("entry {last}"));
        let acknowledged = self.acknowledged.filter(|(term, _)| *term == process.term).map(|(_, last)| last);
        match self.committed.max(acknowledged).filter(|last| Some(*last) > process.last) {
            Some(last) => Some(format!("the node had acknowledged entry {last}, but started with {}", had())),
            None if self.term > process.term => {
                Some(format!("the node had voted in term {}, but started in term {}", self.term, process.term))
            }
            None => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn promises_only_grow() {
        let first = Promises { term: 3, committed: Some(LogId::new(1, 4)), acknowledged: None };
        let second = Promises { term: 2, committed: None, acknowledged: Some((2, LogId::new(2, 7))) };
        let both = Promises { term: 3, committed: first.committed, acknowledged: second.acknowledged };
        assert_eq!((first.with(second), second.with(first)), (both, both));
    }
}
