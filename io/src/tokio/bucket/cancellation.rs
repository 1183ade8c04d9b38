//! Tells the thread of a call that its future was dropped.

use std::io;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use crate::sync::lock;

/// Ends a blocking operation from another thread. It must not block.
pub(super) type Interrupt = Box<dyn FnOnce() + Send>;

/// The thread's side. The default is never cancelled.
#[derive(Default)]
pub(super) struct Cancellation {
    state: Mutex<CancellationState>,
    cancelled: Condvar,
}

#[derive(Default)]
struct CancellationState {
    is_cancelled: bool,
    interrupt: Option<Interrupt>,
}

/// The future's side.
pub(super) struct CancelOnDrop(pub(super) Arc<Cancellation>);

impl Cancellation {
    /// Fails if the call is cancelled.
    pub(super) fn check(&self) -> io::Result<()> {
        if lock(&self.state).is_cancelled { Err(cancelled()) } else { Ok(()) }
    }

    /// Sleeps, and fails as soon as the call is cancelled.
    pub(super) fn sleep(&self, duration: Duration) -> io::Result<()> {
        drop(self.cancelled.wait_timeout_while(lock(&self.state), duration, |state| !state.is_cancelled));
        self.check()
    }

    /// Sets what a later cancellation runs.
    pub(super) fn set_interrupt(&self, interrupt: Interrupt) {
        lock(&self.state).interrupt = Some(interrupt);
    }

    /// Removes the interrupt. Returns false if a cancellation has taken it.
    pub(super) fn clear_interrupt(&self) -> bool {
        lock(&self.state).interrupt.take().is_some()
    }
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        let mut state = lock(&self.0.state);
        state.is_cancelled = true;
        let interrupt = state.interrupt.take();
        drop(state);
        self.0.cancelled.notify_all();
        if let Some(interrupt) = interrupt {
            interrupt();
        }
    }
}

/// Its kind is not `Interrupted`, which `write_all` and `read_to_end` would retry.
pub(super) fn cancelled() -> io::Error {
    io::Error::other("the call was cancelled")
}
