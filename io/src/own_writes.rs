//! The writes that this node has taken from clients and not answered yet.
//!
//! Each has a number, which is in the stamp of its command: see [`quorate_core::exactly_once`]. When this node applies the command, it keeps the
//! response here. So a write whose leader is gone, or does not answer, gets its response all the same.

use std::collections::VecDeque;
use std::fmt;

use futures_channel::oneshot;
use quorate_core::{NodeId, Stamp};

use crate::error::Written;
use crate::jobs::lock;
use crate::sync::{Arc, Mutex};

/// See the [module](self).
pub(crate) struct OwnWrites {
    origin: NodeId,
    boot_epoch: u64,
    open: Mutex<Open>,
}

struct Open {
    /// The number of the first in the queue: the oldest write that is not answered.
    first: u64,
    /// One for each number up to the last write; `None` for a write that was answered.
    writes: VecDeque<Option<WriteState>>,
}

impl Open {
    fn get(&mut self, number: u64) -> Option<&mut WriteState> {
        let at = number.checked_sub(self.first)?;
        self.writes.get_mut(usize::try_from(at).ok()?)?.as_mut()
    }
}

enum WriteState {
    /// Not applied here yet. Tells whoever waits for that.
    UnderWay(Option<oneshot::Sender<()>>),
    Applied(Written),
}

impl OwnWrites {
    /// The writes of a node that starts now. `run` is random. The first number comes from it: if the disk was set back to an older state, its
    /// boot epoch is not new, and a write must not be taken for one of the process that had it before.
    pub(crate) fn new(origin: NodeId, boot_epoch: u64, run: u64) -> Arc<Self> {
        let open = Open { first: run >> 1, writes: VecDeque::new() };
        Arc::new(Self { origin, boot_epoch, open: Mutex::new(open) })
    }

    /// Gives the next write its number.
    pub(crate) fn begin(self: &Arc<Self>) -> OwnWrite {
        let mut open = lock(&self.open);
        let (oldest, number) = (open.first, open.first + open.writes.len() as u64);
        open.writes.push_back(Some(WriteState::UnderWay(None)));
        let (origin, boot_epoch) = (self.origin, self.boot_epoch);
        OwnWrite { writes: self.clone(), stamp: Stamp { origin, boot_epoch, number, oldest } }
    }

    /// Whether a command with this stamp is one of these writes, or was before it was answered.
    pub(crate) fn has(&self, stamp: &Stamp) -> bool {
        (stamp.origin, stamp.boot_epoch) == (self.origin, self.boot_epoch)
    }

    /// These writes were applied here. Called before anybody can see that.
    pub(crate) fn applied(&self, applied: Vec<(u64, Written)>) {
        if applied.is_empty() {
            return;
        }
        let mut open = lock(&self.open);
        let mut waiting = Vec::new();
        for (number, written) in applied {
            if let Some(state) = open.get(number)
                && let WriteState::UnderWay(waiter) = std::mem::replace(state, WriteState::Applied(written))
            {
                waiting.extend(waiter);
            }
        }
        drop(open);
        for waiter in waiting {
            // The write may have got its answer from the leader.
            let _ = waiter.send(());
        }
    }
}

impl fmt::Debug for OwnWrites {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OwnWrites").field("open", &lock(&self.open).writes.len()).finish_non_exhaustive()
    }
}

/// A write, until it is answered.
#[derive(Debug)]
pub(crate) struct OwnWrite {
    writes: Arc<OwnWrites>,
    stamp: Stamp,
}

impl OwnWrite {
    /// What every copy of its command carries.
    pub(crate) fn stamp(&self) -> Stamp {
        self.stamp
    }

    /// Waits until this node has applied it. The future may be dropped. Only one may wait at a time.
    pub(crate) async fn applied(&self) -> Written {
        loop {
            match self.now() {
                Ok(written) => return written,
                Err(told) => _ = told.await,
            }
        }
    }

    /// The response, or a signal that there is one.
    fn now(&self) -> Result<Written, oneshot::Receiver<()>> {
        let mut open = lock(&self.writes.open);
        match open.get(self.stamp.number).expect("it is open until it is dropped") {
            WriteState::Applied(written) => Ok(written.clone()),
            WriteState::UnderWay(waiter) => {
                let (sender, receiver) = oneshot::channel();
                *waiter = Some(sender);
                Err(receiver)
            }
        }
    }
}

impl Drop for OwnWrite {
    fn drop(&mut self) {
        let mut open = lock(&self.writes.open);
        let at = (self.stamp.number - open.first) as usize;
        open.writes[at] = None;
        while open.writes.front().is_some_and(Option::is_none) {
            open.writes.pop_front();
            open.first += 1;
        }
    }
}
