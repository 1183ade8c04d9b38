//! Timers and tasks that work both on tokio and in the simulator.

use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{Either, select};
use openraft_rt::AsyncRuntime;
use quorate::inside::{Runtime, lock};
use quorate::{Fence, StopError};

use super::Store;
use super::error::Error;
use crate::service;

/// The pause before the handle itself retries a request.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(100);
/// A longer sleep would overflow a clock.
const SLEEP_MAX: Duration = Duration::from_secs(30 * 365 * 24 * 60 * 60);

impl Store {
    /// Sleeps by the node's clock. Unlike tokio's timers, this also works in the simulator.
    pub fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send + use<> {
        Runtime::sleep(duration.min(SLEEP_MAX)).boxed()
    }

    /// Runs a future for at most this long; `None` if the time ran out. A write that is cancelled in this way may still
    /// be applied.
    pub async fn timeout<T>(&self, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
        unless(future, self.sleep(limit)).await.err()
    }

    /// Runs a task in the background until it ends or the node stops. Unlike `tokio::spawn`, this also works in the
    /// simulator. Like a handle, the task keeps the node running.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let store = self.clone();
        drop(Runtime::spawn(async move { _ = unless(store.instance.tasks_end(), task).await }));
    }

    /// Runs `task` while this node is the Raft leader, drops it when the leadership ends, and calls it again when the
    /// node leads again. Returns the first result of the task.
    ///
    /// This costs no writes, and the work moves as fast as the leadership. But a paused process may continue briefly
    /// after another has taken over, and the store cannot check a [`Fence`]. Use a [lock](Self::lock) if the task's
    /// writes to the store must be fenced.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn while_leader<T: Send, F>(&self, mut task: impl FnMut(Fence) -> F + Send) -> Result<T, StopError>
    where
        F: Future<Output = T> + Send,
    {
        let result = Mutex::new(None);
        let slot = &result;
        let erased = move |fence| task(fence).map(move |done| *lock(slot) = Some(done)).boxed();
        self.backend.while_leader(Box::new(erased)).await?;
        Ok(lock(&result).take().expect("the task has returned"))
    }

    /// Repeats a request that does no harm if it is applied twice, until its result is not a transient error.
    pub(super) async fn retry<T, F>(&self, request: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, service::Error>>,
    {
        loop {
            match request().await.map_err(Error::from) {
                Err(error) if error.is_transient() => {}
                result => return result,
            }
            self.sleep(RETRY_DELAY).await;
        }
    }
}

/// Runs `future` unless `interrupt` completes first. `interrupt` is polled first.
pub(super) async fn unless<T, I>(interrupt: impl Future<Output = I>, future: impl Future<Output = T>) -> Result<T, I> {
    match select(pin!(interrupt), pin!(future)).await {
        Either::Left((interrupted, _)) => Err(interrupted),
        Either::Right((done, _)) => Ok(done),
    }
}
