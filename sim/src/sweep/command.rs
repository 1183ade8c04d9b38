//! `sim sweep` and `sim merge`.
//!
//! Exit code 0: clean. 1: a property was violated. 2: invalid usage, a file that cannot be read or written, or a
//! failure of the simulator itself. 3: clean, but the sweep missed its coverage minimums or a probe.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use quorate_sim::coverage::{SEEDS_MIN_FOR_PROBES, missing};
use quorate_sim::run::Stats;

use super::progress::SweepProgress;
use super::record::{SweepError, SweepRecord, merge};
use super::shard::Shard;
use super::summary::{by_class, sweep_text, table};
use super::{SweepConfig, SweepSummary, run_sweep};
use crate::probes;
use crate::replay::describe;
use crate::workload::{Preset, goals};

/// The exit code for invalid usage, and for a failure of the simulator.
const USAGE_EXIT: u8 = 2;

/// The arguments of `sim sweep`.
#[derive(clap::Args, Clone, Debug)]
pub struct SweepArgs {
    /// The range of seeds, excluding its end: 0..2000
    #[arg(long, value_parser = range)]
    seeds: Range<u64>,
    /// The client workload
    #[arg(long, value_enum, default_value_t)]
    api: Preset,
    /// Number of threads
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=256))]
    jobs: u64,
    /// Run one of N shards, written as I/N: the seeds s with s % N == I. For example, one shard per machine
    #[arg(long, default_value = "0/1")]
    shard: Shard,
    /// Start no new seed after this many minutes
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    minutes: Option<u64>,
    /// Write the result to this file, for `sim merge`
    #[arg(long)]
    json: Option<PathBuf>,
    /// Start no new seed after the first failure
    #[arg(long)]
    fail_fast: bool,
    /// Print the trace hash of every seed
    #[arg(long)]
    hashes: bool,
    /// Print how many runs hit each probe, the rarest first
    #[arg(long)]
    probes: bool,
}

/// The arguments of `sim merge`.
#[derive(clap::Args, Clone, Debug)]
pub struct MergeArgs {
    /// Files that `sim sweep --json` or `sim merge --output` wrote
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// Write the merged result to this file
    #[arg(short, long)]
    output: Option<PathBuf>,
}

fn range(text: &str) -> Result<Range<u64>, String> {
    let parsed = text.split_once("..").and_then(|(a, b)| Some(a.parse().ok()?..b.parse().ok()?));
    let parsed: Range<u64> = parsed.ok_or_else(|| "write it as A..B, for example 0..2000".to_owned())?;
    if parsed.is_empty() { Err("the range is empty".to_owned()) } else { Ok(parsed) }
}

/// Runs `sim sweep`.
pub fn main(args: &SweepArgs) -> ExitCode {
    exit_code(run(args))
}

/// Runs `sim merge`.
pub fn merge_main(args: &MergeArgs) -> ExitCode {
    exit_code(merge_files(args))
}

fn exit_code(done: Result<ExitCode, SweepError>) -> ExitCode {
    done.unwrap_or_else(|error| {
        eprintln!("{error}");
        ExitCode::from(USAGE_EXIT)
    })
}

fn file_error(path: &Path, what: impl std::fmt::Display) -> SweepError {
    SweepError::new(format!("{}: {what}", path.display()))
}

fn run(args: &SweepArgs) -> Result<ExitCode, SweepError> {
    if let Some(path) = &args.json {
        // Checked now, and not after the sweep has run for hours.
        let opened = std::fs::OpenOptions::new().append(true).create(true).open(path);
        opened.map_err(|e| file_error(path, format!("the result of the sweep cannot be written to this file: {e}")))?;
    }
    let config = SweepConfig {
        api: args.api,
        seeds: args.seeds.clone(),
        shard: args.shard,
        jobs: args.jobs,
        time_max: args.minutes.map(|minutes| Duration::from_secs(60 * minutes)),
        fail_fast: args.fail_fast,
    };
    let all = config.shard.count(&config.seeds);
    let mut progress = SweepProgress::new(all, config.time_max);
    let summary = run_sweep(&config, |report, done| {
        if args.hashes {
            println!("seed {} hash {:016x}", report.seed, report.hash);
        }
        if report.violation.is_some() {
            println!("{}", describe(report));
            progress.failed += 1;
        }
        progress.report(done);
    });
    if let Some(path) = &args.json {
        let record = SweepRecord::new(&config.seeds, config.shard, &summary);
        std::fs::write(path, record.to_json()).map_err(|e| file_error(path, e))?;
    }
    println!("{}", summary.stats_text());
    if args.probes {
        print!("{}", probes::table(&summary.stats));
    }
    println!("{}", covered(&config, all, &summary));
    let failures = summary.failures.iter().filter_map(|r| Some((r.seed, r.violation.as_ref()?.property)));
    Ok(verdict(failures, (config.api, summary.seeds), &summary.stats, config.shard == Shard::ALL))
}

/// Describes which seeds ran.
fn covered(config: &SweepConfig, all: u64, summary: &SweepSummary) -> String {
    let shard = if config.shard == Shard::ALL { String::new() } else { format!(" shard {}", config.shard) };
    let start = config.seeds.start;
    let end = config.seeds.end;
    if summary.seeds == all {
        return format!("ran: {start}..{end}{shard}");
    }
    let next = summary.end;
    let mut again = format!("sim sweep --seeds {next}..{end}{}", config.api.flag());
    if config.shard != Shard::ALL {
        again += &format!(" --shard {}", config.shard);
    }
    format!("ran: {start}..{next}{shard}, {} of {all} seeds; the rest: {again}", summary.seeds)
}

fn merge_files(args: &MergeArgs) -> Result<ExitCode, SweepError> {
    let read = |path: &PathBuf| {
        let text = std::fs::read_to_string(path).map_err(|e| file_error(path, e))?;
        let record = SweepRecord::from_json(&text).map_err(|e| file_error(path, e))?;
        Ok((path.display().to_string(), record))
    };
    let merged = merge(args.files.iter().map(read).collect::<Result<_, _>>()?)?;
    let record = &merged.record;
    if let Some(path) = &args.output {
        std::fs::write(path, record.to_json()).map_err(|e| file_error(path, e))?;
    }
    println!("{}", sweep_text(record.seeds, &record.stats, Duration::from_millis(record.core_ms)));
    let ran: Vec<String> = record.ran.iter().map(ToString::to_string).collect();
    println!("ran: {}; hash {:016x}", ran.join(", "), record.hash);
    if merged.missing > 0 {
        println!("{} seeds between the first and the last did not run: the result is incomplete", merged.missing);
    }
    let failures = record.failures.iter().map(|failure| (failure.seed, failure.property.as_str()));
    let verdict = verdict(failures, (Preset::of_sweep(&record.stats), record.seeds), &record.stats, true);
    // Seeds that did not run cannot count as clean.
    Ok(if verdict == ExitCode::SUCCESS && merged.missing > 0 { ExitCode::from(3) } else { verdict })
}

/// Prints the failures or the coverage gaps. The coverage of a shard is checked only when the shards are merged.
fn verdict<'a>(
    failures: impl IntoIterator<Item = (u64, &'a str)>,
    (api, seeds): (Preset, u64),
    stats: &Stats,
    is_whole: bool,
) -> ExitCode {
    let classes = by_class(failures);
    if !classes.is_empty() {
        println!(
            "{} seeds failed:\n{}",
            classes.iter().map(|class| class.seeds.len()).sum::<usize>(),
            table(&classes, api)
        );
        return ExitCode::from(1);
    }
    if !is_whole {
        println!("clean; `sim merge` checks the coverage of all shards together");
        return ExitCode::SUCCESS;
    }
    // A preset leaves out most features on purpose.
    let missing = if api == Preset::Mixed { coverage_gaps(seeds, stats) } else { Vec::new() };
    if !missing.is_empty() {
        println!("clean, but the sweep did not reach enough of these situations:\n{}", missing.join("\n"));
        return ExitCode::from(3);
    }
    println!("clean");
    ExitCode::SUCCESS
}

/// What a sweep of the mixed workload should have reached, and did not; one line each.
fn coverage_gaps(seeds: u64, stats: &Stats) -> Vec<String> {
    let mut gaps = missing(seeds, stats, &goals());
    if seeds >= SEEDS_MIN_FOR_PROBES {
        gaps.extend(probes::missed(stats).into_iter().map(|probe| format!("{probe}: no run hit this probe")));
    }
    gaps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_sweep_must_hit_every_probe() {
        let gap = format!("{}: no run hit this probe", probes::all()[0]);
        assert!(coverage_gaps(SEEDS_MIN_FOR_PROBES, &Stats::default()).contains(&gap));
        assert!(!coverage_gaps(SEEDS_MIN_FOR_PROBES - 1, &Stats::default()).contains(&gap));
    }
}
