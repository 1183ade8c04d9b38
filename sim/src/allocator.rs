//! How the programs of this package use memory.

use std::env;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// The system's allocator takes a sixth of a run's time. Nothing in a run depends on memory addresses.
///
/// It is in the library so that it is optimised for the tests too, whose own code is not.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Read by the allocator when a program starts. There is no other way to set it without `unsafe`.
const PURGE_DELAY: &str = "MIMALLOC_PURGE_DELAY";

/// Starts this program again, in the same process, so that the allocator keeps the memory that it has got.
///
/// Every run frees all its memory at its end, and the next one needs as much. Giving it back to the system and getting it again takes
/// up to a tenth of a run's time, on a busy machine. Does nothing if the variable is set already: set it for a profiler that does not
/// follow a program into another.
pub fn keep_freed_memory() {
    let mut args = env::args_os();
    if let (None, Ok(binary), Some(called)) = (env::var_os(PURGE_DELAY), env::current_exe(), args.next()) {
        // This returns only if it fails. The program then goes on, and is slower.
        let _ = Command::new(binary).arg0(called).args(args).env(PURGE_DELAY, "-1").exec();
    }
}
