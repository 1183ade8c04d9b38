//! Waiting for something to become true.

use std::thread;
use std::time::{Duration, Instant};

/// Time between two checks.
pub const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Long enough for anything that should happen soon, even on a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(30);

/// Calls `look` until it returns `Ok`, and returns the value.
///
/// # Panics
/// If that does not happen by the deadline. The message has the last error of `look`.
pub fn eventually<T>(what: &str, deadline: Duration, mut poll: impl FnMut() -> Result<T, String>) -> T {
    let start = Instant::now();
    loop {
        match poll() {
            Ok(found) => return found,
            Err(reason) if start.elapsed() >= deadline => panic!("{what}: not within {deadline:?}: {reason}"),
            Err(_) => pause(POLL_INTERVAL),
        }
    }
}

/// Sleeps, in tests that are about time. To wait for an event, use [`eventually`].
#[allow(clippy::disallowed_methods, reason = "there is no executor in these tests")]
pub fn pause(duration: Duration) {
    thread::sleep(duration);
}
