//! A concurrency limit for one kind of work. Excess requests wait in a FIFO queue.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate_core::tuning::Knob;

use crate::sync::{Mutex, lock};

/// Waiters also poll: the woken one may be a watch that is not polled, because its client does not read.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A semaphore that a stalled waiter cannot block. Cheap to clone.
#[derive(Clone)]
pub(super) struct WorkLimiter(Arc<Mutex<LimiterState>>);

#[derive(Default)]
struct LimiterState {
    running_max: usize,
    /// The source of `running_max`, if it is a knob.
    knob: Option<Knob<usize>>,
    running: usize,
    last_ticket: u64,
    waiting: BTreeMap<u64, Waker>,
}

impl WorkLimiter {
    pub(super) fn new(running_max: usize) -> Self {
        Self(Arc::new(Mutex::new(LimiterState { running_max, ..LimiterState::default() })))
    }

    /// A limiter that records at its knob whether work has to wait.
    pub(super) fn tuned(running_max: Knob<usize>) -> Self {
        let limiter = Self::new(running_max.get());
        lock(&limiter.0).knob = Some(running_max);
        limiter
    }

    pub(super) async fn acquire(&self) -> WorkPermit {
        let mut permit = self.enqueue();
        while !permit.is_held {
            let _ = Runtime::timeout(POLL_INTERVAL, poll_fn(|cx| permit.poll_acquire(cx))).await;
        }
        permit
    }

    fn enqueue(&self) -> WorkPermit {
        let mut state = lock(&self.0);
        let is_held = state.running < state.running_max;
        if let Some(knob) = &state.knob {
            knob.record(!is_held);
        }
        state.running += usize::from(is_held);
        state.last_ticket += 1;
        WorkPermit { limiter: self.clone(), ticket: state.last_ticket, is_held }
    }
}

/// A position in the queue, and then the permit.
pub(super) struct WorkPermit {
    limiter: WorkLimiter,
    ticket: u64,
    is_held: bool,
}

impl WorkPermit {
    fn poll_acquire(&mut self, cx: &Context<'_>) -> Poll<()> {
        let mut state = lock(&self.limiter.0);
        if state.running >= state.running_max {
            state.waiting.insert(self.ticket, cx.waker().clone());
            return Poll::Pending;
        }
        state.waiting.remove(&self.ticket);
        state.running += 1;
        self.is_held = true;
        Poll::Ready(())
    }
}

impl Drop for WorkPermit {
    fn drop(&mut self) {
        let mut state = lock(&self.limiter.0);
        state.waiting.remove(&self.ticket);
        state.running -= usize::from(self.is_held);
        if state.running < state.running_max
            && let Some((_, next)) = state.waiting.pop_first()
        {
            drop(state);
            next.wake();
        }
    }
}

#[cfg(test)]
crate::sync::without_shuttle!(
    mod tests {
        use super::*;

        const RUNNING_MAX: usize = 32;

        #[test]
        fn released_permit_goes_to_the_first_remaining_waiter() {
            let limiter = WorkLimiter::new(RUNNING_MAX);
            let cx = Context::from_waker(Waker::noop());
            let mut running = Vec::from_iter((0..RUNNING_MAX).map(|_| limiter.enqueue()));
            let mut waiting = [(); 3].map(|()| limiter.enqueue());
            assert!(
                running.iter().all(|permit| permit.is_held)
                    && waiting.iter_mut().all(|permit| permit.poll_acquire(&cx).is_pending())
            );
            let [first, mut second, mut third] = waiting;
            drop((running.pop(), first));
            assert_eq!(Vec::from_iter(lock(&limiter.0).waiting.keys()), [&third.ticket], "the others were woken");
            assert!(second.poll_acquire(&cx).is_ready() && third.poll_acquire(&cx).is_pending());
            drop((running, second, third));
            assert_eq!(lock(&limiter.0).running, 0);
        }
    }
);
