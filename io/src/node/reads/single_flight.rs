//! Work that one task does for all callers that wait for it: many reads need one round of messages, not one each.

use futures_channel::oneshot;

use crate::jobs::lock;
use crate::sync::Mutex;

/// A caller that comes while the work is being done waits until it has been done once more: a result must not be older than the
/// call that it answers.
pub(crate) struct SingleFlight<T>(Mutex<FlightState<T>>);

struct FlightState<T> {
    /// A task does the work, or is about to.
    is_running: bool,
    /// The callers that get the next result.
    next: Vec<oneshot::Sender<T>>,
}

impl<T> Default for SingleFlight<T> {
    fn default() -> Self {
        Self(Mutex::new(FlightState { is_running: false, next: Vec::new() }))
    }
}

/// Releases all callers that wait if the work is dropped half done.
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

    /// Does the work for as long as a caller waits for it.
    pub(crate) async fn work<W: Future<Output = T>>(&self, work: impl Fn() -> W) {
        let guard = FlightGuard(self);
        while let Some(waiters) = self.next() {
            let result = work().await;
            // An error only says that a caller no longer waits.
            waiters.into_iter().for_each(|sender| drop(sender.send(result.clone())));
        }
        // Another task may do the work by now.
        std::mem::forget(guard);
    }

    /// The callers that wait for the work; `None` ends it.
    fn next(&self) -> Option<Vec<oneshot::Sender<T>>> {
        let mut waiting = lock(&self.0);
        waiting.is_running = !waiting.next.is_empty();
        waiting.is_running.then(|| std::mem::take(&mut waiting.next))
    }
}
