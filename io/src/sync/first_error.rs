//! Records the first error of a component, and wakes the tasks that wait for it.

use std::sync::{Arc, Mutex, OnceLock};

use futures_channel::oneshot;

use crate::sync::lock;

/// The first error of the log or the store. Any thread may set it. Clones share it.
#[derive(Debug)]
pub(crate) struct FirstError<E>(Arc<FirstErrorState<E>>);

#[derive(Debug)]
struct FirstErrorState<E> {
    error: OnceLock<E>,
    waiting: Mutex<Vec<oneshot::Sender<()>>>,
}

impl<E> Clone for FirstError<E> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<E> Default for FirstError<E> {
    fn default() -> Self {
        Self(Arc::new(FirstErrorState { error: OnceLock::new(), waiting: Mutex::default() }))
    }
}

impl<E> FirstError<E> {
    pub(crate) fn get(&self) -> Option<&E> {
        self.0.error.get()
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Later errors are ignored.
    pub(crate) fn set(&self, error: E) {
        let mut waiting = lock(&self.0.waiting);
        let _ = self.0.error.set(error);
        for waiter in waiting.drain(..) {
            let _ = waiter.send(());
        }
    }

    /// Waits for the first error.
    pub(crate) async fn wait(&self) -> &E {
        loop {
            let notified = {
                let mut waiting = lock(&self.0.waiting);
                if let Some(error) = self.get() {
                    return error;
                }
                let (sender, receiver) = oneshot::channel();
                waiting.push(sender);
                receiver
            };
            let _ = notified.await;
        }
    }
}
