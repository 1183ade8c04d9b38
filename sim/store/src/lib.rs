//! Runs an application that embeds [`quorate_store`] in the deterministic simulator.
//!
//! Each seed is a cluster of one, three or five processes. Every process has the production store and your code, on
//! simulated disks, clocks and links. The simulator partitions, pauses and kills them, cuts their power and replaces
//! members. Then it heals everything and asks your code whether it has recovered. A failing seed replays exactly, and
//! is shrunk to the faults that matter.
//!
//! ```
//! use std::sync::atomic::{AtomicU64, Ordering};
//! use std::time::Duration;
//!
//! use quorate_store::{Error, Store};
//! use quorate_store_sim::{Application, Process, check};
//!
//! /// The world outside the cluster: a disk that rejects old fencing tokens.
//! #[derive(Default)]
//! struct SharedDisk {
//!     newest_token: AtomicU64,
//! }
//!
//! impl Application for SharedDisk {
//!     async fn run(&self, store: Store, process: Process) -> Result<(), Error> {
//!         loop {
//!             let lock = store.lock("disk", Duration::from_secs(2)).await?;
//!             let newest = self.newest_token.fetch_max(lock.token(), Ordering::Relaxed);
//!             process.ensure(newest != lock.token(), || format!("two holders have the token {newest}"));
//!             store.sleep(Duration::from_millis(process.random(500))).await;
//!         }
//!     }
//!
//!     async fn verify(&self, _: Store) -> Result<(), String> {
//!         if self.newest_token.load(Ordering::Relaxed) > 0 { Ok(()) } else { Err("nobody got the lock".into()) }
//!     }
//! }
//!
//! // In a test: #[test] fn tokens_are_unique() {
//! check::<SharedDisk>(0..2);
//! ```
//!
//! # What your code may use
//!
//! There is no tokio runtime in a run. Wait and spawn through the store: [`Store::sleep`], [`Store::timeout`] and
//! [`Store::spawn`]. Combinators and channels that need no runtime work as usual, but choose among ready branches in a
//! fixed order: `tokio::select!` needs `biased;`. Real sockets, files, threads and statics are outside the simulation,
//! so keep them behind an interface that the test replaces.
//!
//! The lines that your code logs with `tracing`, from `info` up, are part of a failure's explanation.
//!
//! The workspace needs the flag `--cfg madsim`: see [`quorate_sim`], which also describes the faults, and the checks of
//! the store itself that every run includes.

mod commands;
mod instance;
mod process;
mod program;
mod subject;

use std::ops::Range;
use std::sync::Arc;

use quorate_sim::harness::check_subject;
use quorate_sim::plan::RunPlan;
use quorate_sim::run::{RunReport, run_plan};
use quorate_store::{Error, Store};

pub use self::process::Process;
use self::program::ErasedApplication;
use self::subject::StoreSubject;

/// An application under test.
///
/// Every run creates one value, which all its processes share and which outlives their crashes. So it is the world
/// outside the cluster: the test's records, and stand-ins for other systems. What a process keeps in memory belongs in
/// the local variables of [`run`](Self::run).
pub trait Application: Default + Send + Sync + 'static {
    /// The main function of a process. It starts when the node has, which may be before there is a leader, and is
    /// dropped when the process ends. If it returns an error it is called again a second later, as by a supervisor.
    ///
    /// Check invariants with [`Process::ensure`]. A panic fails the run, too.
    fn run(&self, store: Store, process: Process) -> impl Future<Output = Result<(), Error>> + Send;

    /// Whether the application has recovered on this node. Once all faults have healed, this is called on every healthy
    /// node while [`run`](Self::run) continues, until it succeeds. The run fails if that takes a simulated minute.
    fn verify(&self, store: Store) -> impl Future<Output = Result<(), String>> + Send;
}

/// Runs a range of seeds, in a test. The variable `SIM_SEEDS` sets another length of the range. With `SIM_SEED` or
/// `SIM_PLAN` set, runs only that seed or plan.
///
/// # Panics
/// If a run fails. The message has the violation, the events that led to it, the smallest plan of faults that was found
/// for it, the command that replays it, and the path of a page with its timeline.
pub fn check<A: Application>(seeds: Range<u64>) {
    check_erased(StoreSubject::new(create::<A>), seeds);
}

/// The report of the first seed that fails: for a test that shows that a planted bug is found.
pub fn find_violation<A: Application>(seeds: Range<u64>) -> Option<RunReport<String>> {
    find_erased(StoreSubject::new(create::<A>), seeds)
}

fn create<A: Application>() -> Arc<dyn ErasedApplication> {
    Arc::new(A::default())
}

// Not generic, so that the simulator is compiled with this crate, and not again with every test.
#[inline(never)]
fn check_erased(subject: StoreSubject, seeds: Range<u64>) {
    let count = |count: String| count.parse().unwrap_or_else(|_| panic!("SIM_SEEDS is {count:?}; set a number"));
    let end = std::env::var("SIM_SEEDS").map_or(seeds.end, |text| seeds.start.saturating_add(count(text)));
    check_subject(&subject, seeds.start..end);
}

#[inline(never)]
fn find_erased(subject: StoreSubject, seeds: Range<u64>) -> Option<RunReport<String>> {
    let mut reports = seeds.map(|seed| run_plan(&subject, &RunPlan::draw(seed), 0));
    reports.find(|report| report.violation.is_some()).map(RunReport::into_text)
}
