//! The simulated async runtime, on top of madsim.

use std::convert::Infallible;
use std::fmt;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;
use madsim::rand::RngCore;
use madsim::runtime::Runtime;
use openraft_rt::{AsyncRuntime, Instant, OptionalSend};
use quorate::inside::runtime::{self, BlockingWork, Executor, JoinError, Moment, RowMeter, TaskOutput};
use quorate::inside::watch::OrderedWatch;

use super::channels::{SimMpsc, SimMutex, SimOneshot};
use super::clock::{SimInstant, Sleep, forget_clocks};
use super::meter;
use super::threads::{self, OnThread};
use super::time::bind_clock;
use super::timers::with_timers;
use super::watchdog;

/// Tasks, time, channels and randomness of a simulated run. The associated functions act on the run of the current
/// thread. A value of this type is its own run, for the conformance suite.
pub struct SimRuntime(Runtime);

impl fmt::Debug for SimRuntime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SimRuntime")
    }
}

/// Runs a future with a seed, on a new OS thread as madsim requires, and returns its result.
///
/// # Panics
/// If any task of the run panics, or if no task of the run can ever continue.
pub fn run<F, T>(seed: u64, main: impl FnOnce() -> F + Send + 'static) -> T
where
    F: Future<Output = T>,
    T: Send + 'static,
{
    match std::thread::spawn(move || run_on_this_thread(seed, main)).join() {
        Ok(value) => value,
        Err(panic) => std::panic::resume_unwind(panic),
    }
}

/// Like [`run`], under the [`watchdog`].
pub(crate) fn run_watched<F, T>(seed: u64, main: impl FnOnce() -> F + Send + 'static) -> T
where
    F: Future<Output = T>,
    T: Send + 'static,
{
    watchdog::watch_thread(move || run_on_this_thread(seed, main))
}

fn run_on_this_thread<F: Future>(seed: u64, main: impl FnOnce() -> F) -> F::Output {
    runtime::Runtime::take_over(&SimExecutor, move || {
        Runtime::with_seed_and_config(seed, madsim::Config::default()).block_on(async move {
            bind_clock();
            let value = with_timers(main()).await;
            meter::stop();
            forget_clocks();
            value
        })
    })
}

/// The future did not finish in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Elapsed;

impl fmt::Display for Elapsed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("deadline has elapsed")
    }
}

impl std::error::Error for Elapsed {}

/// A future with a deadline. The future is polled first, so one that is ready at its deadline counts as in time.
#[derive(Debug)]
pub struct Timeout<F> {
    future: Pin<Box<F>>,
    deadline: Sleep,
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(value) = self.future.as_mut().poll(cx) {
            return Poll::Ready(Ok(value));
        }
        Pin::new(&mut self.deadline).poll(cx).map(|()| Err(Elapsed))
    }
}

/// madsim's seeded generator with the traits of `rand` 0.10.
pub struct SimRng(madsim::rand::GlobalRng);

impl fmt::Debug for SimRng {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SimRng")
    }
}

impl rand::TryRng for SimRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(self.0.next_u32())
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(self.0.next_u64())
    }

    fn try_fill_bytes(&mut self, dst: &mut [u8]) -> Result<(), Infallible> {
        self.0.fill_bytes(dst);
        Ok(())
    }
}

impl AsyncRuntime for SimRuntime {
    type JoinError = madsim::task::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = madsim::task::JoinHandle<T>;
    type Sleep = Sleep;
    type Instant = SimInstant;
    type TimeoutError = Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = Timeout<T>;
    type ThreadLocalRng = SimRng;
    type Mpsc = SimMpsc;
    type Watch = OrderedWatch;
    type Oneshot = SimOneshot;
    type Mutex<T: OptionalSend + 'static> = SimMutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        // Boxed, so that madsim's task code is not compiled for each future.
        let future: BoxFuture<'static, T::Output> = watchdog::watch_task(Box::pin(future));
        match threads::current() {
            Some(thread) => madsim::task::spawn(OnThread::task(thread, future)),
            None => madsim::task::spawn(future),
        }
    }

    fn sleep(duration: Duration) -> Sleep {
        Sleep::lasting(duration)
    }

    fn sleep_until(deadline: SimInstant) -> Sleep {
        Sleep::until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> Timeout<F> {
        Timeout { future: Box::pin(future), deadline: Sleep::lasting(duration) }
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: SimInstant, future: F) -> Timeout<F> {
        Timeout { future: Box::pin(future), deadline: Sleep::until(deadline) }
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        join_error.is_panic()
    }

    fn thread_rng() -> SimRng {
        SimRng(madsim::rand::thread_rng())
    }

    /// A run with seed 0 on the current thread. Simulations use [`run`].
    fn new(_threads: usize) -> Self {
        Self(Runtime::with_seed_and_config(0, madsim::Config::default()))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        runtime::Runtime::take_over(&SimExecutor, || self.0.block_on(with_timers(future)))
    }

    /// Runs inline, when first polled: a separate thread would not be deterministic. In a metered run the result is
    /// delayed by the cost of the work.
    async fn spawn_blocking<F, T>(f: F) -> Result<T, io::Error>
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        let (value, ends_at) = threads::run_dedicated(f);
        if let Some(ends_at) = ends_at {
            Sleep::until_global(ends_at).await;
        }
        Ok(value)
    }
}

/// Gives the production code the tasks, the time and the randomness of [`SimRuntime`].
struct SimExecutor;

impl Executor for SimExecutor {
    fn spawn(&self, task: BoxFuture<'static, TaskOutput>) -> BoxFuture<'static, Result<TaskOutput, JoinError>> {
        // A panic ends the whole run, so no task sees that of another.
        Box::pin(SimRuntime::spawn(task).map_err(|_| JoinError::Cancelled))
    }

    fn spawn_blocking(&self, work: BlockingWork) -> BoxFuture<'static, io::Result<TaskOutput>> {
        Box::pin(SimRuntime::spawn_blocking(work))
    }

    fn now(&self) -> Moment {
        SimInstant::now().0
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(Sleep::lasting(duration))
    }

    fn sleep_until(&self, deadline: Moment) -> BoxFuture<'static, ()> {
        Box::pin(Sleep::until(SimInstant(deadline)))
    }

    fn with_rng(&self, draw: &mut dyn FnMut(&mut dyn rand::Rng)) {
        draw(&mut SimRuntime::thread_rng());
    }

    fn row_meter(&self) -> Option<RowMeter> {
        Some(meter::row)
    }
}
