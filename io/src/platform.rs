//! The three seams in one type parameter.

use std::fmt::Debug;
use std::future::poll_fn;
use std::io;
use std::task::Poll;

use bytes::Bytes;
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

/// Is called for each row of the state that is read, passed over or written, with its key and the head of its value; and without a key for
/// each tail that is read. Readers get the bytes that it returns.
pub type RowMeter = fn(Option<&[u8]>, Option<Bytes>) -> Option<Bytes>;

/// What a node runs on: tokio, files and sockets in production, the simulator's world in a simulation. Everything
/// else in this crate is generic over it, and is the same code in both.
pub trait Platform: Clone + Debug + Send + Sync + 'static {
    /// Tasks, time, channels, randomness.
    type Runtime: AsyncRuntime;
    /// Files.
    type Disk: Disk;
    /// Streams between peers.
    type Net: Net;

    /// The simulator counts work with this, and charges it to the clock.
    const ROW_METER: Option<RowMeter> = None;

    /// This platform for a node that is started here. Its tasks get a runtime of their own, which ends with the one that this is called in.
    ///
    /// # Errors
    /// The system has no thread or no file descriptors for it.
    fn with_node_runtime(self) -> io::Result<Self> {
        Ok(self)
    }

    /// Starts a task on the node's runtime, wherever this is called: a caller may be in another runtime, which ends earlier.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        drop(Self::Runtime::spawn(task));
    }

    /// Runs code of the program around the node on the runtime that the node was started in. `None` if that has ended, or the code panics.
    fn on_host<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> impl Future<Output = Option<T>> + Send {
        async { Some(task.await) }
    }

    /// Lets the other tasks of the current runtime run, also those whose sockets have become ready.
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
