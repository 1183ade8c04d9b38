//! Simulated clusters under faults: many seeds, determinism, and detection of a planted bug.
//!
//! `SIM_SEEDS` sets the number of seeds; `SIM_SEED=n` runs one and prints its details. `SIM_BINARY` names a `sim` from
//! another build, such as the profile `dist`, which must produce the same runs.
//!
//! There is no list of seeds that once failed, since every change to the generator changes what a seed means. A bug is
//! covered by a plan in `sim/corpus`, which `plans.rs` runs, or by a test of the affected component.
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::process::{Command, Output};

use quorate_check::history::Violation;
use sim::replay::describe;
use sim::run::{record, run};
use sim::sweep::{stats_text, sweep};
use sim::workload::Preset;

/// How many seeds run a second time, unless `SIM_BINARY` is set: then all do.
const REPEATED: u64 = 20;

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
    println!("{plan}{}\n{}", report.tail.join("\n"), stats_text(&report.stats));
    assert!(report.violation.is_none(), "{}", describe(&report));
}

/// Runs `sim sweep`, which must be clean and reach its coverage minimums. Returns the trace hashes by seed.
fn sweep_with_binary(binary: &OsStr, count: u64) -> BTreeMap<u64, u64> {
    let mut command = Command::new(binary);
    command.args(["sweep", "--seeds", &format!("0..{count}"), "--jobs", "2", "--hashes"]);
    let output = command.output().expect("there is such a binary");
    let mut hashes = BTreeMap::new();
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        match hash_line(line) {
            Some((seed, hash)) => assert_eq!(hashes.insert(seed, hash), None, "seed {seed} ran twice"),
            None => println!("{line}"),
        }
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    let errors: Vec<_> = errors.lines().filter(|line| !line.ends_with(" s left")).collect();
    assert!(output.status.success(), "the sweep above ended with {}\n{}", output.status, errors.join("\n"));
    assert_eq!(hashes.len() as u64, count, "every seed ran");
    hashes
}

#[test]
fn seeds_are_clean_and_deterministic() {
    if let Some(seed) = number("SIM_SEED") {
        return replay(seed);
    }
    let count = number("SIM_SEEDS").unwrap_or(2_000);
    let other_build = std::env::var_os("SIM_BINARY");
    // The binary is faster than this process would be: see `keep_freed_memory`.
    let binary = other_build.as_deref().unwrap_or(env!("CARGO_BIN_EXE_sim").as_ref());
    let hashes = sweep_with_binary(binary, count);
    let distinct: BTreeSet<_> = hashes.values().collect();
    assert_eq!(distinct.len(), hashes.len(), "different seeds have different hashes");

    let repeated = if other_build.is_some() { count } else { count.min(REPEATED) };
    let again = sweep(0..repeated, 1, |_, _| ()).hashes;
    assert_eq!(again.len() as u64, repeated);
    for (seed, hash) in again {
        assert_eq!(hash, hashes[&seed], "seed {seed} in another process, with one job");
    }
}

/// `seed 7 hash 00ff…`
fn hash_line(line: &str) -> Option<(u64, u64)> {
    let (seed, hash) = line.strip_prefix("seed ")?.split_once(" hash ")?;
    Some((seed.parse().ok()?, u64::from_str_radix(hash, 16).ok()?))
}

/// The whole pipeline detects a replica that applies some commands twice, and prints the command that reproduces it.
#[test]
fn the_canary_is_found() {
    for seed in ["4", "6", "9"] {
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
