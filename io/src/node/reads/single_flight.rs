//! Single flight: one task does the work for all waiting callers, so that many reads share one round of messages.

use futures_channel::oneshot;

use crate::sync::{Mutex, lock};

/// A caller that arrives during a round waits for the next round: a result must not be older than its call.
pub(crate) struct SingleFlight<T>(Mutex<FlightState<T>>);

struct FlightState<T> {
    /// A task is doing the work, or is about to.
    is_running: bool,
    /// The callers that get the next result.
    next: Vec<oneshot::Sender<T>>,
    /// How many callers got the last result.
    previous_len: usize,
}

impl<T> Default for SingleFlight<T> {
    fn default() -> Self {
        Self(Mutex::new(FlightState { is_running: false, next: Vec::new(), previous_len: 0 }))
    }
}

/// The callers that share the result of one round. Dropping them releases them without a result.
pub(crate) struct Callers<T>(Vec<oneshot::Sender<T>>);

impl<T: Clone> Callers<T> {
    pub(crate) fn send(self, result: T) {
        // An error only means that the caller no longer waits.
        for sender in self.0 {
            drop(sender.send(result.clone()));
        }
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

impl<T> SingleFlight<T> {
    /// Returns a receiver for the next result, which may be dropped, and whether the caller has to run
    /// [`SingleFlight::work`].
    pub(crate) fn join(&self) -> (oneshot::Receiver<T>, bool) {
        let (sender, receiver) = oneshot::channel();
        let mut waiting = lock(&self.0);
        waiting.next.push(sender);
        (receiver, !std::mem::replace(&mut waiting.is_running, true))
    }

    /// The number of callers that wait for the next round.
    pub(crate) fn len(&self) -> usize {
        lock(&self.0).next.len()
    }

    /// Runs rounds of work until no caller is waiting. Before each round it awaits `gather`, which gets the number of
    /// callers of the previous round, so that more callers can join. The next round starts when `round` returns, which
    /// may be before it has sent its result.
    pub(crate) async fn work<G: Future, R: Future>(
        &self,
        gather: impl Fn(usize) -> G,
        round: impl Fn(Callers<T>) -> R,
    ) {
        let guard = FlightGuard(self);
        while let Some(previous_len) = self.continues() {
            gather(previous_len).await;
            round(self.take_callers()).await;
        }
        // Another task may have taken over by now.
        std::mem::forget(guard);
    }

    /// The size of the previous round, if there is another one; `None` ends the work.
    fn continues(&self) -> Option<usize> {
        let mut waiting = lock(&self.0);
        waiting.is_running = !waiting.next.is_empty();
        waiting.is_running.then_some(waiting.previous_len)
    }

    fn take_callers(&self) -> Callers<T> {
        let mut waiting = lock(&self.0);
        waiting.previous_len = waiting.next.len();
        Callers(std::mem::take(&mut waiting.next))
    }
}
