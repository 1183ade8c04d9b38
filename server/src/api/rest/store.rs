//! The node's store, as the handlers of every dialect use it.

use quorate::inside::Platform;
use quorate::{Consistency, Node, StateRef, View};
use quorate_core::ClusterId;

use crate::api::problem::{Problem, ProblemType};

/// The cluster whose tags hold here. Without it, a tag could be taken for one of another cluster, and a condition for true: so if the node is
/// in none yet, the request waits for it, or is refused, as a read with its consistency is.
pub(crate) async fn cluster<P: Platform>(node: &Node<P>, consistency: Consistency) -> Result<ClusterId, Problem> {
    if node.cluster_id() == ClusterId::NONE {
        node.read(consistency).await?;
    }
    Ok(node.cluster_id())
}

/// The result of `query` on the state. A node that has received nothing from a cluster returns an error, not an empty store.
pub(crate) fn query<T>(view: &View, query: impl FnOnce(&dyn StateRef) -> T) -> Result<T, Problem> {
    if view.applied().is_none() {
        let detail =
            "this node is in no cluster yet, or has received no data from it; try another node, or try again later";
        return Err(ProblemType::NotReady.problem(detail));
    }
    Ok(view.query(query)?)
}
