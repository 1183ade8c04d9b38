//! The runtime seam: tasks, time, channels and randomness.
//!
//! openraft's [`AsyncRuntime`] has only associated functions, so it cannot be a trait object. Instead there is one
//! concrete [`Runtime`], which uses tokio unless an [`Executor`] has taken over the current thread. So openraft and the
//! node are compiled once, for production and for the simulator.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "this is the seam to which clippy.toml refers all other code"
)]

mod task;
mod time;

use std::any::Any;
use std::cell::Cell;
use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::task::Poll;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use openraft_rt::mpsc::{Mpsc, MpscReceiver, TryRecvError};
use openraft_rt::{AsyncRuntime, Instant, OptionalSend};
use openraft_rt_tokio::TokioRuntime;
use quorate_core::archive::Timestamp;
use rand::Rng;
use sync_wrapper::SyncFuture;

pub(crate) use self::task::downcast;
pub use self::task::{JoinError, JoinHandle};
pub use self::time::{Elapsed, Moment, Sleep, Timeout};
use crate::sync::watch::OrderedWatch;

/// The Unix time in milliseconds at which a simulated run starts: 1 January 2027.
pub const SIMULATED_EPOCH_MS: u64 = 1_798_761_600_000;

/// The result of a task. Its type is erased, so that an executor's task code is compiled once.
pub type TaskOutput = Box<dyn Any + Send>;

/// Work that may block its thread.
pub type BlockingWork = Box<dyn FnOnce() -> TaskOutput + Send>;

/// Called for each row that is read, skipped or written, with its key and the head of its value; and without a key for
/// each tail that is read. Readers get the returned bytes.
pub type RowMeter = fn(Option<&[u8]>, Option<Bytes>) -> Option<Bytes>;

/// What replaces tokio on one thread: see [`Runtime::take_over`].
pub trait Executor: Sync {
    /// Starts a task. Dropping the returned future detaches it.
    fn spawn(&self, task: BoxFuture<'static, TaskOutput>) -> BoxFuture<'static, Result<TaskOutput, JoinError>>;

    /// Runs work that has a thread of its own in production.
    fn spawn_blocking(&self, work: BlockingWork) -> BoxFuture<'static, io::Result<TaskOutput>>;

    /// The time on the current task's clock.
    fn now(&self) -> Moment;

    /// The time on the current task's wall clock. By default that is its only clock, from [`SIMULATED_EPOCH_MS`] on.
    fn wall_time(&self) -> Timestamp {
        Timestamp::from_unix_millis(SIMULATED_EPOCH_MS.saturating_add_signed(self.now().as_nanos() / 1_000_000))
    }

    /// Waits for `duration`.
    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()>;

    /// Waits for `deadline`. Timeouts use this too.
    fn sleep_until(&self, deadline: Moment) -> BoxFuture<'static, ()>;

    /// Lends the random number generator to `draw`, which it calls once.
    fn with_rng(&self, draw: &mut dyn FnMut(&mut dyn Rng));

    /// The hook that counts the work on a store, to charge it to the clock.
    fn row_meter(&self) -> Option<RowMeter> {
        None
    }
}

thread_local! {
    /// `None` in production. A simulated run has its own thread, so the value does not reach the next run.
    static EXECUTOR: Cell<Option<&'static dyn Executor>> = const { Cell::new(None) };
}

fn executor() -> Option<&'static dyn Executor> {
    EXECUTOR.get()
}

/// Tasks, time, channels and randomness. A value of this type is a tokio runtime, for tests.
#[derive(Debug)]
pub struct Runtime(TokioRuntime);

impl Runtime {
    /// Calls `body` with `executor` in place of tokio, on this thread.
    pub fn take_over<T>(executor: &'static dyn Executor, body: impl FnOnce() -> T) -> T {
        /// Restores the previous executor, also after a panic.
        struct Restore(Option<&'static dyn Executor>);

        impl Drop for Restore {
            fn drop(&mut self) {
                EXECUTOR.set(self.0);
            }
        }

        let _restore = Restore(EXECUTOR.replace(Some(executor)));
        body()
    }

    /// Spawns a task whose result nobody awaits. Under tokio this saves the allocations of `spawn`, at the cost of code
    /// for each type of future, so it is meant for the tasks of requests.
    pub fn spawn_detached(task: impl Future<Output = ()> + Send + 'static) {
        match executor() {
            Some(_) => drop(Self::spawn(task)),
            None => drop(tokio::spawn(task)),
        }
    }

    /// Yields to the other tasks of the current runtime, including those whose sockets have become ready.
    pub async fn yield_now() {
        match executor() {
            Some(_) => yield_to_ready_tasks().await,
            None => tokio::task::yield_now().await,
        }
    }

    /// The wall-clock time. It can jump, so it only labels things for people.
    pub fn wall_time() -> Timestamp {
        executor().map_or_else(|| SystemTime::now().into(), |executor| executor.wall_time())
    }

    pub(crate) fn row_meter() -> Option<RowMeter> {
        executor()?.row_meter()
    }
}

impl AsyncRuntime for Runtime {
    type JoinError = JoinError;
    type JoinHandle<T: OptionalSend + 'static> = JoinHandle<T>;
    type Sleep = Sleep;
    type Instant = Moment;
    type TimeoutError = Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = Timeout<T>;
    type ThreadLocalRng = RuntimeRng;
    // These three work under any executor, and wake their waiters in FIFO order.
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;
    /// tokio's watch channel wakes in random order. It also takes eight locks per send even if no task waits, and
    /// openraft sends on several watch channels at every step.
    type Watch = OrderedWatch;

    fn spawn<T>(future: T) -> JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        task::spawn(Box::pin(future))
    }

    fn spawn_blocking<F, T>(work: F) -> impl Future<Output = io::Result<T>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        SyncFuture::new(task::spawn_blocking(Box::new(move || Box::new(work()))))
    }

    fn is_panic(error: &JoinError) -> bool {
        matches!(error, JoinError::Panicked(_))
    }

    fn sleep(duration: Duration) -> Sleep {
        Sleep::lasting(duration)
    }

    fn sleep_until(deadline: Moment) -> Sleep {
        Sleep::until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> Timeout<F> {
        Timeout::new(future, Sleep::timeout(duration))
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: Moment, future: F) -> Timeout<F> {
        Timeout::new(future, Sleep::until(deadline))
    }

    /// openraft calls this to batch further writes with the one that it has.
    async fn mpsc_recv_deadline<T: OptionalSend>(
        receiver: &mut <Self::Mpsc as Mpsc>::Receiver<T>,
        deadline: Moment,
    ) -> Result<T, TryRecvError> {
        match receiver.try_recv() {
            Err(TryRecvError::Empty) if Moment::now() < deadline => {
                match Self::timeout_at(deadline, receiver.recv()).await {
                    Ok(Some(value)) => Ok(value),
                    Ok(None) => Err(TryRecvError::Disconnected),
                    Err(Elapsed) => Err(TryRecvError::Empty),
                }
            }
            // tokio would run openraft's task, which was woken last, before the tasks that are ready to write. The
            // simulator has no such preference.
            Err(TryRecvError::Empty) if executor().is_none() => {
                yield_to_ready_tasks().await;
                receiver.try_recv()
            }
            tried => tried,
        }
    }

    fn thread_rng() -> RuntimeRng {
        RuntimeRng
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}

/// Lets every other ready task run once.
fn yield_to_ready_tasks() -> impl Future<Output = ()> {
    let mut has_yielded = false;
    poll_fn(move |cx| {
        if has_yielded {
            return Poll::Ready(());
        }
        has_yielded = true;
        cx.waker().wake_by_ref();
        Poll::Pending
    })
}

/// The current thread's random number generator. In production it is cryptographically secure.
#[derive(Debug)]
pub struct RuntimeRng;

impl rand::TryRng for RuntimeRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        let mut number = 0;
        with_rng(&mut |rng| number = rng.next_u32());
        Ok(number)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        let mut number = 0;
        with_rng(&mut |rng| number = rng.next_u64());
        Ok(number)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        with_rng(&mut |rng| rng.fill_bytes(bytes));
        Ok(())
    }
}

fn with_rng(draw: &mut dyn FnMut(&mut dyn Rng)) {
    match executor() {
        Some(executor) => executor.with_rng(draw),
        None => draw(&mut rand::rng()),
    }
}

#[cfg(test)]
mod tests;
