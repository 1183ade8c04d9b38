//! Records a store's first failure, because [`StateRef`](quorate_core::StateRef) cannot return errors.

use std::sync::{Arc, Mutex, OnceLock};

use futures_channel::oneshot;

use super::StoreError;
use crate::jobs::lock;

/// The first failure of a store. Every reader checks it after reading. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoreFault(Arc<FaultState>);

#[derive(Debug, Default)]
struct FaultState {
    error: OnceLock<StoreError>,
    waiting: Mutex<Vec<oneshot::Sender<()>>>,
}

impl StoreFault {
    pub(crate) fn get(&self) -> Option<&StoreError> {
        self.0.error.get()
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Later failures are ignored.
    pub(crate) fn set(&self, error: StoreError) {
        let mut waiting = lock(&self.0.waiting);
        let _ = self.0.error.set(error);
        for waiter in waiting.drain(..) {
            let _ = waiter.send(());
        }
    }

    /// Waits for the first failure.
    pub(crate) async fn wait(&self) -> StoreError {
        loop {
            let notified = {
                let mut waiting = lock(&self.0.waiting);
                if let Some(error) = self.get() {
                    return error.clone();
                }
                let (sender, receiver) = oneshot::channel();
                waiting.push(sender);
                receiver
            };
            let _ = notified.await;
        }
    }
}
