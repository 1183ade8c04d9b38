//! Runs many seeds: a range, or a shard of it, on several threads.
//!
//! ```text
//!  0..100000 ─┬─ shard 0/3 on one machine ──► a.json ─┐
//!             ├─ shard 1/3 on another ──────► b.json ─┼─ sim merge ──► statistics, failures, coverage gaps
//!             └─ shard 2/3 on a third ──────► c.json ─┘
//! ```

mod command;
mod progress;
mod record;
mod shard;
mod summary;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use quorate_sim::run::Stats;

pub use command::{MergeArgs, SweepArgs, main, merge_main};
pub use record::{MergedSweep, SeedFailure, SweepError, SweepRecord, merge};
pub use shard::{SeedRange, Shard};
pub use summary::{FailureClass, by_class, stats_text, table};

use crate::cpu_time::cpu_time;
use crate::run::{Report, run};
use crate::workload::Preset;

/// The parameters of a sweep.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SweepConfig {
    /// The client workload.
    pub api: Preset,
    /// The seeds.
    pub seeds: Range<u64>,
    /// The shard that this sweep runs.
    pub shard: Shard,
    /// The number of threads.
    pub jobs: u64,
    /// No seed is started after this time has elapsed.
    pub time_max: Option<Duration>,
    /// No seed is started once one has failed.
    pub fail_fast: bool,
}

impl SweepConfig {
    /// A sweep of all these seeds, with the mixed workload.
    pub fn all(seeds: Range<u64>, jobs: u64) -> Self {
        Self { api: Preset::Mixed, seeds, shard: Shard::ALL, jobs, time_max: None, fail_fast: false }
    }
}

/// The result of a sweep.
#[derive(Debug, Default)]
pub struct SweepSummary {
    /// The client workload.
    pub api: Preset,
    /// How many seeds ran.
    pub seeds: u64,
    /// Exactly the shard's seeds below this one ran.
    pub end: u64,
    /// Trace hashes by seed.
    pub hashes: BTreeMap<u64, u64>,
    /// Runs that violated a property.
    pub failures: Vec<Report>,
    /// The summed statistics.
    pub stats: Stats,
    /// The CPU time of the whole process during the sweep.
    pub cpu: Duration,
}

/// Runs all seeds of a range on `jobs` threads, without stopping at a failure. Calls `each` with every finished run.
pub fn sweep(seeds: Range<u64>, jobs: u64, each: impl FnMut(&Report, u64)) -> SweepSummary {
    run_sweep(&SweepConfig::all(seeds, jobs), each)
}

/// Runs a sweep. Calls `each` with every finished run and the number of runs finished so far.
#[expect(clippy::disallowed_methods, reason = "a sweep is outside of every run: it may read the clock")]
pub fn run_sweep(config: &SweepConfig, mut each: impl FnMut(&Report, u64)) -> SweepSummary {
    let started = Instant::now();
    let cpu_before = cpu_time();
    let first = config.shard.first(config.seeds.start);
    let step = config.shard.of;
    let next = AtomicU64::new(0);
    let stop = AtomicBool::new(false);
    let take = || {
        let late = config.time_max.is_some_and(|most| started.elapsed() >= most);
        if late || stop.load(Ordering::Acquire) {
            return None;
        }
        // Seeds are handed out in order, so the started ones are a prefix of the shard.
        let seed = next.fetch_add(1, Ordering::AcqRel).checked_mul(step).and_then(|offset| first.checked_add(offset));
        seed.filter(|seed| *seed < config.seeds.end)
    };
    let mut summary = SweepSummary { api: config.api, end: config.seeds.start, ..SweepSummary::default() };
    std::thread::scope(|scope| {
        let (sender, reports) = mpsc::channel();
        for _ in 0..config.jobs.max(1) {
            let sender = sender.clone();
            let take = &take;
            let stop = &stop;
            scope.spawn(move || {
                while let Some(seed) = take() {
                    let report = run(&config.api.draw(seed), 0);
                    stop.fetch_or(config.fail_fast && report.violation.is_some(), Ordering::AcqRel);
                    if sender.send(report).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);
        for report in reports {
            summary.record(report, &mut each);
        }
    });
    let last = summary.hashes.last_key_value().map(|(seed, _)| *seed);
    summary.end = match last {
        // The rest of the range does not belong to the shard.
        Some(last) if last.checked_add(step).is_none_or(|next| next >= config.seeds.end) => config.seeds.end,
        Some(last) => last + 1,
        None if first >= config.seeds.end => config.seeds.end,
        None => config.seeds.start,
    };
    summary.cpu = cpu_time() - cpu_before;
    summary
}

impl SweepSummary {
    fn record(&mut self, report: Report, each: &mut impl FnMut(&Report, u64)) {
        self.seeds += 1;
        self.hashes.insert(report.seed, report.hash);
        add(&mut self.stats, &report.stats);
        each(&report, self.seeds);
        if report.violation.is_some() {
            self.failures.push(report);
        }
    }

    /// The statistics as text.
    pub fn stats_text(&self) -> String {
        summary::sweep_text(self.seeds, &self.stats, self.cpu)
    }
}

/// Adds `one` to `sum`.
pub(crate) fn add(sum: &mut Stats, one: &Stats) {
    sum.simulated_ns += one.simulated_ns;
    sum.acknowledged += one.acknowledged;
    sum.unknown += one.unknown;
    sum.not_applied += one.not_applied;
    sum.restarts += one.restarts;
    for (sums, ones) in [
        (&mut sum.faults, &one.faults),
        (&mut sum.disk, &one.disk),
        (&mut sum.points, &one.points),
        (&mut sum.net, &one.net),
        (&mut sum.reached, &one.reached),
    ] {
        for (what, count) in ones {
            *sums.entry(what).or_default() += count;
        }
    }
}
