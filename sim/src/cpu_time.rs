//! The CPU time of this process. Unlike the wall-clock time, it hardly depends on the other load of the machine.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// The time that all threads have used so far, in user and kernel mode.
pub fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
}
