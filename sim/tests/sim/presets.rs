//! A few seeds of each preset. The mixed workload of `seeds.rs` has their features; `sim sweep --api NAME` runs more.

use clap::ValueEnum;
use quorate_sim::plan::RunPlan;
use sim::replay::describe;
use sim::run::run;
use sim::sweep::{SweepConfig, run_sweep};
use sim::workload::Preset;

#[test]
fn seeds_of_every_preset_are_clean_and_deterministic() {
    for &api in Preset::value_variants() {
        let summary = run_sweep(&SweepConfig { api, ..SweepConfig::all(0..4, 2) }, |_, _| ());
        if let Some(first) = summary.failures.first() {
            panic!("{api:?}: {}", describe(first));
        }
        assert!(summary.stats.acknowledged > 0, "{api:?}");
        assert_eq!(run(&api.draw(0), 0).hash, summary.hashes[&0], "{api:?}");
    }
}

#[test]
fn plan_records_the_features_of_its_clients() {
    for (preset, start) in [(Preset::Etcd, "etcd"), (Preset::Mixed, "mixed ")] {
        let plan = preset.draw(3);
        assert!(plan.workload.api.starts_with(start), "{plan}");
        assert_eq!(RunPlan::parse(&plan.to_text()).expect("it is a plan"), plan);
    }
}

#[test]
fn plan_without_a_preset_makes_plain_writes() {
    let plan = RunPlan::draw(3);
    assert!(!plan.to_text().contains("api"), "older plans stay as they are");
    assert_eq!(run(&plan, 0).stats.reached.get("histories that a write started"), Some(&1));
}
