//! A limit for how many requests do one kind of work at a time. The others wait in line.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::Platform;

/// Who waits also looks by itself: the one that was woken may be a watch that is not polled, because its client takes nothing.
const LOOKS_EVERY: Duration = Duration::from_millis(250);

/// See the module. Cheap to clone.
#[derive(Clone)]
pub(super) struct Turns(Arc<Mutex<Line>>);

#[derive(Default)]
struct Line {
    running_max: usize,
    running: usize,
    last_ticket: u64,
    waiting: BTreeMap<u64, Waker>,
}

impl Turns {
    pub(super) fn of(running_max: usize) -> Self {
        Self(Arc::new(Mutex::new(Line { running_max, ..Line::default() })))
    }

    pub(super) async fn turn<P: Platform>(&self) -> Turn {
        let mut turn = self.join();
        while !turn.runs {
            let _ = P::Runtime::timeout(LOOKS_EVERY, poll_fn(|cx| turn.poll_begin(cx))).await;
        }
        turn
    }

    fn join(&self) -> Turn {
        let mut line = self.lock();
        let runs = line.running < line.running_max;
        line.running += usize::from(runs);
        line.last_ticket += 1;
        Turn { turns: self.clone(), ticket: line.last_ticket, runs }
    }

    fn lock(&self) -> MutexGuard<'_, Line> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A place in the line, and then the turn.
pub(super) struct Turn {
    turns: Turns,
    ticket: u64,
    runs: bool,
}

impl Turn {
    fn poll_begin(&mut self, cx: &Context<'_>) -> Poll<()> {
        let mut line = self.turns.lock();
        if line.running >= line.running_max {
            line.waiting.insert(self.ticket, cx.waker().clone());
            return Poll::Pending;
        }
        line.waiting.remove(&self.ticket);
        line.running += 1;
        self.runs = true;
        Poll::Ready(())
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut line = self.turns.lock();
        line.waiting.remove(&self.ticket);
        line.running -= usize::from(self.runs);
        if line.running < line.running_max
            && let Some((_, next)) = line.waiting.pop_first()
        {
            drop(line);
            next.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RUNNING_MAX: usize = 32;

    #[test]
    fn a_turn_goes_to_the_first_that_still_waits() {
        let (turns, cx) = (Turns::of(RUNNING_MAX), Context::from_waker(Waker::noop()));
        let mut running = Vec::from_iter((0..RUNNING_MAX).map(|_| turns.join()));
        let mut waiting = [(); 3].map(|()| turns.join());
        assert!(
            running.iter().all(|turn| turn.runs) && waiting.iter_mut().all(|turn| turn.poll_begin(&cx).is_pending())
        );
        let [first, mut second, mut third] = waiting;
        drop((running.pop(), first));
        assert_eq!(Vec::from_iter(turns.lock().waiting.keys()), [&third.ticket], "the others were woken");
        assert!(second.poll_begin(&cx).is_ready() && third.poll_begin(&cx).is_pending());
        drop((running, second, third));
        assert_eq!(turns.lock().running, 0);
    }
}
