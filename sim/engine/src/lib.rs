//! The deterministic simulator: whole clusters of the production code, thousands of seeded runs, every failure
//! replayable. You bring a state machine, the operations that clients ask for, and the right answers.
//!
//! ```
//! use bytes::Bytes;
//! use quorate_core::{Context, StateMachine, StateMut, StateRef};
//! use quorate_sim::SplitMix;
//! use quorate_sim::harness::{Ask, Trial, check};
//!
//! /// A counter: every command adds its first byte and answers the sum.
//! struct Counter;
//!
//! fn sum(state: &dyn StateRef) -> u64 {
//!     state.get(b"sum").map_or(0, |sum| u64::from_be_bytes(sum[..].try_into().expect("eight bytes")))
//! }
//!
//! impl StateMachine for Counter {
//!     fn apply(&self, _: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
//!         let sum = Bytes::copy_from_slice(&(sum(state) + u64::from(command[0])).to_be_bytes());
//!         state.put(Bytes::from_static(b"sum"), sum.clone());
//!         sum
//!     }
//! }
//!
//! /// Alternatives clients ask, and a number that does the same as the counter.
//! struct Adding;
//!
//! impl Trial for Adding {
//!     type Machine = Counter;
//!     type Query = ();
//!     type Answer = u64;
//!     type State = u64;
//!
//!     fn machine(&self) -> Counter {
//!         Counter
//!     }
//!     fn draw(&self, rng: &mut SplitMix) -> Ask<()> {
//!         if rng.chance(400) { Ask::Read(()) } else { Ask::Write(vec![rng.below(100) as u8].into()) }
//!     }
//!     fn query(&self, state: &dyn StateRef, _: &()) -> u64 {
//!         sum(state)
//!     }
//!     fn expect_write(&self, _: &Context, state: &mut u64, command: &Bytes) -> Bytes {
//!         *state += u64::from(command[0]);
//!         Bytes::copy_from_slice(&state.to_be_bytes())
//!     }
//!     fn expect_read(&self, state: &u64, _: &()) -> u64 {
//!         *state
//!     }
//! }
//!
//! // Admitted a test: #[test] fn the_counter_counts() {
//! check(Adding, 0..2);
//! ```
//!
//! [`harness`] describes what is checked, and what a failure looks like.
//!
//! # What your workspace needs
//!
//! Add `quorate-sim` to the `[dev-dependencies]`, and these lines to `.cargo/config.toml`: without them it does not compile. They
//! change nothing in any other crate of Quorate:
//!
//! ```toml
//! [build]
//! rustflags = ["--cfg", "madsim"]
//! rustdocflags = ["--cfg", "madsim"]
//! ```
//!
//! # What is simulated
//!
//! Nothing here stands in for code that production runs. The simulator binds the three seams of
//! [`quorate::inside::Platform`] and runs everything above them as it is:
//!
//! ```text
//!            your state machine · log store · store · snapshots · transport · node      (the production code)
//!   ──────────────────────────────────────────────────────────────────────────────────────────────
//!     Runtime                     Disk                           Net
//!     platform::SimRuntime        platform::SimDisk              platform::SimNet    one handle per boot
//!     madsim tasks, its clock     platform::Drive                platform::Network   what outlives a process
//!     and seeded randomness       cache and medium images        pipes with latency
//! ```
//!
//! [`platform::Machine`] ties the three together and kills a process in the right order: first the network
//! and the disk stop listening to the old process, then its tasks are dropped.
//!
//! # A run is data
//!
//! ```text
//!  seed ──plan::Plan::draw──► Plan ─────────run::run─────────► Report ──► run::Report::describe: what failed, the plan
//!  file ──plan::Plan::parse─► nodes, settings,                 verdict, hash,
//!                             workload, faults                 history, figures
//!                                 ▲                               │
//!                                 └───────── shrink::shrink ──────┘              the smallest plan that fails alike
//!
//!  in run():  cluster boots production's nodes ── clients use a subject's interface ── nemesis makes the faults happen
//!                  └──────── witness: observations of logs, votes, applies, metrics ────────┘
//!             heal a core → it must serve alone → heal everything → every node must serve and catch up
//!                  → compare logs and states → judge the history
//! ```
//!
//! A plan prints as text that can be edited and read again ([`plan::Plan::to_text`], [`plan::Plan::parse`]). It holds
//! everything that is drawn before the run; what is random during the run comes from the same seed. Property tests draw plans with
//! [`strategy::plans`]. [`timeline`] makes an HTML page that shows a run.
//!
//! The oracles are in [`quorate_check`], one property each with its source: the safety properties of Raft over what the
//! witness observed ([`quorate_check::raft`]), and the clients' history, in the order of the log
//! ([`quorate_check::log_order`]) or as a [`subject::Subject`] of your own judges it. A run also fails if a node panics,
//! refuses to start or stops by itself, or if a healed quorum or the healed cluster does not serve in time:
//! [`property`] has the names. The first violation is the verdict.
//!
//! # What makes a run repeatable
//!
//! A run is a function of its seed. The entropy sources and how each is closed:
//!
//! | source | closed by |
//! |---|---|
//! | scheduling, time | madsim's executor and clock, one fresh OS thread for each run |
//! | the machines' own clocks | integers over that clock: offset, drift and steps are the plan's |
//! | wake-up order in channels | our own FIFO channels ([`platform`], and [`quorate::inside::watch`], which is production's, too); tokio's watch spreads waiters by a counter that is global to the process |
//! | randomness of the code under test | [`platform::SimRng`] over madsim's seeded generator |
//! | randomness of disks and links | one [`SplitMix`] stream for each disk and each link, derived from the seed and a label |
//! | iteration order | `BTreeMap` only |
//! | threads | none: `spawn_blocking` runs inline, a disk worker is a task; [`cost`] models the time that they take |
//! | state that outlives a run | no statics; thread locals hold the clocks and the meter of the thread's only run |
//!
//! [`Trace`] records this: a rolling hash over what took effect, when and where. Two runs of a seed must have the same
//! hash, in the same process and in another.

#[cfg(not(madsim))]
compile_error!(
    "quorate-sim needs the flag `--cfg madsim` in the whole build. Write these lines into the file .cargo/config.toml, in \
     the folder of your workspace's Cargo.toml:

[build]
rustflags = [\"--cfg\", \"madsim\"]
rustdocflags = [\"--cfg\", \"madsim\"]

If they are there, a RUSTFLAGS variable in the environment replaces them: unset it, or add --cfg madsim to it."
);

#[cfg(madsim)]
mod abbreviate;
#[cfg(madsim)]
mod client;
#[cfg(madsim)]
mod cluster;
#[cfg(madsim)]
pub mod conformance;
#[cfg(madsim)]
pub mod cost;
#[cfg(madsim)]
pub mod coverage;
#[cfg(madsim)]
pub mod explain;
#[cfg(madsim)]
mod fault_model;
#[cfg(madsim)]
mod guarantees;
#[cfg(madsim)]
pub mod harness;
#[cfg(madsim)]
mod identities;
#[cfg(madsim)]
mod liveness;
#[cfg(madsim)]
pub mod log;
#[cfg(madsim)]
mod nemesis;
#[cfg(madsim)]
mod operator;
#[cfg(madsim)]
pub mod plan;
#[cfg(madsim)]
pub mod platform;
#[cfg(madsim)]
mod process;
#[cfg(madsim)]
pub mod property;
#[cfg(madsim)]
pub mod rewind;
#[cfg(madsim)]
pub mod run;
// For the tests of Quorate itself: it may change in any release.
#[cfg(madsim)]
mod monitor;
#[cfg(madsim)]
#[doc(hidden)]
pub mod scenario;
#[cfg(madsim)]
pub mod shrink;
#[cfg(madsim)]
pub mod strategy;
#[cfg(madsim)]
pub mod subject;
#[cfg(madsim)]
pub mod timeline;
#[cfg(madsim)]
mod trace;

#[cfg(madsim)]
pub use quorate_check::random::SplitMix;
#[cfg(madsim)]
pub use trace::{Event, Recorded, Trace};
