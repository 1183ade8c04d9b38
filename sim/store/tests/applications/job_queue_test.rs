//! The job queue in the simulator, as it is and with three planted bugs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, UNIX_EPOCH};

use quorate_sim::property::APPLICATION_INVARIANT;
use quorate_store::{Compare, Error, Event, Range, Store, Txn};
use quorate_store_sim::{Application, Process, check, find_violation};

use crate::job_queue::{
    CHECK_INTERVAL, JOBS, Job, JobResult, Output, RESULTS, TTL, claim, end_attempt, next_waiting, requeue_expired,
    retry, running, submit, wait_for_result, work,
};

/// Every bug must be found in this many seeds.
const SEEDS: u64 = 200;

/// An enum cannot be a const parameter.
type Bug = u8;
const NO_BUG: Bug = 0;
const UNFENCED_RESULT: Bug = 1;
const REQUEUE_WITHOUT_COMPARISON: Bug = 2;
const LOCAL_DEADLINE: Bug = 3;

/// Every member and every remote client submits jobs, works on them and requeues them.
#[derive(Default)]
struct Queue<const BUG: Bug> {
    /// By the job's name.
    records: Mutex<BTreeMap<String, Record>>,
    /// No more jobs are submitted after the recovery.
    is_closed: AtomicBool,
}

/// What the world outside the cluster has seen of a job.
#[derive(Default)]
struct Record {
    /// A cluster time before its submission.
    submitted: Duration,
    is_acknowledged: bool,
    begun: BTreeSet<u32>,
    failed: BTreeSet<u32>,
    /// The attempts that have stored a result.
    results: BTreeSet<u32>,
}

impl<const BUG: Bug> Application for Queue<BUG> {
    const REMOTE_CLIENTS: usize = 2;

    async fn run(&self, store: Store, process: Process) -> Result<(), Error> {
        let perform = |job| self.perform(&store, &process, job);
        let queue = async {
            if BUG == NO_BUG {
                tokio::try_join!(work(&store, perform), requeue_expired(&store))
            } else {
                tokio::try_join!(work_with(BUG, &store, perform), requeue_with(BUG, &store))
            }
        };
        tokio::try_join!(queue, self.submit_jobs(&store, &process), self.record_results(&store, &process)).map(drop)
    }

    async fn verify(&self, store: Store) -> Result<(), String> {
        self.is_closed.store(true, Relaxed);
        store.sleep(CHECK_INTERVAL).await;
        let left = store.range(Range::prefix("queue/").limit(1)).await.map_err(|error| error.to_string())?;
        if let Some(entry) = left.entries.first() {
            return Err(format!("{} is still {}", entry.key_str(), entry.value_str()));
        }
        let records = self.records.lock().expect("no panic");
        let is_lost = |job: &Record| job.is_acknowledged && job.begun.is_empty() && job.results.is_empty();
        records.iter().find(|(_, job)| is_lost(job)).map_or(Ok(()), |(name, _)| Err(format!("{name} is lost")))
    }
}

impl<const BUG: Bug> Queue<BUG> {
    async fn submit_jobs(&self, store: &Store, process: &Process) -> Result<(), Error> {
        while !self.is_closed.load(Relaxed) {
            let submitted = retry(store, || store.cluster_time()).await?;
            let name = self.add_record(submitted);
            if let Ok(revision) = submit(store, &name, "").await {
                self.record(process, &name, |job| job.is_acknowledged = true);
                store.timeout(Duration::from_secs(3), wait_for_result(store, &name, revision)).await;
            }
            store.sleep(Duration::from_millis(process.random(1000))).await;
        }
        Ok(())
    }

    /// Takes far less than the TTL, so only a fault makes an attempt expire.
    async fn perform(&self, store: &Store, process: &Process, job: Job) -> Output {
        let Job { name, attempt, .. } = job;
        let is_new = self.record(process, &name, |job| job.begun.insert(attempt));
        process.ensure(is_new, || format!("attempt {attempt} of {name} runs twice"));

        let follows_expiry = attempt > 1 && !self.record(process, &name, |job| job.failed.contains(&(attempt - 1)));
        if follows_expiry && let Ok(now) = store.cluster_time().await {
            let age = now.saturating_sub(self.record(process, &name, |job| job.submitted));
            // The cluster time can lose a fraction when the leader changes.
            process.ensure(age > TTL / 2, || format!("{name} was taken from its worker after only {age:?}"));
        }

        store.sleep(Duration::from_millis(process.random(2000))).await;
        if process.random(5) == 0 {
            self.record(process, &name, |job| job.failed.insert(attempt));
            return Err("bad luck".to_owned());
        }
        Ok(store.name().to_owned())
    }

    async fn record_results(&self, store: &Store, process: &Process) -> Result<(), Error> {
        let mut changes = retry(store, || store.watch_prefix(RESULTS)).await?;
        loop {
            if let Event::Put(entry) = changes.next_event().await? {
                let result: JobResult = entry.json()?;
                self.record(process, &result.name, |job| job.results.insert(result.attempt));
            }
        }
    }

    /// Returns the name of the new job.
    fn add_record(&self, submitted: Duration) -> String {
        let mut records = self.records.lock().expect("no panic");
        let name = format!("job-{}", records.len());
        records.insert(name.clone(), Record { submitted, ..Record::default() });
        name
    }

    /// Reads or changes a record, and checks that only the latest attempt has a result.
    fn record<T>(&self, process: &Process, name: &str, change: impl FnOnce(&mut Record) -> T) -> T {
        let mut records = self.records.lock().expect("no panic");
        let job = records.get_mut(name).expect("it was submitted");
        let changed = change(job);
        if let (Some(result), Some(latest)) = (job.results.first(), job.begun.last()) {
            process.ensure(latest <= result, || {
                format!("{name} has a result of attempt {result}, and an attempt {latest}")
            });
        }
        changed
    }
}

/// The example's [`work`], with a bug.
async fn work_with<F: Future<Output = Output>>(
    bug: Bug,
    store: &Store,
    perform: impl Fn(Job) -> F,
) -> Result<(), Error> {
    let jobs = retry(store, || store.mirror(JOBS)).await?;
    loop {
        let (entry, job) = next_waiting(store, &jobs).await?;
        let now = now_with(bug, store).await?;
        let job = Job { attempt: job.attempt + 1, deadline: Some(now + TTL), ..job };
        let Some(token) = claim(store, &jobs, &entry, &job).await? else { continue };
        let output = perform(job.clone()).await;
        let fenced = Txn::new().when(Compare::mod_revision(job.key(), token));
        let guard = if bug == UNFENCED_RESULT && output.is_ok() { Txn::new() } else { fenced };
        retry(store, || end_attempt(store, guard.clone(), &job, &output)).await?;
    }
}

/// The example's [`requeue_expired`], with a bug.
async fn requeue_with(bug: Bug, store: &Store) -> Result<(), Error> {
    let jobs = retry(store, || store.mirror(JOBS)).await?;
    let timed_out = Err("timed out".to_owned());
    loop {
        store.sleep(CHECK_INTERVAL).await;
        let running = running(&jobs);
        let now = now_with(bug, store).await?;
        for (entry, job) in running.iter().filter(|(_, job)| job.has_expired(now)) {
            let unchanged = Txn::new().when(Compare::unchanged(entry));
            let guard = if bug == REQUEUE_WITHOUT_COMPARISON { Txn::new() } else { unchanged };
            retry(store, || end_attempt(store, guard.clone(), job, &timed_out)).await?;
        }
    }
}

async fn now_with(bug: Bug, store: &Store) -> Result<Duration, Error> {
    if bug == LOCAL_DEADLINE {
        return Ok(store.now().duration_since(UNIX_EPOCH).expect("it is later"));
    }
    retry(store, || store.cluster_time()).await
}

/// `first` is the first seed that finds the bug, which the ignored tests print. It only saves time.
fn assert_found<const BUG: Bug>(first: u64) {
    let mut searches = [first..SEEDS, 0..first].into_iter();
    let violation = searches.find_map(find_violation::<Queue<BUG>>).and_then(|report| report.violation);
    assert_eq!(violation.expect("a seed finds the bug").property, APPLICATION_INVARIANT);
}

/// `evidence` is a line of the application's log.
fn assert_explained<const BUG: Bug>(evidence: &str) {
    let panic = std::panic::catch_unwind(|| check::<Queue<BUG>>(0..SEEDS)).expect_err("a seed finds the bug");
    let text = panic.downcast_ref::<String>().expect("a message");
    for part in [APPLICATION_INVARIANT, evidence, "SIM_PLAN="] {
        assert!(text.contains(part), "no {part:?} in {text}");
    }
}

#[test]
fn every_job_gets_one_result() {
    check::<Queue<NO_BUG>>(0..2);
}

#[test]
fn planted_bugs_are_found() {
    assert_found::<UNFENCED_RESULT>(7);
    assert_found::<REQUEUE_WITHOUT_COMPARISON>(0);
    assert_found::<LOCAL_DEADLINE>(0);
}

#[test]
#[ignore = "it takes minutes"]
fn every_job_gets_one_result_in_all_seeds() {
    check::<Queue<NO_BUG>>(0..SEEDS);
}

#[test]
#[ignore = "shrinking takes hundreds of runs"]
fn unfenced_result_is_explained() {
    assert_explained::<UNFENCED_RESULT>("ended attempt 1 with Ok");
}

#[test]
#[ignore = "shrinking takes hundreds of runs"]
fn requeue_without_comparison_is_explained() {
    assert_explained::<REQUEUE_WITHOUT_COMPARISON>("timed out");
}

#[test]
#[ignore = "shrinking takes hundreds of runs"]
fn local_deadline_is_explained() {
    assert_explained::<LOCAL_DEADLINE>("timed out");
}
