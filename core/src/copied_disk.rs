//! Fencing of copied and rolled-back data directories: which process its peers accept as a node.
//!
//! A process on a copied or restored disk has a member's identity, but may lack entries that the member acknowledged
//! and votes that it cast. If it took part, acknowledged writes could be lost. Only its peers can detect this. So every
//! handshake identifies the [`Process`], and every node keeps a [`KnownProcess`] for each peer.
//!
//! | the connecting process | verdict |
//! |---|---|
//! | is the known one, or none is known | accepted |
//! | differs, and the known one still responds | [copied](RejectCode::Copied) |
//! | has no later boot epoch than the known one | [stale](RejectCode::StaleEpoch) |
//! | has a later boot epoch, and its disk lacks a promise of the peer | [rolled back](RejectCode::RolledBack) |
//! | has a later boot epoch, and its disk has all promises | accepted: the node was restarted |
//!
//! A peer's promises are the term of its last vote, its durable committed entries, and the entries that it acknowledged
//! to the leader of that term, which only a leader of another term may replace (Raft §5.3, `matchIndex`). A leader
//! tracks those entries itself. Every ping carries the term and the committed entries. A rejected process sends a last
//! ping before it exits, in case it is the original.
//!
//! **Limitation.** Peers keep this state in memory. An older disk goes undetected if every peer that knew the promises
//! has restarted or is unreachable when the process starts. That is harmless if a new leader has committed an entry
//! meanwhile: a majority without this node has everything. The node may then reject writes until it has a new boot
//! epoch: see [`exactly_once`](crate::exactly_once).

use crate::process::{Process, Promises};
use crate::wire::{HandshakeError, RejectCode};

/// What a node remembers of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KnownProcess {
    /// The newest accepted process.
    pub process: Process,
    /// What the peer has promised, in any of its processes.
    pub promises: Promises,
}

impl KnownProcess {
    /// Whether the process `other` may act as the peer; see the table of the [module](self). The caller must check
    /// whether the known process still responds.
    ///
    /// # Errors
    /// The rejection to send to that process.
    pub fn admit(&self, other: &Process) -> Result<(), HandshakeError> {
        let known = &self.process;
        let boot_epoch = other.boot_epoch;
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
        // The term that the known process started with is a promise, too.
        let promises = self.promises.with(Promises { term: known.term, ..Promises::default() });
        promises.broken_by(other).map_or(Ok(()), |text| Err(HandshakeError::new(RejectCode::RolledBack, text)))
    }
}

/// The rejection of a process while another process of the same node runs.
pub fn copied(boot_epoch: u64) -> HandshakeError {
    let text =
        format!("another process runs as this node; the rejected one is start {boot_epoch} of its data directory");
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
            // Another leader has replaced the uncommitted entries.
            (process(6, 2, 5, Some((4, 12))), None),
            (process(6, 2, 5, Some((3, 11))), None),
            (process(6, 2, 5, Some((3, 10))), Some(RejectCode::RolledBack)),
            (process(6, 2, 5, None), Some(RejectCode::RolledBack)),
            // Only the vote is missing.
            (process(6, 2, 3, Some((4, 13))), Some(RejectCode::RolledBack)),
        ] {
            assert_eq!(known.admit(&other).err().map(|error| error.code), expected, "{other:?}");
        }
    }
}
