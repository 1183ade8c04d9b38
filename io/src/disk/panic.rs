//! Reports a panic of a worker, such as a failed assertion, so that its node stops with the cause.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// A worker has panicked, and runs nothing more.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the thread `{thread}` panicked: {message}")]
pub(crate) struct WorkerPanic {
    thread: String,
    message: String,
}

/// Runs a step of a worker. If it panics, calls `report`, and lets the panic end the worker: the step may have left
/// the worker's state half updated.
pub(crate) fn report_panic<W, T>(
    thread: &str,
    mut worker: W,
    step: impl FnOnce(&mut W) -> T,
    report: impl FnOnce(W, WorkerPanic),
) -> T {
    catch_unwind(AssertUnwindSafe(|| step(&mut worker))).unwrap_or_else(|panic| {
        report(worker, WorkerPanic { thread: thread.to_owned(), message: message_of(&*panic) });
        resume_unwind(panic)
    })
}

/// The message in the payload of a panic.
pub(crate) fn message_of(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
    text.unwrap_or("it panicked without a message").to_owned()
}
