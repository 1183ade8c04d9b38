//! Simulated clusters whose clients speak etcd's API, repeat their writes, or log in. `sim sweep --api etcd` runs more of them; so do `services`, `retries`,
//! `rights` and `cost`.

use quorate_sim::plan::Plan;
use sim::api::Api;
use sim::replay::describe;
use sim::run::run;
use sim::services::joining;
use sim::sweep::{Order, perform};

#[test]
fn no_seed_violates_a_property_and_every_seed_repeats() {
    sweep(Api::Etcd);
}

#[test]
fn nor_does_a_seed_of_the_other_services() {
    sweep(Api::Services);
}

#[test]
fn a_write_that_is_repeated_under_its_key_takes_effect_once() {
    sweep(Api::Retries);
}

#[test]
fn nothing_is_served_after_the_change_that_took_its_right() {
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
fn a_member_that_is_removed_while_it_joins_stays_out() {
    (0..16).for_each(joining::cancel);
}

fn sweep(api: Api) {
    let order = Order { api, ..Order::all(0..40, 2) };
    let summary = perform(&order, |_, _| ());
    if let Some(first) = summary.failures.iter().min_by_key(|report| report.seed) {
        panic!("{} of {} seeds failed. The first:\n{}", summary.failures.len(), summary.seeds, describe(first));
    }
    for (what, _) in api.reached() {
        assert!(summary.stats.reached.get(what).is_some_and(|count| *count > 0), "not reached: {what}");
    }
    for seed in 0..5 {
        assert_eq!(run(&api.draw(seed), 0).hash, summary.hashes[&seed], "seed {seed}");
    }
}

#[test]
fn a_plan_says_which_interface_its_clients_use() {
    let plan = Api::Etcd.draw(3);
    let read = Plan::parse(&plan.to_text()).expect("it is a plan");
    assert_eq!((Api::of(&read).expect("it is known"), &read), (Api::Etcd, &plan));
    assert!(!Plan::draw(3).to_text().contains("api"), "older plans stay as they are");
    let report = run(&plan, 0);
    assert!(describe(&report).contains("clean") && report.plan == plan, "{}", describe(&report));
}
