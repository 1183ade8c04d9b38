//! Requests about nodes and the leadership agree with Raft's configurations and elections.

use std::collections::BTreeSet;

use quorate_check::history::Violation;

use super::call::ClusterCall;
use crate::api::Rejection;
use crate::api::cluster::{ClusterRequest, ClusterResponse, member_id};
use crate::rules::Run;
use crate::state::cluster::{Nodes, node_of};
use crate::text::{configurations, list};

pub(super) const FOLLOWS_RAFT: &str = "a response about nodes matches a configuration during the call";
pub(super) const LEADER_LEADS: &str = "a node that is reported as the leader was elected";
pub(super) const STAYS_OUT: &str = "a removed member does not reappear";

pub(super) fn check(run: &Run<'_>, calls: &[ClusterCall<'_>]) -> Result<(), Violation> {
    check_removed(run)?;
    for call in calls {
        let Some(result) = call.result() else { continue };
        let leader = match (call.request, result) {
            (ClusterRequest::Transfer { .. }, Ok(ClusterResponse::Node(id))) => Some(member_id(*id)),
            (ClusterRequest::MoveLeader { id }, Ok(_)) => Some(*id),
            (_, Ok(ClusterResponse::Status { leader, .. })) => *leader,
            _ => None,
        };
        if leader.is_some_and(|leader| !call.leaders().any(|node| member_id(node) == leader)) {
            let leaders = list(call.leaders().map(|node| format!("{node:016x} (member {:016x})", member_id(node))));
            return Err(call.call.violates(LEADER_LEADS, format!("the leaders were {leaders}")));
        }
        if !is_justified(call, result) {
            let nodes = configurations(&call.configurations);
            return Err(call.call.violates(FOLLOWS_RAFT, format!("the nodes were {nodes}")));
        }
    }
    Ok(())
}

/// The node that a successful call has removed.
pub(super) fn removed_by(call: &ClusterCall<'_>) -> Option<u64> {
    match (call.request, call.result()?.ok()?) {
        (ClusterRequest::NodeRemove { .. }, ClusterResponse::Node(id)) => Some(*id),
        (ClusterRequest::MemberRemove { id }, _) => {
            call.configurations.iter().flat_map(|nodes| nodes.keys()).copied().find(|node| member_id(*node) == *id)
        }
        _ => None,
    }
}

fn is_justified(call: &ClusterCall<'_>, result: Result<&ClusterResponse, Rejection>) -> bool {
    use ClusterRequest::*;
    use Rejection::*;
    let ever = |holds: &dyn Fn(&Nodes) -> bool| call.configurations.iter().any(|nodes| holds(nodes));
    let names = |nodes: &Nodes, id: &u64, text: &str| {
        nodes.get(id).is_some_and(|node| node.name == text || format!("{id:016x}") == text)
    };
    let exists = |nodes: &Nodes, text: &str| nodes.keys().any(|id| names(nodes, id, text));
    if removed_by(call).is_some_and(|id| !ever(&|nodes| !nodes.contains_key(&id))) {
        return false;
    }
    match (call.request, result) {
        // A node knows no members until it has joined.
        (NodeList, Ok(ClusterResponse::Nodes(listed))) => {
            ever(&|nodes| nodes == listed) || (listed.is_empty() && call.call.node_index == 0)
        }
        (NodeAdd { name, addrs, .. }, _) if name.is_empty() || addrs.is_empty() => result == Err(Malformed),
        // No node listens at the addresses that clients add.
        (NodeAdd { .. }, _) => matches!(result, Err(NodeUnreachable | MemberConflict)),
        (NodePromote { node }, Ok(ClusterResponse::Node(id))) => {
            ever(&|nodes| names(nodes, id, node) && nodes[id].is_voter)
        }
        (NodeRemove { node, .. }, Ok(ClusterResponse::Node(id))) => format!("{id:016x}") == *node,
        (NodePromote { node } | NodeRemove { node, .. } | Transfer { to: Some(node) }, Err(MemberNotFound)) => {
            // A node resolves a name once. That member may leave, although a successor has the same name.
            let has_left = |(place, nodes): (usize, &Nodes)| {
                let later = &call.configurations[place..];
                nodes.keys().any(|id| names(nodes, id, node) && later.iter().any(|it| !it.contains_key(id)))
            };
            ever(&|nodes| !exists(nodes, node)) || call.configurations.iter().copied().enumerate().any(has_left)
        }
        // The other rejections depend on what the leader is doing, and on which nodes it reaches.
        (NodePromote { node } | NodeRemove { node, force: false }, Err(WouldLoseQuorum))
        | (NodePromote { node } | Transfer { to: Some(node) }, Err(NodeUnreachable)) => ever(&|it| exists(it, node)),
        (NodePromote { .. } | NodeRemove { .. } | Transfer { .. }, Err(MemberConflict)) => true,
        (Transfer { to: None }, Err(NodeUnreachable)) | (MoveLeader { .. }, Err(NotLeader)) => true,
        (MoveLeader { id }, Err(BadTransferee | MemberNotFound)) => {
            ever(&|nodes| node_of(nodes, *id).is_none_or(|node| !node.is_voter))
        }
        (NodeList | NodePromote { .. } | NodeRemove { .. } | Transfer { .. } | MoveLeader { .. }, Err(_)) => false,
        _ => true,
    }
}

/// A node that was never a voter may not know of its admission, and so may ask to join again.
fn check_removed(run: &Run<'_>) -> Result<(), Violation> {
    let mut voters = BTreeSet::<u64>::new();
    let mut removed = BTreeSet::<u64>::new();
    for configuration in run.environment.raft.configurations.iter().filter(|it| it.committed_ns.is_some()) {
        let index = configuration.index;
        let nodes = &configuration.nodes;
        if let Some((id, node)) = nodes.iter().find(|(id, _)| removed.contains(*id)) {
            let explanation = format!("{} ({id:016x}) is a member again at index {index}", node.name);
            return Err(Violation::new(STAYS_OUT, explanation, []));
        }
        removed.extend(voters.iter().filter(|id| !nodes.contains_key(id)));
        voters.extend(nodes.iter().filter(|(_, node)| node.is_voter).map(|(id, _)| *id));
    }
    Ok(())
}
