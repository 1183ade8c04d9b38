//! Polling for a condition with a deadline.

use std::thread;
use std::time::{Duration, Instant};

/// The time between two polls.
pub const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The default deadline, long enough for a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(30);

/// Calls `poll` until it returns `Ok`, and returns the value.
///
/// # Panics
/// If the deadline passes. The message includes the last error.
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

/// Sleeps, for tests of timing. To wait for an event, use [`eventually`].
#[allow(clippy::disallowed_methods, reason = "there is no executor in these tests")]
pub fn pause(duration: Duration) {
    thread::sleep(duration);
}
