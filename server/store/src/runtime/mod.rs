//! Tasks, clocks and randomness for the handle and the client. They are the node's, so that the simulator replaces
//! them.

use std::time::Duration;
pub(crate) use std::time::SystemTime as WallTime;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use openraft_rt::{AsyncRuntime, Instant};
pub(crate) use quorate::StopError;
pub(crate) use quorate::inside::Moment;
use quorate::inside::Runtime;
use rand::Rng;

pub(crate) fn spawn(task: BoxFuture<'static, ()>) {
    drop(Runtime::spawn(task));
}

pub(crate) fn sleep(duration: Duration) -> BoxFuture<'static, ()> {
    Runtime::sleep(duration).boxed()
}

pub(crate) fn now() -> Moment {
    Moment::now()
}

/// The time from `earlier` to `later`; zero if that is negative.
pub(crate) fn between(earlier: Moment, later: Moment) -> Duration {
    later.saturating_duration_since(earlier)
}

pub(crate) fn wall_time() -> WallTime {
    WallTime::UNIX_EPOCH + Duration::from_millis(Runtime::wall_time().unix_millis())
}

pub(crate) fn random() -> u64 {
    Runtime::thread_rng().next_u64()
}
