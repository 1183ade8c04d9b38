//! Describes why the watchdog has ended a run.

use quorate_check::history::Violation;

use crate::plan::RunPlan;
use crate::platform::watchdog::{Misuse, POLL_TIMEOUT, POLLS_PER_SECOND_MAX};
use crate::property::{APPLICATION_NEEDS_NO_TOKIO, APPLICATION_WAITS, APPLICATION_YIELDS};

pub(crate) fn violation(misuse: &Misuse, plan: &RunPlan) -> Violation {
    match misuse {
        Misuse::Spins { machine } => {
            let name = plan.machine_name(*machine);
            let why = format!(
                "{name}: tasks were polled {POLLS_PER_SECOND_MAX} times within a simulated second. Time passes only \
                 while all tasks wait: add `Store::sleep` to the loop that spins."
            );
            Violation::new(APPLICATION_WAITS, why, [])
        }
        Misuse::Blocks { machine } => {
            let name = plan.machine_name(*machine);
            let why = format!(
                "{name}: a task has not yielded for {} s of real time. Look for a blocking call, or for a loop whose \
                 futures are all ready at once, and add `Store::sleep` to it.",
                POLL_TIMEOUT.as_secs()
            );
            Violation::new(APPLICATION_YIELDS, why, [])
        }
        Misuse::CallsTokio { location } => {
            let why = format!(
                "the call at {location} needs tokio's runtime, which a simulated process does not have. Replace \
                 `tokio::spawn` with `Store::spawn_task`, `tokio::time::sleep` and `interval` with `Store::sleep`, \
                 and `tokio::time::timeout` with `Store::timeout`. They use tokio in production."
            );
            Violation::new(APPLICATION_NEEDS_NO_TOKIO, why, [])
        }
    }
}
