//! Tasks, clocks and randomness of a program that is only a client: tokio's.

use std::time::Duration;
pub(crate) use std::time::SystemTime as WallTime;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
pub(crate) use tokio::time::Instant as Moment;

/// Why a handle has stopped. The feature `embedded` adds the failures of a node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StopError {
    /// The handle was stopped while the caller was waiting for it.
    #[error("the handle was stopped")]
    Stopped,
    /// A remote handle cannot do what was asked.
    #[error("{0}")]
    Remote(String),
}

pub(crate) fn spawn(task: BoxFuture<'static, ()>) {
    drop(tokio::spawn(task));
}

pub(crate) fn sleep(duration: Duration) -> BoxFuture<'static, ()> {
    tokio::time::sleep(duration).boxed()
}

pub(crate) fn now() -> Moment {
    Moment::now()
}

/// The time from `earlier` to `later`; zero if that is negative.
pub(crate) fn between(earlier: Moment, later: Moment) -> Duration {
    later.saturating_duration_since(earlier)
}

pub(crate) fn wall_time() -> WallTime {
    WallTime::now()
}

pub(crate) fn random() -> u64 {
    rand::random()
}
