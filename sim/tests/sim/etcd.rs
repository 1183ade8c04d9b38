//! Short sweeps of the workloads `etcd`, `services`, `retries`, `rights` and `cost`. `sim sweep --api NAME` runs more.

use quorate_sim::plan::RunPlan;
use sim::api::Api;
use sim::replay::describe;
use sim::run::run;
use sim::services::joining;
use sim::sweep::{SweepConfig, run_sweep};

#[test]
fn etcd_seeds_are_clean_and_deterministic() {
    sweep(Api::Etcd);
}

#[test]
fn services_seeds_are_clean_and_deterministic() {
    sweep(Api::Services);
}

#[test]
fn write_retried_with_an_idempotency_key_applies_once() {
    sweep(Api::Retries);
}

#[test]
fn no_request_is_served_after_its_permission_is_revoked() {
    sweep(Api::Rights);
}

#[test]
fn no_request_costs_more_than_its_limits() {
    sweep(Api::Cost);
}

#[test]
fn a_node_gets_its_reserved_id_whenever_the_leader_dies() {
    (0..16).for_each(joining::join);
}

#[test]
fn member_removed_while_joining_stays_removed() {
    (0..16).for_each(joining::cancel);
}

fn sweep(api: Api) {
    let config = SweepConfig { api, ..SweepConfig::all(0..40, 2) };
    let summary = run_sweep(&config, |_, _| ());
    if let Some(first) = summary.failures.iter().min_by_key(|report| report.seed) {
        panic!("{} of {} seeds failed. The first:\n{}", summary.failures.len(), summary.seeds, describe(first));
    }
    for (what, _) in api.coverage_min() {
        assert!(summary.stats.reached.get(what).is_some_and(|count| *count > 0), "not reached: {what}");
    }
    for seed in 0..5 {
        assert_eq!(run(&api.draw(seed), 0).hash, summary.hashes[&seed], "seed {seed}");
    }
}

#[test]
fn plan_records_the_api_of_its_clients() {
    let plan = Api::Etcd.draw(3);
    let read = RunPlan::parse(&plan.to_text()).expect("it is a plan");
    assert_eq!((Api::of(&read).expect("it is known"), &read), (Api::Etcd, &plan));
    assert!(!RunPlan::draw(3).to_text().contains("api"), "older plans stay as they are");
    let report = run(&plan, 0);
    assert!(describe(&report).contains("clean") && report.plan == plan, "{}", describe(&report));
}
