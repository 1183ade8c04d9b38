//! Tasks that work both on tokio and in the simulator, and their end when the handle stops.

use std::any::Any;
use std::fmt;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_channel::oneshot;
use futures_util::FutureExt;
use futures_util::future::{AbortHandle, Abortable, BoxFuture, Shared};

use super::time::{timeout, unless};
use super::{Store, locked};
use crate::runtime;

/// The interval at which a shutdown checks whether the tasks have ended and their leases are revoked.
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// How long a shutdown waits for that: enough for an election, or for a remote handle to leave a silent endpoint.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

/// A task of [`Store::spawn_task`]. Await it for its result. Dropping it lets the task continue.
pub struct Task<T> {
    result: oneshot::Receiver<Result<T, TaskError>>,
    abort: AbortHandle,
}

/// Why a [`Task`] has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TaskError {
    /// The task has panicked with this message.
    #[error("a task has panicked: {0}")]
    Panicked(String),
    /// The task was aborted, or the handle has stopped.
    #[error("the task was cancelled")]
    Cancelled,
}

/// The application's tasks, and the releases that a shutdown waits for.
#[derive(Default)]
pub(super) struct TaskSet {
    unfinished: Arc<AtomicUsize>,
    ending: Signal<()>,
    first_panic: Signal<TaskError>,
}

/// Delays a shutdown until it is dropped.
pub(super) struct Unfinished(Arc<AtomicUsize>);

/// A value that is set once, and that many can wait for.
pub(crate) struct Signal<T> {
    sender: Mutex<Option<oneshot::Sender<T>>>,
    receiver: Shared<oneshot::Receiver<T>>,
}

impl Store {
    /// Runs a task in the background until it ends or the handle stops. Unlike `tokio::spawn`, this also works in the
    /// simulator. Like a clone of the handle, the task keeps the node running.
    ///
    /// A panic ends only its task. It is logged, and reported by the [`Task`] and by [`panicked`](Self::panicked).
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let handle = store.clone();
    /// let task = store.spawn_task(async move { handle.put("done", "yes").await });
    /// let revision = task.await??;
    /// assert_eq!(store.revision().await?, revision);
    /// # Ok(()) }
    /// ```
    pub fn spawn_task<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> Task<T> {
        let (sender, result) = oneshot::channel();
        let (abort, registration) = AbortHandle::new_pair();
        self.spawn_for_application(Box::pin(async move {
            let caught = Abortable::new(AssertUnwindSafe(task).catch_unwind(), registration).await;
            match caught {
                Ok(Ok(output)) => drop(sender.send(Ok(output))),
                Ok(Err(panic)) => {
                    drop(sender.send(Err(TaskError::of_panic(&*panic))));
                    resume_unwind(panic);
                }
                Err(_aborted) => {}
            }
        }));
        Task { result, abort }
    }

    /// As [`spawn_task`](Self::spawn_task), for a task whose end nobody awaits.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let mut changes = store.watch("done").await?;
    /// let handle = store.clone();
    /// store.spawn(async move { drop(handle.put("done", "yes").await) });
    /// changes.next_event().await?;
    /// # Ok(()) }
    /// ```
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_for_application(Box::pin(task));
    }

    /// Completes when any task of this handle has panicked. A program whose tasks must all run should then exit.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.spawn(async { panic!("a bug") });
    /// assert_eq!(store.panicked().await, TaskError::Panicked("a bug".into()));
    /// # Ok(()) }
    /// ```
    pub fn panicked(&self) -> impl Future<Output = TaskError> + Send + use<> {
        self.shared.tasks.first_panic.wait()
    }

    fn spawn_for_application(&self, task: BoxFuture<'static, ()>) {
        let ending = self.shared.tasks.ending.wait();
        let unfinished = self.shared.tasks.begin();
        self.spawn_own(Box::pin(async move {
            // The task's leases must begin their release before it counts as finished.
            _ = unless(ending, task).await;
            drop(unfinished);
        }));
    }

    /// Spawns a task that continues while a shutdown releases the leases.
    pub(super) fn spawn_own(&self, task: BoxFuture<'static, ()>) {
        let store = self.clone();
        runtime::spawn(Box::pin(async move {
            if let Ok(Err(panic)) = unless(store.backend.tasks_end(), AssertUnwindSafe(task).catch_unwind()).await {
                let error = TaskError::of_panic(&*panic);
                tracing::error!("{error}");
                store.shared.tasks.first_panic.set(error);
                // The runtime decides what else a panic means. The simulator fails the run.
                resume_unwind(panic);
            }
        }));
    }
}

impl<T> Task<T> {
    /// Cancels the task at its next `await`, which releases its leases and locks.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let task = store.spawn_task(std::future::pending::<()>());
    /// task.abort();
    /// assert_eq!(task.await, Err(TaskError::Cancelled));
    /// # Ok(()) }
    /// ```
    pub fn abort(&self) {
        self.abort.abort();
    }
}

impl<T> Future for Task<T> {
    type Output = Result<T, TaskError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.result.poll_unpin(cx).map(|result| result.unwrap_or(Err(TaskError::Cancelled)))
    }
}

impl<T> fmt::Debug for Task<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Task").finish_non_exhaustive()
    }
}

impl TaskError {
    fn of_panic(panic: &(dyn Any + Send)) -> Self {
        let message = panic.downcast_ref::<&str>().copied().or(panic.downcast_ref::<String>().map(String::as_str));
        Self::Panicked(message.unwrap_or("no message").to_owned())
    }
}

impl TaskSet {
    pub(super) fn begin(&self) -> Unfinished {
        self.unfinished.fetch_add(1, Ordering::AcqRel);
        Unfinished(self.unfinished.clone())
    }

    /// Ends the application's tasks, and waits until all dropped leases and locks are released.
    pub(super) async fn end(&self) {
        self.ending.set(());
        let finished = async {
            while self.unfinished.load(Ordering::Acquire) > 0 {
                runtime::sleep(RELEASE_POLL_INTERVAL).await;
            }
        };
        if timeout(RELEASE_TIMEOUT, finished).await.is_none() {
            tracing::warn!(
                "stopping without having released all leases and locks in {} s; the rest expire after their TTLs",
                RELEASE_TIMEOUT.as_secs()
            );
        }
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

impl<T: Clone + Send + Sync + 'static> Signal<T> {
    /// Only the first value counts.
    pub(crate) fn set(&self, value: T) {
        if let Some(sender) = locked(&self.sender).take() {
            drop(sender.send(value));
        }
    }

    /// Never completes if the signal is dropped without a value.
    pub(crate) fn wait(&self) -> BoxFuture<'static, T> {
        let receiver = self.receiver.clone();
        Box::pin(async move {
            match receiver.await {
                Ok(value) => value,
                Err(oneshot::Canceled) => std::future::pending().await,
            }
        })
    }
}

impl<T: Clone> Default for Signal<T> {
    fn default() -> Self {
        let (sender, receiver) = oneshot::channel();
        Self { sender: Mutex::new(Some(sender)), receiver: receiver.shared() }
    }
}
