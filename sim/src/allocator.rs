//! The memory allocator of this package's binaries.

use std::env;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// The system allocator takes a sixth of a run's time. Nothing in a run depends on memory addresses.
///
/// The allocator is set in the library so that it is also optimised for the tests, whose own code is not.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Read by the allocator at startup. There is no other way to set the option without `unsafe`.
const PURGE_DELAY: &str = "MIMALLOC_PURGE_DELAY";

/// Re-executes this binary so that the allocator keeps freed memory.
///
/// Every run frees all its memory at the end, and the next needs as much. On a busy machine, returning it to the system
/// costs up to a tenth of a run's time. Does nothing if `MIMALLOC_PURGE_DELAY` is already set: set it for a profiler
/// that does not follow `exec`.
pub fn keep_freed_memory() {
    let mut args = env::args_os();
    if let (None, Ok(binary), Some(called)) = (env::var_os(PURGE_DELAY), env::current_exe(), args.next()) {
        // `exec` returns only on failure. The process then continues, more slowly.
        let _ = Command::new(binary).arg0(called).args(args).env(PURGE_DELAY, "-1").exec();
    }
}
