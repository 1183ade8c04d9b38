//! Cancellation safety: work that must finish even if its client disconnects.

use futures_util::future::BoxFuture;
use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate_core::probe;

/// Runs `work` in the request's task, which identifies the writer. If dropped, the work continues in a new task.
pub(super) async fn uncancellable<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> T {
    let mut guard = SpawnOnDrop(None);
    let done = guard.0.insert(Box::pin(work)).await;
    guard.0 = None;
    done
}

struct SpawnOnDrop<T: Send + 'static>(Option<BoxFuture<'static, T>>);

impl<T: Send + 'static> Drop for SpawnOnDrop<T> {
    fn drop(&mut self) {
        // Work that has panicked cannot continue.
        if let Some(work) = self.0.take().filter(|_| !std::thread::panicking()) {
            probe!("service: work continues after its client has left");
            drop(Runtime::spawn(work));
        }
    }
}
