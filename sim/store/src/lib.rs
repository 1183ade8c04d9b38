//! Runs an application of [`quorate_store`] in the deterministic simulator.
//!
//! Each seed is a cluster of one, three or five processes. Every process has the production store and your code, on
//! simulated disks, clocks and links. The simulator partitions, pauses and kills them, cuts their power and replaces
//! members. Then it heals everything and asks your code whether it has recovered. A failing seed replays exactly, and
//! is shrunk to the faults that matter. With the feature `remote`, your code also runs in
//! [remote clients](Application::REMOTE_CLIENTS).
//!
//! A run without faults comes first, and shows which TTLs the application uses. In every other seed, pauses and
//! partitions then last about one to two times as long as one of them.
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
//! [`Store::spawn_task`]. A call that needs the runtime fails the test with its location, and a busy loop fails it too.
//!
//! Read the wall clock with [`Store::now`], which differs between machines by up to a day. `SystemTime::now` is
//! simulated as well, but is the same on all machines, and so hides bugs.
//!
//! tokio's `mpsc`, `oneshot` and `Mutex` are deterministic. Its `watch` channel is not, and `select!` needs `biased;`.
//! Real sockets, files, threads and statics are outside the simulation, so keep them behind an interface that the test
//! replaces. [`check`] runs some seeds twice, and fails if the runs differ.
//!
//! The lines that your code logs with `tracing`, from `info` up, are part of a failure's explanation.
//!
//! The workspace needs the flag `--cfg madsim`: see [`quorate_sim`], which also describes the faults, and the checks of
//! the store itself that every run includes.
//!
//! [`Store::now`]: quorate_store::Store::now
//! [`Store::sleep`]: quorate_store::Store::sleep
//! [`Store::spawn_task`]: quorate_store::Store::spawn_task
//! [`Store::timeout`]: quorate_store::Store::timeout

mod application;
mod commands;
mod determinism;
mod instance;
mod process;
mod program;
#[cfg(feature = "remote")]
mod remote;
mod search;
mod subject;
mod summary;
mod supervisor;

use std::ops::Range;
use std::sync::Arc;

use quorate_sim::run::RunReport;

pub use self::application::{Application, ApplicationWithError};
pub use self::process::Process;
use self::search::Search;
use self::subject::StoreSubject;

/// Runs a range of seeds of an [`Application`], in a test, and prints what they have reached. The variable `SIM_SEEDS`
/// sets another length of the range. With `SIM_SEED` or `SIM_PLAN` set, runs only that seed or plan.
///
/// # Panics
/// If a run fails. The seed and the violation are printed at once. The message follows after at most 45 s of
/// shrinking. It has the events that led to the violation, the smallest plan of faults that was found for it, the
/// command that replays it, and the path of a page with its timeline.
///
/// If two runs of one seed differ in their I/O, their timing or the application's log lines.
pub fn check<A: ApplicationWithError>(seeds: Range<u64>) {
    search_of::<A>().check(seeds);
}

/// The report of the first run that fails: for a test that shows that a planted bug is found. That may be the run
/// without faults, which precedes the seeds.
pub fn find_violation<A: ApplicationWithError>(seeds: Range<u64>) -> Option<RunReport<String>> {
    search_of::<A>().find_violation(seeds)
}

fn search_of<A: ApplicationWithError>() -> Search {
    const {
        let is_supported = cfg!(feature = "remote") || A::REMOTE_CLIENTS == 0;
        assert!(is_supported, "REMOTE_CLIENTS needs the feature `remote` of quorate-store-sim");
    }
    let subject = StoreSubject::new(|| Arc::new(A::default()));
    Search { subject, remote_clients: A::REMOTE_CLIENTS, timeouts: A::TIMEOUTS }
}
