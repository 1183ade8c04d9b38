//! The writes that this node has taken from clients and not answered yet.
//!
//! Each has a number, which is in the stamp of its command: see [`quorate_core::exactly_once`]. When this node applies the command, it keeps the
//! response here. So a write whose leader is gone, or does not answer, gets its response all the same.

use std::collections::VecDeque;

use futures_channel::oneshot;
use quorate_core::{NodeId, Stamp};

use crate::error::Written;
use crate::jobs::lock;
use crate::sync::{Arc, Mutex};

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct LocalWrites {
    origin: NodeId,
    boot_epoch: u64,
    window: Mutex<WriteWindow>,
}

#[derive(Debug)]
struct WriteWindow {
    /// The number of the first in the queue: the oldest write that is not answered.
    first: u64,
    /// One for each number up to the last write; `None` for a write that was answered.
    writes: VecDeque<Option<WriteState>>,
}

impl WriteWindow {
    fn get(&mut self, number: u64) -> Option<&mut WriteState> {
        let at = number.checked_sub(self.first)?;
        self.writes.get_mut(usize::try_from(at).ok()?)?.as_mut()
    }
}

#[derive(Debug)]
enum WriteState {
    /// Not applied here yet. Tells whoever waits for that.
    InFlight(Option<oneshot::Sender<()>>),
    Applied(Written),
}

impl LocalWrites {
    /// The writes of a node that starts now. `run` is random. The first number comes from it: if the disk was set back to an older state, its
    /// boot epoch is not new, and a write must not be taken for one of the process that had it before.
    pub(crate) fn new(origin: NodeId, boot_epoch: u64, run: u64) -> Arc<Self> {
        let window = WriteWindow { first: run >> 1, writes: VecDeque::new() };
        Arc::new(Self { origin, boot_epoch, window: Mutex::new(window) })
    }

    /// Gives the next write its number.
    pub(crate) fn register(self: &Arc<Self>) -> LocalWrite {
        let mut window = lock(&self.window);
        let (oldest, number) = (window.first, window.first + window.writes.len() as u64);
        window.writes.push_back(Some(WriteState::InFlight(None)));
        let (origin, boot_epoch) = (self.origin, self.boot_epoch);
        LocalWrite { writes: self.clone(), stamp: Stamp { origin, boot_epoch, number, oldest } }
    }

    /// Whether a command with this stamp is one of these writes, or was before it was answered.
    pub(crate) fn owns(&self, stamp: &Stamp) -> bool {
        (stamp.origin, stamp.boot_epoch) == (self.origin, self.boot_epoch)
    }

    /// These writes were applied here. Called before anybody can see that.
    pub(crate) fn record_applied(&self, applied: Vec<(u64, Written)>) {
        if applied.is_empty() {
            return;
        }
        let mut window = lock(&self.window);
        let mut waiting = Vec::new();
        for (number, written) in applied {
            if let Some(state) = window.get(number)
                && let WriteState::InFlight(waiter) = std::mem::replace(state, WriteState::Applied(written))
            {
                waiting.extend(waiter);
            }
        }
        drop(window);
        for waiter in waiting {
            // The write may have got its answer from the leader.
            let _ = waiter.send(());
        }
    }
}

/// A write, until it is answered.
#[derive(Debug)]
pub(crate) struct LocalWrite {
    writes: Arc<LocalWrites>,
    stamp: Stamp,
}

impl LocalWrite {
    /// What every copy of its command carries.
    pub(crate) fn stamp(&self) -> Stamp {
        self.stamp
    }

    /// Waits until this node has applied it. The future may be dropped. Only one may wait at a time.
    pub(crate) async fn wait_applied(&self) -> Written {
        loop {
            match self.try_response() {
                Ok(written) => return written,
                Err(notified) => _ = notified.await,
            }
        }
    }

    /// The response, or a signal that there is one.
    fn try_response(&self) -> Result<Written, oneshot::Receiver<()>> {
        let mut window = lock(&self.writes.window);
        match window.get(self.stamp.number).expect("it is open until it is dropped") {
            WriteState::Applied(written) => Ok(written.clone()),
            WriteState::InFlight(waiter) => {
                let (sender, receiver) = oneshot::channel();
                *waiter = Some(sender);
                Err(receiver)
            }
        }
    }
}

impl Drop for LocalWrite {
    fn drop(&mut self) {
        let mut window = lock(&self.writes.window);
        let at = (self.stamp.number - window.first) as usize;
        window.writes[at] = None;
        while window.writes.front().is_some_and(Option::is_none) {
            window.writes.pop_front();
            window.first += 1;
        }
    }
}
