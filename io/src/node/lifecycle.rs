//! A node's lifecycle: running, stopping or failed, and the cancellation of its background tasks.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use super::context::NodeContext;
use super::{StopError, Storage};
use crate::disk::panic::WorkerPanic;
use crate::platform::{AsyncRuntime, OrderedWatch, Runtime, Select3, SenderOf, Watch, WatchReceiver, WatchSender};
use crate::raft::log_store::LogStore;
use crate::raft::state_machine::StateMachineStore;
use crate::sync::lock;

/// The result of the shutdown, once it has finished.
type StopResult = Option<Result<(), StopError>>;

pub(crate) struct Lifecycle {
    /// A stop was requested.
    stopping: AtomicBool,
    /// The node was removed from its cluster, and is draining requests.
    leaving: AtomicBool,
    /// The first failure, which stops the node.
    failure: Mutex<SenderOf<Option<StopError>>>,
    /// `true` while a failed node sends its last ping: see [`fail_with_last_ping`](Self::fail_with_last_ping).
    sends_last_ping: Mutex<SenderOf<bool>>,
    finished: Mutex<SenderOf<StopResult>>,
    /// Turns `true` when the background tasks should end.
    shutdown: Mutex<SenderOf<bool>>,
    ctx: Arc<NodeContext>,
}

impl Lifecycle {
    pub(crate) fn new(ctx: &Arc<NodeContext>) -> Self {
        Self {
            stopping: AtomicBool::new(false),
            leaving: AtomicBool::new(false),
            failure: Mutex::new(OrderedWatch::channel(None).0),
            sends_last_ping: Mutex::new(OrderedWatch::channel(false).0),
            finished: Mutex::new(OrderedWatch::channel(None).0),
            shutdown: Mutex::new(OrderedWatch::channel(false).0),
            ctx: ctx.clone(),
        }
    }

    /// Whether the shutdown has finished.
    pub(crate) fn has_ended(&self) -> bool {
        lock(&self.finished).borrow_watched().is_some()
    }

    /// The error that stopped the node, if any.
    pub(crate) fn failure(&self) -> Option<StopError> {
        lock(&self.failure).borrow_watched().clone()
    }

    /// Records the first failure.
    pub(crate) fn fail(&self, error: StopError) {
        let error = match error {
            // A removed node need not support the entries after its removal.
            StopError::OldProgram { .. } if self.ctx.member(self.ctx.node_id()).is_none() => {
                StopError::Removed(self.ctx.identity.cluster())
            }
            error => error,
        };
        lock(&self.failure).send_if_modified(|failure| {
            let first = failure.is_none();
            if first {
                tracing::error!(%error, "this node has stopped");
                *failure = Some(error);
            }
            first
        });
    }

    /// Records a failure at once, but delays [`stopped`](Self::stopped) until `ping` is done, because the host may exit
    /// then.
    pub(crate) async fn fail_with_last_ping(&self, error: StopError, ping: impl Future<Output = ()>) {
        lock(&self.sends_last_ping).send_if_different(true);
        self.fail(error);
        ping.await;
        lock(&self.sends_last_ping).send_if_different(false);
    }

    /// Waits for the [last ping](Self::fail_with_last_ping), if one is in flight.
    pub(crate) async fn wait_for_last_ping(&self) {
        let mut sends = lock(&self.sends_last_ping).subscribe();
        // The sender is in `self`.
        let _ = sends.wait_until(|sends| !*sends).await;
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed) || self.ctx.platform.has_ended()
    }

    /// Whether this node was removed, and is about to stop.
    pub(crate) fn is_leaving(&self) -> bool {
        self.leaving.load(Ordering::Acquire)
    }

    /// Stops this node because it was removed.
    pub(crate) async fn leave(&self) {
        self.fail(StopError::Removed(self.ctx.identity.cluster()));
        // The node must neither lead nor vote from now on.
        self.ctx.consensus.shutdown().await;
    }

    /// Runs a task until it ends or the node shuts down.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut shutdown = lock(&self.shutdown).subscribe();
        // Boxed, because the wrappers would hold and move several copies.
        let task = Box::pin(task);
        self.ctx.platform.spawn(async move {
            let _ = Runtime::select2(shutdown.wait_until(|stop| *stop), task).await;
        });
    }

    pub(crate) fn mark_leaving(&self) {
        self.leaving.store(true, Ordering::Release);
    }

    /// Returns whether this is the first stop request.
    pub(crate) fn mark_stopping(&self) -> bool {
        !self.stopping.swap(true, Ordering::Relaxed)
    }

    pub(crate) fn end_tasks(&self) {
        lock(&self.shutdown).send_if_different(true);
    }

    /// Records the result of the shutdown. The first result wins.
    pub(crate) fn end(&self, result: Result<(), StopError>) {
        lock(&self.finished).send_if_modified(|finished| {
            let first = finished.is_none();
            finished.get_or_insert(result);
            first
        });
    }

    /// Waits until the shutdown has finished.
    pub(crate) async fn ended(&self) -> Result<(), StopError> {
        let mut finished = lock(&self.finished).subscribe();
        match finished.wait_until(Option::is_some).await {
            Ok(Some(result)) => result,
            _ => Err(StopError::Raft("the node is gone".to_owned())),
        }
    }

    /// Waits until the shutdown has finished, or the node has failed.
    pub(crate) async fn stopped(&self) -> Result<(), StopError> {
        let mut failure = lock(&self.failure).subscribe();
        let mut finished = lock(&self.finished).subscribe();
        let failed = async {
            let failure = failure.wait_until(Option::is_some).await;
            self.wait_for_last_ping().await;
            failure
        };
        let stopped = finished.wait_until(Option::is_some);
        match Runtime::select3(failed, stopped, self.ctx.platform.ended()).await {
            Select3::First(Ok(Some(error))) => Err(error),
            Select3::Second(Ok(Some(result))) => result,
            Select3::Third(()) => Err(StopError::Raft("the runtime that the node was started in has ended".to_owned())),
            // The senders are in `self`.
            _ => Err(StopError::Raft("the node is gone".to_owned())),
        }
    }

    /// Fails the node when consensus stops, as it does permanently at the first storage error.
    pub(crate) async fn watch_consensus(&self) {
        self.ctx.consensus.watch().stopped().await;
        if !self.is_stopping() {
            let NodeContext { config, log, store, consensus, .. } = &*self.ctx;
            self.fail(stop_cause(&config.storage, log, store, &consensus.stop_cause()));
        }
    }
}

/// Why consensus stopped. Prefers a storage error, which is clearer than the error from consensus.
pub(crate) fn stop_cause(storage: &Storage, log: &LogStore, store: &StateMachineStore, raft: &str) -> StopError {
    if let Some(error) = log.failure() {
        return log_failure(storage, &error);
    }
    store.fault().map_or_else(|| StopError::Raft(raft.to_owned()), |error| StopError::from(&error))
}

/// Corruption needs an operator; after any other log failure a restart may help.
pub(crate) fn log_failure(storage: &Storage, error: &io::Error) -> StopError {
    if error.get_ref().is_some_and(|cause| cause.is::<WorkerPanic>()) {
        return StopError::Internal(error.to_string());
    }
    let dir = storage.dir().map(Path::to_owned).unwrap_or_default();
    match error.kind() {
        io::ErrorKind::InvalidData => StopError::LogDamaged { dir, what: error.to_string() },
        _ => StopError::Storage(error.to_string()),
    }
}
