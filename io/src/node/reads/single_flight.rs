//! Work that one task does for all callers that wait for it: many reads need one round of messages, not one each.

use futures_channel::oneshot;

use crate::jobs::lock;
use crate::sync::Mutex;

/// A caller that comes while the work is being done waits until it has been done once more: a result must not be older than the
/// call that it answers.
pub(crate) struct SingleFlight<T>(Mutex<Waiting<T>>);

struct Waiting<T> {
    /// A task does the work, or is about to.
    at_work: bool,
    /// The callers that get the next result.
    next: Vec<oneshot::Sender<T>>,
}

impl<T> Default for SingleFlight<T> {
    fn default() -> Self {
        Self(Mutex::new(Waiting { at_work: false, next: Vec::new() }))
    }
}

/// Releases all callers that wait if the work is dropped half done.
struct InFlight<'a, T>(&'a SingleFlight<T>);

impl<T> Drop for InFlight<'_, T> {
    fn drop(&mut self) {
        let mut waiting = lock(&self.0.0);
        waiting.at_work = false;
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
        (receiver, !std::mem::replace(&mut waiting.at_work, true))
    }

    /// Does the work for as long as a caller waits for it.
    pub(crate) async fn work<W: Future<Output = T>>(&self, work: impl Fn() -> W) {
        let at_work = InFlight(self);
        while let Some(told) = self.next() {
            let found = work().await;
            // An error only says that a caller no longer waits.
            told.into_iter().for_each(|sender| drop(sender.send(found.clone())));
        }
        // Another task may do the work by now.
        std::mem::forget(at_work);
    }

    /// The callers that wait for the work; `None` ends it.
    fn next(&self) -> Option<Vec<oneshot::Sender<T>>> {
        let mut waiting = lock(&self.0);
        waiting.at_work = !waiting.next.is_empty();
        waiting.at_work.then(|| std::mem::take(&mut waiting.next))
    }
}
