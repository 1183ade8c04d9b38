//! Read helpers that the REST API and the dialects share.

use quorate::{Consistency, Node, StateRef, View};
use quorate_core::ClusterId;

use crate::api::problem::{Problem, ProblemType};

/// The cluster id for ETags. Without the id, a tag could be mistaken for another cluster's and a condition for true. So
/// on a node without a cluster, a linearizable request waits, and a stale one fails.
pub(crate) async fn cluster(node: &Node, consistency: Consistency) -> Result<ClusterId, Problem> {
    if node.cluster_id() == ClusterId::NONE {
        node.read(consistency).await?;
    }
    Some(node.cluster_id()).filter(|id| *id != ClusterId::NONE).ok_or_else(no_data)
}

/// Runs `query` on the state. A node that has received no data from a cluster returns an error, not an empty store.
pub(crate) fn query<T>(view: &View, query: impl FnOnce(&dyn StateRef) -> T) -> Result<T, Problem> {
    if view.applied().is_none() {
        return Err(no_data());
    }
    Ok(view.query(query)?)
}

fn no_data() -> Problem {
    let detail =
        "this node is in no cluster yet, or has received no data from it; try another node, or try again later";
    ProblemType::NotReady.problem(detail)
}
