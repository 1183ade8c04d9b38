//! Synchronization primitives. `tests/threads` compiles the files that import these with shuttle's instead, to explore
//! thread schedules.

pub(crate) use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
pub(crate) use std::sync::{Mutex, MutexGuard, RwLock};

pub(crate) use quorate::inside::lock;

/// Wraps the unit tests of such a file. `tests/threads` leaves them out: shuttle's locks work only in its scheduler.
#[cfg(test)]
macro_rules! without_shuttle {
    ($tests:item) => {
        $tests
    };
}
#[cfg(test)]
pub(crate) use without_shuttle;
