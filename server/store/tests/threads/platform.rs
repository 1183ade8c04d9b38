//! A platform on shuttle's threads, without a disk or a network.

use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::time::{Duration, Instant};

use futures_channel::oneshot;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Map};
use library::inside::Platform;
use library::inside::tokio::TokioPlatform;
use openraft_rt::{AsyncRuntime, OptionalSend};

type Tokio = <TokioPlatform as Platform>::Runtime;

#[derive(Clone, Debug)]
pub(crate) struct ShuttlePlatform;

impl Platform for ShuttlePlatform {
    type Runtime = ShuttleRuntime;
    type Disk = <TokioPlatform as Platform>::Disk;
    type Net = <TokioPlatform as Platform>::Net;

    fn disk(&self) -> &Self::Disk {
        unreachable!("the service uses no disk")
    }

    fn net(&self) -> &Self::Net {
        unreachable!("the service uses no network")
    }
}

/// A pause only yields. A deadline is never reached: it would hide a lost wake-up.
#[derive(Debug)]
pub(crate) struct ShuttleRuntime;

impl AsyncRuntime for ShuttleRuntime {
    type JoinError = oneshot::Canceled;
    type JoinHandle<T: OptionalSend + 'static> = oneshot::Receiver<T>;
    type Sleep = BoxFuture<'static, ()>;
    type Instant = Instant;
    type TimeoutError = Infallible;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = Map<T, fn(R) -> Result<R, Infallible>>;
    type ThreadLocalRng = <Tokio as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <Tokio as AsyncRuntime>::Mpsc;
    type Watch = <Tokio as AsyncRuntime>::Watch;
    type Oneshot = <Tokio as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <Tokio as AsyncRuntime>::Mutex<T>;

    /// A task that never ends is a deadlock, too.
    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let (sender, output) = oneshot::channel();
        crate::spawn(async move { drop(sender.send(future.await)) });
        output
    }

    async fn spawn_blocking<F, T>(work: F) -> io::Result<T>
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        Ok(work())
    }

    fn sleep(_: Duration) -> Self::Sleep {
        shuttle::future::yield_now().boxed()
    }

    fn sleep_until(_: Instant) -> Self::Sleep {
        pending().boxed()
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(_: Duration, future: F) -> Self::Timeout<R, F> {
        future.map(Ok)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(_: Instant, future: F) -> Self::Timeout<R, F> {
        future.map(Ok)
    }

    fn is_panic(_: &Self::JoinError) -> bool {
        false
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        unreachable!("the schedule is the only source of randomness")
    }

    fn new(_: usize) -> Self {
        Self
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        shuttle::future::block_on(future)
    }
}
