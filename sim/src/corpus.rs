//! The corpus: plans that showed a bug, kept as regression tests. Comments at the head of a plan state its goals.
//!
//! - `// Reaches: NAME`: this counter of `sim replay` is not 0; with `NAME >= 3`, at least 3.
//! - `// Logs: TEXT`: some node writes a log line with this text, as `sim replay --log info` shows.
//! - `// Bug: NAME`: with this bug of `sim/mutants` planted, the plan fails.
//!
//! A change of timing can make a plan miss its situation, so that it proves nothing. `sim corpus --repin` then looks
//! for another seed with which it meets its goals.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use quorate_sim::plan::RunPlan;
use quorate_sim::run::Stats;

use crate::replay::describe;
use crate::run::{record, run};
use crate::workload::Preset;

/// The arguments of `sim corpus`.
#[derive(clap::Args)]
pub struct CorpusArgs {
    /// The plan files
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// If a plan misses a goal, try this many other seeds, and write the first that meets all goals into its file
    #[arg(long, default_value_t = 0)]
    repin: u64,
    /// Also require that each plan fails with its bugs. This binary must have them: see sim/mutants/run
    #[arg(long)]
    planted: bool,
}

/// Why a plan is not a regression test.
#[derive(Debug, PartialEq, Eq)]
pub enum CorpusError {
    /// It cannot be read, or has no goals.
    Invalid(String),
    /// Its run violates a property.
    Fails(String),
    /// The goals that its run does not meet.
    Misses(Vec<String>),
}

/// Checks each plan. Exit code 1: a plan fails or misses a goal.
pub fn main(args: &CorpusArgs) -> ExitCode {
    let mut is_ok = true;
    for file in &args.files {
        let checked = match check(file, args.planted) {
            Err(CorpusError::Misses(_)) if args.repin > 0 => repin(file, args),
            checked => checked,
        };
        match &checked {
            Ok(()) => println!("{}: ok", file.display()),
            Err(CorpusError::Misses(goals)) => println!("{} misses: {}", file.display(), goals.join("; ")),
            Err(CorpusError::Invalid(why) | CorpusError::Fails(why)) => println!("{}: {why}", file.display()),
        }
        is_ok &= checked.is_ok();
    }
    ExitCode::from(u8::from(!is_ok))
}

/// Runs a plan, and with `planted` once more for each of its bugs.
///
/// # Errors
/// See [`CorpusError`].
pub fn check(file: &Path, planted: bool) -> Result<(), CorpusError> {
    let (text, plan) = read(file)?;
    let goals = |label| text.lines().filter_map(|line| line.strip_prefix(label)).collect::<Vec<_>>();
    let mut counters = goals("// Reaches: ");
    let mut lines = goals("// Logs: ");
    let bugs = goals("// Bug: ");
    if counters.is_empty() && lines.is_empty() {
        return Err(CorpusError::Invalid("it has no comment `// Reaches: NAME` or `// Logs: TEXT`".to_owned()));
    }
    if planted && bugs.is_empty() {
        return Err(CorpusError::Invalid("it has no comment `// Bug: NAME`".to_owned()));
    }
    if let Some(bug) = bugs.iter().find(|bug| planted && !fails_with(file, bug)) {
        return Err(CorpusError::Misses(vec![format!("a failure with the bug {bug}")]));
    }
    // A recording keeps every byte of the run.
    let (report, events) = if lines.is_empty() { (run(&plan, 0), Vec::new()) } else { record(&plan) };
    if report.violation.is_some() {
        return Err(CorpusError::Fails(describe(&report.with_file(Some(file.display().to_string())))));
    }
    counters.retain(|counter| !is_reached(&report.stats, counter));
    lines.retain(|line| !events.iter().any(|event| event.kind == "log" && event.subject.contains(line)));
    let missed: Vec<_> = counters.into_iter().chain(lines).map(str::to_owned).collect();
    if missed.is_empty() { Ok(()) } else { Err(CorpusError::Misses(missed)) }
}

fn read(file: &Path) -> Result<(String, RunPlan), CorpusError> {
    let text = std::fs::read_to_string(file).map_err(|error| CorpusError::Invalid(error.to_string()))?;
    let plan = Preset::default().load(&file.to_string_lossy());
    Ok((text, plan.map_err(|error| CorpusError::Invalid(error.to_string()))?))
}

/// Fault counters do not qualify: they count a fault even if it had no effect.
fn is_reached(stats: &Stats, counter: &str) -> bool {
    let (name, least) = counter.split_once(" >= ").unwrap_or((counter, "1"));
    let count = match name {
        "acknowledged" => Some(&stats.acknowledged),
        "unknown" => Some(&stats.unknown),
        "not_applied" => Some(&stats.not_applied),
        "restarts" => Some(&stats.restarts),
        _ => [&stats.reached, &stats.disk, &stats.points, &stats.net].into_iter().find_map(|counts| counts.get(name)),
    };
    count.zip(least.parse().ok()).is_some_and(|(count, least)| *count >= least)
}

/// A process has one planted bug, which an environment variable selects.
fn fails_with(file: &Path, bug: &str) -> bool {
    let replay = |binary| {
        let mut command = Command::new(binary);
        command.arg("replay").arg(file).env("PLANTED_BUG", bug).stdout(Stdio::null()).stderr(Stdio::null()).status()
    };
    std::env::current_exe().and_then(replay).is_ok_and(|status| status.code() == Some(1))
}

/// Tries the following seeds in a copy of the file. One that fails without a bug ends the search, and its copy stays.
fn repin(file: &Path, args: &CorpusArgs) -> Result<(), CorpusError> {
    let (text, plan) = read(file)?;
    let copy = file.with_extension("candidate");
    let invalid = |error: std::io::Error| CorpusError::Invalid(error.to_string());
    let mut missed = Vec::new();
    for seed in (1..=args.repin).map(|step| plan.seed.wrapping_add(step)) {
        let candidate = text.replacen(&format!("seed: {},", plan.seed), &format!("seed: {seed},"), 1);
        std::fs::write(&copy, candidate).map_err(invalid)?;
        match check(&copy, args.planted) {
            Ok(()) => return std::fs::rename(&copy, file).map_err(invalid),
            Err(CorpusError::Misses(goals)) if missed.is_empty() || goals.len() < missed.len() => missed = goals,
            Err(CorpusError::Misses(_)) => {}
            Err(error) => return Err(error),
        }
    }
    std::fs::remove_file(&copy).map_err(invalid)?;
    Err(CorpusError::Misses(missed))
}
