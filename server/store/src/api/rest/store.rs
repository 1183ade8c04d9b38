//! Read helpers that the REST API and the dialects share.

use quorate::{Consistency, Node, StateRef, View};
use quorate_core::ClusterId;

use crate::api::problem::Problem;
use crate::service::{Error, require_data};

/// The cluster id for ETags. Without the id, a tag could be mistaken for another cluster's and a condition for true. So
/// on a node without a cluster, a linearizable request waits, and a stale one fails.
pub(crate) async fn cluster(node: &Node, consistency: Consistency) -> Result<ClusterId, Problem> {
    if node.cluster_id() == ClusterId::NONE {
        node.read(consistency).await?;
    }
    Some(node.cluster_id()).filter(|id| *id != ClusterId::NONE).ok_or_else(|| Error::no_data().into())
}

/// For a request to all members: a node that knows none returns an error, not an empty result.
pub(crate) fn require_members(node: &Node) -> Result<(), Problem> {
    let cluster = node.cluster();
    if !cluster.nodes.is_empty() {
        return Ok(());
    }
    let missing = cluster.missing.iter().map(|peer| format!("; {} is missing: {}", peer.name, peer.why));
    Err(Error::NotReady(format!("{}{}", Error::no_data(), missing.collect::<String>())).into())
}

/// Runs `query` on the state. A node that has received no data from a cluster returns an error, not an empty store.
pub(crate) fn query<T>(view: &View, query: impl FnOnce(&dyn StateRef) -> T) -> Result<T, Problem> {
    require_data(view)?;
    Ok(view.query(query)?)
}
