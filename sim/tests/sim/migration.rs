//! Every variant of the preset `migration` reaches its situation. `sim sweep --api migration` runs more seeds.

use quorate_sim::plan::RunPlan;
use sim::replay::describe;
use sim::run::run;
use sim::workload::Preset;

/// The number of seeds of a variant that run, and within which one must reach its goals.
const RUNS: usize = 4;

#[test]
fn a_migration_loses_no_write_and_seals_before_the_first_new_one() {
    check(&[], &["migrations from etcd that a write completed", "sealed members that lost their data"]);
}

#[test]
fn reads_leave_the_way_back_to_etcd_open() {
    check(&["read-only"], &["migrations that left etcd's files usable"]);
}

#[test]
fn a_migration_after_a_rollback_has_etcds_later_writes() {
    check(&["rollback"], &["migrations from etcd that a write completed"]);
}

#[test]
fn a_survivor_can_be_forced_at_any_stage_of_its_migration() {
    check(&["rollback", "forced"], &["migrations from etcd that a write completed"]);
}

#[test]
fn members_that_have_diverged_are_not_migrated() {
    check(&["diverged"], &["migrations from etcd that a write completed"]);
}

#[test]
fn a_lease_of_etcd_expires_although_nobody_writes() {
    check(&["etcd-lease", "read-only"], &["migrations from etcd that a lease completed"]);
}

#[test]
fn a_backup_on_every_member_forms_one_cluster() {
    check(
        &["backup", "other-backup"],
        &["revisions that jumped after a restore", "backups restored beside their own cluster"],
    );
}

/// Runs the first seeds that have exactly these variants.
fn check(variants: &[&str], goals: &[&str]) {
    let plans = (0..10_000).map(|seed| Preset::Migration.draw(seed)).filter(|plan| variants_of(plan) == variants);
    let mut missing = goals.to_vec();
    for plan in plans.take(RUNS) {
        let report = run(&plan, 0);
        assert!(report.violation.is_none(), "{}", describe(&report));
        missing.retain(|goal| report.stats.reached.get(goal).is_none_or(|count| *count == 0));
    }
    assert!(missing.is_empty(), "no run of {variants:?} has reached: {}", missing.join("; "));
}

fn variants_of(plan: &RunPlan) -> Vec<&str> {
    let variants = ["backup", "other-backup", "rollback", "forced", "diverged", "etcd-lease", "read-only"];
    let is_variant = |word: &&str| variants.contains(word);
    plan.workload.api.split_whitespace().filter(is_variant).collect()
}

#[test]
fn drawn_plans_are_valid() {
    for plan in (0..1_000).map(|seed| Preset::Migration.draw(seed)) {
        assert_eq!(RunPlan::parse(&plan.to_text()).expect("it is a valid plan"), plan);
    }
}
