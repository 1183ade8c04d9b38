//! After the run, a second cluster grows, shrinks, stops and is restored.
//!
//! In the run itself only the simulator may start, stop, add or remove a node, because its fault model counts them.
//! Here no fault is injected, so every call has exactly one correct result.

mod members;
mod stop;
mod storage;

use std::sync::Arc;

use quorate::InitialState;
use quorate_check::history::Violation;
use quorate_sim::SplitMix;
use quorate_sim::platform::{Machine, World};
use quorate_sim::subject::CheckResult;

use super::{LIFECYCLE, journal};
use crate::applications::Activities;
use crate::applications::counters::Counters;
use crate::applications::host::{Host, config, finish};

/// The names of the nodes, and of their machines.
const FIRST: &str = "first";
const SECOND: &str = "second";
const RESTORED: &str = "restored";

pub(super) async fn check(seed: u64, activities: &Activities, world: &World) -> CheckResult {
    if !activities.has(&LIFECYCLE) {
        return CheckResult::default();
    }
    let machines = [FIRST, SECOND, RESTORED].map(|name| world.machine(name));
    let counters = Arc::new(Counters::default());
    let result = play(&machines, &counters, &mut SplitMix::labelled(seed, "lifecycle")).await;
    finish(&machines, &counters, result).await
}

async fn play(machines: &[Machine; 3], counters: &Arc<Counters>, rng: &mut SplitMix) -> Result<(), Violation> {
    let first = Host::boot(&machines[0], config(FIRST, InitialState::New), journal::machine(), counters).await?;
    let second = Host::boot(&machines[1], config(SECOND, InitialState::Existing), journal::machine(), counters).await?;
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
