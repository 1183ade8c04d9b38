//! The monotonic clock, sleeps and timeouts.

use std::fmt;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::{Pin, pin};
use std::sync::LazyLock;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::{BoxFuture, Either};
use pin_project_lite::pin_project;
use sync_wrapper::SyncFuture;
use tokio::task::coop;

use super::executor;

const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// The origin of the moments on tokio's clock. A simulated run never reads it.
static ORIGIN: LazyLock<tokio::time::Instant> = LazyLock::new(|| std::time::Instant::now().into());

/// A point on a monotonic clock. Arithmetic saturates, 292 years from the clock's origin.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment(i64);

impl Moment {
    /// The moment at this distance from the clock's origin.
    pub const fn from_nanos(nanos: i64) -> Self {
        Self(nanos)
    }

    /// The distance from the clock's origin.
    pub const fn as_nanos(self) -> i64 {
        self.0
    }

    fn from_tokio(instant: tokio::time::Instant) -> Self {
        match instant.checked_duration_since(*ORIGIN) {
            Some(after) => Self(0) + after,
            None => Self(0) - ORIGIN.duration_since(instant),
        }
    }

    fn to_tokio(self) -> tokio::time::Instant {
        let distance = Duration::from_nanos(self.0.unsigned_abs());
        if self.0 >= 0 { *ORIGIN + distance } else { ORIGIN.checked_sub(distance).unwrap_or(*ORIGIN) }
    }
}

impl fmt::Debug for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:09}s", self.0.div_euclid(NANOS_PER_SECOND), self.0.rem_euclid(NANOS_PER_SECOND))
    }
}

impl openraft_rt::Instant for Moment {
    fn now() -> Self {
        match executor() {
            Some(executor) => executor.now(),
            None => Self::from_tokio(tokio::time::Instant::now()),
        }
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        self.0.checked_add(duration.as_nanos().try_into().ok()?).map(Self)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        self.0.checked_sub(duration.as_nanos().try_into().ok()?).map(Self)
    }
}

#[inline]
fn saturating_nanos(duration: Duration) -> i64 {
    duration.as_nanos().try_into().unwrap_or(i64::MAX)
}

impl Add<Duration> for Moment {
    type Output = Self;

    #[inline]
    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(saturating_nanos(duration)))
    }
}

impl Sub<Duration> for Moment {
    type Output = Self;

    #[inline]
    fn sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(saturating_nanos(duration)))
    }
}

impl Sub for Moment {
    type Output = Duration;

    #[inline]
    fn sub(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0).try_into().unwrap_or(0))
    }
}

impl AddAssign<Duration> for Moment {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl SubAssign<Duration> for Moment {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

pin_project! {
    /// Completes at a deadline. On tokio it does not allocate.
    pub struct Sleep {
        #[pin]
        timer: Either<SyncFuture<BoxFuture<'static, ()>>, tokio::time::Sleep>,
    }
}

impl Sleep {
    pub(super) fn lasting(duration: Duration) -> Self {
        let timer = match executor() {
            Some(executor) => Either::Left(SyncFuture::new(executor.sleep(duration))),
            None => Either::Right(tokio::time::sleep(duration)),
        };
        Self { timer }
    }

    pub(super) fn until(deadline: Moment) -> Self {
        let timer = match executor() {
            Some(executor) => Either::Left(SyncFuture::new(executor.sleep_until(deadline))),
            None => Either::Right(tokio::time::sleep_until(deadline.to_tokio())),
        };
        Self { timer }
    }

    /// The deadline of a timeout.
    pub(super) fn timeout(duration: Duration) -> Self {
        match executor() {
            // Never due at once: in a loop of timeouts, simulated time would stand still.
            Some(executor) => Self::until(executor.now() + duration.max(Duration::from_nanos(1))),
            None => Self::lasting(duration),
        }
    }

    /// Polls the deadline of a future that is pending. A future that uses up tokio's task budget in every poll must not
    /// starve its timer; `had_budget` is the state before that poll.
    fn poll_deadline(self: Pin<&mut Self>, cx: &mut Context<'_>, had_budget: bool) -> Poll<()> {
        if had_budget && !coop::has_budget_remaining() {
            return pin!(coop::unconstrained(self)).poll(cx);
        }
        self.poll(cx)
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.project().timer.poll(cx)
    }
}

/// The future did not finish in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("deadline has elapsed")]
pub struct Elapsed;

pin_project! {
    /// A future with a deadline. The future is polled first, so one that is ready at its deadline counts as in time.
    pub struct Timeout<F> {
        #[pin]
        future: F,
        #[pin]
        deadline: Sleep,
    }
}

impl<F> Timeout<F> {
    pub(super) fn new(future: F, deadline: Sleep) -> Self {
        Self { future, deadline }
    }
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let had_budget = coop::has_budget_remaining();
        if let Poll::Ready(output) = this.future.poll(cx) {
            return Poll::Ready(Ok(output));
        }
        std::task::ready!(this.deadline.poll_deadline(cx, had_budget));
        Poll::Ready(Err(Elapsed))
    }
}
