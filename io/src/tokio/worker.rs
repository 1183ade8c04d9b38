//! The thread of a disk worker.

use quorate_core::disk::{Step, Wake, Worker};

use super::thread::{self, Thread};

/// Unparks a worker's thread.
#[derive(Clone, Debug)]
pub struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(&self) {
        self.0.unpark();
    }
}

/// Starts a worker's thread, which ends when the worker stops. `prepare` runs on it first.
///
/// # Panics
/// If the operating system cannot create a thread.
pub fn start<W: Worker>(name: &str, prepare: impl FnOnce() + Send + 'static, mut worker: W) -> Unpark {
    let run = move || {
        prepare();
        loop {
            match worker.work() {
                Step::Done(done) => worker.done(done),
                Step::Idle => thread::park(),
                Step::Stop => return,
            }
        }
    };
    let thread = thread::Builder::new().name(name.to_owned()).spawn(run);
    Unpark(thread.expect("the operating system gives a process its few disk threads").thread().clone())
}
