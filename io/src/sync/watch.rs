//! A watch channel, which holds only the latest value. It is cheap while no task waits, and wakes waiters in FIFO
//! order. It works on any runtime, so production and the simulator share it.
//!
//! No waker is woken or dropped, and no value is dropped, while the waiter list is locked.

use std::future::poll_fn;
use std::mem;
use std::task::{Poll, Waker};

use openraft_rt::watch::{RecvError, SendError, Watch, WatchReceiver, WatchSender};
use openraft_rt::{OptionalSend, OptionalSync};

use crate::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, lock};

/// The channel, for [`AsyncRuntime::Watch`](openraft_rt::AsyncRuntime::Watch).
#[derive(Debug)]
pub struct OrderedWatch;

#[derive(Debug)]
struct ChannelShared<T> {
    value: RwLock<T>,
    state: Mutex<ChannelState>,
}

#[derive(Debug)]
struct ChannelState {
    /// The value's version. Changes only while the value is locked.
    version: u64,
    senders: usize,
    receivers: usize,
    next_ticket: u64,
    /// Sorted by ticket, the order of arrival. The list is short, and is cleared by every change.
    waiting: Vec<(u64, Waker)>,
}

impl ChannelState {
    /// Registers a waker, and returns the one that it replaces, if any.
    #[must_use]
    fn wait(&mut self, ticket: u64, waker: &Waker) -> Option<Waker> {
        match self.waiting.binary_search_by_key(&ticket, |(ticket, _)| *ticket) {
            Ok(at) if self.waiting[at].1.will_wake(waker) => None,
            Ok(at) => Some(mem::replace(&mut self.waiting[at].1, waker.clone())),
            Err(at) => {
                self.waiting.insert(at, (ticket, waker.clone()));
                None
            }
        }
    }

    /// Removes a cancelled waiter.
    #[must_use]
    fn leave(&mut self, ticket: u64) -> Option<Waker> {
        let at = self.waiting.binary_search_by_key(&ticket, |(ticket, _)| *ticket).ok()?;
        Some(self.waiting.remove(at).1)
    }
}

impl<T> ChannelShared<T> {
    /// Changes the value; `modify` says whether it did.
    fn update(&self, modify: impl FnOnce(&mut T) -> bool) -> bool {
        let mut value = self.value.write().unwrap_or_else(PoisonError::into_inner);
        if !modify(&mut value) {
            return false;
        }
        let mut waiting = {
            // With the value still locked: a receiver sees value and version change together, and no change twice.
            let mut state = lock(&self.state);
            state.version += 1;
            mem::take(&mut state.waiting)
        };
        drop(value);
        if waiting.is_empty() {
            return true;
        }
        for (_, waker) in waiting.drain(..) {
            waker.wake();
        }
        let mut state = lock(&self.state);
        if state.waiting.is_empty() {
            // Reuses the list's allocation.
            state.waiting = waiting;
        }
        true
    }

    fn borrow(&self) -> RwLockReadGuard<'_, T> {
        self.value.read().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Watch for OrderedWatch {
    type Sender<T: OptionalSend + OptionalSync> = Sender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = Receiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = RwLockReadGuard<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(init: T) -> (Sender<T>, Receiver<T>) {
        let state = ChannelState { version: 0, senders: 1, receivers: 1, next_ticket: 0, waiting: Vec::new() };
        let shared = Arc::new(ChannelShared { value: RwLock::new(init), state: Mutex::new(state) });
        (Sender(shared.clone()), Receiver { shared, seen: 0 })
    }
}

/// Changes the value. When the last sender is dropped, a receiver that waits for a change gets an error.
#[derive(Debug)]
pub struct Sender<T>(Arc<ChannelShared<T>>);

impl<T: OptionalSend + OptionalSync> WatchSender<OrderedWatch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        if lock(&self.0.state).receivers == 0 {
            return Err(SendError(value));
        }
        // The old value is dropped at the end of this function, and not under the lock.
        let mut value = value;
        self.0.update(|current| {
            mem::swap(current, &mut value);
            true
        });
        Ok(())
    }

    fn send_if_modified<F>(&self, modify: F) -> bool
    where
        F: FnOnce(&mut T) -> bool,
    {
        self.0.update(modify)
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.0.borrow()
    }

    fn subscribe(&self) -> Receiver<T> {
        let mut state = lock(&self.0.state);
        state.receivers += 1;
        Receiver { shared: self.0.clone(), seen: state.version }
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        lock(&self.0.state).senders += 1;
        Self(self.0.clone())
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        let waiting = {
            let mut state = lock(&self.0.state);
            state.senders -= 1;
            if state.senders == 0 { mem::take(&mut state.waiting) } else { Vec::new() }
        };
        for (_, waker) in waiting {
            waker.wake();
        }
    }
}

/// Reads the value, and waits for unseen changes.
#[derive(Debug)]
pub struct Receiver<T> {
    shared: Arc<ChannelShared<T>>,
    seen: u64,
}

/// A receiver's entry in the waiter list, removed when the future is dropped.
struct QueuedReceiver<'a> {
    state: &'a Mutex<ChannelState>,
    ticket: Option<u64>,
}

impl Drop for QueuedReceiver<'_> {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            let waker = lock(self.state).leave(ticket);
            drop(waker);
        }
    }
}

impl<T: OptionalSend + OptionalSync> WatchReceiver<OrderedWatch, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        let seen = &mut self.seen;
        let mut queued = QueuedReceiver { state: &self.shared.state, ticket: None };
        poll_fn(|cx| {
            let mut state = lock(queued.state);
            if state.version != *seen {
                *seen = state.version;
                // The sender that changed the value, or the last one that was dropped, has cleared the list.
                queued.ticket = None;
                return Poll::Ready(Ok(()));
            }
            if state.senders == 0 {
                queued.ticket = None;
                return Poll::Ready(Err(RecvError(())));
            }
            let ticket = *queued.ticket.get_or_insert_with(|| {
                state.next_ticket += 1;
                state.next_ticket
            });
            let old = state.wait(ticket, cx.waker());
            drop(state);
            drop(old);
            Poll::Pending
        })
        .await
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.shared.borrow()
    }

    fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        let value = self.shared.value.read().unwrap_or_else(PoisonError::into_inner);
        self.seen = lock(&self.shared.state).version;
        value
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        lock(&self.shared.state).receivers += 1;
        Self { shared: self.shared.clone(), seen: self.seen }
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        lock(&self.shared.state).receivers -= 1;
    }
}
