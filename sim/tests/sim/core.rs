//! Liveness of a core: a quorum serves whatever is wrong with the others, and a core that is not a quorum is found.
use quorate_sim::plan::{Core, PermanentFault, Plan, Setup, Workload};
use quorate_sim::property::CORE_LIVENESS;
use sim::kv::run;

fn plan(nodes: u32, members: &[u32], fault: PermanentFault) -> Plan {
    let others = (1..=nodes).filter(|node| !members.contains(node));
    let core = Core { members: members.to_vec(), outsiders: others.map(|node| (node, fault)).collect() };
    let (setup, workload) = (Setup::default(), Workload::default());
    Plan { nodes, heal_ms: 3_000, setup, workload, faults: vec![], core, ..Plan::draw(5) }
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
        // The leader when the faults end may be any node: in some of these it is an outsider.
        for (nodes, members) in [(3, [1, 2].as_slice()), (3, &[2, 3]), (3, &[1, 3]), (5, &[1, 3, 5])] {
            let report = run(&plan(nodes, members, fault), 0);
            assert_eq!(report.violation, None, "{fault:?}, {members:?} of {nodes}");
            assert_eq!(report.stats.reached.get("cores that served alone"), Some(&1), "{fault:?}, {members:?}");
        }
    }
}

/// A plan file like this is refused; the simulator can run it nevertheless.
#[test]
fn minority_core_violates_liveness() {
    let plan = plan(3, &[1], PermanentFault::Dead);
    plan.check().expect_err("no majority");
    let violation = run(&plan, 0).violation.expect("one of three cannot serve");
    assert_eq!(violation.property, CORE_LIVENESS);
    assert!(violation.explanation.contains("n1 succeeds") && violation.explanation.contains("[1]"), "{violation}");
}
