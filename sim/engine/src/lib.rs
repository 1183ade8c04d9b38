//! Deterministic simulation testing: whole clusters of the production code, thousands of seeded runs, every failure
//! replayable. You supply a state machine, the clients' operations, and a model of the expected responses.
//!
//! ```
//! use bytes::Bytes;
//! use quorate_core::{Context, StateMachine, StateMut, StateRef};
//! use quorate_sim::SplitMix;
//! use quorate_sim::harness::{TrialOp, Trial, check};
//!
//! /// A counter: every command adds its first byte and returns the sum.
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
//! /// The clients' operations, and a number that models the counter.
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
//!     fn draw(&self, rng: &mut SplitMix) -> TrialOp<()> {
//!         if rng.chance(400) { TrialOp::Read(()) } else { TrialOp::Write(vec![rng.below(100) as u8].into()) }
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
//! // In a test: #[test] fn the_counter_counts() {
//! check(Adding, 0..2);
//! ```
//!
//! [`harness`] describes what is checked, and what a failure looks like.
//!
//! # What your workspace needs
//!
//! Add `quorate-sim` to `[dev-dependencies]`, and these lines to `.cargo/config.toml`. The crate does not compile
//! without them. They change the behaviour of no other Quorate crate:
//!
//! ```toml
//! [build]
//! rustflags = ["--cfg", "madsim"]
//! rustdocflags = ["--cfg", "madsim"]
//! ```
//!
//! # What is simulated
//!
//! No production code is mocked. The simulator implements the runtime, the disk and the network, and
//! runs everything above them unchanged:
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
//! [`platform::Machine`] ties the three together and kills a process in the right order: first the network and the disk
//! disconnect from the process, then its tasks are dropped.
//!
//! # A run is data
//!
//! ```text
//!  seed ──RunPlan::draw──► RunPlan ───run::run_plan───► RunReport ──► RunReport::describe: the violation
//!  file ──RunPlan::parse─► nodes, settings,             verdict, hash,
//!                          workload, faults             history, statistics
//!                              ▲                           │
//!                              └─── shrink::shrink_plan ───┘          the smallest plan with the same violation
//!
//!  in a run:  cluster boots production nodes ── clients call the subject's API ── nemesis injects faults
//!                  └──────── monitor: observations of logs, votes, applies, metrics ────────┘
//!             heal a core → it must serve alone → heal everything → every node must serve and catch up
//!                  → serve under persistent conditions → compare logs and states → check the history
//! ```
//!
//! A plan prints as text that can be edited and parsed ([`plan::RunPlan::to_text`], [`plan::RunPlan::parse`]). It holds
//! everything that is drawn before the run; randomness during the run comes from the same seed. Property tests draw
//! plans with `strategy::any_plan`, from the default feature `proptest`. [`timeline`] renders a run as an HTML page.
//!
//! The oracles are in [`quorate_check`], one per property, each with its source. They check Raft's safety properties on
//! the monitor's observations ([`quorate_check::raft`]), and the client history, either in log order
//! ([`quorate_check::log_order`]) or with the checker of your own [`subject::Subject`]. A run also fails if a node
//! panics, fails to start or stops unexpectedly, or if a healed quorum or cluster does not serve in time: [`property`]
//! has the names. A run reports its first violation.
//!
//! # Determinism
//!
//! A run is a function of its seed. These are the sources of nondeterminism, and how each is controlled:
//!
//! | source | controlled by |
//! |---|---|
//! | scheduling, time | madsim's executor and clock, one fresh OS thread for each run |
//! | the machines' clocks | integer arithmetic on that clock, with the plan's offset, drift and steps |
//! | wake-up order | tokio's channels and mutex are FIFO; its watch is not, so [`quorate::inside::watch`] replaces it |
//! | randomness of the code under test | [`platform::SimRng`] over madsim's seeded generator |
//! | randomness of disks and links | one [`SplitMix`] stream per disk and per link, from the seed and a label |
//! | iteration order | `BTreeMap` only |
//! | threads | none: `spawn_blocking` runs inline, a disk worker is a task; [`cost`] models their time |
//! | state that outlives a run | no statics; thread locals hold the clocks and the meter of the thread's only run |
//!
//! [`Trace`] verifies this with a rolling hash over every event, its time and its node. Two runs of a seed must have
//! the same hash, in the same process and in another.

#[cfg(not(madsim))]
compile_error!(
    "quorate-sim needs the flag `--cfg madsim` in the whole build. Add these lines to .cargo/config.toml, in \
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
mod compat;
#[cfg(madsim)]
pub mod conformance;
#[cfg(madsim)]
pub mod cost;
#[cfg(madsim)]
pub mod coverage;
#[cfg(madsim)]
mod degradation;
#[cfg(madsim)]
pub mod explain;
#[cfg(madsim)]
mod fault_model;
#[cfg(madsim)]
mod guarantees;
#[cfg(madsim)]
pub mod harness;
// For `quorate-store-sim`: it may change in any release.
#[cfg(madsim)]
#[doc(hidden)]
pub mod hosted;
#[cfg(madsim)]
mod identities;
// For the tests of Quorate itself: it may change in any release.
#[cfg(madsim)]
#[doc(hidden)]
pub mod launcher;
#[cfg(madsim)]
mod liveness;
#[cfg(madsim)]
pub mod log;
#[cfg(madsim)]
mod misuse;
#[cfg(madsim)]
mod monitor;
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
#[doc(hidden)]
pub mod scenario;
#[cfg(madsim)]
pub mod shrink;
#[cfg(all(madsim, feature = "proptest"))]
pub mod strategy;
#[cfg(madsim)]
pub mod subject;
#[cfg(madsim)]
mod text;
#[cfg(madsim)]
pub mod timeline;
#[cfg(madsim)]
mod trace;

// For the tests of Quorate itself: it may change in any release.
#[cfg(madsim)]
#[doc(hidden)]
pub use cluster::config::knobs;
#[cfg(madsim)]
pub use quorate_check::random::SplitMix;
#[cfg(madsim)]
pub use trace::{Event, Recorded, Trace};
