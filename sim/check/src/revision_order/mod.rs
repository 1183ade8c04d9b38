//! The main check of a client history: sort by revision, replay, compare. O(n log n).
//!
//! Every response contains its revision, so no search is needed: the revisions *are* the linearization, and the check
//! is whether it is a valid one. It is (Herlihy & Wing 1990, "Linearizability") if and only if the order contains the
//! real-time order and every response is that of a sequential store.
//!
//! # What is checked
//! - Every acknowledged write has its own revision ([`UNIQUE_REVISIONS`]) and is never lost afterwards
//!   ([`DURABILITY`]).
//! - If an operation completed before another one was invoked, its revision is less than that of a later write, and not
//!   greater than that of a later linearizable read ([`REAL_TIME`]).
//! - A read returns exactly the state at the revision in its response ([`READ_STATE`]), and a write's response matches
//!   its effect there ([`REPLAY`]).
//! - A conditional write took effect only if its condition held just before its revision, and failed only if it did not
//!   hold at the revision in its response ([`CONDITION`]).
//! - Values come from puts ([`NO_PHANTOM`]), never from those that were reported as not applied
//!   ([`NOT_APPLIED_INVISIBLE`]), and every put takes effect at most once, at the revision that was acknowledged
//!   ([`EXACTLY_ONCE`]).
//! - A **stale** read returns exactly the state at the revision in its response, and that revision existed by the time
//!   the read completed. Nothing else is required. It need not be recent, and the revisions of a client's stale reads
//!   need not grow, since the next one may reach another node, or one that replays its log. A later operation that is
//!   *not* stale must not fall behind it, because applied entries are committed.
//!
//! # Writes of unknown outcome
//! With the committed log the check is exact. Without it, a write of unknown outcome is known to have taken effect if
//! its value was read. Otherwise it may have made any of the *hidden* revisions, those that no response explains. The
//! check then never rejects a correct history, but may miss violations that only an exhaustive search would find.
//!
//! The final state is not a separate input: end the history with a linearizable list of the prefix "" that runs alone.

mod replay;
mod timeline;

use crate::history::{Condition, Operation, Violation, well_formed};
use timeline::WriteOrder;

/// No two writes have the same revision.
pub const UNIQUE_REVISIONS: &str = "unique revisions";
/// Acknowledged writes are never lost.
pub const DURABILITY: &str = "durability of acknowledged writes";
/// Revision order contains real-time order.
pub const REAL_TIME: &str = "real-time order";
/// A read returns the state at its revision.
pub const READ_STATE: &str = "reads see their revision";
/// A write's response matches its effect on the state at its revision.
pub const REPLAY: &str = "writes follow from the state";
/// A conditional write takes effect if and only if its condition holds.
pub const CONDITION: &str = "a conditional write takes effect if and only if its condition holds";
/// Every value that is read was written by a client.
pub const NO_PHANTOM: &str = "no phantom writes";
/// A write that was reported as not applied never takes effect.
pub const NOT_APPLIED_INVISIBLE: &str = "a write reported as not applied is never visible";
/// No write takes effect twice.
pub const EXACTLY_ONCE: &str = "exactly once";
/// The log's revisions are consecutive. A violation means an invalid log or a bug in the state machine.
pub const LOG_CONSECUTIVE: &str = "consecutive revisions in the log";

/// One write of the committed log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogWrite {
    /// The revision of the write.
    pub revision: u64,
    /// The key.
    pub key: String,
    /// The new value; `None` for a delete.
    pub value: Option<String>,
    /// The write's precondition.
    pub condition: Option<Condition>,
}

/// What is known in addition to the history.
#[derive(Clone, Copy, Debug, Default)]
pub struct Evidence<'a> {
    /// All effective writes of the committed log since `base_revision`, in order.
    pub log: Option<&'a [LogWrite]>,
    /// The store's revision before the history; the store was empty then.
    pub base_revision: u64,
}

/// Statistics of a valid history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The highest revision in any response or in the log.
    pub last_revision: u64,
    /// Writes that were acknowledged and changed the store.
    pub acknowledged: u64,
    /// Writes of unknown outcome that are known to have taken effect: (revision, operation).
    pub unknown_applied: Vec<(u64, usize)>,
    /// The number of hidden revisions: 0 if the log was given.
    pub hidden: u64,
}

/// Checks a history against the revisions in its responses.
///
/// # Errors
/// The first violation of one of this module's properties, or of [`WELL_FORMED`](crate::history::WELL_FORMED).
pub fn check(history: &[Operation], evidence: Evidence<'_>) -> Result<Summary, Violation> {
    well_formed(history)?;
    let mut timeline = WriteOrder::new(history, evidence)?;
    timeline.place_acknowledged()?;
    timeline.place_observed()?;
    timeline.attribute_deletes()?;
    timeline.check_real_time()?;
    timeline.check_hidden()?;
    replay::replay(&mut timeline)?;
    Ok(timeline.summary())
}
