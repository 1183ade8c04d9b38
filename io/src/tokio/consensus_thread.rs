//! The dedicated thread for a node's own tasks: consensus, peer connections and timers. Neither a request handler nor
//! an application that blocks its runtime can delay a heartbeat there.
//!
//! The thread ends with the *host*, the runtime in which the node was started, or when the node is dropped.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use ::tokio::runtime::{Builder, Handle};
use ::tokio::task::JoinSet;
use futures_channel::oneshot;
use futures_util::future::{BoxFuture, FutureExt, Shared};
use tracing::dispatcher;

use super::quiet_openraft;
use crate::platform::Spawner;
use crate::runtime::TaskOutput;

/// A handle to the thread.
#[derive(Debug)]
pub(super) struct ConsensusThread {
    runtime: Handle,
    host: Handle,
    has_ended: Arc<AtomicBool>,
    /// Completes when the host and all tasks of the node have ended.
    ended: Shared<oneshot::Receiver<()>>,
    /// Dropping the handle ends the thread.
    _used: oneshot::Sender<()>,
}

impl ConsensusThread {
    pub(super) fn start(host: Handle) -> io::Result<Self> {
        let (stop, stopped) = oneshot::channel::<()>();
        let (built, runtime) = std::sync::mpsc::sync_channel(1);
        let log = quiet_openraft::subscriber();
        let thread = thread::Builder::new().name("consensus".to_owned()).spawn(move || {
            let _log = log.as_ref().map(dispatcher::set_default);
            match Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => {
                    let _ = built.send(Ok(runtime.handle().clone()));
                    let _ = runtime.block_on(stopped);
                }
                Err(error) => drop(built.send(Err(error))),
            }
        })?;
        let runtime = runtime.recv().map_err(io::Error::other)??;
        let has_ended = Arc::new(AtomicBool::new(false));
        let (used, unused) = oneshot::channel::<()>();
        let (alive, ended) = oneshot::channel();
        let guard = ThreadGuard { thread: Some(thread), stop: Some(stop), has_ended: has_ended.clone(), _alive: alive };
        drop(host.spawn(async move {
            // Capture the whole guard, so that it is dropped with the task.
            let mut guard = guard;
            let _ = unused.await;
            guard.thread = None;
        }));
        Ok(Self { runtime, host, has_ended, ended: ended.shared(), _used: used })
    }
}

impl Spawner for ConsensusThread {
    fn spawn(&self, task: BoxFuture<'static, ()>) {
        if !self.has_ended() {
            drop(self.runtime.spawn(task));
        } else if let Ok(here) = Handle::try_current() {
            drop(here.spawn(task));
        }
        // Without a runtime no task can run, and none waits.
    }

    fn on_host(&self, task: BoxFuture<'static, TaskOutput>) -> BoxFuture<'_, Option<TaskOutput>> {
        // Dropping a `JoinSet` cancels its tasks.
        let mut tasks = JoinSet::new();
        tasks.spawn_on(task, &self.host);
        Box::pin(async move { tasks.join_next().await?.ok() })
    }

    fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Acquire)
    }

    fn ended(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.ended.clone().map(drop))
    }
}

/// Lives in a task of the host, and stops the thread when that task ends.
struct ThreadGuard {
    /// `None` if the node was dropped. Otherwise the host is ending, and waits until the node's files are released.
    thread: Option<JoinHandle<()>>,
    stop: Option<oneshot::Sender<()>>,
    has_ended: Arc<AtomicBool>,
    _alive: oneshot::Sender<()>,
}

impl Drop for ThreadGuard {
    fn drop(&mut self) {
        self.has_ended.store(true, Ordering::Release);
        self.stop = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
