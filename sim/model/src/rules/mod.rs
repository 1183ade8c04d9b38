//! The properties of a run. Each module has their names, and the situations that the seeds must reach.

mod auth;
mod cluster;
mod errors;
mod idempotency;
mod kv;
mod leases;
mod limits;
mod linearizability;
mod locks;
mod replay;
mod retention;
mod settings;
mod storage;
mod watches;

use quorate_check::history::Violation;

pub use self::cluster::difference_from;
use crate::call::Call;
use crate::coverage::{Coverage, Goal};
pub use crate::environment::Environment;
use crate::log::Entry;
use crate::timeline::Timeline;

/// The goals of all rules.
pub fn goals() -> Vec<Goal> {
    [
        auth::GOALS,
        cluster::GOALS,
        idempotency::GOALS,
        kv::GOALS,
        leases::GOALS,
        limits::GOALS,
        linearizability::GOALS,
        locks::GOALS,
        retention::GOALS,
        settings::GOALS,
        storage::GOALS,
        watches::GOALS,
    ]
    .concat()
}

/// A run whose log follows the model.
pub struct Run<'a> {
    pub timeline: &'a Timeline,
    pub calls: &'a [Call],
    /// The calls as they were sent, with the retries that `calls` has merged.
    pub sent: &'a [Call],
    pub environment: &'a Environment,
}

/// Checks only the log of a run, for calls that other rules judge. Returns the model's state at every point of it.
///
/// # Errors
/// The first entry at which the store deviates from the model.
pub fn check_log(log: &[Entry], environment: &Environment, coverage: &mut Coverage) -> Result<Timeline, Violation> {
    replay::replay(log, environment, coverage)
}

/// Checks a run. Returns the acknowledged writes whose entry is certain: the operation, and the log index.
///
/// # Errors
/// The first violation, those of the log first.
pub fn check(
    log: &[Entry],
    calls: &[Call],
    environment: &Environment,
    coverage: &mut Coverage,
) -> Result<Vec<(usize, u64)>, Violation> {
    let timeline = &replay::replay(log, environment, coverage)?;
    let run = Run { timeline, calls, sent: calls, environment };
    errors::check(&run)?;
    auth::check(&run, coverage)?;
    let calls = &idempotency::merge_attempts(&run, coverage)?;
    let run = Run { calls, ..run };
    let parts = calls.iter().flat_map(leases::renewals).chain(calls.iter().filter_map(locks::lease_grant));
    let with_parts: Vec<_> = calls.iter().cloned().chain(parts).collect();
    let written = linearizability::check(&Run { calls: &with_parts, ..run }, coverage)?;
    for rule in [kv::check, watches::check, leases::check, locks::check, limits::check, settings::check, cluster::check]
    {
        rule(&run, coverage)?;
    }
    Ok(written)
}
