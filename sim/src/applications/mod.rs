//! Programs that embed Quorate, and call its public methods in every process of a run.
//!
//! A preset names a [`ProgramSpec`]. In its runs the simulator's clients only probe the cluster. The reference model
//! still replays the log, and the program's own rules judge its calls against that timeline.
//!
//! ```text
//! seed ─► activities ─► program ─► public methods ─► node
//!                          │ records                  │ the log
//!                          ▼                          ▼
//!                   Program::check ◄──────────── model::timeline
//! ```

mod activities;
mod counters;
pub(crate) mod handle;
mod host;
pub(crate) mod library;

use std::fmt;
use std::sync::Arc;

use model::coverage::{Coverage, Goal, PROBE};
use model::timeline::Timeline;
use quorate_check::history::Violation;
use quorate_sim::hosted::HostedProgram;
use quorate_sim::plan::RunPlan;
use quorate_sim::subject::RunLog;

pub(crate) use self::activities::{Activities, ActivitySpec};

/// The events that the programs count, and without which one of their rules would judge nothing.
pub(crate) const GOALS: &[Goal] = &[
    ("calls of the handle that compaction has overtaken", PROBE),
    ("ids of the handle's leases that were granted again", PROBE),
    ("leader tasks that a transfer ended", PROBE),
    ("leadership transfers through the handle", PROBE),
    ("leases of the handle that outlived their TTL after the faults", PROBE),
    ("leases of the handle that were lost", PROBE),
    ("locks of the handle that followed a dropped holder and a dropped waiter", PROBE),
    ("runs in which a transfer ended a leader task", PROBE),
    ("runs in which only the deletion of its key ended a wait in Lock::lost", PROBE),
    ("watches of the handle that were resumed", PROBE),
    ("writes of the handle that exceeded the quota", PROBE),
    ("writes of the handle that were cancelled", PROBE),
    ("writes of the handle that were not applied", PROBE),
    ("writes of the handle with an unknown outcome", PROBE),
];

/// What a preset knows of its program.
#[derive(Debug)]
pub(crate) struct ProgramSpec {
    /// What a seed can enable.
    pub(crate) activities: &'static [ActivitySpec],
    /// Creates the program of one run.
    pub(crate) create: fn(&RunPlan, &Activities) -> Arc<dyn Program>,
}

/// A hosted program with rules of its own.
pub(crate) trait Program: HostedProgram {
    /// Judges the finished run, and counts what it has reached. The counter of a public method is named like
    /// `calls of Store::put`: `sim/tests/sim/methods.rs` requires one for each.
    fn check(&self, timeline: &Timeline, log: &RunLog, coverage: &mut Coverage) -> Result<(), Violation>;
}

impl fmt::Debug for dyn Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Program")
    }
}
