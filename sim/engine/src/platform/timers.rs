//! The timers of a run's sleeping tasks.
//!
//! Most timers are timeouts, and are cancelled long before they are due. madsim cannot cancel a timer: each would stay
//! in its heap until its time. So they are queued here, and madsim gets only the earliest deadline.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

use super::time::{TimerWaker, global_now};

thread_local! {
    static QUEUE: RefCell<TimerQueue> = RefCell::default();
}

/// A timer's position in the queue. Timers with the same deadline fire in the order in which they were set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TimerKey {
    due: u64,
    number: u64,
}

/// No waker is woken or dropped while the queue is borrowed, because that may drop a task and its timers.
#[derive(Default)]
struct TimerQueue {
    wakers: BTreeMap<TimerKey, Waker>,
    last_number: u64,
    /// Wakes the task that fires the timers.
    alarm: Arc<TimerWaker>,
}

/// Wakes a task at a global time, unless it is dropped before.
#[derive(Debug)]
pub(super) struct Timer(TimerKey);

impl Timer {
    pub(super) fn new(due: u64, waker: &Waker) -> Self {
        QUEUE.with_borrow_mut(|queue| {
            queue.last_number += 1;
            let key = TimerKey { due, number: queue.last_number };
            if queue.wakers.first_key_value().is_none_or(|(first, _)| due < first.due) {
                queue.alarm.arm(due);
            }
            queue.wakers.insert(key, waker.clone());
            Self(key)
        })
    }

    /// Whether this timer has yet to wake this task at this time.
    pub(super) fn will_wake(&self, due: u64, waker: &Waker) -> bool {
        self.0.due == due && QUEUE.with_borrow(|queue| queue.wakers.get(&self.0).is_some_and(|it| it.will_wake(waker)))
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        // The queue may be gone if the thread is ending.
        drop(QUEUE.try_with(|queue| queue.borrow_mut().wakers.remove(&self.0)));
    }
}

/// Runs a run's main future, and fires the timers meanwhile.
pub(super) async fn with_timers<T>(main: impl Future<Output = T>) -> T {
    // A separate task, so that a timer does not poll `main`. It belongs to no machine, so nothing pauses or kills it.
    let firing = madsim::task::spawn(fire_timers());
    let value = main.await;
    firing.abort();
    value
}

/// Wakes all sleeping tasks, which then compute their deadlines again.
pub(super) fn wake_all() {
    for waker in QUEUE.with_borrow_mut(|queue| std::mem::take(&mut queue.wakers)).into_values() {
        waker.wake();
    }
}

async fn fire_timers() {
    let alarm = Arc::<TimerWaker>::default();
    drop(QUEUE.with_borrow_mut(|queue| std::mem::replace(&mut queue.alarm, alarm.clone())));
    poll_fn(|cx| {
        let now = global_now();
        while let Some(waker) = pop_due(now) {
            waker.wake();
        }
        alarm.set(cx.waker());
        if let Some(due) = QUEUE.with_borrow(|queue| queue.wakers.first_key_value().map(|(first, _)| first.due)) {
            alarm.arm(due);
        }
        Poll::Pending
    })
    .await
}

fn pop_due(now: u64) -> Option<Waker> {
    QUEUE.with_borrow_mut(|queue| queue.wakers.first_entry().filter(|it| it.key().due <= now).map(|it| it.remove()))
}
