//! Runs your state machine in the simulator.
//!
//! Supply your [`StateMachine`], the clients' operations and a model of the expected responses, and it is tested like
//! Quorate's own server: in clusters of production nodes with simulated disks and network, under every fault that a
//! plan can draw, against all oracles.
//!
//! The front page of this crate has an example. `tests/engine/bank.rs` is a longer one with planted bugs.
//!
//! # What is checked
//!
//! - The invariants inside the nodes: see [`quorate_check::raft`].
//! - `apply` is a function of the command and the state: each command must have the same response and the same changes
//!   on every replica. Whole states are compared every 32 indexes, at the end, and wherever a process replays the log.
//! - The client history, by [`quorate_check::log_order`]: the harness prefixes every command with a serial number and
//!   strips it before `apply`. This finds phantom, duplicated and lost commands, and an order that contradicts real
//!   time. Every response to a write or a read is compared with the model's at its position in the log.
//! - The [time](Context::time) of each command never goes back and never runs fast. Deadlines fire.
//! - No command does more work than [`Trial::costs`] allows.
//! - Nothing panics, nodes start after any crash, and a healed cluster serves.
//!
//! # What a failure looks like
//!
//! [`check`] prints the seed and the violation at once, and then shrinks the plan for at most 45 s. It panics with the
//! violated property, the conflicting operations, the shrunk plan, the events that led to the violation, the time at
//! which it became inevitable, and how to replay it: `SIM_SEED=17 cargo test that_test` runs one seed and prints the
//! end of its trace. Two files are left beside the test binary, in `target/…/sim/`: the shrunk plan, which you can edit
//! and run with `SIM_PLAN=…`, and a page that shows its run: leaders, messages, applied commands, responses and the
//! violation.
//!
//! # Determinism and its limits
//!
//! The simulator's control extends into `apply`: the clock (`std::time`) and the operating system's entropy
//! (`getrandom`, so also `RandomState` and the order of a `HashMap`) come from the run's seed. An `apply` that uses
//! them makes replicas diverge in the same way in each replay.
//!
//! The simulator does not control what outlives a run or is outside the process: statics, files, the network, memory
//! addresses, your own threads. An `apply` that uses those may replay differently. The bug is still found when two
//! replicas of one run differ.

// For `quorate-store-sim`: it may change in any release.
#[doc(hidden)]
pub mod failure;
mod subject;
mod typed;

use std::fmt::Debug;
use std::ops::Range;

use bytes::Bytes;
use quorate_core::{Context, StateMachine, StateRef};

#[doc(hidden)]
pub use failure::profile_flag;
pub use subject::TrialSubject;
pub use typed::{Typed, TypedTrial};

use crate::SplitMix;
use crate::cost::Costs;
use crate::plan::RunPlan;
use crate::run::{RunReportOf, run_plan};
use crate::subject::Subject;

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::harness::*;

/// A client operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TrialOp<Q> {
    /// A command, of at most 65,528 bytes.
    Write(Bytes),
    /// A query: usually linearizable, in some plans occasionally stale.
    Read(Q),
}

/// A state machine, the clients' operations, and a model of the responses. See the [crate] for an example.
pub trait Trial: Send + Sync + 'static {
    /// The machine under test.
    type Machine: StateMachine;
    /// A read-only request.
    type Query: Clone + Debug + Send + Sync + 'static;
    /// The response to a query.
    type Answer: Clone + Debug + PartialEq + Send + Sync + 'static;
    /// The state of the sequential model; it starts as the default.
    type State: Default;

    /// Creates the machine of a starting process. Every process gets its own.
    fn machine(&self) -> Self::Machine;

    /// Draws a client's next operation. Some of the draws must be writes; they may be equal.
    fn draw(&self, rng: &mut SplitMix) -> TrialOp<Self::Query>;

    /// Executes a query on the replicated state, as your application does.
    fn query(&self, state: &dyn StateRef, query: &Self::Query) -> Self::Answer;

    /// Executes a command on the model and returns the expected response.
    fn expect_write(&self, context: &Context, state: &mut Self::State, command: &Bytes) -> Bytes;

    /// The model's counterpart of [`StateMachine::on_deadline`].
    fn expect_deadline(&self, context: &Context, state: &mut Self::State) {
        let _ = (context, state);
    }

    /// The expected response to a query.
    fn expect_read(&self, state: &Self::State, query: &Self::Query) -> Self::Answer;

    /// The price of work, and its limits.
    fn costs(&self) -> Costs {
        Costs::default()
    }

    /// Formats a command for failure reports.
    fn command_in_words(command: &Bytes) -> String {
        format!("{command:?}")
    }

    /// Formats a response for failure reports.
    fn response_in_words(response: &Bytes) -> String {
        format!("{response:?}")
    }
}

/// Runs a range of seeds, in a test. With `SIM_SEED` or `SIM_PLAN` set, runs only that seed or plan.
///
/// # Panics
/// If a property is violated; if no operation of any seed was acknowledged, since such a run shows nothing; if
/// `SIM_SEED` or `SIM_PLAN` does not name a plan.
pub fn check<T: Trial>(trial: T, seeds: Range<u64>) {
    check_subject(&TrialSubject::new(trial), seeds);
}

/// Like [`check`], for any subject.
///
/// # Panics
/// As [`check`].
pub fn check_subject<S: Subject>(subject: &S, seeds: Range<u64>) {
    if let Some((plan, with)) = failure::plan_from_env(RunPlan::draw) {
        return failure::replay(subject, &plan, &with);
    }
    let mut acknowledged = 0;
    for seed in seeds.clone() {
        let report = run_plan(subject, &RunPlan::draw(seed), 0);
        if report.violation.is_some() {
            failure::fail(subject, &report, &format!("SIM_SEED={seed}"));
        }
        acknowledged += report.stats.acknowledged;
    }
    assert!(acknowledged > 0 || seeds.is_empty(), "no operation was acknowledged in any of the seeds {seeds:?}");
}

/// The first seed of a range that violates a property, with its report: to show that a planted bug is found.
pub fn find_violation<T: Trial>(trial: T, seeds: Range<u64>) -> Option<RunReportOf<TrialSubject<T>>> {
    let subject = TrialSubject::new(trial);
    seeds.map(|seed| run_plan(&subject, &RunPlan::draw(seed), 0)).find(|report| report.violation.is_some())
}
