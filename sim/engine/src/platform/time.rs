//! The run's one global clock, and madsim's timers.

use std::cell::OnceCell;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use madsim::time::TimeHandle;

thread_local! {
    /// The clock of this thread's only run. Cached, since getting it from madsim takes longer than most polls.
    static CLOCK: OnceCell<TimeHandle> = const { OnceCell::new() };
}

/// Nanoseconds since the start of the run; 0 outside of one (destructors that run after it).
pub fn global_now() -> u64 {
    with_time(|time| nanos(time.elapsed())).unwrap_or(0)
}

/// Reads the clock of the run that this thread belongs to, if there is one.
fn with_time<T>(read: impl Fn(&TimeHandle) -> T) -> Option<T> {
    let own = CLOCK.try_with(|clock| clock.get().map(&read));
    own.ok().flatten().or_else(|| TimeHandle::try_current().as_ref().map(read))
}

/// Binds this thread's time to its current run.
pub(super) fn bind_clock() {
    CLOCK.with(|clock| _ = clock.set(TimeHandle::current()));
}

/// The nanoseconds in a duration, at most `i64::MAX` (292 years).
pub(crate) fn nanos(duration: Duration) -> u64 {
    // 64-bit arithmetic, since this is the hottest function.
    let whole = duration.as_secs().saturating_mul(1_000_000_000);
    whole.saturating_add(duration.subsec_nanos().into()).min(i64::MAX as u64)
}

/// A timer later than this is not set: no run lasts that long.
pub(super) const NEVER: u64 = 30 * 365 * 86_400 * 1_000_000_000;

/// A waker that timers can fire. madsim's timers cannot be cancelled, so they hold this instead of the task's waker.
#[derive(Debug, Default)]
pub(crate) struct TimerWaker(Mutex<TimerState>);

#[derive(Debug, Default)]
struct TimerState {
    waker: Option<Waker>,
    /// The earliest timer that is set and has not fired.
    at: Option<u64>,
}

impl TimerWaker {
    fn lock(&self) -> std::sync::MutexGuard<'_, TimerState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the task to wake.
    pub(crate) fn set(&self, waker: &Waker) {
        let mut state = self.lock();
        match &mut state.waker {
            Some(old) if old.will_wake(waker) => {}
            slot => {
                let old = slot.replace(waker.clone());
                drop(state);
                drop(old);
            }
        }
    }

    /// Wakes the waiting task now.
    pub(crate) fn notify(&self) {
        let waker = self.lock().waker.take();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Fires at a global time, unless an earlier timer is set: a task that is woken too early finds nothing due, and
    /// arms the timer again.
    pub(crate) fn arm(self: &Arc<Self>, at: u64) {
        if self.lock().at.is_none_or(|set| at < set) {
            with_time(|time| self.arm_by(time, at));
        }
    }

    fn arm_by(self: &Arc<Self>, time: &TimeHandle, at: u64) {
        let now = nanos(time.elapsed());
        if at.saturating_sub(now) > NEVER {
            return;
        }
        self.lock().at = Some(at);
        // madsim's only timer is its sleep, which rounds up to a millisecond unless it is reset.
        let mut sleep = time.sleep(Duration::ZERO);
        Pin::new(&mut sleep).reset(time.now_instant() + Duration::from_nanos(at.saturating_sub(now)));
        let waker = Waker::from(self.clone());
        if Pin::new(&mut sleep).poll(&mut Context::from_waker(&waker)).is_ready() {
            self.fire();
        }
    }

    fn fire(&self) {
        let waker = {
            let mut state = self.lock();
            state.at = None;
            state.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl Wake for TimerWaker {
    fn wake(self: Arc<Self>) {
        self.fire();
    }
}
