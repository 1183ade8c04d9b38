//! Concurrency tests for what the single-threaded simulator cannot cover: the service under many thread schedules.
//!
//! These are the production files, compiled with the locks and atomics of [shuttle](https://docs.rs/shuttle), which
//! runs one thread at a time and picks the next at every lock and atomic operation. Every task is a thread, and no
//! timeout fires, so a lost wake-up is a deadlock, which fails the test. shuttle prints the failing schedule.
//!
//! `SHUTTLE_SEED=7 cargo test -p quorate-store --test threads` explores other schedules.

// For the production files, `quorate` is the library with a view that needs no node.
extern crate quorate as library;
extern crate self as quorate;

mod executor;
mod history;
mod limits;
mod node;
#[expect(dead_code, unused_imports, reason = "only what threads do with the production files is tested here")]
mod service;
#[path = "../../src/tuning.rs"]
mod tuning;
mod watches;

use library::{
    Bytes, Consistency, MemberError, MeteredState, ReadError, Reason, StateRef, Timings, Work, WriteError, inside,
};
use node::View;
use shuttle::rand::Rng;
use shuttle::scheduler::{PctScheduler, RandomScheduler};
use shuttle::{Config, Runner, thread};

mod sync {
    pub(crate) use shuttle::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
    pub(crate) use shuttle::sync::{Mutex, MutexGuard, RwLock};

    pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
        mutex.lock().expect("no thread panics")
    }

    macro_rules! without_shuttle {
        ($tests:item) => {};
    }
    pub(crate) use without_shuttle;
}

/// The number of schedules for each of the two schedulers.
const SCHEDULES: usize = 1_000;
/// The number of priority changes for the PCT scheduler, which finds what random schedules rarely hit.
const PCT_DEPTH: usize = 3;

fn explore_schedules(test: impl Fn() + Clone + Send + Sync + 'static) {
    let seed = std::env::var("SHUTTLE_SEED").map_or(0, |seed| seed.parse().expect("SHUTTLE_SEED is a number"));
    let mut config = Config::new();
    config.stack_size = 1 << 20;
    inside::Runtime::take_over(&executor::ShuttleExecutor, || {
        Runner::new(RandomScheduler::new_from_seed(seed, SCHEDULES), config.clone()).run(test.clone());
        Runner::new(PctScheduler::new_from_seed(seed, PCT_DEPTH, SCHEDULES), config).run(test);
    });
}

/// A choice that is part of the schedule.
fn one_of<T: Clone>(choices: &[T]) -> T {
    choices[shuttle::rand::thread_rng().gen_range(0..choices.len())].clone()
}

fn spawn(task: impl Future<Output = ()> + Send + 'static) -> thread::JoinHandle<()> {
    thread::spawn(|| shuttle::future::block_on(task))
}

fn join(threads: impl IntoIterator<Item = thread::JoinHandle<()>>) {
    for thread in threads {
        thread.join().expect("it does not panic");
    }
}
