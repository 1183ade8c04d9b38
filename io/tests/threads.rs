//! Concurrency tests for what the single-threaded simulator cannot cover: synchronization under many thread schedules.
//!
//! These are the production files, compiled with the locks and threads of [shuttle](https://docs.rs/shuttle), which
//! runs one thread at a time and picks the next at every lock. A deadlock fails the test. shuttle prints the failing
//! schedule, and how to replay it.

use std::cell::Cell;
use std::future::pending;
use std::io;
use std::path::Path;

use futures_channel::oneshot;
use futures_util::FutureExt;
use openraft_rt::watch::{Watch, WatchReceiver, WatchSender};
use quorate_core::disk::{Disk, File, OpenMode, Worker};
use quorate_core::{LogId, NodeId, Stamp};
use shuttle::future::block_on;
use shuttle::thread;

mod platform {
    pub use openraft_rt::Instant;
    pub use quorate::inside::{DynDisk, DynWake, Moment, Runtime};
}
mod request {
    pub use quorate::Written;
}
mod sync {
    pub use shuttle::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};

    pub fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
        mutex.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[path = "../src/disk/jobs.rs"]
#[expect(dead_code, reason = "a panic fails a test of shuttle, so no handler is set here")]
mod jobs;
#[path = "../src/request/local_writes.rs"]
mod local_writes;
#[path = "../src/disk/panic.rs"]
mod panic;
#[path = "../src/transport/queue.rs"]
#[expect(dead_code, reason = "only what threads do with it is tested here")]
mod queue;
#[path = "../src/node/reads/single_flight.rs"]
mod single_flight;
#[path = "../src/sync/watch.rs"]
mod watch;
#[path = "../src/tokio/worker.rs"]
mod worker;
#[path = "../src/node/writes/limit.rs"]
mod write_limit;

use jobs::{Jobs, JobsStopped};
use local_writes::LocalWrites;
use platform::DynDisk;
use queue::{BoundedQueue, Latch, PushError};
use request::Written;
use single_flight::{Callers, SingleFlight};
use sync::{Arc, Mutex, lock};
use watch::OrderedWatch;
use worker::Unpark;
use write_limit::WriteLimit;

/// The number of schedules for each of the two schedulers.
const SCHEDULES: usize = 5_000;
/// The number of priority changes for the PCT scheduler, which finds what random schedules rarely hit.
const PCT_DEPTH: usize = 3;

fn explore_schedules(test: impl Fn() + Clone + Send + Sync + 'static) {
    shuttle::check_random(test.clone(), SCHEDULES);
    shuttle::check_pct(test, SCHEDULES, PCT_DEPTH);
}

/// For a test with one thread.
fn single_threaded(test: impl Fn() + Send + Sync + 'static) {
    shuttle::check_random(test, 1);
}

fn threads(count: u64, run: impl Fn(u64) + Clone + Send + 'static) -> Vec<thread::JoinHandle<()>> {
    let start = |number| {
        let run = run.clone();
        thread::spawn(move || run(number))
    };
    (0..count).map(start).collect()
}

fn join(threads: Vec<thread::JoinHandle<()>>) {
    for thread in threads {
        thread.join().expect("it does not panic");
    }
}

fn tick(clock: &Mutex<u64>) -> u64 {
    let mut now = lock(clock);
    *now += 1;
    *now
}

async fn never_send<T>(_callers: Callers<T>) {
    pending().await
}

/// Even if a task cancels the work: its waiters then retry.
#[test]
fn single_flight_result_is_never_older_than_the_call() {
    explore_schedules(|| {
        let flight = Arc::new(SingleFlight::default());
        let clock = Arc::new(Mutex::new(0));
        let shared = flight.clone();
        let callers = threads(3, move |number| {
            let called = tick(&clock);
            let began = loop {
                let (result, is_first) = shared.join();
                if number == 0 {
                    // This task cancels, even if others wait for its work.
                    assert!(!is_first || shared.work(|_| async {}, never_send).now_or_never().is_none());
                    return;
                }
                if is_first {
                    block_on(shared.work(|_| async {}, async |callers| callers.send(tick(&clock))));
                }
                if let Ok(began) = block_on(result) {
                    break began;
                }
            };
            assert!(began > called, "the work began at {began}, the call at {called}");
        });
        join(callers);
        assert!(flight.join().1, "no task is running");
    });
}

#[test]
fn single_flight_shares_a_round_and_late_callers_get_the_next() {
    single_threaded(|| {
        let flight = SingleFlight::default();
        let done = Cell::new(0);
        let (first, is_first) = flight.join();
        let (second, is_first_too) = flight.join();
        assert!(is_first && !is_first_too);
        let late = Cell::new(None);
        let work = flight.work(
            |_| async {},
            async |callers| {
                if done.get() == 0 {
                    late.set(Some(flight.join().0));
                }
                done.set(done.get() + 1);
                callers.send(done.get());
            },
        );
        work.now_or_never().expect("nothing waits");
        let received = |receiver: oneshot::Receiver<i32>| receiver.now_or_never().expect("the result was sent").ok();
        assert_eq!(
            (received(first), received(second), received(late.take().expect("joined"))),
            (Some(1), Some(1), Some(2))
        );
        assert!(flight.join().1, "no task is running");
    });
}

#[test]
fn callers_that_arrive_while_single_flight_gathers_share_its_round() {
    single_threaded(|| {
        let flight = SingleFlight::default();
        let rounds = Cell::new(0);
        let _first = flight.join();
        let (open, opened) = oneshot::channel::<()>();
        let opened = opened.shared();
        let round = async |callers: Callers<i32>| callers.send(rounds.replace(rounds.get() + 1));
        let mut work = Box::pin(flight.work(|_| opened.clone(), round));
        assert!(work.as_mut().now_or_never().is_none());
        let (second, _) = flight.join();
        assert_eq!((flight.len(), rounds.get()), (2, 0));
        drop(open);
        work.now_or_never().expect("nothing waits");
        assert_eq!((second.now_or_never(), rounds.get()), (Some(Ok(0)), 1));
    });
}

#[test]
fn cancelled_single_flight_releases_its_waiters() {
    single_threaded(|| {
        let flight = SingleFlight::<i32>::default();
        let (first, _) = flight.join();
        let mut work = Box::pin(flight.work(|_| async {}, never_send));
        assert!(work.as_mut().now_or_never().is_none());
        let (second, is_first) = flight.join();
        assert!(!is_first);
        drop(work);
        assert!([first, second].into_iter().all(|r| r.now_or_never().is_some_and(|received| received.is_err())));
        assert!(flight.join().1);
    });
}

/// A disk that only has workers.
#[derive(Clone, Debug)]
struct Workers;

#[derive(Debug)]
struct NoFile;

impl File for NoFile {
    fn read_once(&self, _: u64, _: &mut [u8]) -> io::Result<usize> {
        unreachable!()
    }

    fn write_at(&self, _: u64, _: &[u8]) -> io::Result<()> {
        unreachable!()
    }

    fn len(&self) -> io::Result<u64> {
        unreachable!()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        unreachable!()
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        unreachable!()
    }

    fn sync(&self) -> io::Result<()> {
        unreachable!()
    }
}

impl Disk for Workers {
    type File = NoFile;
    type Wake = Unpark;
    type Lock = ();

    fn open(&self, _: &Path, _: OpenMode) -> io::Result<NoFile> {
        unreachable!()
    }

    fn list(&self, _: &Path) -> io::Result<Vec<String>> {
        unreachable!()
    }

    fn create_dir_all(&self, _: &Path) -> io::Result<()> {
        unreachable!()
    }

    fn remove(&self, _: &Path) -> io::Result<()> {
        unreachable!()
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        unreachable!()
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        unreachable!()
    }

    fn lock(&self, _: &Path) -> io::Result<()> {
        unreachable!()
    }

    fn start<W: Worker>(&self, name: &str, worker: W) -> Unpark {
        worker::start(name, || (), worker)
    }
}

#[test]
fn every_job_is_run_or_rejected() {
    explore_schedules(|| {
        let jobs = Jobs::start(&DynDisk::new(Workers), "test");
        let done = Arc::new(Mutex::new(Vec::new()));
        let shared = jobs.clone();
        let seen = done.clone();
        let callers = threads(2, move |number| {
            for job in [10 * number, 10 * number + 1] {
                let here = seen.clone();
                let outcome = block_on(shared.run(move |_| lock(&here).push(job)));
                assert_eq!(outcome.is_ok(), lock(&seen).contains(&job));
            }
        });
        block_on(jobs.finish());
        let finished = lock(&done).len();
        assert_eq!(block_on(jobs.run(|_| ())), Err(JobsStopped));
        join(callers);
        assert_eq!(lock(&done).len(), finished, "no job is done after the last one");
    });
}

#[test]
fn a_job_of_normal_priority_overtakes_none_and_is_overtaken_by_none() {
    use jobs::Priority::{High, Low, Normal};
    explore_schedules(|| {
        let jobs = Jobs::start(&DynDisk::new(Workers), "test");
        let done = Arc::new(Mutex::new(Vec::new()));
        for (number, priority) in [Low, Low, Low, Normal, High, Low, Low, Low].into_iter().enumerate() {
            let done = done.clone();
            jobs.with_priority(priority).post(move |_| lock(&done).push(number));
        }
        block_on(jobs.finish());
        assert_eq!(*lock(&done), Vec::from_iter(0..8));
    });
}

/// Otherwise its thread would wait forever.
#[test]
fn worker_stops_when_the_last_handle_is_dropped() {
    explore_schedules(|| {
        let jobs = Jobs::start(&DynDisk::new(Workers), "test");
        let done = Arc::new(Mutex::new(0));
        let shared = done.clone();
        let callers = threads(2, move |_| {
            let here = shared.clone();
            jobs.clone().post(move |_| *lock(&here) += 1);
        });
        join(callers);
    });
}

#[test]
fn watch_receiver_misses_no_change() {
    const CHANGES: u64 = 2;
    explore_schedules(|| {
        let (sender, receiver) = OrderedWatch::channel(0);
        let waiting = threads(2, move |_| {
            let mut receiver = receiver.clone();
            let mut last = 0;
            let mut seen = 0;
            while block_on(receiver.changed()).is_ok() {
                let now = *receiver.borrow_and_update();
                assert!(now >= last, "{now} after {last}");
                last = now;
                seen += 1;
            }
            assert_eq!(last, 2 * CHANGES);
            assert!((1..=2 * CHANGES).contains(&seen));
        });
        let sending = threads(2, move |_| {
            let sender = sender.clone();
            for _ in 0..CHANGES {
                sender.send_if_modified(|value| {
                    *value += 1;
                    true
                });
            }
        });
        join(sending);
        join(waiting);
    });
}

/// openraft sends the value that it has borrowed, and would resend it after a second notification.
#[test]
fn borrowed_watch_value_is_not_notified_again() {
    const CHANGES: u64 = 3;
    explore_schedules(|| {
        let (sender, mut receiver) = OrderedWatch::channel(0);
        let shared = sender.clone();
        let sending = threads(1, move |_| {
            for value in 1..=CHANGES {
                shared.send(value).expect("there is a receiver");
            }
        });
        for _ in 0..=CHANGES {
            // The value and its version must change atomically.
            let last = *receiver.borrow_and_update();
            let received = receiver.changed().now_or_never();
            assert!(received.is_none() || *receiver.borrow_watched() > last, "notified of {last} again");
            thread::yield_now();
        }
        join(sending);
        assert_eq!(*sender.borrow_watched(), CHANGES);
    });
}

#[test]
fn receivers_are_woken_by_a_change_and_in_order() {
    struct Note(u32, Arc<Mutex<Vec<u32>>>);

    impl std::task::Wake for Note {
        fn wake(self: Arc<Self>) {
            lock(&self.1).push(self.0);
        }
    }

    single_threaded(|| {
        let woken = Arc::new(Mutex::new(Vec::new()));
        let (sender, receiver) = OrderedWatch::channel(0);
        let mut receivers: Vec<_> = (0..4).map(|_| receiver.clone()).collect();
        let mut futures: Vec<_> = receivers.iter_mut().map(|receiver| Box::pin(receiver.changed())).collect();
        for (number, future) in futures.iter_mut().enumerate().rev() {
            let waker = Arc::new(Note(number as u32, woken.clone())).into();
            assert!(future.as_mut().poll(&mut std::task::Context::from_waker(&waker)).is_pending());
        }
        // One receiver cancels.
        drop(futures.remove(1));
        assert!(!sender.send_if_modified(|_| false));
        assert!(lock(&woken).is_empty());
        assert!(sender.send_if_modified(|value| {
            *value = 7;
            true
        }));
        assert_eq!(*lock(&woken), [3, 2, 0]);
    });
}

#[test]
fn every_item_of_a_queue_arrives_in_order() {
    explore_schedules(|| {
        let queue = Arc::new(BoundedQueue::new(3, 100));
        let shared = queue.clone();
        let producers = threads(2, move |number| {
            for item in [10 * number, 10 * number + 1] {
                assert_eq!(shared.push(item, 1).or_else(|_| shared.push_always(item, 1)), Ok(()));
            }
        });
        let shared = queue.clone();
        let consumer = threads(1, move |_| {
            let mut got: Vec<u64> = block_on(shared.pop()).into_iter().collect();
            while let Some(items) = block_on(shared.pop_all()) {
                got.extend(items.into_iter().map(|(item, _)| item));
            }
            got.sort_by_key(|item| item / 10);
            assert_eq!(got, [0, 1, 10, 11]);
        });
        join(producers);
        queue.close();
        join(consumer);
    });
}

#[test]
fn a_queue_is_bounded_by_count_and_by_weight() {
    single_threaded(|| {
        let queue = BoundedQueue::new(2, 10);
        assert_eq!(queue.push('a', 1), Ok(()));
        assert_eq!(queue.push('b', 9), Ok(()));
        assert_eq!(queue.push('c', 1), Err(PushError::Full));
        assert_eq!(queue.push_always('c', 1), Ok(()));
        assert_eq!(queue.pop().now_or_never(), Some(Some('a')));
        assert_eq!(queue.push('d', 1), Err(PushError::Full));
        queue.close();
        assert_eq!(queue.push('d', 1), Err(PushError::Closed));
        let rest = queue.pop_all().now_or_never().flatten().expect("there are two");
        assert_eq!(rest, [('b', 9), ('c', 1)]);
        assert_eq!(queue.pop().now_or_never(), Some(None));
    });
}

#[test]
fn signal_wakes_all_subscribers() {
    explore_schedules(|| {
        let signal = Arc::new(Latch::new());
        let shared = signal.clone();
        let waiting = threads(2, move |_| {
            let _ = block_on(shared.subscribe());
            assert!(shared.is_set());
        });
        signal.set();
        join(waiting);
    });
}

#[test]
fn signal_wakes_early_and_late_subscribers() {
    single_threaded(|| {
        let signal = Latch::new();
        let mut before = signal.subscribe();
        assert_eq!((&mut before).now_or_never(), None);
        signal.set();
        assert!(before.now_or_never().is_some());
        assert!(signal.subscribe().now_or_never().is_some());
        assert!(signal.is_set());
    });
}

/// Even if a waiting write is cancelled.
#[test]
fn every_write_gets_a_permit_within_the_limit() {
    explore_schedules(|| {
        let limit = WriteLimit::new(2, 100);
        let shared = limit.clone();
        let writes = threads(4, move |number| {
            let mut permit = Box::pin(shared.acquire(40));
            if number == 0 {
                drop(permit.as_mut().now_or_never());
                return;
            }
            let permit = block_on(permit);
            assert!((1..=2).contains(&shared.writes()));
            drop(permit);
        });
        join(writes);
        assert_eq!(limit.writes(), 0);
    });
}

#[test]
fn permits_are_granted_in_fifo_order() {
    single_threaded(|| {
        let limit = WriteLimit::new(2, 100);
        let acquire = |bytes| {
            let limit = limit.clone();
            Box::pin(async move { limit.acquire(bytes).await })
        };
        let first = acquire(60).now_or_never().expect("it is empty");
        let mut second = acquire(60);
        let mut third = acquire(10);
        let mut fourth = acquire(10);
        assert!([&mut second, &mut third, &mut fourth].into_iter().all(|waiting| waiting.now_or_never().is_none()));
        assert!(limit.try_acquire(10).is_none(), "it would fit, but others wait");
        drop(second);
        assert!(third.as_mut().now_or_never().is_none(), "the cancellation is not noticed yet");
        drop(first);
        let third = third.now_or_never().expect("there is capacity");
        let fourth = fourth.now_or_never().expect("for two");
        assert_eq!(limit.writes(), 2);
        drop((third, fourth));
        let large = acquire(1_000).now_or_never().expect("alone");
        assert!(acquire(1).now_or_never().is_none());
        drop(large);
        assert_eq!(limit.writes(), 0);
    });
}

fn written(index: u64) -> Written {
    Written { log_id: LogId::new(1, index), response: "done".into() }
}

#[test]
fn local_write_gets_its_response_before_or_after_waiting() {
    explore_schedules(|| {
        let writes = LocalWrites::new(NodeId(7), 3, 0);
        let first = writes.register();
        let second = writes.register();
        assert_eq!(first.wait_applied().now_or_never(), None, "waiting is cancel safe");
        let applier =
            thread::spawn(move || writes.record_applied(vec![(0, written(10)), (1, written(11)), (99, written(12))]));
        assert_eq!((block_on(second.wait_applied()), block_on(first.wait_applied())), (written(11), written(10)));
        applier.join().expect("nothing panics");
    });
}

#[test]
fn stamp_carries_the_oldest_in_flight_write() {
    single_threaded(|| {
        let writes = LocalWrites::new(NodeId(7), 3, 0);
        let first = writes.register();
        let second = writes.register();
        assert_eq!(first.stamp(), Stamp { origin: NodeId(7), boot_epoch: 3, number: 0, oldest: 0 });
        assert!(writes.owns(&first.stamp()) && !writes.owns(&Stamp { boot_epoch: 2, ..first.stamp() }));
        drop(second);
        assert_eq!(writes.register().stamp().oldest, 0);
        drop(first);
        assert_eq!(writes.register().stamp().oldest, 3, "only the last is left");
    });
}
