//! Clocks and timers that work both on tokio and in the simulator.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};

use super::Store;
use super::error::Result;
use crate::runtime::{self, WallTime};

/// The pause before the handle itself retries a request.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(100);
/// A longer sleep would overflow a clock.
const SLEEP_MAX: Duration = Duration::from_secs(30 * 365 * 24 * 60 * 60);

impl Store {
    /// Sleeps by this process's monotonic clock. Unlike tokio's timers, this also works in the simulator.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.sleep(Duration::from_millis(10)).await;
    /// # Ok(()) }
    /// ```
    pub fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send + use<> {
        runtime::sleep(duration.min(SLEEP_MAX))
    }

    /// Runs a future for at most this long; `None` if the time ran out. A write that is cancelled in this way may still
    /// be applied.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let mut changes = store.watch("quiet").await?;
    /// assert!(store.timeout(Duration::from_millis(10), changes.next_event()).await.is_none());
    /// # Ok(()) }
    /// ```
    pub async fn timeout<T>(&self, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
        timeout(limit, future).await
    }

    /// This process's wall clock, for people to read. In the simulator it has the offset of its machine.
    ///
    /// The clocks of two machines differ, and can jump. For a deadline that another process checks, use a lease or
    /// the [cluster time](Self::cluster_time).
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let unix_time = store.now().duration_since(std::time::UNIX_EPOCH)?;
    /// store.put("started-at", Json(unix_time.as_secs())).await?;
    /// # Ok(()) }
    /// ```
    pub fn now(&self) -> WallTime {
        runtime::wall_time()
    }

    /// The time that the cluster has had a leader. It is the same clock for all handles, and the one by which leases
    /// expire. It does not depend on any wall clock, and stands still during an election. It may go back under a new
    /// leader, to the time of the last write. So use it for deadlines, which it can only postpone, and revisions for
    /// order.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let deadline = store.cluster_time().await? + Duration::from_secs(60);
    /// store.put("retry-at", Json(deadline)).await?;
    /// assert!(store.cluster_time().await? < deadline);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`](crate::Error). etcd has no such clock, and the request is [rejected](crate::Error::Rejected).
    pub async fn cluster_time(&self) -> Result<Duration> {
        self.backend.cluster_time().await
    }
}

pub(crate) async fn timeout<T>(limit: Duration, future: impl Future<Output = T>) -> Option<T> {
    unless(future, runtime::sleep(limit.min(SLEEP_MAX))).await.err()
}

/// Repeats a request that does no harm if it is applied twice, until its result is not a transient error.
pub(crate) async fn retry<T, F: Future<Output = Result<T>>>(request: impl Fn() -> F) -> Result<T> {
    loop {
        match request().await {
            Err(error) if error.is_transient() => {}
            result => return result,
        }
        runtime::sleep(RETRY_DELAY).await;
    }
}

/// Runs `future` unless `interrupt` completes first. `interrupt` is polled first.
pub(crate) async fn unless<T, I>(interrupt: impl Future<Output = I>, future: impl Future<Output = T>) -> Result<T, I> {
    match select(pin!(interrupt), pin!(future)).await {
        Either::Left((interrupted, _)) => Err(interrupted),
        Either::Right((done, _)) => Ok(done),
    }
}
