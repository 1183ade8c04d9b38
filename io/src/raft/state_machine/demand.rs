//! Applying on demand: a node that nobody is waiting for applies its entries in large batches.
//!
//! Each batch costs a hand-off to the applier's thread and back, and runs with cold CPU caches. On a follower it also
//! competes with the sync that the leader is waiting for. So the apply loop *rests* after a batch, while openraft
//! merges the commits that arrive meanwhile.
//!
//! A proposal, a read, or a wait for the applied state is *demand*, which ends the rest at once. A stale read does not
//! wait for that, so its view can be older by one rest.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex};
use std::task::Poll;

use futures_util::task::AtomicWaker;
use openraft_rt::watch::RecvError;
use quorate_core::LogId;

use super::StateMachineStore;
use crate::platform::{AsyncRuntime, Instant, Moment, OrderedWatch, Runtime, Watch, WatchReceiver, WatchSender};
use crate::sync::lock;
use crate::tuning::storage::APPLY;

/// Whether anybody has needed the applied state since the last rest.
#[derive(Debug, Default)]
pub(super) struct ApplyDemand {
    is_signalled: AtomicBool,
    /// When the last rest has ended, or the current one ends at the latest.
    rest_end: Mutex<Option<Moment>>,
    /// [`Applied`](crate::Applied) is unwind safe. A panic of its user cannot leave this waker inconsistent.
    apply_loop: AssertUnwindSafe<AtomicWaker>,
}

impl ApplyDemand {
    fn signal(&self) {
        // Every request calls this, and a load leaves the cache line shared.
        if !self.is_signalled.load(SeqCst) {
            self.is_signalled.store(true, SeqCst);
            self.apply_loop.wake();
        }
    }

    fn take(&self) -> bool {
        self.is_signalled.swap(false, SeqCst)
    }

    /// Waits for demand, and leaves it signalled: its cause may need more than the next batch.
    async fn wait(&self) {
        poll_fn(|cx| {
            self.apply_loop.register(cx.waker());
            if self.is_signalled.load(SeqCst) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    /// Until then, committed entries wait only because nobody needs them.
    pub(super) fn rest_end(&self) -> Option<Moment> {
        *lock(&self.rest_end)
    }
}

/// Watches the last entry that is applied and visible. Waiting on it is demand.
pub(crate) struct AppliedWatch {
    applied: <OrderedWatch as Watch>::Receiver<Option<LogId>>,
    demand: Arc<ApplyDemand>,
}

impl AppliedWatch {
    /// Returns the last applied entry once it satisfies `condition`.
    ///
    /// # Errors
    /// The store was dropped.
    pub(crate) async fn wait_until(
        &mut self,
        condition: impl Fn(&Option<LogId>) -> bool + Send,
    ) -> Result<Option<LogId>, RecvError> {
        let demand = &*self.demand;
        let is_satisfied = move |applied: &Option<LogId>| {
            let is_satisfied = condition(applied);
            if !is_satisfied {
                demand.signal();
            }
            is_satisfied
        };
        self.applied.wait_until(is_satisfied).await
    }
}

impl StateMachineStore {
    /// Watches the last applied entry.
    pub(crate) fn applied_watch(&self) -> AppliedWatch {
        AppliedWatch { applied: lock(&self.inner.applied).subscribe(), demand: self.inner.demand.clone() }
    }

    /// Asks for the committed entries to be applied without delay.
    pub(crate) fn signal_demand(&self) {
        self.inner.demand.signal();
    }

    /// Whether the apply loop is resting.
    pub(crate) fn is_resting(&self) -> bool {
        self.inner.demand.rest_end().is_some_and(|end| Moment::now() < end)
    }

    /// Rests after a batch that began at `started`, unless there is demand or the next batch is large already.
    pub(super) async fn rest(&self, started: Moment) {
        let demand = &self.inner.demand;
        let Some(log) = &self.inner.owner.log else { return };
        if demand.take() || APPLY.rest_backlog_max.is_reached_by(log.apply_backlog(self.applied()).entries) {
            return;
        }
        let end = started + APPLY.rest_interval.get();
        *lock(&demand.rest_end) = Some(end);
        let rested = Runtime::timeout_at(end, demand.wait()).await;
        *lock(&demand.rest_end) = Some(end.min(Moment::now()));
        APPLY.rest_interval.record(rested.is_err());
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::time::Duration;

    use futures_util::FutureExt;
    use openraft::storage::{IOFlushed, RaftLogStorage};
    use quorate_core::{Entry, Payload};

    use super::super::{OpenedStore, StoreLocation, StoreOwner};
    use super::*;
    use crate::disk::jobs::Jobs;
    use crate::platform::DynDisk;
    use crate::raft::log_store::{LogConfig, LogStore};
    use crate::raft::types::{entry_to, log_id_to};
    use crate::tokio::RealDisk;

    /// A store that has applied none of `backlog` committed entries.
    async fn store_with_backlog(backlog: usize) -> StateMachineStore {
        let (durable, durable_watch) = OrderedWatch::channel(None);
        let mut log = LogStore::in_memory(LogConfig::default(), durable);
        let ids = Vec::from_iter((0..backlog as u64).map(|index| LogId::new(1, index)));
        let entries = ids.iter().map(|id| entry_to(Entry { log_id: *id, payload: Payload::Blank }).unwrap());
        log.append(entries, IOFlushed::noop()).await.unwrap();
        log.save_committed(ids.last().copied().map(log_id_to)).await.unwrap();
        let applier = Jobs::start(&DynDisk::new(RealDisk), "apply");
        let machine = Arc::new(quorate_kv::Kv);
        let opened = OpenedStore::open(applier, StoreLocation::Memory, u64::MAX, machine, durable_watch).await;
        opened.unwrap().owned_by(StoreOwner { log: Some(log), ..StoreOwner::NONE })
    }

    /// The start of a batch after which only demand ends the rest.
    fn far_future() -> Moment {
        Moment::now() + Duration::from_secs(3_600)
    }

    #[test]
    fn demand_ends_a_rest_and_prevents_the_next_one() {
        Runtime::run(async {
            let store = store_with_backlog(1).await;
            let mut resting = pin!(store.rest(far_future()));
            assert!(resting.as_mut().now_or_never().is_none() && store.is_resting());
            store.signal_demand();
            assert!(resting.now_or_never().is_some() && !store.is_resting());
            assert!(store.rest(far_future()).now_or_never().is_some());
            assert!(store.rest(far_future()).now_or_never().is_none());
        });
    }

    #[test]
    fn only_a_wait_that_is_not_satisfied_is_demand() {
        Runtime::run(async {
            let store = store_with_backlog(1).await;
            let mut resting = pin!(store.rest(far_future()));
            let mut applied = store.applied_watch();
            assert!(applied.wait_until(Option::is_none).now_or_never().is_some());
            assert!(resting.as_mut().now_or_never().is_none());
            assert!(applied.wait_until(Option::is_some).now_or_never().is_none());
            assert!(resting.now_or_never().is_some());
        });
    }

    #[test]
    fn rest_ends_by_itself_and_does_not_limit_a_catch_up() {
        Runtime::run(async {
            let backlog_max = APPLY.rest_backlog_max.get();
            let store = store_with_backlog(backlog_max - 1).await;
            assert!(store.rest(far_future()).now_or_never().is_none());
            store.rest(Moment::now()).await;
            assert!(store_with_backlog(backlog_max).await.rest(far_future()).now_or_never().is_some());
        });
    }
}
