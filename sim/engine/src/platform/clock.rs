//! The machines' local clocks, and sleeping on them.

use std::cell::RefCell;
use std::fmt;
use std::future::Future;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use madsim::task::NodeId;
use quorate::inside::Moment;

use super::time::{NEVER, global_now, nanos};
use super::timers::{self, Timer};

thread_local! {
    /// The skewed clocks. They are few, so a linear search is cheap.
    static LOCAL: RefCell<Vec<LocalClock>> = const { RefCell::new(Vec::new()) };
}

/// The maximum drift of a clock, in parts per million.
pub const DRIFT_PPM_MAX: i64 = 100_000;

/// A machine's clock, which runs at its own rate from a reference point.
#[derive(Debug)]
struct LocalClock {
    node: NodeId,
    since_global: u64,
    /// The local time at the reference point.
    since_local: i64,
    drift_ppm: i64,
}

impl LocalClock {
    fn local(&self, global: u64) -> i64 {
        let passed = global.saturating_sub(self.since_global).min(2 * NEVER) as i64;
        let whole = passed / 1_000_000;
        let rest = passed % 1_000_000;
        self.since_local.saturating_add(passed + whole * self.drift_ppm + (rest * self.drift_ppm).div_euclid(1_000_000))
    }

    /// The first global time at which the clock shows `local`.
    fn global(&self, local: i64) -> u64 {
        let ahead = i128::from(local) - i128::from(self.since_local);
        if ahead <= 0 {
            return self.since_global;
        }
        if ahead > i128::from(NEVER) {
            return u64::MAX;
        }
        let rate = u128::from((1_000_000 + self.drift_ppm).unsigned_abs());
        self.since_global.saturating_add((ahead.unsigned_abs() * 1_000_000).div_ceil(rate) as u64)
    }
}

/// Changes a machine's clock from now on, and wakes the sleeping tasks.
pub(super) fn change_clock(node: NodeId, drift_ppm: Option<i64>, step: Duration) {
    let now = global_now();
    let has_changed = LOCAL.with_borrow_mut(|clocks| {
        let at = clocks.iter().position(|clock| clock.node == node).unwrap_or_else(|| {
            let since_local = now as i64;
            clocks.push(LocalClock { node, since_global: now, since_local, drift_ppm: 0 });
            clocks.len() - 1
        });
        let clock = &mut clocks[at];
        let drift_ppm = drift_ppm.map_or(clock.drift_ppm, |ppm| ppm.clamp(-DRIFT_PPM_MAX, DRIFT_PPM_MAX));
        if drift_ppm == clock.drift_ppm && step.is_zero() {
            return false;
        }
        clock.since_local = clock.local(now).saturating_add_unsigned(nanos(step));
        clock.since_global = now;
        clock.drift_ppm = drift_ppm;
        true
    });
    if has_changed {
        timers::wake_all();
    }
}

/// Called when the run is over: destructors that run later belong to no machine.
pub(super) fn forget_clocks() {
    LOCAL.with_borrow_mut(Vec::clear);
}

/// Passes the clock of the machine that the current task runs on; `None` if that clock is exact.
fn with_clock<T>(read: impl FnOnce(Option<&LocalClock>) -> T) -> T {
    LOCAL.with_borrow(|clocks| {
        // Destructors that run because of a panic belong to no task, and must not panic themselves.
        if clocks.is_empty() || std::thread::panicking() {
            return read(None);
        }
        let node = madsim::plugin::node();
        read(clocks.iter().find(|clock| clock.node == node))
    })
}

/// The clock of the machine that the current task runs on, at a global time.
fn local_at(global: u64) -> i64 {
    with_clock(|clock| clock.map_or(global.min(i64::MAX as u64) as i64, |clock| clock.local(global)))
}

/// The first global time at which the current machine's clock shows `local`, at its present rate.
fn global_at(local: i64) -> u64 {
    with_clock(|clock| clock.map_or(u64::try_from(local).unwrap_or(0), |clock| clock.global(local)))
}

/// A point on a machine's monotonic clock, in nanoseconds. Signed, so that code may subtract more time than has passed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SimInstant(pub(super) Moment);

impl fmt::Debug for SimInstant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl openraft_rt::Instant for SimInstant {
    fn now() -> Self {
        Self(Moment::from_nanos(local_at(global_now())))
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        self.0.checked_add(duration).map(Self)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        self.0.checked_sub(duration).map(Self)
    }
}

impl Add<Duration> for SimInstant {
    type Output = Self;
    fn add(self, duration: Duration) -> Self {
        Self(self.0 + duration)
    }
}

impl Sub<Duration> for SimInstant {
    type Output = Self;
    fn sub(self, duration: Duration) -> Self {
        Self(self.0 - duration)
    }
}

impl Sub for SimInstant {
    type Output = Duration;
    fn sub(self, earlier: Self) -> Duration {
        self.0 - earlier.0
    }
}

impl AddAssign<Duration> for SimInstant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl SubAssign<Duration> for SimInstant {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

#[derive(Clone, Copy, Debug)]
enum SleepDeadline {
    Global(u64),
    /// By the clock of the machine on which it is polled.
    Local(SimInstant),
}

/// Sleeps until a time. Sets one timer however often it is polled, unlike madsim's own.
#[derive(Debug)]
pub struct Sleep {
    deadline: SleepDeadline,
    timer: Option<Timer>,
}

impl Sleep {
    /// Until a global time.
    pub(crate) fn until_global(deadline: u64) -> Self {
        Self { deadline: SleepDeadline::Global(deadline), timer: None }
    }

    /// Until the current machine's clock shows `deadline`; ready at once if it does already.
    pub(crate) fn until(deadline: SimInstant) -> Self {
        Self { deadline: SleepDeadline::Local(deadline), timer: None }
    }

    /// For `duration` on the current machine's clock. Never ready at once: a loop that sleeps must let time pass.
    pub(crate) fn lasting(duration: Duration) -> Self {
        let now = <SimInstant as openraft_rt::Instant>::now();
        Self::until(now + duration.max(Duration::from_nanos(1)))
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let due = match self.deadline {
            SleepDeadline::Global(due) => due,
            SleepDeadline::Local(deadline) => global_at(deadline.0.as_nanos()),
        };
        if global_now() >= due {
            return Poll::Ready(());
        }
        if !self.timer.as_ref().is_some_and(|timer| timer.will_wake(due, cx.waker())) {
            self.timer = Some(Timer::new(due, cx.waker()));
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clock(drift_ppm: i64) -> LocalClock {
        let node = madsim::runtime::Runtime::new().create_node().build().id();
        LocalClock { node, since_global: 7, since_local: 1_000_003, drift_ppm }
    }

    #[test]
    fn timer_fires_when_local_clock_reaches_deadline() {
        for drift_ppm in [0, 1, -1, 333, 24_000, -24_000, DRIFT_PPM_MAX, -DRIFT_PPM_MAX] {
            let clock = clock(drift_ppm);
            for ahead in [0, 1, 2, 999, 1_000_000, 1_000_001, 123_456_789_012, 3_600_000_000_000] {
                let local = clock.since_local + ahead;
                let global = clock.global(local);
                assert!(clock.local(global) >= local, "{drift_ppm} ppm, {ahead}");
                assert!(ahead == 0 || clock.local(global - 1) < local, "{drift_ppm} ppm, {ahead}");
            }
            let hour = clock.local(7 + 3_600_000_000_000) - clock.since_local;
            assert_eq!(hour, 3_600_000_000_000 + 3_600_000 * drift_ppm);
            assert_eq!(clock.global(i64::MIN), 7, "long past");
            assert!(clock.global(i64::MAX) > 1 << 62, "never");
        }
    }
}
