//! The in-flight writes of this node's own clients.
//!
//! Each write has a sequence number, which its command's stamp carries: see [`quorate_core::exactly_once`]. When this
//! node applies the command, the response is stored here. So a write gets its response even if the leader fails.

use std::collections::VecDeque;

use futures_channel::oneshot;
use quorate_core::{NodeId, Stamp};

use crate::request::Written;
use crate::sync::{Arc, Mutex, lock};

/// The in-flight writes of one process, by sequence number.
#[derive(Debug)]
pub(crate) struct LocalWrites {
    origin: NodeId,
    boot_epoch: u64,
    window: Mutex<WriteWindow>,
}

#[derive(Debug)]
struct WriteWindow {
    /// The sequence number of the oldest in-flight write.
    first: u64,
    /// One slot per sequence number from `first` on; `None` for a completed write.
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
    /// Not applied locally yet. The sender notifies the waiter.
    InFlight(Option<oneshot::Sender<()>>),
    Applied(Written),
}

impl LocalWrites {
    /// `run` is random, and determines the first sequence number: after a disk rollback the boot epoch repeats, and a
    /// write must not be mistaken for one of the earlier process.
    pub(crate) fn new(origin: NodeId, boot_epoch: u64, run: u64) -> Arc<Self> {
        let window = WriteWindow { first: run >> 1, writes: VecDeque::new() };
        Arc::new(Self { origin, boot_epoch, window: Mutex::new(window) })
    }

    /// Assigns the next sequence number to a write.
    pub(crate) fn register(self: &Arc<Self>) -> LocalWrite {
        let mut window = lock(&self.window);
        let oldest = window.first;
        let number = window.first + window.writes.len() as u64;
        window.writes.push_back(Some(WriteState::InFlight(None)));
        LocalWrite {
            writes: self.clone(),
            stamp: Stamp { origin: self.origin, boot_epoch: self.boot_epoch, number, oldest },
        }
    }

    /// Whether a command with this stamp was written by this process.
    pub(crate) fn owns(&self, stamp: &Stamp) -> bool {
        (stamp.origin, stamp.boot_epoch) == (self.origin, self.boot_epoch)
    }

    /// Stores the responses of locally applied writes. Called before their effects become visible.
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
            // The write may already have its response from the leader.
            let _ = waiter.send(());
        }
    }
}

/// An in-flight write. Dropping it completes the write.
#[derive(Debug)]
pub(crate) struct LocalWrite {
    writes: Arc<LocalWrites>,
    stamp: Stamp,
}

impl LocalWrite {
    /// The stamp that every retry of the command carries.
    pub(crate) fn stamp(&self) -> Stamp {
        self.stamp
    }

    /// Waits until this node has applied the write. Cancel safe. Supports one waiter at a time.
    pub(crate) async fn wait_applied(&self) -> Written {
        loop {
            match self.try_response() {
                Ok(written) => return written,
                Err(notified) => _ = notified.await,
            }
        }
    }

    /// The response, or a receiver that signals its arrival.
    fn try_response(&self) -> Result<Written, oneshot::Receiver<()>> {
        let mut window = lock(&self.writes.window);
        match window.get(self.stamp.number).expect("a write stays in the window until it is dropped") {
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
