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
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    writes: usize,
    bytes: usize,
    waiting: VecDeque<(usize, oneshot::Sender<WritePermit>)>,
}

/// The permit of a write, until it is dropped.
#[derive(Debug)]
pub(crate) struct WritePermit {
    room: Arc<WriteLimit>,
    bytes: usize,
}

impl WriteLimit {
    pub(crate) fn new(writes_max: usize, bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { writes_max, bytes_max, taken: Mutex::default() })
    }

    /// Waits for a permit for this many bytes. A write that is larger than the limit gets one when it is alone. The future may be
    /// dropped.
    pub(crate) async fn enter(self: &Arc<Self>, bytes: usize) -> WritePermit {
        loop {
            let told = {
                let mut taken = lock(&self.taken);
                if taken.waiting.is_empty() && self.take(&mut taken, bytes) {
                    return WritePermit { room: self.clone(), bytes };
                }
                let (sender, receiver) = oneshot::channel();
                taken.waiting.push_back((bytes, sender));
                receiver
            };
            if let Ok(place) = told.await {
                return place;
            }
        }
    }

    fn take(&self, taken: &mut Taken, bytes: usize) -> bool {
        let fits = taken.writes < self.writes_max && taken.bytes.saturating_add(bytes) <= self.bytes_max;
        if fits || taken.writes == 0 {
            taken.writes += 1;
            taken.bytes += bytes;
            return true;
        }
        false
    }

    /// How many writes are under way.
    pub(crate) fn writes(&self) -> usize {
        lock(&self.taken).writes
    }

    /// Gives permits to the writes that have waited longest, as far as the limit allows.
    fn admit(self: &Arc<Self>) {
        loop {
            let (place, sender) = {
                let mut taken = lock(&self.taken);
                while taken.waiting.front().is_some_and(|(_, sender)| sender.is_canceled()) {
                    taken.waiting.pop_front();
                }
                let Some((bytes, sender)) = taken.waiting.pop_front() else { return };
                if !self.take(&mut taken, bytes) {
                    taken.waiting.push_front((bytes, sender));
                    return;
                }
                (WritePermit { room: self.clone(), bytes }, sender)
            };
            // If that write no longer waits, the permit is dropped here, which admits the next one.
            drop(sender.send(place));
        }
    }
}

impl Drop for WritePermit {
    fn drop(&mut self) {
        {
            let mut taken = lock(&self.room.taken);
            taken.writes -= 1;
            taken.bytes -= self.bytes;
        }
        self.room.admit();
    }
}
