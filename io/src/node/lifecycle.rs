//! Whether a node runs, how it stops, and why.

use std::io;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::{Node, StopError};
use crate::jobs::{Jobs, lock};
use crate::platform::{AsyncRuntime, Platform, Select2, Select3, SenderOf, Watch, WatchOf, WatchReceiver, WatchSender};
use crate::raft::log_store::LogStore;
use crate::raft::state_machine::StateMachineStore;

/// Longest wait for requests under way when a node stops.
const DRAIN: Duration = Duration::from_secs(5);
/// Between two checks whether a node is ready.
const READY_EVERY: Duration = Duration::from_millis(10);

/// How stopping ended, once it has.
type Finished = Option<Result<(), StopError>>;

/// How far the life of a node is.
pub(crate) struct Lifecycle<P: Platform> {
    /// It was asked to stop.
    stopping: AtomicBool,
    /// It was removed from its cluster, and finishes what is under way.
    pub(crate) leaving: AtomicBool,
    /// The first failure; the node has then stopped.
    failure: Mutex<SenderOf<P, Option<StopError>>>,
    /// How stopping ended, once it has.
    finished: Mutex<SenderOf<P, Finished>>,
    /// Turns `true` when the background tasks should end.
    shutdown: Mutex<SenderOf<P, bool>>,
}

impl<P: Platform> Lifecycle<P> {
    pub(crate) fn new() -> Self {
        let (failure, _) = WatchOf::<P>::channel(None);
        let (finished, _) = WatchOf::<P>::channel(None);
        let (shutdown, _) = WatchOf::<P>::channel(false);
        Self {
            stopping: AtomicBool::new(false),
            leaving: AtomicBool::new(false),
            failure: Mutex::new(failure),
            finished: Mutex::new(finished),
            shutdown: Mutex::new(shutdown),
        }
    }

    /// Whether the node has stopped, by itself or not.
    pub(crate) fn has_ended(&self) -> bool {
        lock(&self.finished).borrow_watched().is_some()
    }
}

impl<P: Platform> Node<P> {
    /// Waits until this node is ready to serve: it belongs to a cluster that has a leader. That takes a quorum, so start all nodes
    /// before you wait for one. Until then [`health`](Self::health) says why it is not ready.
    ///
    /// # Errors
    /// Why it has stopped.
    pub async fn ready(&self) -> Result<(), StopError> {
        while self.health().ready.is_err() {
            if let Ok(ended) = P::Runtime::timeout(READY_EVERY, self.stopped()).await {
                ended?;
                return Err(StopError::Stopped);
            }
        }
        Ok(())
    }

    /// Waits until the node has stopped: because [`stop`](Self::stop) was called, or by itself.
    ///
    /// # Errors
    /// Why it has stopped by itself.
    pub async fn stopped(&self) -> Result<(), StopError> {
        let Lifecycle { failure, finished, .. } = &self.inner.life;
        let (mut failure, mut finished) = (lock(failure).subscribe(), lock(finished).subscribe());
        let (failed, stopped) = (failure.wait_until(Option::is_some), finished.wait_until(Option::is_some));
        match P::Runtime::select3(failed, stopped, self.inner.platform.ended()).await {
            Select3::First(Ok(Some(error))) => Err(error),
            Select3::Second(Ok(Some(result))) => result,
            Select3::Third(()) => Err(StopError::Raft("the runtime that the node was started in has ended".to_owned())),
            // The senders are in `inner`, which `self` holds.
            _ => Err(StopError::Raft("the node is gone".to_owned())),
        }
    }

    /// Stops: refuses new writes, finishes those under way, hands leadership over, stops consensus, makes the log
    /// durable, and releases the directory. Bounded in time: what a hung disk does not finish is left to recovery. May
    /// be called more than once; every call returns when the node has stopped.
    ///
    /// # Errors
    /// Why the node had stopped by itself, or why its log could not be closed cleanly. It has stopped all the same.
    pub async fn stop(&self) -> Result<(), StopError> {
        let mut finished = lock(&self.inner.life.finished).subscribe();
        if !self.inner.life.stopping.swap(true, Ordering::Relaxed) {
            // In a task of its own: a caller that gives up does not leave a half-stopped node.
            let node = self.clone();
            self.inner.platform.spawn(async move { node.finish().await });
        }
        let ended = P::Runtime::select2(finished.wait_until(Option::is_some), self.inner.platform.ended()).await;
        if let Select2::Second(()) = ended
            && lock(&self.inner.life.finished).borrow_watched().is_none()
        {
            // That task has ended with the runtime, or runs in another one and does the same.
            self.finish().await;
        }
        match finished.wait_until(Option::is_some).await {
            Ok(Some(result)) => result,
            _ => Err(StopError::Raft("the node is gone".to_owned())),
        }
    }

    async fn finish(&self) {
        let result = self.shut_down().await;
        lock(&self.inner.life.finished).send_if_modified(|finished| {
            let first = finished.is_none();
            finished.get_or_insert(result);
            first
        });
    }

    async fn shut_down(&self) -> Result<(), StopError> {
        let inner = &self.inner;
        let failed = self.failure();
        if failed.is_none() {
            self.drain().await;
            self.leave_leadership(|_, _, _| true).await;
        }
        lock(&inner.life.shutdown).send_if_different(true);
        if let Some(server) = lock(&inner.server).take() {
            server.shutdown();
        }
        inner.peers.shutdown();
        let _ = P::Runtime::timeout(DRAIN, inner.consensus.shutdown()).await;
        let closed = P::Runtime::timeout(DRAIN, inner.log.close()).await;
        let idle = P::Runtime::timeout(DRAIN, end_writing(&inner.log, &inner.store, inner.dir.jobs.as_ref())).await;
        if idle.is_ok() {
            // Otherwise something may still write there: the directory is not free.
            drop(lock(&inner.dir.lock).take());
        }
        match (failed, closed) {
            (Some(error), _) => Err(error),
            (None, Ok(closed)) => closed.map_err(|e: io::Error| StopError::Storage(e.to_string())),
            (None, Err(_)) => Err(StopError::Storage("the disk does not answer".to_owned())),
        }
    }

    /// Why the node has stopped by itself, if it has.
    pub(crate) fn failure(&self) -> Option<StopError> {
        lock(&self.inner.life.failure).borrow_watched().clone()
    }

    /// Records the first failure.
    pub(crate) fn fail(&self, error: StopError) {
        let error = match error {
            // A removed node need not be able to apply what comes after its removal.
            StopError::OldProgram { .. } if self.record_of(self.node_id()).is_none() => {
                StopError::Removed(self.inner.identity.cluster())
            }
            error => error,
        };
        lock(&self.inner.life.failure).send_if_modified(|failure| {
            let first = failure.is_none();
            if first {
                tracing::error!(%error, "this node has stopped");
                *failure = Some(error);
            }
            first
        });
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.inner.life.stopping.load(Ordering::Relaxed) || self.inner.platform.has_ended()
    }

    /// Whether this node was removed, and is about to stop.
    pub(crate) fn is_leaving(&self) -> bool {
        self.inner.life.leaving.load(Ordering::Acquire)
    }

    /// Stops this node: it was removed.
    pub(crate) async fn leave(&self) {
        self.fail(StopError::Removed(self.inner.identity.cluster()));
        // It neither leads nor votes from here on.
        self.inner.consensus.shutdown().await;
    }

    /// Runs a task until it ends or the node shuts down.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut shutdown = lock(&self.inner.life.shutdown).subscribe();
        self.inner.platform.spawn(async move {
            let _ = P::Runtime::select2(shutdown.wait_until(|stop| *stop), task).await;
        });
    }

    pub(crate) async fn drain(&self) {
        if P::Runtime::timeout(DRAIN, self.idle()).await.is_err() {
            tracing::warn!("this node stops while writes are under way: their clients do not learn the outcome");
        }
    }

    /// Returns when no write is under way.
    pub(crate) async fn idle(&self) {
        while self.inner.writes.limit.writes() > 0 {
            P::Runtime::sleep(Duration::from_millis(5)).await;
        }
    }
}

/// Waits until nothing writes in a node's directory any more, even if parts of the node still exist: a snapshot that is being
/// built or received holds the store. The log is closed already.
pub(crate) async fn end_writing<P: Platform>(
    log: &LogStore<P>,
    store: &StateMachineStore<P>,
    jobs: Option<&Jobs<P::Disk>>,
) {
    store.close().await;
    for jobs in jobs.into_iter().chain(log.jobs()) {
        jobs.finish().await;
    }
}
