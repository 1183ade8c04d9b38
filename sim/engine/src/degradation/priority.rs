//! The rules for leader priority, in a cluster without faults.

use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate_check::history::Violation;

use super::{POLL_INTERVAL, leader_of};
use crate::cluster::SimCluster;
use crate::plan::RunPlan;
use crate::platform::SimRuntime;
use crate::property::PRIORITY_IS_FOLLOWED;
use crate::text::or_none;

/// Allows for the back-off after a few earlier handovers.
const RETURNS_WITHIN: Duration = Duration::from_secs(180);
/// Longer than a leader waits before an ordinary handover, and shorter than any hold.
const STAYS_FOR: Duration = Duration::from_secs(14);
const TRANSFER_TIME: Duration = Duration::from_secs(2);

/// A voter with the highest priority must become the leader.
pub(super) async fn await_preferred(cluster: &SimCluster, plan: &RunPlan, voters: &[u32]) -> Result<(), Violation> {
    let highest = voters.iter().map(|node| priority(plan, *node)).max();
    let leads = async {
        while leader_of(cluster).map(|leader| priority(plan, leader)) != highest {
            SimRuntime::sleep(POLL_INTERVAL).await;
        }
    };
    let Err(_) = madsim::time::timeout(RETURNS_WITHIN, leads).await else { return Ok(()) };
    let leader = or_none(leader_of(cluster).map(|leader| format!("n{leader}")));
    let why = format!("after {RETURNS_WITHIN:?} without faults the leader is {leader}, although another is preferred");
    Err(Violation::new(PRIORITY_IS_FOLLOWED, why, []))
}

/// An operator transfers the leadership to a voter with a lower priority, which must keep it.
pub(super) async fn check_transfer(cluster: &mut SimCluster, plan: &RunPlan, voters: &[u32]) -> Result<(), Violation> {
    let highest = voters.iter().map(|node| priority(plan, *node)).max();
    let Some(chosen) = voters.iter().copied().find(|node| Some(priority(plan, *node)) < highest) else {
        return Ok(());
    };
    await_preferred(cluster, plan, voters).await?;
    cluster.request_transfer(chosen);
    SimRuntime::sleep(TRANSFER_TIME).await;
    if leader_of(cluster) != Some(chosen) {
        return Ok(());
    }
    SimRuntime::sleep(STAYS_FOR).await;
    if leader_of(cluster) != Some(chosen) {
        let why = format!("an operator's transfer to n{chosen} was undone within {STAYS_FOR:?}");
        return Err(Violation::new(PRIORITY_IS_FOLLOWED, why, []));
    }
    cluster.monitor().reached("transfers that outlasted a higher priority");
    // The default hold would take ten minutes.
    if plan.knobs.contains_key("priority.operator_hold") {
        await_preferred(cluster, plan, voters).await?;
    }
    Ok(())
}

fn priority(plan: &RunPlan, node: u32) -> i32 {
    plan.setup.leader_priorities.get(node as usize - 1).copied().unwrap_or(0)
}
