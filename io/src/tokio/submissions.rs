//! Hands the writes of a host's tasks to the thread of consensus together.
//!
//! One by one, each would wake that thread, and go to the log and to the peers in a batch of its own.

use std::sync::Mutex;

use ::tokio::runtime::Handle;
use futures_util::future::BoxFuture;

use crate::jobs::lock;

/// See the module.
#[derive(Default)]
pub(super) struct Submissions(Mutex<Vec<BoxFuture<'static, ()>>>);

impl std::fmt::Debug for Submissions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Submissions")
    }
}

impl Submissions {
    /// Lets the other tasks that are ready add theirs, and has `runtime` run all in their order. No task relies on another one for that.
    pub(super) async fn submit(&self, runtime: &Handle, work: BoxFuture<'static, ()>) {
        lock(&self.0).push(work);
        let _flush = Flush { submissions: self, runtime };
        ::tokio::task::yield_now().await;
    }
}

/// Flushes when it is dropped, also if the task that submits is.
struct Flush<'a> {
    submissions: &'a Submissions,
    runtime: &'a Handle,
}

impl Drop for Flush<'_> {
    fn drop(&mut self) {
        let all = std::mem::take(&mut *lock(&self.submissions.0));
        if !all.is_empty() {
            drop(self.runtime.spawn(async move {
                for work in all {
                    work.await;
                }
            }));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn work_runs_in_order_even_if_the_tasks_that_submit_it_are_dropped() {
        let runtime = ::tokio::runtime::Builder::new_current_thread().build().unwrap();
        let (submissions, (done, order)) = (Submissions::default(), mpsc::channel());
        let mut waiting = Vec::new();
        for n in 0..3 {
            let done = done.clone();
            let mut submit =
                Box::pin(submissions.submit(runtime.handle(), async move { done.send(n).unwrap() }.boxed()));
            assert!(submit.as_mut().now_or_never().is_none());
            waiting.push(submit);
        }
        drop(waiting);
        assert_eq!(runtime.metrics().num_alive_tasks(), 1, "they are handed over together");
        runtime.block_on(::tokio::task::yield_now());
        let ran = [(); 3].map(|()| order.try_recv().unwrap());
        assert_eq!(ran, [0, 1, 2]);
    }
}
