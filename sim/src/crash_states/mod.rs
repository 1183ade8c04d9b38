//! Recovers every state that a power loss can leave on a disk, with production code, and checks the result.
//!
//! ```text
//!  script ──► log store, store, node files ──► recording disk ──► points: the medium after every operation, and
//!             (production)                                         what was reported to the outside by then
//!                                                                    │ each unsynced sector old, new or torn; each
//!                                                                    ▼ length and name as before or after
//!  model: what may be there ──────► check ◄────── start (production) ◄── image, image, image, ...
//!                                                   │ go on: append, vote, kill, start again
//!                                                   └─► its own points: a power loss during recovery
//! ```
//!
//! Which states are legal follows from the duties in [`quorate_core::disk`]. At a point with few combinations, all of them are
//! recovered. At a point with many, these are: all lost, all kept, every single change lost, kept and torn, and a random sample. The
//! report says how many points were of each kind.
//!
//! The model (`model.rs`) does not know batches, blocks or files. The log must be a prefix of what was pushed, at least
//! as long as what was acknowledged. The store must have the last durable state, or one that was begun since. The result of
//! a power loss alone must never be called damage. In the other direction, [`damage`] changes blocks of a medium on which
//! everything is durable: then nothing may be lost or invented without a report of damage.

mod content;
mod corruption;
mod disk;
mod explore;
mod histories;
mod medium;
mod model;
mod node;
mod script;

use std::collections::VecDeque;
use std::fmt;
use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};

pub use corruption::CorruptionReport;
pub use explore::CrashReport;
use script::CrashHistory;

use quorate_sim::platform::run;

/// A planted bug. Each must be found; otherwise the enumeration proves nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlantedBug {
    /// Syncs of the log do nothing: acknowledged records are not durable.
    LogSyncIsNoop,
    /// Syncs of everything else do nothing.
    StoreSyncIsNoop,
    /// Syncs of directories do nothing, as if no code called them.
    DirSyncIsNoop,
    /// One sector of each sync of the log is not written.
    SyncSkipsSector,
    /// Writes of bytes that the cache has already are skipped: a recovered batch is not written again.
    RewritesAreSkipped,
    /// Seals after data are never written.
    SealsAreLost,
    /// A damaged log is cut at the damage, and used.
    TruncatesCorruption,
}

/// How much is tried.
#[derive(Clone, Copy, Debug)]
pub struct CrashEffort {
    /// All combinations of a point are tried if there are at most this many.
    pub exhaustive_max: u64,
    /// The same for histories with a store, which takes longer to open.
    pub exhaustive_store_max: u64,
    /// How many random combinations are tried at any other point.
    pub samples: usize,
    /// One of this many recovered states is also recovered with power losses during its recovery, for histories with a store.
    pub second_level_every: u64,
    /// How many random combinations are tried at a point of such a recovery that has too many.
    pub second_level_samples: usize,
    /// One byte in this many is flipped in the damage mode.
    pub flip_every: usize,
    /// One of this many ways to damage a medium with a store is tried. It must not divide the number of blocks, so that all kinds
    /// and places are tried.
    pub corrupt_store_every: u64,
}

impl CrashEffort {
    /// For every build: less than a minute on two cores, with this workspace's code not optimised.
    pub const CI: Self = Self {
        exhaustive_max: 1 << 12,
        exhaustive_store_max: 1 << 7,
        samples: 24,
        second_level_every: 64,
        second_level_samples: 2,
        flip_every: 61,
        corrupt_store_every: 23,
    };
    /// Takes some minutes.
    pub const THOROUGH: Self = Self {
        exhaustive_max: 1 << 14,
        exhaustive_store_max: 1 << 12,
        samples: 400,
        second_level_every: 16,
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
/// If there is no such history, or it could not be recorded: production refused a step, or a restart within it recovered
/// a state that is not allowed.
pub fn crash(name: &'static str, effort: CrashEffort, bug: Option<PlantedBug>) -> Result<CrashReport, String> {
    let history = find(name).ok_or_else(|| format!("no history is called {name:?}"))?;
    run(1, move || explore::explore(history, effort, bug))
}

/// Records a history, makes everything durable, and damages the medium block by block.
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
                        corrupt(name, effort, None).map(JobReport::Damage)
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

/// The command `sim crash-states`. Exit code 1: there is a violation; 2: there is no such history.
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
    Damage(CorruptionReport),
}

impl JobReport {
    fn violation(&self) -> Option<&String> {
        match self {
            Self::Crash(report) => report.violation.as_ref(),
            Self::Damage(report) => report.violation.as_ref(),
        }
    }
}

impl fmt::Display for JobReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Crash(report) => report.fmt(f),
            Self::Damage(report) => report.fmt(f),
        }
    }
}

/// The sum over all histories.
#[derive(Clone, Copy, Debug, Default)]
pub struct CrashTotals {
    /// At how many moments the power was lost.
    pub points: u64,
    /// For how many of them all legal states were tried; for the others there was a sample.
    pub exhaustive: u64,
    /// How many legal states were built.
    pub states: u64,
    /// How many of them were different. All of these were recovered, used, and started again.
    pub recovered: u64,
    /// How many different states there were after a power loss during one of those recoveries. All of these were recovered, too.
    pub second_level: u64,
    /// How many damaged media a start was tried on.
    pub corrupted: u64,
    /// How many of them the start refused. The others had lost nothing.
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
            JobReport::Damage(report) => {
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
            "power lost at {} points ({} exhaustively): {} legal states, {} different ones recovered and gone on with, \
             {} different ones after a power loss during recovery; {} damaged media, {} of them refused, the others \
             recovered whole",
            self.points, self.exhaustive, self.states, self.recovered, self.second_level, self.corrupted, self.rejected
        )
    }
}
