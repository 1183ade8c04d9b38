//! Members, alarms, backups and maintenance. These calls depend on the Raft configuration or on their node too, so
//! each is compared with the states and the configurations that it can have seen.

mod call;
mod maintenance;
mod nodes;
mod registry;
#[cfg(test)]
mod tests;

pub use self::maintenance::difference_from;
use quorate_check::history::Violation;

use self::call::ClusterCall;
use super::Run;
use crate::api::Rejection;
use crate::api::cluster::{ClusterRequest, ClusterResponse};
use crate::call::{Call, Outcome};
use crate::coverage::{Coverage, Goal};
use crate::state::mvcc::RESTORE_JUMP;

const PROGRESS: &str = "a recovered cluster serves its members and its status";
const SUPPORTED: &str = "members and alarms need no machine version after the one that added them";

/// The machine version that added the member registry.
const REGISTRY_VERSION: u32 = 2;
/// A call that starts this long after its operation may be cut off by the end of the run.
const LATE_START_NS: u64 = 1_000_000_000;

const CHANGED: Goal = ("members added, updated or removed by clients", 100);
const REMOVED: Goal = ("nodes removed through an API", 18);
const TRANSFERRED: Goal = ("leaderships transferred through an API", 10);
const REJECTED: Goal = ("rejected membership changes", 200);
const ALARMS: Goal = ("alarms raised", 20);
const BACKUPS: Goal = ("backups compared", 150);
const RESTORED: Goal = ("backups restored", 15);
const JUMPED: Goal = ("revisions that jumped after a restore", 12);
const DEFRAGMENTED: Goal = ("defragmentations", 30);
const HEALTHY: Goal = ("verdicts that a cluster is healthy", 60);
const UNHEALTHY: Goal = ("verdicts that a cluster is not healthy", 150);
pub(super) const GOALS: &[Goal] = &[
    CHANGED,
    REMOVED,
    TRANSFERRED,
    REJECTED,
    ALARMS,
    BACKUPS,
    RESTORED,
    JUMPED,
    DEFRAGMENTED,
    HEALTHY,
    UNHEALTHY,
    maintenance::COMPARED,
];

pub(super) fn check(run: &Run<'_>, coverage: &mut Coverage) -> Result<(), Violation> {
    let calls: Vec<_> = run.calls.iter().filter_map(|call| ClusterCall::new(run, call)).collect();
    registry::check(run, &calls)?;
    nodes::check(run, &calls)?;
    maintenance::check(&calls, coverage)?;
    for ClusterCall { call, .. } in &calls {
        let version = run.timeline.steps[run.timeline.at_index(call.node_index)].context.version;
        if call.outcome == Outcome::Rejected(Rejection::UnsupportedVersion) && version >= REGISTRY_VERSION {
            return Err(call.violates(SUPPORTED, format!("its node had applied version {version}")));
        }
        if call.is_after_faults && !matches!(call.outcome, Outcome::Ok(_) | Outcome::Rejected(_)) && had_time(run, call)
        {
            return Err(call.violates(PROGRESS, "all faults have ended"));
        }
    }
    for goal in calls.iter().filter_map(goal_of) {
        coverage.count(goal);
    }
    let mvcc = &run.timeline.last().mvcc;
    coverage.add(RESTORED, mvcc.is_restored.into());
    coverage.add(JUMPED, (mvcc.revision >= RESTORE_JUMP).into());
    Ok(())
}

/// The run ends a few seconds after its last operations start. On a slow cluster, their first calls use up that time.
fn had_time(run: &Run<'_>, call: &Call) -> bool {
    let is_much_earlier = |it: &Call| it.operation == call.operation && it.sent_ns + LATE_START_NS < call.sent_ns;
    call.completed_ns < u64::MAX || !run.calls.iter().any(is_much_earlier)
}

fn goal_of(call: &ClusterCall<'_>) -> Option<Goal> {
    use ClusterRequest::*;
    Some(match (call.request, call.result()?) {
        (_, Err(_)) => call.call.request.is_write().then_some(REJECTED)?,
        (NodeRemove { .. } | MemberRemove { .. }, _) if nodes::removed_by(call).is_some() => REMOVED,
        (MemberAdd { .. } | MemberUpdate { .. } | MemberRemove { .. }, _) => CHANGED,
        (MoveLeader { .. } | Transfer { .. }, _) => TRANSFERRED,
        (AlarmRaise(_), _) => ALARMS,
        (Backup { .. }, _) => BACKUPS,
        (Defragment, _) => DEFRAGMENTED,
        (_, Ok(ClusterResponse::Health { is_healthy: true, .. })) => HEALTHY,
        (Health, _) => UNHEALTHY,
        _ => return None,
    })
}
