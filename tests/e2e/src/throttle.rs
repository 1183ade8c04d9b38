//! Load that is heavy only while a fault is injected.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::eventually::pause;

/// The pause of a throttled client between two requests.
const THINK_TIME: Duration = Duration::from_millis(40);
/// Long enough for every client to end its pause and reach full speed.
const RAMP_UP: Duration = Duration::from_millis(200);

/// Paces clients. A fault must hit requests in flight, but full load between faults only takes CPU from other tests.
#[derive(Debug, Default)]
pub struct Throttle {
    is_open: AtomicBool,
}

impl Throttle {
    /// Each client calls this before a request.
    pub fn pace(&self) {
        if !self.is_open.load(Ordering::Relaxed) {
            pause(THINK_TIME);
        }
    }

    /// Lets the clients reach full speed, and then injects the fault.
    pub fn under_full_load(&self, fault: impl FnOnce()) {
        self.is_open.store(true, Ordering::Relaxed);
        pause(RAMP_UP);
        fault();
        self.is_open.store(false, Ordering::Relaxed);
    }
}
