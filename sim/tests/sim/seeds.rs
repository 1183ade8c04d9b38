//! Simulated clusters under faults: many seeds, determinism, and detection of a planted bug.
//!
//! `SIM_SEEDS` sets the number of seeds; `SIM_SEED=n` runs one and prints its details. `SIM_BINARY` names a `sim` from
//! another build, such as the profile `dist`, which must produce the same runs.
//!
//! There is no list of seeds that once failed, since every change to the generator changes what a seed means. A bug is
//! covered by a plan in `sim/corpus`, which `plans.rs` runs, or by a test of the affected component.
use std::collections::BTreeMap;
use std::process::{Command, Output};

use quorate_check::history::Violation;
use quorate_sim::coverage::missing;
use sim::replay::describe;
use sim::run::{record, run};
use sim::sweep::sweep;
use sim::workload::{Preset, goals};

/// Seeds whose hashes are compared. The sweep runs others.
const REPEATED: std::ops::Range<u64> = 1_000_000..1_000_050;

fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number")))
}

fn sim(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_sim")).args(args).output().expect("the binary was built with this test")
}

fn replay(seed: u64) {
    let plan = Preset::Mixed.draw(seed);
    let report = run(&plan, 200);
    println!("{plan}{}\n{:#?}", report.tail.join("\n"), report.stats);
    assert!(report.violation.is_none(), "{}", describe(&report));
}

#[test]
fn no_seed_violates_a_property() {
    if let Some(seed) = number("SIM_SEED") {
        return replay(seed);
    }
    let count = number("SIM_SEEDS").unwrap_or(2_000);
    let summary = sweep(0..count, 2, |report, _| {
        if report.violation.is_some() {
            println!("{}", describe(report));
        }
    });
    println!("{}", summary.stats_text());
    assert_eq!(summary.seeds, count, "every seed ran once");
    assert_eq!(summary.hashes.len() as u64, count);
    let failed: Vec<u64> = summary.failures.iter().map(|report| report.seed).collect();
    if let Some(first) = summary.failures.iter().min_by_key(|report| report.seed) {
        panic!("{} of {count} seeds failed: {failed:?}. The first:\n{}", failed.len(), describe(first));
    }
    let missing = missing(count, &summary.stats, &goals());
    assert!(missing.is_empty(), "the seeds did not reach enough of these situations:\n{}", missing.join("\n"));
}

#[test]
fn seeds_are_deterministic_across_job_counts_and_processes() {
    if number("SIM_SEED").is_some() {
        return;
    }
    let once = sweep(REPEATED, 1, |_, _| ()).hashes;
    assert_eq!(once.len(), 50);
    let distinct: std::collections::BTreeSet<_> = once.values().collect();
    assert_eq!(distinct.len(), 50, "different seeds have different hashes");
    let seeds = format!("{}..{}", REPEATED.start, REPEATED.end);
    let binary = std::env::var_os("SIM_BINARY").unwrap_or(env!("CARGO_BIN_EXE_sim").into());
    let output = Command::new(binary).args(["sweep", "--seeds", &seeds, "--jobs", "2", "--hashes"]).output();
    let output = output.expect("there is such a binary");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    let elsewhere: BTreeMap<u64, u64> = text.lines().filter_map(hash_line).collect();
    assert_eq!(once, elsewhere, "in another process, with two jobs");
}

/// `seed 7 hash 00ff…`
fn hash_line(line: &str) -> Option<(u64, u64)> {
    let (seed, hash) = line.strip_prefix("seed ")?.split_once(" hash ")?;
    Some((seed.parse().ok()?, u64::from_str_radix(hash, 16).ok()?))
}

/// The whole pipeline detects a replica that applies some commands twice, and prints the command that reproduces it.
#[test]
fn the_canary_is_found() {
    for seed in ["2", "4", "9"] {
        let output = sim(&["canary", "--seed", seed]);
        let text = String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.code(), Some(1), "{text}{}", String::from_utf8_lossy(&output.stderr));
        assert!(text.contains(&format!("seed {seed} violates: ")), "{text}");
        assert!(text.contains(&format!(" canary --seed {seed}")), "{text}");
    }
}

#[test]
fn wrong_usage_is_not_a_violation() {
    for args in [&["sweep", "--seeds", "5..5"][..], &["sweep", "--seeds", "all"], &["replay"], &["dance"]] {
        assert_eq!(sim(args).status.code(), Some(2), "{args:?}");
    }
}

#[test]
fn violation_report_has_the_commands_that_reproduce_it() {
    // Only a recording keeps the history of a clean run.
    let (mut report, _) = record(&Preset::Mixed.draw(77));
    report.violation = Some(Violation::new("a planted property", "planted".to_owned(), vec![0]));
    let operation = report.history[0].op.to_string();
    let text = describe(&report);
    let from_a_file = describe(&report.clone().with_file(Some("x/failing.plan".to_owned())));
    assert!(from_a_file.contains(" replay x/failing.plan\n"), "{from_a_file}");
    report.plan.nodes = 1;
    let edited = describe(&report);
    assert!(
        !edited.contains("replay 77") && edited.contains("explain failing.plan") && edited.contains("nodes: 1"),
        "{edited}"
    );
    for part in ["seed 77 violates: a planted property", &operation, " replay 77\n", " explain 77\n"] {
        assert!(text.contains(part), "{part:?} is missing in:\n{text}");
    }
}
