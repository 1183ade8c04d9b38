//! Limits how many writes, and how many bytes of them, are under way at once. Other writes wait for a permit, and get it in turn.

use std::collections::VecDeque;

use futures_channel::oneshot;

use crate::jobs::lock;
use crate::sync::{Arc, Mutex};

/// See the [module](self).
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

/// The permit of a write, until it is dropped.
#[derive(Debug)]
pub(crate) struct WritePermit {
    limit: Arc<WriteLimit>,
    bytes: usize,
}

impl WriteLimit {
    pub(crate) fn new(writes_max: usize, bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { writes_max, bytes_max, state: Mutex::default() })
    }

    /// Waits for a permit for this many bytes. A write that is larger than the limit gets one when it is alone. The future may be
    /// dropped.
    pub(crate) async fn acquire(self: &Arc<Self>, bytes: usize) -> WritePermit {
        loop {
            let granted = {
                let mut state = lock(&self.state);
                if state.waiting.is_empty() && self.try_acquire(&mut state, bytes) {
                    return WritePermit { limit: self.clone(), bytes };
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

    fn try_acquire(&self, state: &mut LimitState, bytes: usize) -> bool {
        let fits = state.writes < self.writes_max && state.bytes.saturating_add(bytes) <= self.bytes_max;
        if fits || state.writes == 0 {
            state.writes += 1;
            state.bytes += bytes;
            return true;
        }
        false
    }

    /// How many writes are under way.
    pub(crate) fn writes(&self) -> usize {
        lock(&self.state).writes
    }

    /// Gives permits to the writes that have waited longest, as far as the limit allows.
    fn admit(self: &Arc<Self>) {
        loop {
            let (permit, sender) = {
                let mut state = lock(&self.state);
                while state.waiting.front().is_some_and(|(_, sender)| sender.is_canceled()) {
                    state.waiting.pop_front();
                }
                let Some((bytes, sender)) = state.waiting.pop_front() else { return };
                if !self.try_acquire(&mut state, bytes) {
                    state.waiting.push_front((bytes, sender));
                    return;
                }
                (WritePermit { limit: self.clone(), bytes }, sender)
            };
            // If that write no longer waits, the permit is dropped here, which admits the next one.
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
        }
        self.limit.admit();
    }
}
