//! Liveness of a core: a quorum serves despite any fault of the other nodes, and a minority core is detected.
use quorate_sim::plan::{Core, PermanentFault, RunPlan};
use quorate_sim::property::CORE_LIVENESS;
use sim::run::run;

fn plan(nodes: u32, members: &[u32], fault: PermanentFault) -> RunPlan {
    let others = (1..=nodes).filter(|node| !members.contains(node));
    let mut plan = RunPlan::new(5, nodes, 3_000);
    plan.core = Core { members: members.to_vec(), outsiders: others.map(|node| (node, fault)).collect() };
    plan
}

#[test]
fn quorum_serves_under_any_permanent_fault_of_the_minority() {
    let faults = [
        PermanentFault::AsItWas,
        PermanentFault::Dead,
        PermanentFault::Off,
        PermanentFault::Paused,
        PermanentFault::CutOff,
        PermanentFault::Deaf,
        PermanentFault::Mute,
        PermanentFault::Walled,
        PermanentFault::Slow(20),
        PermanentFault::Full,
    ];
    for fault in faults {
        // Any node may lead when the faults end: in some of these cases the leader is an outsider.
        for (nodes, members) in [(3, [1, 2].as_slice()), (3, &[2, 3]), (3, &[1, 3]), (5, &[1, 3, 5])] {
            let report = run(&plan(nodes, members, fault), 0);
            assert_eq!(report.violation, None, "{fault:?}, {members:?} of {nodes}");
            assert_eq!(
                report.stats.reached.get("healthy quorums that served alone"),
                Some(&1),
                "{fault:?}, {members:?}"
            );
        }
    }
}

/// Such a plan file is rejected, but the simulator can still run the plan.
#[test]
fn minority_core_violates_liveness() {
    let plan = plan(3, &[1], PermanentFault::Dead);
    plan.check().expect_err("no majority");
    let violation = run(&plan, 0).violation.expect("one of three cannot serve");
    assert_eq!(violation.property, CORE_LIVENESS);
    assert!(["n1 succeeds", "quorum is n1,"].iter().all(|part| violation.explanation.contains(part)), "{violation}");
}
