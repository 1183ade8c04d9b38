//! Programs that use the released plan types still compile, and get the same runs.

#![allow(deprecated)]

use quorate_sim::harness::TrialSubject;
use quorate_sim::plan::{Core, Fault, FaultKind, Plan, RunPlan, Setup, Victim, Workload};
use quorate_sim::run::{Report, run, run_plan};
use quorate_sim::shrink::{Failure, Shrinking, Shrunk, shrink};

use crate::cost::limited;

fn literal() -> Plan {
    let setup = Setup { heartbeat_ms: 60, ..Setup::default() };
    let faults = vec![Fault { at_ms: 1_000, for_ms: 100, kind: FaultKind::Kill(Victim::Leader) }];
    Plan {
        seed: 1,
        nodes: 3,
        spares: 0,
        heal_ms: 2_000,
        canary: false,
        setup,
        workload: Workload::default(),
        faults,
        core: Core::default(),
    }
}

#[test]
fn released_plans_convert_and_serialize_without_loss() {
    for plan in (0..500).map(Plan::draw) {
        assert_eq!(plan.check().map_err(|error| error.to_string()), Ok(()));
        assert_eq!(Plan::parse(&plan.to_text()).expect("the text parses"), plan);
        let json = serde_json::to_string(&RunPlan::from(&plan)).expect("a plan serializes");
        assert_eq!(serde_json::to_string(&plan).expect("a plan serializes"), json);
    }
}

#[test]
fn released_entry_point_gives_the_same_run() {
    let subject = TrialSubject::new(limited(false));
    let Report { plan, hash, violation, .. } = run(&subject, &literal(), 0);
    assert_eq!((&plan, violation), (&literal(), None));
    assert_eq!(hash, run_plan(&subject, &RunPlan::from(&plan), 0).hash);
}

#[test]
fn released_plans_shrink() {
    let fails = |plan: &Plan| (!plan.faults.is_empty()).then_some(Failure { class: (), by_ms: None });
    let Shrunk { plan, class: (), runs: _ } = shrink(&literal(), 1_000, 1, fails, |_, _| ()).expect("the plan fails");
    assert_eq!((plan.nodes, plan.faults.len(), plan.setup), (1, 1, Setup::default()));

    let mut shrinking = Shrinking::new(literal());
    let first = shrinking.upcoming()[0].clone();
    shrinking.accept();
    assert_eq!(*shrinking.best(), first);
}
