//! A FIFO semaphore that limits the count and the bytes of writes in flight.

use std::collections::VecDeque;

use futures_channel::oneshot;

use crate::sync::{Arc, Mutex, lock};

#[derive(Debug)]
pub(crate) struct WriteLimit {
    writes_max: usize,
    bytes_max: usize,
    state: Mutex<LimitState>,
}

#[derive(Debug, Default)]
struct LimitState {
    writes: usize,
    bytes: usize,
    waiting: VecDeque<(usize, oneshot::Sender<WritePermit>)>,
}

/// A write's permit, released when dropped.
#[derive(Debug)]
pub(crate) struct WritePermit {
    limit: Arc<WriteLimit>,
    bytes: usize,
}

impl WriteLimit {
    pub(crate) fn new(writes_max: usize, bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { writes_max, bytes_max, state: Mutex::default() })
    }

    /// Waits for a permit for `bytes`. A write above the byte limit is admitted when it is alone. Cancel safe.
    pub(crate) async fn acquire(self: &Arc<Self>, bytes: usize) -> WritePermit {
        loop {
            let granted = {
                let mut state = lock(&self.state);
                if let Some(permit) = self.grant_unless_queued(&mut state, bytes) {
                    return permit;
                }
                let (sender, receiver) = oneshot::channel();
                state.waiting.push_back((bytes, sender));
                receiver
            };
            if let Ok(permit) = granted.await {
                return permit;
            }
        }
    }

    /// A permit, if that needs no waiting.
    pub(crate) fn try_acquire(self: &Arc<Self>, bytes: usize) -> Option<WritePermit> {
        self.grant_unless_queued(&mut lock(&self.state), bytes)
    }

    fn grant_unless_queued(self: &Arc<Self>, state: &mut LimitState, bytes: usize) -> Option<WritePermit> {
        (state.waiting.is_empty() && self.charge(state, bytes)).then(|| WritePermit { limit: self.clone(), bytes })
    }

    fn charge(&self, state: &mut LimitState, bytes: usize) -> bool {
        let fits = state.writes < self.writes_max && state.bytes.saturating_add(bytes) <= self.bytes_max;
        if fits || state.writes == 0 {
            state.writes += 1;
            state.bytes += bytes;
            return true;
        }
        false
    }

    /// The number of writes in flight.
    pub(crate) fn writes(&self) -> usize {
        lock(&self.state).writes
    }

    /// Grants permits to the oldest waiters, up to the limit.
    fn admit(self: &Arc<Self>) {
        loop {
            let (permit, sender) = {
                let mut state = lock(&self.state);
                while state.waiting.front().is_some_and(|(_, sender)| sender.is_canceled()) {
                    state.waiting.pop_front();
                }
                let Some((bytes, sender)) = state.waiting.pop_front() else { return };
                if !self.charge(&mut state, bytes) {
                    state.waiting.push_front((bytes, sender));
                    return;
                }
                (WritePermit { limit: self.clone(), bytes }, sender)
            };
            // If the waiter was cancelled, the permit is dropped here, which admits the next waiter.
            drop(sender.send(permit));
        }
    }
}

impl Drop for WritePermit {
    fn drop(&mut self) {
        {
            let mut state = lock(&self.limit.state);
            state.writes -= 1;
            state.bytes -= self.bytes;
            if state.waiting.is_empty() {
                return;
            }
        }
        self.limit.admit();
    }
}
