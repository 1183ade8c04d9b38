//! Crash consistency testing: runs the production recovery code on every state that a power loss can leave on a disk.
//!
//! ```text
//!  script ──► WAL, store, node files ──► recording disk ──► points: the medium after every operation,
//!             (production)                                  and what was acknowledged by then
//!                                                             │ each unsynced sector old, new or torn;
//!                                                             ▼ each length and name old or new
//!  model: allowed states ──► check ◄── start (production) ◄── image, image, image, ...
//!                                        │ continue: append, vote, kill, restart
//!                                        └─► its own points: a power loss during recovery
//! ```
//!
//! The legal states are those of the simulator's disk model. At a point with few combinations, all are
//! recovered. Otherwise the sample is: all changes lost, all kept, each single change lost or kept, and random
//! combinations with torn sectors. The report counts the points of each kind.
//!
//! The model (`model.rs`) knows nothing of batches, blocks or files. The log must be a prefix of the pushed records
//! that includes all acknowledged ones. The store must have the last durable state, or one that was started since. A
//! power loss alone must never be reported as corruption. Conversely, [`corrupt`] changes blocks of a fully durable
//! medium: no data may then be lost or invented without a report of corruption.

mod choices;
mod corruption;
mod disk;
mod explore;
mod hash;
mod histories;
mod medium;
mod model;
mod node;
mod script;
mod text;

use std::collections::VecDeque;
use std::fmt;
use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};

use quorate_sim::platform::run;

pub use corruption::CorruptionReport;
pub use explore::CrashReport;
use script::CrashHistory;

/// A planted bug. Each must be found; otherwise the enumeration proves nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlantedBug {
    /// Syncs of the log do nothing: acknowledged records are not durable.
    LogSyncIsNoop,
    /// Syncs of all other files do nothing.
    StoreSyncIsNoop,
    /// Syncs of directories do nothing, as if no code called them.
    DirSyncIsNoop,
    /// Each sync of the log skips one sector.
    SyncSkipsSector,
    /// Writes of bytes that are already in the cache are skipped, so a recovered batch is not rewritten.
    RewritesAreSkipped,
    /// Seals after data are never written.
    SealsAreLost,
    /// A corrupt log is truncated at the corruption, and used.
    TruncatesCorruption,
}

/// How many cases are tried.
#[derive(Clone, Copy, Debug)]
pub struct CrashEffort {
    /// All combinations of a point are tried if there are at most this many.
    pub exhaustive_max: u64,
    /// The same for histories with a store, which takes longer to open.
    pub exhaustive_store_max: u64,
    /// How many random combinations are tried at any other point.
    pub samples: usize,
    /// Every n-th recovered state is also tested with power losses during its recovery.
    pub second_level_every: u64,
    /// The same for histories with a store.
    pub second_level_store_every: u64,
    /// How many random combinations are tried at a point of such a recovery that has too many.
    pub second_level_samples: usize,
    /// In corruption mode, a bit is flipped in every n-th byte.
    pub flip_every: usize,
    /// With a store, every n-th corruption is tried. This must not divide the number of blocks, so that all kinds and
    /// positions are covered.
    pub corrupt_store_every: u64,
}

impl CrashEffort {
    /// For every build: less than a minute on two cores.
    pub const CI: Self = Self {
        exhaustive_max: 1 << 12,
        exhaustive_store_max: 1 << 7,
        samples: 24,
        second_level_every: 11,
        second_level_store_every: 191,
        second_level_samples: 2,
        flip_every: 61,
        corrupt_store_every: 23,
    };
    /// Takes several minutes.
    pub const THOROUGH: Self = Self {
        exhaustive_max: 1 << 14,
        exhaustive_store_max: 1 << 12,
        samples: 400,
        second_level_every: 1,
        second_level_store_every: 16,
        second_level_samples: 16,
        flip_every: 7,
        corrupt_store_every: 1,
    };
}

/// The names of all histories.
pub fn histories() -> Vec<&'static str> {
    histories::ALL.iter().map(|history| history.name).collect()
}

fn find(name: &str) -> Option<&'static CrashHistory> {
    histories::ALL.iter().find(|history| history.name == name)
}

/// Records a history and recovers every legal state after a power loss.
///
/// # Errors
/// The history is unknown or could not be recorded: a step failed, or a restart within it recovered a forbidden state.
pub fn crash(name: &'static str, effort: CrashEffort, bug: Option<PlantedBug>) -> Result<CrashReport, String> {
    let history = find(name).ok_or_else(|| format!("no history is called {name:?}"))?;
    run(1, move || explore::explore(history, effort, bug))
}

/// Records a history, makes everything durable, and corrupts the medium block by block.
///
/// # Errors
/// The same as those of [`crash`].
pub fn corrupt(name: &'static str, effort: CrashEffort, bug: Option<PlantedBug>) -> Result<CorruptionReport, String> {
    let history = find(name).ok_or_else(|| format!("no history is called {name:?}"))?;
    run(1, move || corruption::corrupt(history, effort, bug))
}

/// Runs all histories in both modes on this many threads. `each` is called with the text of every report.
///
/// # Errors
/// Every violation, and every history that could not be recorded.
pub fn all(effort: CrashEffort, threads: usize, each: impl Fn(&str) + Sync) -> Result<CrashTotals, Vec<String>> {
    run_all(&histories(), effort, threads, each)
}

fn run_all(
    names: &[&'static str],
    effort: CrashEffort,
    threads: usize,
    each: impl Fn(&str) + Sync,
) -> Result<CrashTotals, Vec<String>> {
    let jobs: VecDeque<(&'static str, bool)> = names.iter().flat_map(|&name| [(name, true), (name, false)]).collect();
    let jobs = Mutex::new(jobs);
    let totals = Mutex::new((CrashTotals::default(), Vec::new()));
    let lock = |queue: &Mutex<VecDeque<_>>| queue.lock().unwrap_or_else(PoisonError::into_inner).pop_front();
    std::thread::scope(|scope| {
        for _ in 0..threads.max(1) {
            scope.spawn(|| {
                while let Some((name, crashes)) = lock(&jobs) {
                    let line = if crashes {
                        crash(name, effort, None).map(JobReport::Crash)
                    } else {
                        corrupt(name, effort, None).map(JobReport::Corruption)
                    };
                    let mut totals = totals.lock().unwrap_or_else(PoisonError::into_inner);
                    match line {
                        Ok(line) => {
                            each(&line.to_string());
                            totals.0.add(&line);
                            totals.1.extend(line.violation().map(|v| format!("{name}: {v}")));
                        }
                        Err(error) => totals.1.push(format!("{name}: {error}")),
                    }
                }
            });
        }
    });
    let (totals, violations) = totals.into_inner().unwrap_or_else(PoisonError::into_inner);
    if violations.is_empty() { Ok(totals) } else { Err(violations) }
}

/// Recover every state that a power loss can leave behind in short histories.
#[derive(Clone, Debug, clap::Args)]
pub struct CrashStatesArgs {
    /// Try more of the cases that can only be sampled; this takes minutes
    #[arg(long)]
    thorough: bool,
    /// Run only this history
    #[arg(long)]
    history: Option<String>,
    /// Number of threads
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=256))]
    jobs: u64,
}

/// The command `sim crash-states`. Exits with 1 for a violation, and with 2 for an unknown history.
pub fn main(args: &CrashStatesArgs) -> ExitCode {
    let effort = if args.thorough { CrashEffort::THOROUGH } else { CrashEffort::CI };
    let names = histories().into_iter().filter(|name| args.history.as_ref().is_none_or(|only| only == name));
    let names: Vec<&'static str> = names.collect();
    if names.is_empty() {
        eprintln!("no such history; there are: {}", histories().join(", "));
        return ExitCode::from(2);
    }
    match run_all(&names, effort, args.jobs as usize, |line| println!("{line}")) {
        Ok(totals) => {
            println!("{totals}\nclean");
            ExitCode::SUCCESS
        }
        Err(violations) => {
            println!("{}", violations.join("\n"));
            ExitCode::from(1)
        }
    }
}

enum JobReport {
    Crash(CrashReport),
    Corruption(CorruptionReport),
}

impl JobReport {
    fn violation(&self) -> Option<&String> {
        match self {
            Self::Crash(report) => report.violation.as_ref(),
            Self::Corruption(report) => report.violation.as_ref(),
        }
    }
}

impl fmt::Display for JobReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Crash(report) => report.fmt(f),
            Self::Corruption(report) => report.fmt(f),
        }
    }
}

/// The sum over all histories.
#[derive(Clone, Copy, Debug, Default)]
pub struct CrashTotals {
    /// The number of power loss points.
    pub points: u64,
    /// The number of points at which all legal states were tried. The others were sampled.
    pub exhaustive: u64,
    /// The number of legal states that were built.
    pub states: u64,
    /// The number of distinct states. Each was recovered, written to, and restarted.
    pub recovered: u64,
    /// The number of distinct states after a power loss during one of those recoveries. Each was recovered too.
    pub second_level: u64,
    /// The number of corrupt images on which a start was attempted.
    pub corrupted: u64,
    /// The number of images that the start rejected. The others had lost nothing.
    pub rejected: u64,
}

impl CrashTotals {
    fn add(&mut self, line: &JobReport) {
        match line {
            JobReport::Crash(report) => {
                self.points += report.points;
                self.exhaustive += report.exhaustive;
                self.states += report.states;
                self.recovered += report.recovered;
                self.second_level += report.second_level;
            }
            JobReport::Corruption(report) => {
                self.corrupted += report.corrupted;
                self.rejected += report.rejected;
            }
        }
    }
}

impl fmt::Display for CrashTotals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "power lost at {} points ({} exhaustively): {} legal states, {} distinct ones recovered and written to, \
             {} distinct ones after a power loss during recovery; {} corrupt images, {} of them rejected, the others \
             recovered intact",
            self.points, self.exhaustive, self.states, self.recovered, self.second_level, self.corrupted, self.rejected
        )
    }
}
