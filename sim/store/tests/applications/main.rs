//! Applications in the simulator: the examples of `quorate-store`, and tests of the harness.
//!
//! `SIM_SEEDS=1000` runs more seeds.
#![allow(clippy::disallowed_macros, reason = "`misuse` tests `select!`, and clippy ignores this anywhere but here")]

#[allow(dead_code, reason = "`main` needs a real process")]
#[path = "../../../../server/store/examples/discovery.rs"]
mod discovery;
#[allow(dead_code, reason = "`main` needs a real process")]
#[path = "../../../../server/store/examples/job_queue.rs"]
mod job_queue;
#[allow(dead_code, reason = "`main` needs a real process")]
#[path = "../../../../server/store/examples/scheduler.rs"]
mod scheduler;

mod conformance_test;
mod discovery_test;
mod harness;
mod job_queue_test;
mod misuse;
mod output;
mod remote;
mod scheduler_test;

// The examples' tests are also those of a project whose `main.rs` is the example: see `tests/docs/embedding/run`.
use discovery::{Directory, PREFIX, follow, register};
use scheduler::schedule;

/// The system allocator takes a sixth of a run's time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
