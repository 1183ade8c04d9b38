//! Clusters that begin with one node, which has no list; the others join it. Then that first node loses its disk, and the same
//! settings start it again: it must not begin a second cluster. Drawn from its own stream.

use super::{Core, DiskFault, Fault, FaultKind, Plan, Victim};
use crate::SplitMix;

/// This many of 1000 runs are of this kind, unless something else is wrong with their disks or lists.
const PER_MILLE: u32 = 80;
/// By now all nodes have joined, in most runs, in milliseconds.
const JOINED_MS: u64 = 4_500;
/// Other faults end this long before, so that the nodes that they stopped are back, in milliseconds.
const CALM_MS: u64 = 1_000;
/// A node that is expected elsewhere is certain of it after this time, in milliseconds.
const CERTAIN_MS: u64 = 9_000;

/// Turns some plans into ones of this kind.
///
/// Nothing else goes wrong from shortly before the loss on: a first node that nobody can reach when it starts cannot know of the others.
pub(super) fn draw(rng: &mut SplitMix, mut plan: Plan) -> Plan {
    let is_mistake = |fault: &Fault| matches!(fault.kind, FaultKind::Mistake(_));
    if !rng.chance(PER_MILLE) || plan.setup.memory || plan.nodes < 3 || plan.faults.iter().any(is_mistake) {
        return plan;
    }
    let at_ms = rng.between(JOINED_MS, JOINED_MS + 3_000);
    let for_ms = rng.skewed(5, 3_000);
    let is_wipe = |fault: &Fault| matches!(fault.kind, FaultKind::Disk(DiskFault::Wipe { .. }));
    plan.faults.retain(|fault| fault.at_ms < at_ms - CALM_MS && !is_wipe(fault));
    for fault in &mut plan.faults {
        fault.for_ms = fault.for_ms.min(at_ms - CALM_MS - fault.at_ms);
        // A look-up that has begun goes on after the end of its fault.
        if let FaultKind::SlowLookUps(ms) = &mut fault.kind {
            *ms = (*ms).min(at_ms - fault.at_ms - fault.for_ms);
        }
    }
    let kind = FaultKind::Disk(DiskFault::Wipe { victim: Victim::Node(1) });
    plan.faults.push(Fault { at_ms, for_ms, kind });
    plan.heal_ms = at_ms + for_ms + CERTAIN_MS;
    // Clients ask the node while it is alone, if it serves.
    plan.workload.bursts_ms.extend([at_ms + for_ms + 500, at_ms + for_ms + rng.between(1_000, CERTAIN_MS - 1_000)]);
    plan.workload.bursts_ms.sort_unstable();
    plan.setup.others_join = true;
    // An outsider may be the first node, cut off from the others.
    plan.core = Core::default();
    plan
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_look_up_outlasts_the_loss() {
        let mut slow = 0;
        for plan in (0..5_000).map(Plan::draw).filter(|plan| plan.setup.others_join) {
            let loss_ms = plan.faults.last().expect("the first node is wiped").at_ms;
            for fault in &plan.faults {
                let FaultKind::SlowLookUps(ms) = fault.kind else { continue };
                assert!(fault.at_ms + fault.for_ms + ms <= loss_ms, "{plan:?}");
                slow += 1;
            }
        }
        assert!(slow > 0);
    }

    #[test]
    fn some_first_nodes_lose_their_disks_while_nothing_else_is_wrong() {
        let plans: Vec<Plan> = (0..1_000).map(Plan::draw).filter(|plan| plan.setup.others_join).collect();
        assert!((20..100).contains(&plans.len()), "{} of 1000", plans.len());
        for plan in plans {
            let last = plan.faults.last().expect("the first node is wiped");
            assert_eq!(last.kind, FaultKind::Disk(DiskFault::Wipe { victim: Victim::Node(1) }));
            let others = &plan.faults[..plan.faults.len() - 1];
            assert!(others.iter().all(|fault| fault.at_ms + fault.for_ms + CALM_MS <= last.at_ms), "{plan:?}");
        }
    }
}
