//! A job queue: runs closures that do blocking I/O on a disk worker, one at a time.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use futures_channel::oneshot;
use quorate_core::disk::{Disk, Step, Wake, Worker};
use quorate_core::tuning::DISK_JOBS;

use super::panic::{WorkerPanic, report_panic};
use crate::platform::{DynDisk, DynWake, Instant, Moment};
use crate::sync::{Arc, Mutex, lock};

/// The worker has stopped. The job may or may not have run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the disk worker has stopped")]
pub struct JobsStopped;

/// Publishes a job's result after its I/O has completed.
type JobCompletion = Box<dyn FnOnce(&JobWorker) + Send>;
type DiskJob = Box<dyn FnOnce(&JobWorker) -> JobCompletion + Send>;
type PanicHandler = Box<dyn FnOnce(WorkerPanic) + Send>;
/// Returns the pause after a background job of this duration.
type PausePolicy = std::sync::Arc<dyn Fn(Duration) -> Duration + Send + Sync>;

/// Jobs run in FIFO order, except that a `High` job overtakes `Low` jobs at the end of the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Priority {
    Low,
    Normal,
    High,
}

#[derive(Default)]
struct JobQueue {
    jobs: VecDeque<DiskJob>,
    /// The low-priority jobs that follow `jobs`.
    low: VecDeque<DiskJob>,
    /// No handle is left, or the queue was finished: the worker stops when the queue is empty.
    closed: bool,
    /// The worker has stopped: a new job would wait forever.
    stopped: bool,
    on_panic: Option<PanicHandler>,
    pause_policy: Option<PausePolicy>,
}

impl JobQueue {
    fn push(&mut self, job: DiskJob, priority: Priority) {
        let ahead = match priority {
            Priority::Low => return self.low.push_back(job),
            Priority::Normal => self.low.len(),
            Priority::High => DISK_JOBS.low_ahead_max.limit(self.low.len()),
        };
        self.jobs.extend(self.low.drain(..ahead));
        self.jobs.push_back(job);
    }

    fn pop(&mut self) -> Option<DiskJob> {
        self.jobs.pop_front().or_else(|| self.low.pop_front())
    }
}

struct QueueHandle {
    queue: Arc<Mutex<JobQueue>>,
    wake: DynWake,
}

impl Drop for QueueHandle {
    fn drop(&mut self) {
        lock(&self.queue).closed = true;
        self.wake.wake();
    }
}

/// A queue of closures that do blocking disk I/O. A [`Worker`] runs each in one step, by arrival and priority. Cheap to
/// clone; the worker drains the queue and stops when the last clone is dropped.
#[derive(Clone)]
pub struct Jobs {
    handle: Arc<QueueHandle>,
    priority: Priority,
}

impl fmt::Debug for Jobs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Jobs")
    }
}

impl Jobs {
    /// Starts a worker on `disk`.
    pub fn start(disk: &DynDisk, name: &str) -> Self {
        let queue = Arc::new(Mutex::new(JobQueue::default()));
        let wake = disk.start(name, JobWorker { name: name.to_owned(), disk: disk.clone(), queue: queue.clone() });
        Self { handle: Arc::new(QueueHandle { queue, wake }), priority: Priority::Normal }
    }

    /// Replaces the handler for a job that panics. It runs before any caller gets [`JobsStopped`], which would
    /// otherwise be recorded as the cause.
    pub(crate) fn on_panic(&self, handler: impl FnOnce(WorkerPanic) + Send + 'static) {
        lock(&self.handle.queue).on_panic = Some(Box::new(handler));
    }

    /// Sets how long the worker pauses after a [background job](Self::post_background), given the job's duration.
    pub(crate) fn set_pause_policy(&self, policy: impl Fn(Duration) -> Duration + Send + Sync + 'static) {
        lock(&self.handle.queue).pause_policy = Some(std::sync::Arc::new(policy));
    }

    /// A handle to the same queue whose jobs have this priority.
    pub(crate) fn with_priority(&self, priority: Priority) -> Self {
        Self { handle: self.handle.clone(), priority }
    }

    /// Queues `job`, and returns its result after its I/O has completed. Dropping the future does not cancel the job.
    ///
    /// # Errors
    /// [`JobsStopped`], also if the job panics.
    pub async fn run<T, F>(&self, job: F) -> Result<T, JobsStopped>
    where
        T: Send + 'static,
        F: FnOnce(&DynDisk) -> T + Send + 'static,
    {
        self.run_then(job, |value| value).await
    }

    /// As [`run`](Self::run). The worker then passes the result through `publish`, which must do no I/O.
    pub(crate) async fn run_then<T: Send + 'static, U: Send + 'static>(
        &self,
        job: impl FnOnce(&DynDisk) -> T + Send + 'static,
        publish: impl FnOnce(T) -> U + Send + 'static,
    ) -> Result<U, JobsStopped> {
        let (sender, receiver) = oneshot::channel();
        self.push(Box::new(move |worker: &JobWorker| {
            // `sender` stays outside of the steps, so that it is dropped only after a panic is reported.
            let value = worker.step(job);
            Box::new(move |worker: &JobWorker| drop(sender.send(worker.step(|_| publish(value)))))
        }));
        receiver.await.map_err(|_| JobsStopped)
    }

    /// Queues `job` without waiting for it. If the worker has stopped, `job` is dropped.
    pub fn post<F>(&self, job: F)
    where
        F: FnOnce(&DynDisk) + Send + 'static,
    {
        self.post_to_worker(|worker| job(&worker.disk));
    }

    /// As [`post`](Self::post). The worker then leaves the disk to others for as long as the pause policy says, unless
    /// a job of a higher priority waits.
    pub(crate) fn post_background(&self, job: impl FnOnce(&DynDisk) + Send + 'static) {
        self.post_to_worker(|worker| {
            let started = Moment::now();
            job(&worker.disk);
            worker.pause_after(started.elapsed());
        });
    }

    /// Waits for the queued jobs and rejects later ones, even if other handles exist.
    pub async fn finish(&self) {
        let (sender, receiver) = oneshot::channel::<()>();
        // The sender is dropped with the last job, even if that job never runs.
        let last: DiskJob = Box::new(move |_: &JobWorker| Box::new(move |_: &JobWorker| drop(sender)));
        self.push_and(last, |queue| queue.closed = true);
        let _ = receiver.await;
    }

    fn post_to_worker(&self, job: impl FnOnce(&JobWorker) + Send + 'static) {
        self.push(Box::new(move |worker: &JobWorker| {
            worker.step(|_| job(worker));
            Box::new(|_: &JobWorker| {})
        }));
    }

    fn push(&self, job: DiskJob) {
        self.push_and(job, |_| {});
    }

    fn push_and(&self, job: DiskJob, then: impl FnOnce(&mut JobQueue)) {
        let mut queue = lock(&self.handle.queue);
        if queue.closed || queue.stopped {
            // Unlock first: dropping the job's captures may post another job.
            drop(queue);
            drop(job);
            return;
        }
        queue.push(job, self.priority);
        then(&mut queue);
        drop(queue);
        self.handle.wake.wake();
    }
}

struct JobWorker {
    name: String,
    disk: DynDisk,
    queue: Arc<Mutex<JobQueue>>,
}

impl JobWorker {
    fn step<T>(&self, step: impl FnOnce(&DynDisk) -> T) -> T {
        report_panic(&self.name, self, |worker| step(&worker.disk), Self::panicked)
    }

    fn pause_after(&self, worked: Duration) {
        let (policy, is_awaited) = {
            let queue = lock(&self.queue);
            (queue.pause_policy.clone(), !queue.jobs.is_empty())
        };
        let Some(policy) = policy else { return };
        // The policy learns of the work even if there is no pause.
        let pause = policy(worked);
        if !is_awaited {
            self.disk.throttle(pause);
        }
    }

    fn panicked(&self, panic: WorkerPanic) {
        let handler = lock(&self.queue).on_panic.take();
        if let Some(handler) = handler {
            handler(panic);
        }
    }
}

impl Worker for JobWorker {
    type Done = JobCompletion;

    fn work(&mut self) -> Step<JobCompletion> {
        let (job, closed) = {
            let mut queue = lock(&self.queue);
            (queue.pop(), queue.closed)
        };
        match job {
            Some(job) => Step::Done(job(self)),
            None if closed => Step::Stop,
            None => Step::Idle,
        }
    }

    fn done(&mut self, completion: JobCompletion) {
        completion(self);
    }
}

impl Drop for JobWorker {
    fn drop(&mut self) {
        let abandoned = {
            let mut queue = lock(&self.queue);
            queue.stopped = true;
            (std::mem::take(&mut queue.jobs), std::mem::take(&mut queue.low))
        };
        drop(abandoned);
    }
}
