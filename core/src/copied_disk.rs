//! One node, one process: which process its peers accept as a node.
//!
//! A data directory can be copied, and a disk can be restored from an older copy of itself. A process on such a disk has
//! the identity of a member, but not all that this member has promised: entries that it acknowledged, and votes. If it
//! took part, acknowledged writes could be lost. It cannot detect this by itself. Its peers can, as long as they remember. So
//! every process says in every handshake [which one it is](Process), and every node keeps a [`KnownProcess`] for each peer.
//!
//! | a process of a peer shakes hands, and | verdict |
//! |---|---|
//! | no process is known, or it is the known one | welcome |
//! | it is another one, and the known one still answers | [copied](RejectCode::Copied) |
//! | it is no later start than the known one | [stale](RejectCode::StaleEpoch): its disk does not know of that start |
//! | it is a later start, and its disk lacks something that the peer had promised | [rolled back](RejectCode::RolledBack) |
//! | it is a later start, and its disk has all of that | welcome: the node was restarted |
//!
//! A peer has promised: the term in which it voted last; every committed entry that is durable on it; and the entries that
//! it acknowledged to the leader of that same term, since only the leader of another term may replace them (Raft §5.3,
//! `matchIndex`). A leader knows those entries exactly, from its own bookkeeping. The term and the committed entries come with
//! every ping. A process that is refused sends a last ping before it ends, in case it is the original.
//!
//! **The limit** is the memory of the peers, which ends with their own processes. An older disk is not detected if every peer
//! that knew the node's promises has restarted, or cannot be reached when the process starts. This does no harm if a leader
//! was elected and has committed an entry meanwhile: a majority without this node has everything.
//! The node may refuse writes then, until its boot epoch is a new one: see [`exactly_once`](crate::exactly_once).

use crate::process::{Process, Promises};
use crate::wire::{HandshakeError, RejectCode};

/// What a node remembers of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KnownProcess {
    /// The newest process that was welcomed.
    pub process: Process,
    /// What the peer has promised, in any of its processes.
    pub promises: Promises,
}

impl KnownProcess {
    /// Whether the process `other` may speak for the peer; see the table of the [module](self). The caller has to find out
    /// whether the known process still answers.
    ///
    /// # Errors
    /// The refusal to send to that process.
    pub fn admit(&self, other: &Process) -> Result<(), HandshakeError> {
        let (known, boot_epoch) = (&self.process, other.boot_epoch);
        if other.run == known.run {
            return Ok(());
        }
        if boot_epoch <= known.boot_epoch {
            let seen = known.boot_epoch;
            let text = format!(
                "this process is its start {boot_epoch}, but its start {seen} was seen before, in another process"
            );
            return Err(HandshakeError::new(RejectCode::StaleEpoch, text));
        }
        // What it had when it started it must still have.
        let promises = self.promises.with(Promises { term: known.term, ..Promises::default() });
        promises.broken_by(other).map_or(Ok(()), |text| Err(HandshakeError::new(RejectCode::RolledBack, text)))
    }
}

/// The refusal of a process while another one of the same node runs.
pub fn copied(boot_epoch: u64) -> HandshakeError {
    let text =
        format!("another process answers as this node; the refused one is start {boot_epoch} of its data directory");
    HandshakeError::new(RejectCode::Copied, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::LogId;

    fn process(boot_epoch: u64, run: u64, term: u64, last: Option<(u64, u64)>) -> Process {
        Process { boot_epoch, run, term, last: last.map(|(term, index)| LogId::new(term, index)) }
    }

    #[test]
    fn admit_follows_the_documented_table() {
        let promises =
            Promises { term: 4, committed: Some(LogId::new(3, 11)), acknowledged: Some((4, LogId::new(4, 13))) };
        let known = KnownProcess { process: process(5, 1, 3, Some((3, 10))), promises };
        for (other, expected) in [
            (process(5, 1, 3, Some((3, 10))), None),
            (process(4, 2, 4, Some((4, 13))), Some(RejectCode::StaleEpoch)),
            (process(5, 2, 4, Some((4, 13))), Some(RejectCode::StaleEpoch)),
            (process(6, 2, 4, Some((4, 13))), None),
            (process(6, 2, 4, Some((4, 14))), None),
            (process(6, 2, 4, Some((4, 12))), Some(RejectCode::RolledBack)),
            // Another leader has replaced what was not committed.
            (process(6, 2, 5, Some((4, 12))), None),
            (process(6, 2, 5, Some((3, 11))), None),
            (process(6, 2, 5, Some((3, 10))), Some(RejectCode::RolledBack)),
            (process(6, 2, 5, None), Some(RejectCode::RolledBack)),
            // Everything is there but the vote.
            (process(6, 2, 3, Some((4, 13))), Some(RejectCode::RolledBack)),
        ] {
            assert_eq!(known.admit(&other).err().map(|error| error.code), expected, "{other:?}");
        }
    }
}
