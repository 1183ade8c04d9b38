//! A linearizability check in log order, for any state machine that has a sequential model.
//!
//! The committed log is the total order of all commands, so no search is needed: every command has a serial number and
//! a log position, every acknowledged write reports its position, and every read reports how much of the log it saw. It
//! remains to check these positions (Herlihy & Wing 1990, "Linearizability": the order contains the real-time order,
//! and every response is that of a sequential machine).
//!
//! ```text
//!   log        1.1   1.2   2.5   2.6        positions: (term, index), each with serial, command, response
//!   calls      w 17 ───► acknowledged at 1.2          [`EXACTLY_ONCE`] [`DURABILITY`] [`NO_PHANTOM`]
//!                   r ───────► saw everything up to 5 [`REAL_TIME`] [`READ_YOUR_WRITES`]
//!   model      s0 → s1 → s2 → s3 → s4       [`FOLLOWS`], [`READS_FOLLOW`]
//! ```
//!
//! Each property has a file: `attribution` (which call issued a command), `acknowledged`, `real_time`, `replay`. The
//! check takes O(n log n), and one model step per command.

mod acknowledged;
mod attribution;
mod real_time;
mod replay;

use std::fmt::{self, Debug};
use std::time::Duration;

use crate::history::{Consistency, Operation, Violation};
pub use crate::revision_order::{DURABILITY, EXACTLY_ONCE, NO_PHANTOM, NOT_APPLIED_INVISIBLE, REAL_TIME};
pub use real_time::READ_YOUR_WRITES;
pub use replay::{FOLLOWS, READS_FOLLOW, replay};

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::log_order::*;

/// Log positions ascend. A violation means that the caller passed an invalid log.
pub const LOG_ASCENDS: &str = "indexes and terms ascend in the log";

/// Where an entry is in the log, and when it was applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogPosition {
    /// The log index.
    pub index: u64,
    /// The term.
    pub term: u64,
    /// The cluster time at the entry.
    pub time: Duration,
}

/// A sequential state machine: the specification with which the replicas are compared.
pub trait Model {
    /// A write request.
    type Command: PartialEq + Debug;
    /// The response to a write.
    type Response: PartialEq + Debug;
    /// A read request.
    type Query: Debug;
    /// The response to a read.
    type Answer: PartialEq + Debug;
    /// The machine's state.
    type State;

    /// The state before any command.
    fn initial(&self) -> Self::State;
    /// Executes a command.
    fn write(&self, state: &mut Self::State, at: LogPosition, command: &Self::Command) -> Self::Response;
    /// Performs time-driven work, without a command.
    fn tick(&self, state: &mut Self::State, at: LogPosition) {
        let _ = (state, at);
    }
    /// Evaluates a query.
    fn read(&self, state: &Self::State, query: &Self::Query) -> Self::Answer;
}

/// A committed command, with the state machine's response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry<C, R> {
    /// The log position.
    pub at: LogPosition,
    /// The unique serial number of the call that issued the command.
    pub serial: u64,
    /// The command.
    pub command: C,
    /// The response when the command was applied.
    pub response: R,
}

/// A client request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request<C, Q> {
    /// A command.
    Write {
        /// The unique serial number of this call.
        serial: u64,
        /// The command.
        command: C,
    },
    /// A query.
    Read {
        /// The query.
        query: Q,
        /// The requested consistency.
        consistency: Consistency,
    },
}

/// The outcome of a call, as its client sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum CallResult<R, A> {
    /// The command took effect.
    Written {
        /// The log index.
        index: u64,
        /// The term.
        term: u64,
        /// The response.
        response: R,
    },
    /// The query succeeded.
    Read {
        /// The index of the last entry in the state that was read; `None` before any entry.
        applied: Option<u64>,
        /// The response.
        answer: A,
    },
    /// A write had no effect and never will have; or a read failed.
    NotApplied,
    /// A write may take effect at any time after its invocation, or never.
    #[default]
    Unknown,
}

/// One call of one client.
pub type Call<M> = Operation<
    Request<<M as Model>::Command, <M as Model>::Query>,
    CallResult<<M as Model>::Response, <M as Model>::Answer>,
>;

/// The log of a model's commands.
pub type Log<M> = [Entry<<M as Model>::Command, <M as Model>::Response>];

impl<Q, A, R, B> Operation<Request<Q, A>, CallResult<R, B>> {
    /// The time by which the call took effect, if it did. `None` means at any time after its invocation.
    fn effect_by_ns(&self) -> Option<u64> {
        if matches!(self.outcome, CallResult::Unknown) { None } else { self.complete_ns }
    }

    fn is_stale(&self) -> bool {
        matches!(self.op, Request::Read { consistency: Consistency::Stale, .. })
    }
}

/// Checks the clients' calls against the log, and the log against the model. `ticks` only advance
/// cluster time.
///
/// # Errors
/// The first violation of one of this module's properties.
pub fn check<M: Model>(model: &M, log: &Log<M>, ticks: &[LogPosition], calls: &[Call<M>]) -> Result<(), Violation> {
    check_ascending::<M>(log)?;
    let placed = attribution::attribute::<M>(log, calls)?;
    acknowledged::check::<M>(log, calls)?;
    real_time::check::<M>(calls, &placed)?;
    replay(model, log, ticks, calls)
}

fn check_ascending<M: Model>(log: &Log<M>) -> Result<(), Violation> {
    let mut pairs = log.windows(2).map(|pair| (pair[0].at, pair[1].at));
    pairs.find(|(one, next)| one.index >= next.index || one.term > next.term).map_or(Ok(()), |(one, next)| {
        let explanation = format!("{next} comes after {one}");
        Err(Violation::new(LOG_ASCENDS, explanation, []))
    })
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.term, self.index)
    }
}

impl<C: Debug, Q: Debug> fmt::Display for Request<C, Q> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Write { serial, command } => write!(f, "write {command:?} ({serial:x})"),
            Self::Read { query, consistency: Consistency::Stale } => write!(f, "stale read {query:?}"),
            Self::Read { query, .. } => write!(f, "read {query:?}"),
        }
    }
}

impl<R: Debug, A: Debug> fmt::Display for CallResult<R, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Written { index, term, response } => write!(f, "{response:?} at {term}.{index}"),
            Self::Read { applied: Some(applied), answer: response } => write!(f, "{response:?} after index {applied}"),
            Self::Read { applied: None, answer: response } => write!(f, "{response:?} before any entry"),
            Self::NotApplied => f.write_str("not applied"),
            Self::Unknown => f.write_str("unknown"),
        }
    }
}
