//! Sharded, time-limited and merged sweeps, and their exit codes.

#![expect(clippy::unwrap_used, reason = "a test")]

use std::collections::BTreeMap;
use std::process::{Command, Output};
use std::time::Duration;

use quorate_sim::run::Stats;
use sim::sweep::{SeedRange, Shard, SweepConfig, SweepRecord, merge, run_sweep, sweep};
use tempfile::NamedTempFile;

fn sim(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_sim")).args(args).output().unwrap()
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
}

fn shard(index: u64, of: u64) -> Shard {
    Shard { index, of }
}

fn seed_range(start: u64, end: u64, index: u64, of: u64) -> SeedRange {
    SeedRange { seeds: start..end, shard: shard(index, of) }
}

/// A synthetic sweep record.
fn record(ran: SeedRange) -> SweepRecord {
    SweepRecord {
        version: "1".to_owned(),
        fingerprint: 7,
        seeds: ran.count(),
        ran: vec![ran],
        hash: 3,
        core_ms: 1,
        stats: Stats { acknowledged: 5, faults: BTreeMap::from([("kill", 2)]), ..Stats::default() },
        failures: Vec::new(),
    }
}

fn merged(records: &[SweepRecord]) -> Result<sim::sweep::MergedSweep, String> {
    let named = records.iter().enumerate().map(|(n, record)| (format!("file {n}"), record.clone()));
    merge(named.collect()).map_err(|e| e.to_string())
}

fn file_with(content: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, content).unwrap();
    file
}

fn path(file: &NamedTempFile) -> &str {
    file.path().to_str().unwrap()
}

#[test]
fn merged_shards_equal_the_whole_sweep() {
    let seeds = 30..39;
    let whole = sweep(seeds.clone(), 1, |_, _| ());
    let expected = SweepRecord::new(&seeds, Shard::ALL, &whole);
    let mut hashes = BTreeMap::new();
    let mut records = Vec::new();
    // The last one first: the order does not matter.
    for index in (0..3).rev() {
        let config = SweepConfig { shard: shard(index, 3), ..SweepConfig::all(seeds.clone(), 2) };
        let summary = run_sweep(&config, |report, _| assert_eq!(report.seed % 3, index));
        assert_eq!((summary.seeds, summary.end), (3, 39));
        let record = SweepRecord::new(&seeds, config.shard, &summary);
        assert_eq!(SweepRecord::from_json(&record.to_json()), Ok(record.clone()));
        records.push(record);
        hashes.extend(summary.hashes);
    }
    assert_eq!(hashes, whole.hashes);
    let merged = merged(&records).unwrap();
    assert_eq!(merged.missing, 0);
    assert_eq!(SweepRecord { core_ms: expected.core_ms, ..merged.record }, expected);
}

#[test]
fn time_limit_ends_a_sweep_and_records_the_seeds_run() {
    let config = SweepConfig { time_max: Some(Duration::ZERO), ..SweepConfig::all(5..9, 2) };
    let none = run_sweep(&config, |_, _| panic!("no seed is started"));
    assert_eq!((none.seeds, none.end), (0, 5));
    assert_eq!(SweepRecord::new(&config.seeds, config.shard, &none).ran, []);
    let config =
        SweepConfig { time_max: Some(Duration::from_secs(1)), shard: shard(1, 2), ..SweepConfig::all(0..100_000, 2) };
    let some = run_sweep(&config, |_, _| ());
    assert!(some.seeds > 0 && some.end < 100_000, "{} seeds", some.seeds);
    let expected: Vec<u64> = (0..some.end).filter(|seed| seed % 2 == 1).collect();
    assert_eq!(some.hashes.keys().copied().collect::<Vec<_>>(), expected, "all before the end, and no others");
}

#[test]
fn merge_sums_stats_failures_and_ranges() {
    let mut one = record(seed_range(0, 10, 0, 2));
    one.failures.push(sim::sweep::SeedFailure { seed: 8, property: "p".to_owned(), explanation: "e".to_owned() });
    let mut other = record(seed_range(0, 10, 1, 2));
    other.failures.push(sim::sweep::SeedFailure { seed: 3, property: "q".to_owned(), explanation: "f".to_owned() });
    let both = merged(&[one.clone(), other]).unwrap();
    assert_eq!((both.missing, both.record.seeds, both.record.hash), (0, 10, 6));
    assert_eq!((both.record.stats.acknowledged, both.record.stats.faults["kill"]), (10, 4));
    assert_eq!(both.record.failures.iter().map(|f| f.seed).collect::<Vec<_>>(), [3, 8]);
    assert_eq!(both.record.ran, [seed_range(0, 10, 0, 1)], "complete");
    // A merged record can be merged again.
    let more = merged(&[both.record, record(seed_range(10, 20, 0, 1))]).unwrap();
    assert_eq!((more.missing, more.record.ran), (0, vec![seed_range(0, 20, 0, 1)]));
    let gap = merged(&[one, record(seed_range(10, 20, 0, 1))]).unwrap();
    assert_eq!((gap.missing, gap.record.ran.len()), (5, 2));
}

#[test]
fn merge_rejects_overlapping_or_incompatible_records() {
    let one = record(seed_range(0, 10, 0, 2));
    let rejected = |other: SweepRecord| merged(&[one.clone(), other]).unwrap_err();
    let error = rejected(one.clone());
    assert_eq!(error, "file 0 ran 0..10 shard 0/2, file 1 ran 0..10 shard 0/2: these overlap");
    assert!(rejected(record(seed_range(9, 12, 0, 2))).ends_with("overlap"));
    assert!(rejected(record(seed_range(9, 12, 1, 3))).contains("shards of the same number"));
    let error = rejected(SweepRecord { version: "2".to_owned(), ..record(seed_range(10, 12, 0, 1)) });
    assert!(error.contains("version 1 ") && error.contains("version 2 "), "{error}");
    let error = rejected(SweepRecord { fingerprint: 8, ..record(seed_range(10, 12, 0, 1)) });
    assert!(error.contains("merge sweeps of the same code"), "{error}");
    assert!(merged(&[]).is_err());
}

#[test]
fn malformed_record_is_rejected_with_its_field() {
    let whole = record(seed_range(0, 10, 0, 2)).to_json();
    let error = |text: &str| SweepRecord::from_json(text).unwrap_err().to_string();
    assert!(error("seeds").contains("not JSON"));
    assert_eq!(error("[]"), "it is not a JSON object");
    assert!(error(&whole.replace("\"format\": 1", "\"format\": 2")).contains("it has format 2"));
    assert_eq!(error(&whole.replace("\"core_ms\"", "\"core_s\"")), "it has no \"core_ms\"");
    assert!(error(&whole.replace("0/2", "2/2")).contains("numbered from 0 to 1"));
    assert!(error(&whole.replace("\"kill\": 2", "\"kill\": -2")).contains("\"kill\" in its \"faults\""));
    assert!(error(&whole.replace("0000000000000003", "three")).contains("hexadecimal"));
}

#[test]
fn exit_codes_distinguish_clean_violation_usage_and_low_coverage() {
    let clean = sim(&["sweep", "--seeds", "0..2"]);
    assert_eq!(clean.status.code(), Some(0), "{}", text(&clean));
    for wrong in [
        &["sweep", "--seeds", "0..2", "--shard", "2/2"][..],
        &["sweep", "--seeds", "0..2", "--minutes", "0"],
        &["sweep", "--seeds", "0..2", "--json", "/nowhere/at/all.json"],
        &["merge"],
        &["merge", "/nowhere/at/all.json"],
    ] {
        let output = sim(wrong);
        assert_eq!(output.status.code(), Some(2), "{wrong:?}: {}", text(&output));
        assert!(!output.stderr.is_empty(), "{wrong:?} says why");
    }
    let mut failed = record(seed_range(0, 10, 0, 2));
    for (seed, property) in [(4, "a"), (2, "b"), (8, "b")] {
        failed.failures.push(sim::sweep::SeedFailure {
            seed,
            property: property.to_owned(),
            explanation: String::new(),
        });
    }
    let failed = file_with(&failed.to_json());
    let output = sim(&["merge", path(&failed)]);
    let printed = text(&output);
    assert_eq!(output.status.code(), Some(1), "{printed}");
    assert!(
        printed.contains("3 seeds failed") && printed.contains("sim explain 2") && printed.contains("sim explain 4"),
        "{printed}"
    );
    // A sweep of this many seeds must meet the coverage minimums.
    let idle = file_with(&record(seed_range(0, 5_000, 0, 1)).to_json());
    let output = sim(&["merge", path(&idle)]);
    assert_eq!(output.status.code(), Some(3), "{}", text(&output));
    assert!(text(&output).contains("did not reach enough"));
}

#[test]
fn shards_are_merged_from_their_files() {
    let sum = file_with("");
    let files = [0, 1].map(|index| {
        let file = file_with("");
        let shard = format!("{index}/2");
        let output = sim(&["sweep", "--seeds", "40..44", "--shard", &shard, "--minutes", "60", "--json", path(&file)]);
        assert_eq!(output.status.code(), Some(0), "{}", text(&output));
        assert!(text(&output).contains(&format!("ran: 40..44 shard {shard}")), "{}", text(&output));
        file
    });
    let output = sim(&["merge", path(&files[0]), path(&files[1]), "--output", path(&sum)]);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output));
    let expected = SweepRecord::new(&(40..44), Shard::ALL, &sweep(40..44, 1, |_, _| ()));
    let found = SweepRecord::from_json(&std::fs::read_to_string(path(&sum)).unwrap()).unwrap();
    assert_eq!(SweepRecord { core_ms: expected.core_ms, ..found }, expected);
    let output = sim(&["merge", path(&files[0]), path(&files[0])]);
    assert_eq!(output.status.code(), Some(2), "{}", text(&output));
    assert!(text(&output).contains("overlap"), "{}", text(&output));
}
