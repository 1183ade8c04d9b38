//! The threads of a process in a metered run: see [`crate::cost`]. A step takes effect at once, and its thread is busy
//! afterwards.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use quorate::inside::Spawner;
use quorate::inside::runtime::TaskOutput;
use quorate_check::history::Violation;
use quorate_core::Work;

use super::clock::Sleep;
use super::meter::{self, MeteredStep, RequestMemory, SimThread};
use super::time::global_now;
use crate::cost::{format_work, group_digits};
use crate::property::{CONSENSUS_POLL_IS_BOUNDED, HOST_POLL_IS_BOUNDED, REQUEST_MEMORY_IS_BOUNDED};

/// Tasks wait for their thread only once it is this far behind, so that small steps need no timer.
const GRAIN_NS: u64 = 200_000;

/// A future that is polled only while its thread is free.
pub(super) struct OnThread<T> {
    future: Pin<Box<dyn Future<Output = T> + Send>>,
    thread: SimThread,
    /// A description of the request that it serves.
    request: Option<String>,
    memory: Option<Arc<RequestMemory>>,
    wait: Option<Sleep>,
}

impl<T> OnThread<T> {
    pub(super) fn task(thread: SimThread, future: impl Future<Output = T> + Send + 'static) -> Self {
        Self { future: Box::pin(future), thread, request: None, memory: None, wait: None }
    }

    pub(super) fn request(node: u32, request: String, future: impl Future<Output = T> + Send + 'static) -> Self {
        let memory = meter::costs().and_then(|costs| costs.request_bytes_max).map(|_| Arc::default());
        Self { request: Some(request), memory, ..Self::task(SimThread::Host(node), future) }
    }

    fn check(&self, work: Work) {
        let Some(costs) = meter::costs() else { return };
        let (property, work_max, node, name) = match self.thread {
            SimThread::Consensus(node) => (CONSENSUS_POLL_IS_BOUNDED, costs.consensus_poll_max, node, "consensus"),
            SimThread::Host(node) => (HOST_POLL_IS_BOUNDED, costs.host_poll_max, node, "host"),
        };
        let task = self.request.as_deref().unwrap_or("a background task");
        if work.exceeds(work_max) {
            let work = format_work(work);
            let work_max = format_work(work_max);
            let what =
                format!("one poll on the {name} thread of n{node} visited {work}; the limit is {work_max}: {task}");
            meter::report(Violation::new(property, what, []));
        }
        if let Some((memory, bytes_max)) = self.memory.as_ref().zip(costs.request_bytes_max)
            && memory.peak() > bytes_max
        {
            let peak = group_digits(memory.peak());
            let bytes_max = group_digits(bytes_max);
            let what = format!("a request held {peak} bytes of n{node}'s state; the limit is {bytes_max}: {task}");
            meter::report(Violation::new(REQUEST_MEMORY_IS_BOUNDED, what, []));
        }
    }
}

impl<T> Future for OnThread<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let this = self.get_mut();
        loop {
            if let Some(wait) = &mut this.wait {
                ready!(Pin::new(wait).poll(cx));
            }
            let free_at = meter::busy_until(this.thread);
            this.wait = (free_at > global_now() + GRAIN_NS).then(|| Sleep::until_global(free_at));
            if this.wait.is_none() {
                break;
            }
        }
        let step = MeteredStep { thread: Some(this.thread), memory: this.memory.clone(), ..MeteredStep::default() };
        let (poll, step) = meter::measure(step, || this.future.as_mut().poll(cx));
        if step.busy_ns > 0 {
            meter::occupy(this.thread, step.busy_ns);
        }
        this.check(step.work);
        poll
    }
}

/// Places the tasks of a node on its threads.
#[derive(Debug)]
pub(super) struct SimSpawner {
    pub(super) node: u32,
}

impl Spawner for SimSpawner {
    fn spawn(&self, task: BoxFuture<'static, ()>) {
        if meter::is_on() {
            drop(madsim::task::spawn(OnThread::task(SimThread::Consensus(self.node), task)));
        } else {
            drop(madsim::task::spawn(task));
        }
    }

    fn on_host(&self, task: BoxFuture<'static, TaskOutput>) -> BoxFuture<'_, Option<TaskOutput>> {
        if meter::is_on() {
            Box::pin(OnThread::task(SimThread::Host(self.node), task).map(Some))
        } else {
            Box::pin(task.map(Some))
        }
    }
}

/// The thread of the running task, if that is metered.
pub(super) fn current() -> Option<SimThread> {
    meter::with_step(|step| step.thread)?
}

/// Runs work that has a thread of its own. Also returns the global time at which it ends, if it takes any.
pub(super) fn run_dedicated<T>(work: impl FnOnce() -> T) -> (T, Option<u64>) {
    if !meter::is_on() {
        return (work(), None);
    }
    let memory = meter::with_step(|step| step.memory.clone()).flatten();
    let (value, step) = meter::measure(MeteredStep { memory, ..MeteredStep::default() }, work);
    (value, (step.busy_ns > 0).then(|| global_now().saturating_add(step.busy_ns)))
}

/// Runs the part of a worker's step that publishes its outcome. It holds locks that the consensus thread takes, so it
/// has the same limit as a poll there.
pub(super) fn run_publishing(worker: &str, publish: impl FnOnce()) {
    let Some(costs) = meter::costs() else { return publish() };
    // No thread is occupied, so the machine's number is irrelevant.
    let step = MeteredStep { thread: Some(SimThread::Consensus(0)), ..MeteredStep::default() };
    let ((), MeteredStep { work, .. }) = meter::measure(step, publish);
    if work.exceeds(costs.consensus_poll_max) {
        let work = format_work(work);
        let work_max = format_work(costs.consensus_poll_max);
        let what = format!("the thread `{worker}` visited {work} under a lock of consensus; the limit is {work_max}");
        meter::report(Violation::new(CONSENSUS_POLL_IS_BOUNDED, what, []));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;
    use std::time::Duration;

    use bytes::Bytes;
    use openraft_rt::AsyncRuntime;

    use super::*;
    use crate::cost::Costs;
    use crate::platform::{SimRuntime, run};

    const MS: u64 = 1_000_000;

    fn read(rows: u64) -> Vec<Option<Bytes>> {
        (0..rows).map(|_| meter::row(Some(b"k"), Some(Bytes::from_static(b"123456789")))).collect()
    }

    /// When a timer of 10 ms fires on a thread, in milliseconds, while `load` runs on the consensus thread of n1.
    fn timer_beside(load: impl Future<Output = ()> + Send + 'static, thread: SimThread) -> u64 {
        run(1, move || async move {
            meter::start(Costs::default().with_row_price(Duration::from_millis(1)), |violation| {
                panic!("{violation:?}")
            });
            let started = global_now();
            drop(SimRuntime::spawn(OnThread::task(SimThread::Consensus(1), load)));
            OnThread::task(thread, SimRuntime::sleep(Duration::from_millis(10))).await;
            (global_now() - started) / MS
        })
    }

    #[test]
    fn a_long_poll_delays_the_timers_of_its_thread_only() {
        let threads = [SimThread::Consensus(1), SimThread::Host(1), SimThread::Consensus(2)];
        assert_eq!(threads.map(|thread| timer_beside(async { drop(read(500)) }, thread)), [500, 10, 10]);
    }

    #[test]
    fn a_spawned_task_stays_on_the_thread() {
        let load = async { drop(SimRuntime::spawn(async { drop(read(500)) })) };
        assert_eq!(timer_beside(load, SimThread::Consensus(1)), 500);
    }

    #[test]
    fn blocking_work_and_checks_delay_no_other_task() {
        let load = async {
            meter::unmetered(|| read(500));
            drop(SimRuntime::spawn_blocking(|| read(500)).await);
        };
        assert_eq!(timer_beside(load, SimThread::Consensus(1)), 10);
    }

    #[test]
    fn only_values_that_are_held_together_count_as_memory() {
        let violations = |together: u64| {
            run(1, move || async move {
                let found = Arc::new(Mutex::new(Vec::new()));
                let costs = Costs { request_bytes_max: Some(90), ..Costs::default() };
                let report = found.clone();
                meter::start(costs, move |violation| report.lock().unwrap().push(violation.property));
                let reads = async move {
                    for _ in 0..5 {
                        drop(read(together));
                    }
                };
                OnThread::request(1, "a read".to_owned(), reads).await;
                found.lock().unwrap().clone()
            })
        };
        assert_eq!([10, 11].map(violations), [vec![], vec![REQUEST_MEMORY_IS_BOUNDED]]);
    }
}
