//! Single flight: one task does the work for all waiting callers, so that many reads share one round of messages.

use futures_channel::oneshot;

use crate::jobs::lock;
use crate::sync::Mutex;

/// A caller that arrives during a round waits for the next round: a result must not be older than its call.
pub(crate) struct SingleFlight<T>(Mutex<FlightState<T>>);

struct FlightState<T> {
    /// A task is doing the work, or is about to.
    is_running: bool,
    /// The callers that get the next result.
    next: Vec<oneshot::Sender<T>>,
}

impl<T> Default for SingleFlight<T> {
    fn default() -> Self {
        Self(Mutex::new(FlightState { is_running: false, next: Vec::new() }))
    }
}

/// Releases all waiters if the work is cancelled.
struct FlightGuard<'a, T>(&'a SingleFlight<T>);

impl<T> Drop for FlightGuard<'_, T> {
    fn drop(&mut self) {
        let mut waiting = lock(&self.0.0);
        waiting.is_running = false;
        waiting.next.clear();
    }
}

impl<T: Clone> SingleFlight<T> {
    /// Returns a receiver for the next result, which may be dropped, and whether the caller has to run
    /// [`SingleFlight::work`].
    pub(crate) fn join(&self) -> (oneshot::Receiver<T>, bool) {
        let (sender, receiver) = oneshot::channel();
        let mut waiting = lock(&self.0);
        waiting.next.push(sender);
        (receiver, !std::mem::replace(&mut waiting.is_running, true))
    }

    /// Runs rounds of work until no caller is waiting.
    pub(crate) async fn work<W: Future<Output = T>>(&self, work: impl Fn() -> W) {
        let guard = FlightGuard(self);
        while let Some(waiters) = self.next() {
            let result = work().await;
            // An error only means that the caller no longer waits.
            waiters.into_iter().for_each(|sender| drop(sender.send(result.clone())));
        }
        // Another task may have taken over by now.
        std::mem::forget(guard);
    }

    /// The waiters of the next round; `None` ends the work.
    fn next(&self) -> Option<Vec<oneshot::Sender<T>>> {
        let mut waiting = lock(&self.0);
        waiting.is_running = !waiting.next.is_empty();
        waiting.is_running.then(|| std::mem::take(&mut waiting.next))
    }
}
