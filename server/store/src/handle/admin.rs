//! Operating the cluster: status, members, compaction, the quota, backups and metrics.

use std::io;

use futures_util::Stream;
use futures_util::stream::BoxStream;
use quorate::{
    Bytes, ClusterStatus, Health, MemberError, NewMember, NodeConfig, NodeId, Reason, RestoreError, Restored,
    StateMachine,
};
use quorate_kv::{Kv, Retention};

use super::Store;
use super::backend::ClusterChange;
use super::error::Result;
use crate::util::name::validate_member;

impl Store {
    /// The members and the leader, as this node knows them. Needs no quorum.
    pub fn status(&self) -> ClusterStatus {
        self.backend.status()
    }

    /// Whether this node is live and ready, or why not: for the application's own probes.
    pub fn health(&self) -> Health {
        self.backend.health()
    }

    /// This node's metrics in Prometheus's text format, as `/metrics` serves them. Empty in the simulator.
    ///
    /// # Errors
    /// The node's state cannot be read.
    pub async fn metrics(&self) -> io::Result<String> {
        self.instance.metrics().await
    }

    /// Adds a running node as a learner, which becomes a voter once it has caught up, unless it is to stay a learner.
    /// A node that is configured to [join](NodeConfig::join) needs no such call.
    ///
    /// # Errors
    /// See [`MemberError`].
    pub async fn add_member(&self, member: NewMember) -> Result<NodeId, MemberError> {
        let member = validate_member(member).map_err(|why| MemberError::NotApplied(Reason::Invalid(why)))?;
        self.backend.change(ClusterChange::Add(member)).await
    }

    /// Removes the member with this name or id, unless the remaining voters would have no reachable quorum.
    ///
    /// # Errors
    /// See [`MemberError`].
    pub async fn remove_member(&self, member: &str) -> Result<NodeId, MemberError> {
        self.backend.change(ClusterChange::Remove(member)).await
    }

    /// Makes the learner with this name or id a voter.
    ///
    /// # Errors
    /// See [`MemberError`].
    pub async fn promote_member(&self, member: &str) -> Result<NodeId, MemberError> {
        self.backend.change(ClusterChange::Promote(member)).await
    }

    /// Transfers the Raft leadership to the voter with this name or id, or to any other. Returns the new leader, which
    /// is another voter if the requested one does not win the election.
    ///
    /// # Errors
    /// See [`MemberError`].
    pub async fn transfer_leadership(&self, to: Option<&str>) -> Result<NodeId, MemberError> {
        self.backend.change(ClusterChange::Transfer(to)).await
    }

    /// Discards the history before a revision, unless that is done already.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn compact(&self, revision: u64) -> Result<()> {
        Ok(self.backend.compact(revision.try_into().unwrap_or(i64::MAX)).await?)
    }

    /// Sets how much history the cluster keeps. It compacts the rest automatically.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn set_retention(&self, retention: Retention) -> Result<()> {
        Ok(self.backend.set_retention(retention).await?)
    }

    /// Sets the cluster's quota for keys, values and history; 0 for none.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn set_quota(&self, bytes: u64) -> Result<()> {
        Ok(self.backend.set_quota(bytes).await?)
    }

    /// A consistent backup of the store, in pieces. Written to a file in order, they are what `quorate backup` writes.
    /// Writes continue meanwhile. [`restore`] creates a node from the pieces, or from the file's bytes.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn backup(&self) -> Result<BoxStream<'static, io::Result<Bytes>>> {
        Ok(self.backend.backup(self.consistency).await?)
    }
}

/// Restores a [backup](Store::backup) into the empty data directory of `node`, which becomes the only member of a new
/// cluster. Start it, and let the other nodes [join](NodeConfig::join) it with empty directories.
///
/// # Errors
/// See [`RestoreError`]. The restore can then be retried.
pub async fn restore(
    node: &NodeConfig,
    backup: impl Stream<Item = io::Result<Bytes>>,
) -> Result<Restored, RestoreError> {
    quorate::restore_with_layout(node, Kv.layout(), backup).await
}
