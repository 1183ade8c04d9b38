//! After the run, a second cluster grows, shrinks, stops and is restored.
//!
//! In the run itself only the simulator may start, stop, add or remove a node, because its fault model counts them.
//! Here no fault is injected, so every call has exactly one correct result.

mod host;
mod members;
mod stop;
mod storage;

use std::sync::Arc;

use model::coverage::Coverage;
use openraft_rt::AsyncRuntime;
use quorate::InitialState;
use quorate_check::history::Violation;
use quorate_sim::SplitMix;
use quorate_sim::platform::{Machine, SimRuntime, World};
use quorate_sim::subject::CheckResult;

use self::host::{Host, config};
use super::LIFECYCLE;
use crate::applications::Activities;
use crate::applications::counters::Counters;

/// The names of the nodes, and of their machines.
const FIRST: &str = "first";
const SECOND: &str = "second";
const RESTORED: &str = "restored";

pub(crate) async fn check(seed: u64, activities: &Activities, world: &World) -> CheckResult {
    if !activities.has(&LIFECYCLE) {
        return CheckResult::default();
    }
    let machines = [FIRST, SECOND, RESTORED].map(|name| world.machine(name));
    let counters = Arc::new(Counters::default());
    let result = play(&machines, &counters, &mut SplitMix::labelled(seed, "lifecycle")).await;
    for machine in &machines {
        machine.kill();
    }
    // Lets the tasks of the processes end.
    SimRuntime::sleep(std::time::Duration::from_millis(2)).await;
    let mut coverage = Coverage::default();
    counters.add_to(&mut coverage);
    CheckResult { violation: result.err(), reached: coverage.0, written: Vec::new() }
}

async fn play(machines: &[Machine; 3], counters: &Arc<Counters>, rng: &mut SplitMix) -> Result<(), Violation> {
    let first = Host::boot(&machines[0], config(FIRST, InitialState::New), counters).await?;
    let second = Host::boot(&machines[1], config(SECOND, InitialState::Existing), counters).await?;
    members::add(&first, &second, rng.chance(500)).await?;
    members::transfer_and_resign(&first, &second, rng).await?;
    let backup = storage::write_and_back_up(&first).await?;
    storage::defragment(if rng.chance(500) { &first } else { &second }).await?;

    second.machine.kill();
    members::lose_quorum(&first).await?;
    let second = second.reboot().await?;
    members::remove(&first, &second, rng).await?;

    stop::stop_and_restart(&first).await?;
    storage::restore(&machines[2], backup, counters).await
}
