//! A job queue with retries and expiring results. Start three members, as `n1`, `n2` and `n3`, each with its own
//! address for clients. They also work on jobs:
//! `job_queue member n1 127.0.0.1:8081 n1=127.0.0.1:2381 n2=127.0.0.1:2382 n3=127.0.0.1:2383`
//!
//! Add any number of workers that are not members: `job_queue worker 127.0.0.1:8081,127.0.0.1:8082,127.0.0.1:8083`
//!
//! Submit a job, and wait for its result: `job_queue submit 127.0.0.1:8081 first 12`
//!
//! A job may be attempted several times, but only its latest attempt can store a result. Jobs start roughly in the
//! order of their names. Deadlines are in cluster time, which etcd lacks, so the queue needs a Quorate cluster.

use std::time::{Duration, UNIX_EPOCH};

use quorate_store::{Compare, Entry, Error, Event, Json, Mirror, NodeConfig, Op, Store, Txn};
use serde::{Deserialize, Serialize};

/// The prefix of the jobs that wait or run.
pub const JOBS: &str = "queue/jobs/";
/// The prefix of the results.
pub const RESULTS: &str = "queue/results/";
/// How long a worker has for an attempt, and how long a result is kept.
pub const TTL: Duration = Duration::from_secs(10);
/// How often the deadlines are checked.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const ATTEMPTS_MAX: u32 = 3;
/// A worker chooses among this many waiting jobs, so that the workers do not all claim the same one.
const CHOICES: usize = 16;

const USAGE: &str = "usage: job_queue member NAME HOST:PORT NAME=HOST:PORT...
       job_queue worker ENDPOINTS
       job_queue submit ENDPOINTS NAME NUMBER";

/// The value of a key below [`JOBS`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Job {
    /// The rest of the key.
    pub name: String,
    /// What the worker is given.
    pub input: String,
    /// The number of the latest attempt; 0 before the first.
    pub attempt: u32,
    /// The cluster time at which the running attempt expires; `None` while the job waits.
    pub deadline: Option<Duration>,
}

/// What an attempt has produced, or why it has failed.
pub type Output = Result<String, String>;

/// The value of a key below [`RESULTS`].
#[derive(Debug, Serialize, Deserialize)]
pub struct JobResult {
    /// The job's name.
    pub name: String,
    /// The number of the last attempt.
    pub attempt: u32,
    /// What that attempt has returned.
    pub output: Output,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    match args[..] {
        ["member", name, address, ref members @ ..] => {
            let members = members.iter().filter_map(|member| member.split_once('='));
            let node = NodeConfig::durable(name, format!("data/{name}")).bootstrap(members);
            let store = Store::builder(node).serve(address).start().await?;
            tokio::try_join!(work(&store, square), requeue_expired(&store))?;
        }
        ["worker", endpoints] => work(&Store::connect([endpoints]).lazy().await?, square).await?,
        ["submit", endpoints, name, input] => {
            let store = Store::connect([endpoints]).await?;
            let revision = submit(&store, name, input).await?;
            let result = wait_for_result(&store, name, revision).await?;
            println!("attempt {}: {:?}", result.attempt, result.output);
        }
        _ => return Err(USAGE.into()),
    }
    Ok(())
}

async fn square(job: Job) -> Output {
    println!("{}: attempt {}", job.name, job.attempt);
    let number: i64 = job.input.parse().map_err(|_| format!("{} is not a number", job.input))?;
    Ok(i128::from(number).pow(2).to_string())
}

/// Adds a job, unless the queue has one of this name. Returns a revision that precedes its result.
pub async fn submit(store: &Store, name: &str, input: &str) -> Result<u64, Error> {
    let job = Job { name: name.to_owned(), input: input.to_owned(), attempt: 0, deadline: None };
    let add = Txn::new().when(Compare::absent(job.key())).then(Op::put(job.key(), Json(&job)));
    Ok(store.txn(add).await?.revision)
}

/// Waits for the result of the job that was submitted at this revision.
pub async fn wait_for_result(store: &Store, name: &str, revision: u64) -> Result<JobResult, Error> {
    let mut changes = store.watch_after(format!("{RESULTS}{name}"), revision);
    loop {
        if let Event::Put(entry) = changes.next_event().await? {
            return entry.json();
        }
    }
}

/// Performs one job after another.
pub async fn work<F: Future<Output = Output>>(store: &Store, perform: impl Fn(Job) -> F) -> Result<(), Error> {
    let jobs = retry(store, || store.mirror(JOBS)).await?;
    loop {
        let (entry, job) = next_waiting(store, &jobs).await?;
        // Another process checks the deadline, so it cannot come from this machine's clock.
        let now = retry(store, || store.cluster_time()).await?;
        let job = Job { attempt: job.attempt + 1, deadline: Some(now + TTL), ..job };
        let Some(token) = claim(store, &jobs, &entry, &job).await? else { continue };
        let output = perform(job.clone()).await;
        // This worker may have been paused or cut off, and the job given to another.
        let fenced = Txn::new().when(Compare::mod_revision(job.key(), token));
        retry(store, || end_attempt(store, fenced.clone(), &job, &output)).await?;
    }
}

/// Ends the attempts whose workers have missed their deadlines. Any number of processes can run this.
pub async fn requeue_expired(store: &Store) -> Result<(), Error> {
    let jobs = retry(store, || store.mirror(JOBS)).await?;
    let timed_out = Err("timed out".to_owned());
    loop {
        store.sleep(CHECK_INTERVAL).await;
        let running = running(&jobs);
        let now = retry(store, || store.cluster_time()).await?;
        for (entry, job) in running.iter().filter(|(_, job)| job.has_expired(now)) {
            // The job may have ended since the mirror has seen it.
            let unchanged = Txn::new().when(Compare::unchanged(entry));
            retry(store, || end_attempt(store, unchanged.clone(), job, &timed_out)).await?;
        }
    }
}

/// One of the first waiting jobs, as soon as there is one.
pub async fn next_waiting(store: &Store, jobs: &Mirror<Job>) -> Result<(Entry, Job), Error> {
    loop {
        // The clock is random enough, and the simulator can replay it.
        let random = store.now().duration_since(UNIX_EPOCH).unwrap_or_default().subsec_micros() as usize;
        let (revision, chosen) = jobs.read(|jobs| {
            let waiting = Vec::from_iter(jobs.iter().filter(|(_, job)| job.deadline.is_none()).take(CHOICES));
            let chosen = random.checked_rem(waiting.len()).map(|index| waiting[index]);
            (jobs.revision(), chosen.map(|(entry, job)| (entry.clone(), job.clone())))
        });
        if let Some(chosen) = chosen {
            return Ok(chosen);
        }
        jobs.changed_after(revision).await?;
    }
}

/// The jobs that a worker has claimed.
pub fn running(jobs: &Mirror<Job>) -> Vec<(Entry, Job)> {
    jobs.read(|jobs| {
        let running = jobs.iter().filter(|(_, job)| job.deadline.is_some());
        running.map(|(entry, job)| (entry.clone(), job.clone())).collect()
    })
}

/// Replaces a waiting job with its next attempt. Returns the revision, which is the attempt's fencing token, or `None`
/// if another worker was faster. A claim whose response is lost also gives `None`, and expires.
pub async fn claim(store: &Store, jobs: &Mirror<Job>, waiting: &Entry, job: &Job) -> Result<Option<u64>, Error> {
    let claim = Txn::new().when(Compare::unchanged(waiting)).then(Op::put(job.key(), Json(job)));
    let claimed = retry(store, || store.txn(claim.clone())).await?;
    if !claimed.succeeded {
        jobs.wait_for(claimed.revision).await?;
        return Ok(None);
    }
    tracing::info!("{}: claimed attempt {} at revision {}", job.name, job.attempt, claimed.revision);
    Ok(Some(claimed.revision))
}

/// Requeues a job, or replaces it with its result, if the comparisons of `guard` hold.
pub async fn end_attempt(store: &Store, guard: Txn, job: &Job, output: &Output) -> Result<(), Error> {
    let end = if output.is_err() && job.attempt < ATTEMPTS_MAX {
        guard.then(Op::put(job.key(), Json(Job { deadline: None, ..job.clone() })))
    } else {
        let result = JobResult { name: job.name.clone(), attempt: job.attempt, output: output.clone() };
        let lease = store.grant_lease(TTL).await?;
        let put = Op::put_with_lease(format!("{RESULTS}{}", job.name), Json(result), lease.id);
        guard.then(Op::delete(job.key())).then(put)
    };
    if store.txn(end).await?.succeeded {
        tracing::info!("{}: ended attempt {} with {output:?}", job.name, job.attempt);
    }
    Ok(())
}

/// Retries a step that does no harm if it is applied twice.
pub async fn retry<T, F: Future<Output = Result<T, Error>>>(store: &Store, step: impl Fn() -> F) -> Result<T, Error> {
    loop {
        match step().await {
            Err(error) if error.is_transient() || matches!(error, Error::LeaseExpired) => {}
            result => return result,
        }
        store.sleep(Duration::from_millis(200)).await;
    }
}

impl Job {
    /// The key in the store.
    pub fn key(&self) -> String {
        format!("{JOBS}{}", self.name)
    }

    /// Whether an attempt is running, and has missed its deadline.
    pub fn has_expired(&self, now: Duration) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= now)
    }
}
