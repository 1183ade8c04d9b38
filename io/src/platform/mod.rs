//! The platform abstraction: the runtime, disk and network seams in one type parameter.

pub(crate) mod net;
pub(crate) mod security;

use std::fmt::Debug;
use std::future::poll_fn;
use std::io;
use std::task::Poll;

use bytes::Bytes;
pub use openraft_rt::watch::{Watch, WatchReceiver, WatchSender};
pub use openraft_rt::{AsyncRuntime, Instant, Select2, Select3};
use quorate_core::disk::Disk;

use crate::platform::net::Net;

/// An instant on a platform's clock.
pub type Moment<P> = <<P as Platform>::Runtime as AsyncRuntime>::Instant;
/// A platform's watch channel.
pub type WatchOf<P> = <<P as Platform>::Runtime as AsyncRuntime>::Watch;
/// The sender of a watch channel.
pub type SenderOf<P, T> = <WatchOf<P> as Watch>::Sender<T>;

/// Called for each row that is read, skipped or written, with its key and the head of its value; and without a key for
/// each tail that is read. Readers get the returned bytes.
pub type RowMeter = fn(Option<&[u8]>, Option<Bytes>) -> Option<Bytes>;

/// What a node runs on: tokio, files and sockets in production, or the simulator. The rest of this crate is generic
/// over it, and runs the same code in both.
pub trait Platform: Clone + Debug + Send + Sync + 'static {
    /// Tasks, time, channels, randomness.
    type Runtime: AsyncRuntime;
    /// Files.
    type Disk: Disk;
    /// Streams between peers.
    type Net: Net;

    /// The simulator's hook for counting work and charging it to the clock.
    const ROW_METER: Option<RowMeter> = None;

    /// This platform with a dedicated runtime for a node's tasks, which ends with the caller's runtime.
    ///
    /// # Errors
    /// The system is out of threads or file descriptors.
    fn with_node_runtime(self) -> io::Result<Self> {
        Ok(self)
    }

    /// Spawns a task on the node's runtime. The caller may be on another runtime, which could end earlier.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        drop(Self::Runtime::spawn(task));
    }

    /// Runs application code on the host runtime, in which the node was started. `None` if that runtime has ended, or
    /// the code panics.
    fn on_host<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> impl Future<Output = Option<T>> + Send {
        async { Some(task.await) }
    }

    /// Yields to the other tasks of the current runtime, including those whose sockets have become ready.
    fn yield_now() -> impl Future<Output = ()> + Send {
        let mut has_yielded = false;
        poll_fn(move |cx| {
            if std::mem::replace(&mut has_yielded, true) {
                return Poll::Ready(());
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        })
    }

    /// Whether the host runtime, and with it all of the node's tasks, has ended.
    fn has_ended(&self) -> bool {
        false
    }

    /// Returns once the host runtime has ended.
    fn ended(&self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// The disk that holds the data directory.
    fn disk(&self) -> &Self::Disk;

    /// The network that peers are on.
    fn net(&self) -> &Self::Net;
}
