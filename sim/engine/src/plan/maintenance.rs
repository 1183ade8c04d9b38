//! Maintenance runs, whose only faults are planned: graceful restarts (rolling or all at once), leadership transfers,
//! one missing node, or a slow command. Such runs also check availability: see the `guarantees` module.

use super::{Core, FaultSpec, MemberFault, Mistake, NodeSetup, RunPlan, TimedFault, Victim, Workload};
use crate::SplitMix;

/// The share of maintenance runs.
const PER_MILLE: u32 = 90;
/// How long a node may take to stop.
const STOPS_WITHIN_MS: u64 = 5_000;
/// The interval between the stop requests of a rolling restart.
const NEXT_MS: u64 = 7_000;

/// How long the others need to serve without a missing node: to bootstrap the cluster, or to elect another leader.
const SERVES_MS: u64 = 6_000;

/// The kind of maintenance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Maintenance {
    /// A rolling restart, with leadership transfers.
    OneByOne,
    /// All nodes restart at the same time.
    AllAtOnce,
    /// One initial member has not been started yet, or is lost.
    OneMissing {
        /// The others serve from this time on, in milliseconds.
        from_ms: u64,
    },
    /// No operator action: a command is slow to apply while clients keep writing.
    SlowCommand,
}

/// Turns some plans into maintenance runs.
pub(super) fn draw(rng: &mut SplitMix, mut plan: RunPlan) -> RunPlan {
    if !rng.chance(PER_MILLE) {
        return plan;
    }
    let first = rng.below(plan.nodes.into()) as u32;
    let nodes = (0..plan.nodes).map(|next| 1 + (first + next) % plan.nodes);
    let member = |at_ms, for_ms, kind| TimedFault { at_ms, for_ms, kind: FaultSpec::Member(kind) };
    let restart = |at_ms, node| member(at_ms, STOPS_WITHIN_MS, MemberFault::Restart(Victim::Node(node)));
    let mut at_ms = rng.between(1_500, 2_500);
    let mut faults = Vec::new();
    let mut bursts_ms = Vec::new();
    match rng.below(4) {
        0 => {
            for node in nodes {
                faults.push(restart(at_ms, node));
                at_ms += rng.below(300);
            }
            bursts_ms.extend([at_ms - rng.between(0, 300), at_ms + NEXT_MS]);
            at_ms += NEXT_MS + 1_000;
        }
        1 => {
            // The node is missing from the start, or is lost later. In between, during the bootstrap, the others may
            // need it: see `quorate_core::bootstrap`.
            let from_ms = if rng.chance(300) { 0 } else { at_ms };
            bursts_ms.extend((0..4).map(|burst| from_ms + SERVES_MS + 1_000 * burst));
            let is_bootstrapped = from_ms == at_ms;
            at_ms = from_ms + SERVES_MS + 6_000;
            let for_ms = at_ms - from_ms;
            faults.push(TimedFault { at_ms: from_ms, for_ms, kind: FaultSpec::Kill(Victim::Node(1 + first)) });
            if is_bootstrapped && plan.nodes == 3 {
                let kind = FaultSpec::Mistake(Mistake::Remove { node: 1 + (first + 1) % plan.nodes });
                faults.push(TimedFault { at_ms: from_ms + rng.between(50, 1_500), for_ms: 0, kind });
            }
        }
        _ => {
            for node in nodes {
                faults.push(restart(at_ms, node));
                // Clients are busy when the node stops.
                bursts_ms.push(at_ms - rng.between(0, 100));
                if rng.chance(500) {
                    let at_ms = at_ms + STOPS_WITHIN_MS + rng.between(500, 1_500);
                    let next_leader = 1 + rng.below(plan.nodes.into()) as u32;
                    faults.push(member(at_ms, 0, MemberFault::Transfer(next_leader)));
                    bursts_ms.push(at_ms - rng.between(0, 50));
                }
                at_ms += NEXT_MS;
            }
        }
    }
    plan.workload = Workload { bursts_ms, burst_ops: 30, crash_per_mille: 0, pause_ms_max: 10, ..plan.workload };
    RunPlan { spares: 0, heal_ms: at_ms, setup: fault_free(&plan.setup), faults, core: Core::default(), ..plan }
}

/// The same node settings, with fault-free disks, clocks and links.
fn fault_free(setup: &NodeSetup) -> NodeSetup {
    let NodeSetup { snapshot_every_entries, keep_entries, segment_kib, heartbeat_ms, .. } = *setup;
    NodeSetup { snapshot_every_entries, keep_entries, segment_kib, heartbeat_ms, ..NodeSetup::default() }
}

impl RunPlan {
    /// The kind of maintenance; `None` if the plan has other faults.
    pub fn maintenance(&self) -> Option<Maintenance> {
        let is_orderly = |fault: &&TimedFault| match fault.kind {
            FaultSpec::Member(MemberFault::Restart(_)) => fault.for_ms >= STOPS_WITHIN_MS,
            FaultSpec::Member(MemberFault::Transfer(_)) => true,
            _ => false,
        };
        let is_missing = |fault: &&TimedFault| {
            matches!(fault.kind, FaultSpec::Kill(Victim::Node(_))) && fault.at_ms + fault.for_ms == self.heal_ms
        };
        let is_fault_free =
            self.setup == fault_free(&self.setup) && self.core.is_empty() && self.degradation.is_empty();
        let changes_nothing =
            |kind: &FaultSpec| matches!(kind, FaultSpec::OtherFuture(_) | FaultSpec::Mistake(Mistake::Remove { .. }));
        let faults = self.faults.iter().filter(|fault| !changes_nothing(&fault.kind));
        let orderly = faults.clone().filter(is_orderly).count();
        let missing = faults.clone().filter(is_missing).count();
        let mut kinds = faults.clone().map(|fault| &fault.kind).peekable();
        let is_slow = kinds.peek().is_some() && kinds.all(|kind| *kind == FaultSpec::SlowCommand);
        let restarts = faults.clone().filter(|fault| fault.for_ms > 0).map(|fault| fault.at_ms);
        let mut gaps = restarts.clone().zip(restarts.skip(1)).map(|(one, next)| next - one);
        match (orderly, missing) {
            _ if !is_fault_free => None,
            _ if is_slow => Some(Maintenance::SlowCommand),
            _ if self.workload.crash_per_mille > 0 || orderly + missing < faults.clone().count() => None,
            (_, 0) if gaps.all(|gap| gap >= NEXT_MS) => Some(Maintenance::OneByOne),
            (_, 0) => Some(Maintenance::AllAtOnce),
            (0, 1) if self.nodes >= 3 => {
                let since = faults.clone().map(|fault| fault.at_ms).min().unwrap_or(0);
                Some(Maintenance::OneMissing { from_ms: since + SERVES_MS })
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_maintenance_kind_is_drawn_and_valid() {
        let plans: Vec<RunPlan> = (0..2_000).map(RunPlan::draw).filter(|plan| plan.maintenance().is_some()).collect();
        for kind in [Maintenance::OneByOne, Maintenance::AllAtOnce, Maintenance::OneMissing { from_ms: SERVES_MS }] {
            let count = plans.iter().filter(|plan| plan.maintenance() == Some(kind)).count();
            assert!(count >= 5, "{kind:?}: {count}");
        }
        let crowds = plans.iter().filter(|plan| plan.maintenance() == Some(Maintenance::SlowCommand)).count();
        assert!((20..80).contains(&crowds), "{crowds}");
        assert!(plans.len() < 250 && plans.iter().all(|plan| plan.check().is_ok()));
        let mut hasty =
            plans.into_iter().find(|plan| plan.maintenance() == Some(Maintenance::OneByOne)).expect("there is one");
        hasty.faults[0].for_ms = 100;
        assert_eq!(hasty.maintenance(), None);
    }
}
