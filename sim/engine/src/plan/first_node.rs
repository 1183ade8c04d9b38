//! Clusters that start with one node, which has no initial cluster list; the others join it. Then the first node loses
//! its disk and restarts with the same settings: it must not bootstrap a second cluster. Drawn from its own stream.

use super::{Core, DiskFault, FaultSpec, RunPlan, TimedFault, Victim, dns};
use crate::SplitMix;

/// The share of runs of this kind, among those with disks and without operator mistakes.
const PER_MILLE: u32 = 80;
/// In most runs all nodes have joined by this time.
const JOINED_MS: u64 = 4_500;
/// Other faults end this long before the wipe, so that the nodes that they stopped are back.
const FAULT_FREE_MS: u64 = 1_000;
/// How long a node may need to be certain that an existing cluster expects it.
const CERTAIN_MS: u64 = 9_000;
/// The share of such runs with a DNS outage during which all nodes restart, so that none has a cached address.
const OUTAGE_PER_MILLE: u32 = 300;
/// The outage ends at most this long after the first node restarts. The node waits 30 s for DNS.
const OUTAGE_AFTER_MS_MAX: u64 = 5_000;

/// Turns some plans into ones of this kind.
///
/// From shortly before the wipe, only DNS fails: a first node cannot tell other causes of silence from a first start.
pub(super) fn draw(rng: &mut SplitMix, mut plan: RunPlan) -> RunPlan {
    let is_mistake = |fault: &TimedFault| matches!(fault.kind, FaultSpec::Mistake(_));
    if !rng.chance(PER_MILLE) || plan.setup.memory || plan.nodes < 3 || plan.faults.iter().any(is_mistake) {
        return plan;
    }
    let at_ms = rng.between(JOINED_MS, JOINED_MS + 3_000);
    let for_ms = rng.skewed(5, 3_000);
    let is_wipe = |fault: &TimedFault| matches!(fault.kind, FaultSpec::Disk(DiskFault::Wipe { .. }));
    plan.faults.retain(|fault| fault.at_ms < at_ms - FAULT_FREE_MS && !is_wipe(fault));
    for fault in &mut plan.faults {
        fault.for_ms = fault.for_ms.min(at_ms - FAULT_FREE_MS - fault.at_ms);
    }
    let mut ends_ms = at_ms + for_ms;
    if rng.chance(OUTAGE_PER_MILLE) {
        let outage_ends_ms = rng.between(at_ms - FAULT_FREE_MS, ends_ms + OUTAGE_AFTER_MS_MAX);
        add_outage(rng, &mut plan.faults, at_ms - FAULT_FREE_MS, outage_ends_ms);
        ends_ms = ends_ms.max(outage_ends_ms);
    }
    let kind = FaultSpec::Disk(DiskFault::Wipe { victim: Victim::Node(1) });
    plan.faults.push(TimedFault { at_ms, for_ms, kind });
    plan.heal_ms = ends_ms + CERTAIN_MS;
    // Clients send requests to the node while it is alone, in case it serves.
    plan.workload.bursts_ms.extend([at_ms + for_ms + 500, at_ms + for_ms + rng.between(1_000, CERTAIN_MS - 1_000)]);
    plan.workload.bursts_ms.sort_unstable();
    plan.setup.others_join = true;
    // An outsider may be the first node, cut off from the others.
    plan.core = Core::default();
    plan
}

/// Adds a DNS outage that lasts until `ends_ms`, and a restart of all nodes between its start and `fault_free_ms`.
fn add_outage(rng: &mut SplitMix, faults: &mut Vec<TimedFault>, fault_free_ms: u64, ends_ms: u64) {
    // The end of another outage would end this one. A restarted member forgets a removed one: a documented limit.
    faults.retain(|fault| !is_outage(fault) && !matches!(fault.kind, FaultSpec::Member(_)));
    let at_ms = fault_free_ms - rng.between(200, 500);
    let kind = if rng.chance(300) {
        FaultSpec::FailingLookUps
    } else {
        FaultSpec::SlowLookUps(rng.between(50, dns::DEAD_SERVER_MS))
    };
    faults.push(TimedFault { at_ms, for_ms: ends_ms - at_ms, kind });
    faults.push(TimedFault { at_ms: at_ms + 50, for_ms: rng.between(5, 100), kind: FaultSpec::KillAll });
    faults.sort_by_key(|fault| fault.at_ms);
}

fn is_outage(fault: &TimedFault) -> bool {
    matches!(fault.kind, FaultSpec::SlowLookUps(_) | FaultSpec::FailingLookUps)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn some_dns_outages_and_lookups_outlast_the_wipe() {
        let mut outages = 0;
        let mut look_ups = 0;
        for plan in (0..5_000).map(RunPlan::draw).filter(|plan| plan.setup.others_join) {
            let loss_ms = plan.faults.last().expect("the first node is wiped").at_ms;
            for fault in plan.faults.iter().filter(|fault| is_outage(fault)) {
                let ends_ms = fault.at_ms + fault.for_ms;
                if ends_ms > loss_ms {
                    outages += 1;
                } else if matches!(fault.kind, FaultSpec::SlowLookUps(ms) if ends_ms + ms > loss_ms) {
                    look_ups += 1;
                }
            }
        }
        assert!(outages > 0 && look_ups > 0, "{outages} outages, {look_ups} look-ups");
    }

    #[test]
    fn only_dns_faults_overlap_the_wipe_of_the_first_node() {
        let plans: Vec<RunPlan> = (0..1_000).map(RunPlan::draw).filter(|plan| plan.setup.others_join).collect();
        assert!((20..100).contains(&plans.len()), "{} of 1000", plans.len());
        for plan in plans {
            let last = plan.faults.last().expect("the first node is wiped");
            assert_eq!(last.kind, FaultSpec::Disk(DiskFault::Wipe { victim: Victim::Node(1) }));
            let mut others = plan.faults[..plan.faults.len() - 1].iter().filter(|fault| !is_outage(fault));
            assert!(others.all(|fault| fault.at_ms + fault.for_ms + FAULT_FREE_MS <= last.at_ms), "{plan:?}");
        }
    }
}
