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
mod goals;
pub(crate) mod handle;
mod host;
pub(crate) mod library;

use std::fmt;
use std::sync::Arc;

use futures_util::future::LocalBoxFuture;
use model::coverage::Coverage;
use model::timeline::Timeline;
use quorate_check::history::Violation;
use quorate_sim::hosted::HostedProgram;
use quorate_sim::plan::RunPlan;
use quorate_sim::platform::World;
use quorate_sim::subject::{CheckResult, RunLog};

pub(crate) use self::activities::{Activities, ActivitySpec};
pub(crate) use self::goals::GOALS;

/// What a preset knows of its program.
#[derive(Debug)]
pub(crate) struct ProgramSpec {
    /// What a seed can enable.
    pub(crate) activities: &'static [ActivitySpec],
    /// Creates the program of one run.
    pub(crate) create: fn(&RunPlan, &Activities) -> Arc<dyn Program>,
    /// The bytes that the activities may add to the state, besides a few small keys.
    pub(crate) state_bytes: fn(&Activities) -> u64,
    /// The script that starts, adds and removes nodes after the run, in a second cluster.
    pub(crate) epilogue: for<'a> fn(&'a RunPlan, &'a Activities, &'a World) -> LocalBoxFuture<'a, CheckResult>,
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
