//! A stand-in for a node, which publishes prepared states as the apply thread does.

use std::collections::BTreeMap;
use std::sync::Arc;

use library::inside::watch::{OrderedWatch, Receiver, Sender};
use library::{Bytes, Consistency, ReadError, Reason, StateRef};
use openraft_rt::watch::{Watch, WatchReceiver, WatchSender};

use crate::sync::{Mutex, lock};

#[derive(Clone, Default)]
pub(crate) struct View(pub(crate) Arc<BTreeMap<Bytes, Bytes>>);

impl View {
    pub(crate) fn query<T>(&self, query: impl FnOnce(&dyn StateRef) -> T) -> Result<T, ReadError> {
        Ok(query(&*self.0))
    }

    /// Other views keep their state.
    pub(crate) fn rows_mut(&mut self) -> &mut BTreeMap<Bytes, Bytes> {
        Arc::make_mut(&mut self.0)
    }

    pub(crate) fn revision(&self) -> u64 {
        quorate_kv::revision(&*self.0)
    }
}

pub(crate) struct Node {
    /// `None` once the node has stopped.
    view: Mutex<Option<View>>,
    /// How many states were published; `None` once the node has stopped.
    applied: Sender<Option<u64>>,
}

impl Node {
    pub(crate) fn new(view: View) -> Self {
        Self { view: Mutex::new(Some(view)), applied: OrderedWatch::channel(Some(0)).0 }
    }

    /// This node postpones nothing.
    pub(crate) async fn apply_postponed(&self) {}

    /// `None` stops the node. Readers can see the change before they are notified of it.
    pub(crate) fn publish(&self, view: Option<View>) {
        let is_running = view.is_some();
        *lock(&self.view) = view;
        preempt();
        self.applied.send_if_modified(|applied| {
            *applied = applied.filter(|_| is_running).map(|count| count + 1);
            true
        });
    }

    pub(crate) async fn read(&self, _: Consistency) -> Result<View, ReadError> {
        lock(&self.view).clone().ok_or(ReadError(Reason::Stopping))
    }

    pub(crate) fn applied(&self) -> Applied {
        Applied { applied: self.applied.subscribe(), seen: None }
    }

    pub(crate) fn has_leader(&self) -> bool {
        true
    }
}

pub(crate) struct Applied {
    applied: Receiver<Option<u64>>,
    seen: Option<u64>,
}

impl Applied {
    /// Returns at once the first time.
    pub(crate) async fn changed(&mut self) -> Option<u64> {
        loop {
            preempt();
            let applied = (*self.applied.borrow_and_update())?;
            if self.seen.replace(applied) != Some(applied) {
                return self.seen;
            }
            self.applied.changed().await.ok()?;
        }
    }
}

/// The library's channel has no locks of shuttle's, so this is where another thread may run.
fn preempt() {
    shuttle::thread::sleep(std::time::Duration::ZERO);
}
