//! The three seams in one type parameter.

use std::fmt::Debug;

pub use openraft_rt::watch::{Watch, WatchReceiver, WatchSender};
pub use openraft_rt::{AsyncRuntime, Instant, Select2, Select3};
use quorate_core::disk::Disk;

use crate::net::Net;

/// A moment by the clock of a platform.
pub type Moment<P> = <<P as Platform>::Runtime as AsyncRuntime>::Instant;
/// The channels of a platform that hold one value.
pub type WatchOf<P> = <<P as Platform>::Runtime as AsyncRuntime>::Watch;
/// Changes a value that others follow.
pub type SenderOf<P, T> = <WatchOf<P> as Watch>::Sender<T>;

/// What a node runs on: tokio, files and sockets in production, the simulator's world in a simulation. Everything
/// else in this crate is generic over it, and is the same code in both.
pub trait Platform: Clone + Debug + Send + Sync + 'static {
    /// Tasks, time, channels, randomness.
    type Runtime: AsyncRuntime;
    /// Files.
    type Disk: Disk;
    /// Streams between peers.
    type Net: Net;

    /// This platform for a node that is started here: its tasks run on the runtime that this is called in.
    #[must_use]
    fn here(self) -> Self {
        self
    }

    /// Starts a task on the node's runtime, wherever this is called: a caller may be in another runtime, which ends earlier.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        drop(Self::Runtime::spawn(task));
    }

    /// Whether the runtime that the node was started in has ended, and all of its tasks with it.
    fn has_ended(&self) -> bool {
        false
    }

    /// Returns once that runtime has ended.
    fn ended(&self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// The disk that holds the data directory.
    fn disk(&self) -> &Self::Disk;

    /// The network that peers are on.
    fn net(&self) -> &Self::Net;
}
