//! What the seeds of a test have reached. A pass says little about a case that no seed has reached.

use std::collections::BTreeMap;
use std::fmt;

use quorate_sim::hosted::Reporter;
use quorate_sim::run::Stats;
use quorate_store::inside::Observation;

const LOCKS_LOST: &str = "locks lost";
const LEASES_LOST: &str = "leases lost";
const UNKNOWN_OUTCOMES: &str = "unknown outcomes";
pub(crate) const APPLICATION_ERRORS: &str = "errors from `run`";
/// The counts of the application's processes, in the order in which they are printed.
const COUNTS: [&str; 4] = [LOCKS_LOST, LEASES_LOST, UNKNOWN_OUTCOMES, APPLICATION_ERRORS];

#[derive(Debug, Default)]
pub(crate) struct Summary {
    pub(crate) seeds: u64,
    /// The seeds that ran twice.
    pub(crate) repeated: u64,
    /// The simulator's own requests that succeeded.
    pub(crate) acknowledged: u64,
    simulated_ns: u64,
    faults: u64,
    leader_changes: u64,
    counts: BTreeMap<&'static str, u64>,
}

pub(crate) fn count_observation(reporter: &Reporter, observation: Observation) {
    match observation {
        Observation::LockLost => reporter.count(LOCKS_LOST),
        Observation::LeaseLost => reporter.count(LEASES_LOST),
        Observation::UnknownOutcome => reporter.count(UNKNOWN_OUTCOMES),
        _ => {}
    }
}

impl Summary {
    pub(crate) fn add(&mut self, stats: &Stats) {
        let reached = |what| stats.reached.get(what).copied().unwrap_or(0);
        self.seeds += 1;
        self.acknowledged += stats.acknowledged;
        self.simulated_ns += stats.simulated_ns;
        self.faults += stats.faults.values().sum::<u64>();
        // The first leader is no change.
        self.leader_changes += reached("leaders").saturating_sub(1);
        for what in COUNTS {
            *self.counts.entry(what).or_default() += reached(what);
        }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seeds, repeated, faults, leader_changes, .. } = self;
        let simulated_s = self.simulated_ns / 1_000_000_000;
        writeln!(
            f,
            "{seeds} seeds passed, {repeated} of them twice: {simulated_s} simulated seconds, {faults} faults"
        )?;
        write!(f, "  reached: {leader_changes} leader changes")?;
        for what in COUNTS {
            write!(f, ", {} {what}", self.counts.get(what).unwrap_or(&0))?;
        }
        Ok(())
    }
}
