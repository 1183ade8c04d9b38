//! etcd's members and alarms are linearizable: each call has a state or a step of its own, and each change of the
//! registry has a call of its own. The leader also prunes the registry by itself.

use quorate_check::history::Violation;

use super::call::ClusterCall;
use crate::api::Rejection;
use crate::api::cluster::ClusterRequest;
use crate::call::Outcome;
use crate::matching::assign;
use crate::rules::Run;
use crate::state::cluster::{Cluster, Surroundings, node_of};
use crate::text;

pub(super) const NOTHING_LOST: &str = "a list of members and alarms shows the last change of each";
pub(super) const CHANGE_IS_REQUESTED: &str = "members and alarms change only as a client requests";

pub(super) fn check(run: &Run<'_>, calls: &[ClusterCall<'_>]) -> Result<(), Violation> {
    let calls: Vec<_> = calls.iter().filter(|call| uses_registry(call.request)).collect();
    let steps = &run.timeline.steps;
    let registry = |step: usize| &steps[step].state.cluster;
    // The changes before a restore have other clients, and the new cluster clears the registry.
    let is_own = |step: usize| {
        let before = &steps[step - 1].state.mvcc;
        let after = &steps[step].state.mvcc;
        after.is_restored == run.timeline.last().mvcc.is_restored && before.cluster == after.cluster
    };
    let changes: Vec<_> =
        (1..steps.len()).filter(|step| registry(step - 1) != registry(*step) && is_own(*step)).collect();
    let fits = |call: usize, step: usize| {
        let call = calls[call];
        let may_cause = matches!(call.call.outcome, Outcome::Ok(_) | Outcome::Unknown | Outcome::Closed);
        let is_in_time = call.result().is_none() || step <= *call.steps.end();
        may_cause && step > *call.steps.start() && is_in_time && leads(call, registry(step - 1), Some(registry(step)))
    };

    let needs_step = |call: &ClusterCall<'_>| {
        call.result().is_some() && !is_refused(call) && !call.states().any(|state| leads(call, &state.cluster, None))
    };
    assign((0..calls.len()).filter(|call| needs_step(calls[*call])), |_| changes.clone(), fits).map_err(|call| {
        let ClusterCall { call, steps, configurations, .. } = calls[call];
        let first = registry(*steps.start());
        let last = registry(*steps.end());
        let nodes = text::configurations(configurations);
        call.violates(NOTHING_LOST, format!("the registry went from {first} to {last}, and the nodes were {nodes}"))
    })?;

    let configurations = &run.environment.raft.configurations;
    let is_pruned =
        |step: usize| configurations.iter().any(|it| registry(step - 1).pruned(&it.nodes) == *registry(step));
    let requested = changes.iter().copied().filter(|step| !is_pruned(*step));
    assign(requested, |_| 0..calls.len(), |step, call| fits(call, step)).map(drop).map_err(|step| {
        let index = steps[step].index;
        let before = registry(step - 1);
        let after = registry(step);
        Violation::new(CHANGE_IS_REQUESTED, format!("index {index} changes the registry from {before} to {after}"), [])
    })
}

fn uses_registry(request: &ClusterRequest) -> bool {
    use ClusterRequest::*;
    matches!(
        request,
        MemberList { .. }
            | MemberAdd { .. }
            | MemberUpdate { .. }
            | MemberPromote { .. }
            | MemberRemove { .. }
            | AlarmRaise(_)
            | AlarmDisarm(_)
    )
}

/// Whether the leader refused to remove a node. That depends on which voters it reaches.
fn is_refused(call: &ClusterCall<'_>) -> bool {
    let ClusterRequest::MemberRemove { id } = call.request else { return false };
    call.result() == Some(Err(Rejection::WouldLoseQuorum))
        && call.configurations.iter().any(|nodes| node_of(nodes, *id).is_some())
}

/// Whether the call gets its result, if it has one, and leads from one registry to the other; for `None`, whether it
/// changes nothing.
fn leads(call: &ClusterCall<'_>, from: &Cluster, to: Option<&Cluster>) -> bool {
    let new_id = to.and_then(|to| to.slots.keys().find(|id| !from.slots.contains_key(id))).copied().unwrap_or(0);
    let learners_max = call.run.environment.node(call.call.node).learners_max;
    call.configurations.iter().any(|nodes| {
        match (from.execute(Surroundings { nodes, learners_max, new_id }, call.request), call.result()) {
            (Ok((expected, next)), received) => {
                let is_unchanged = || next == *from || next == from.pruned(nodes);
                received.is_none_or(|it| it == Ok(&expected)) && to.map_or_else(is_unchanged, |to| next == *to)
            }
            (Err(expected), received) => received == Some(Err(expected)) && to.is_none(),
        }
    })
}
