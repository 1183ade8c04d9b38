//! Reads of many keys take turns. Each needs a thread, and memory for its answer before anybody knows how large that is.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::Platform;
use quorate::{Node, ReadError, View};
use quorate_core::StateRef;

const RUNNING_MAX: usize = 32;
/// Who waits also looks by itself: the one that was woken may be a watch that is not polled, because its client takes nothing.
const LOOKS_EVERY: Duration = Duration::from_millis(250);

/// The scans of a node. Cheap to clone.
#[derive(Clone)]
pub(super) struct Scans(Arc<Mutex<Line>>);

impl Default for Scans {
    fn default() -> Self {
        Self::of(RUNNING_MAX)
    }
}

#[derive(Default)]
struct Line {
    running_max: usize,
    running: usize,
    last_ticket: u64,
    waiting: BTreeMap<u64, Waker>,
}

impl Scans {
    /// A line for other work that needs a thread and much memory.
    pub(super) fn of(running_max: usize) -> Self {
        Self(Arc::new(Mutex::new(Line { running_max, ..Line::default() })))
    }

    /// As [`Node::query`]. The turn lasts until the result is taken, or until the query ends if its caller has gone.
    pub(super) async fn query<P: Platform, T: Send + 'static>(
        &self,
        node: &Node<P>,
        view: &View,
        query: impl FnOnce(&dyn StateRef) -> T + Send + 'static,
    ) -> Result<T, ReadError> {
        let turn = self.turn::<P>().await;
        Ok(node.query(view, move |state| (query(state), turn)).await?.0)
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
        Turn { scans: self.clone(), ticket: line.last_ticket, runs }
    }

    fn lock(&self) -> MutexGuard<'_, Line> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A place in the line, and then the right to scan.
pub(super) struct Turn {
    scans: Scans,
    ticket: u64,
    runs: bool,
}

impl Turn {
    fn poll_begin(&mut self, cx: &Context<'_>) -> Poll<()> {
        let mut line = self.scans.lock();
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
        let mut line = self.scans.lock();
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

    #[test]
    fn a_turn_goes_to_the_first_that_still_waits() {
        let (scans, cx) = (Scans::default(), Context::from_waker(Waker::noop()));
        let mut running = Vec::from_iter((0..RUNNING_MAX).map(|_| scans.join()));
        let mut waiting = [(); 3].map(|()| scans.join());
        assert!(
            running.iter().all(|turn| turn.runs) && waiting.iter_mut().all(|turn| turn.poll_begin(&cx).is_pending())
        );
        let [first, mut second, mut third] = waiting;
        drop((running.pop(), first));
        assert_eq!(Vec::from_iter(scans.lock().waiting.keys()), [&third.ticket], "the others were woken");
        assert!(second.poll_begin(&cx).is_ready() && third.poll_begin(&cx).is_pending());
        drop((running, second, third));
        assert_eq!(scans.lock().running, 0);
    }
}
