//! Turns the log of one member of an old cluster into the log of a new single-node cluster (`force-new-cluster`).

use std::io;

use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage};
use quorate_core::{Entry, LogId, Membership, NodeId, Payload, Vote};

use super::LogStore;
use crate::raft::types::{entry_to, log_id_from, log_id_to, vote_from, vote_to};

impl LogStore {
    /// Appends a membership of only this node, in a new highest term, and marks it as committed: in a single-node
    /// cluster, a durable entry and all before it are committed. Consensus must not have started.
    ///
    /// # Errors
    /// The disk fails.
    pub(crate) async fn force_new_cluster(&mut self, node: NodeId, membership: Membership) -> io::Result<LogId> {
        let last = self.get_log_state().await?.last_log_id.as_ref().map(log_id_from);
        let vote = self.get_log_reader().await.read_vote().await?.as_ref().map(vote_from);
        let term = vote.map_or(0, |vote| vote.term).max(last.map_or(0, |last| last.term)) + 1;
        let vote = vote_to(&Vote { term, node, committed: true });
        let log_id = LogId { term, index: last.map_or(0, |last| last.index + 1) };
        let entry = entry_to(Entry { log_id, payload: Payload::Membership(membership) }).map_err(io::Error::other)?;
        // The vote goes first: no entry may have a higher term than the vote.
        self.save_vote(&vote).await?;
        self.append([entry], IOFlushed::noop()).await?;
        self.save_committed(Some(log_id_to(log_id))).await?;
        // Saved again for its flush, which makes everything before it durable.
        self.save_vote(&vote).await?;
        Ok(log_id)
    }
}
