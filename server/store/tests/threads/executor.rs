//! The runtime seam on shuttle's threads, which all share one thread of the operating system.

use std::future::{pending, ready};
use std::io;
use std::time::Duration;

use futures_channel::oneshot;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use library::inside::Moment;
use library::inside::runtime::{BlockingWork, Executor, JoinError, TaskOutput};

/// A pause only yields. A deadline is never reached: it would hide a lost wake-up.
pub(crate) struct ShuttleExecutor;

impl Executor for ShuttleExecutor {
    /// A task that never ends is a deadlock, too.
    fn spawn(&self, task: BoxFuture<'static, TaskOutput>) -> BoxFuture<'static, Result<TaskOutput, JoinError>> {
        let (sender, output) = oneshot::channel();
        crate::spawn(async move { drop(sender.send(task.await)) });
        output.map_err(|_| JoinError::Cancelled).boxed()
    }

    fn spawn_blocking(&self, work: BlockingWork) -> BoxFuture<'static, io::Result<TaskOutput>> {
        ready(Ok(work())).boxed()
    }

    fn now(&self) -> Moment {
        static ORIGIN: std::sync::LazyLock<std::time::Instant> = std::sync::LazyLock::new(std::time::Instant::now);
        Moment::from_nanos(0) + ORIGIN.elapsed()
    }

    fn sleep(&self, _: Duration) -> BoxFuture<'static, ()> {
        shuttle::future::yield_now().boxed()
    }

    fn sleep_until(&self, _: Moment) -> BoxFuture<'static, ()> {
        pending().boxed()
    }

    fn with_rng(&self, _: &mut dyn FnMut(&mut dyn rand::Rng)) {
        unreachable!("the schedule is the only source of randomness")
    }
}
