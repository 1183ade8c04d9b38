//! The main check of a client history: sort by revision, replay, compare. O(n log n).
//!
//! Every answer of the store contains its revision, so nothing has to be searched: the revisions *are*
//! the linearization, and the check is whether it is a valid one. It is (Herlihy & Wing 1990, "Linearizability")
//! if and only if the order contains the real-time order and every answer is what a sequential store answers there.
//!
//! # What is checked
//! - Every write that was acknowledged has a revision of its own ([`UNIQUE_REVISIONS`]) and is never lost afterwards
//!   ([`DURABILITY`]).
//! - If an operation completed before another one was invoked, its revision is less than that of a later write, and not
//!   greater than that of a later linearizable read ([`REAL_TIME`]).
//! - A read shows exactly the state at the revision in its answer ([`READ_STATE`]), and a write answers what it did
//!   there ([`REPLAY`]).
//! - A conditional write took effect only if its condition held just before its revision, and missed only if it did not
//!   hold at the revision in its answer ([`CONDITION`]).
//! - Values come from puts ([`NO_PHANTOM`]), never from those that were reported as not applied
//!   ([`NOT_APPLIED_INVISIBLE`]), and every put takes effect at most once, at the revision that was acknowledged
//!   ([`EXACTLY_ONCE`]).
//! - A **stale** read shows exactly the state at the revision in its answer, and that revision existed by the time the
//!   read completed. Nothing else is required. It need not be recent, and the revisions of a client's stale reads need not grow,
//!   since the next one may ask another node, or one that replays its log. A later operation that is *not* stale
//!   may not fall behind it: what a node has applied is committed.
//!
//! # What happened to unknown writes
//! With the committed log all is known, and the check is exact. Without it, a write of unknown outcome is known to have
//! taken effect if its value was read. Otherwise it may have made any of the *hidden* revisions, those that no answer explains.
//! The check then never reports a correct history, but may miss what only a search over all possibilities would find.
//!
//! The final state is not a separate input: end the history with a linearizable list of the prefix "", after all other
//! operations.

mod replay;
mod timeline;

use crate::history::{Condition, Operation, Violation, well_formed};
use timeline::WriteOrder;

/// No two writes have the same revision.
pub const UNIQUE_REVISIONS: &str = "unique revisions";
/// Acknowledged writes are never lost.
pub const DURABILITY: &str = "durability of acknowledged writes";
/// The order of revisions contains the order in time.
pub const REAL_TIME: &str = "real-time order";
/// A read shows the state at its revision.
pub const READ_STATE: &str = "reads see their revision";
/// A write answers what it did to the state at its revision.
pub const REPLAY: &str = "writes follow from the state";
/// A conditional write takes effect if and only if its condition holds.
pub const CONDITION: &str = "a conditional write takes effect if and only if its condition holds";
/// Every value that is read was written by a client.
pub const NO_PHANTOM: &str = "no phantom writes";
/// A write that was answered with "not applied" never takes effect.
pub const NOT_APPLIED_INVISIBLE: &str = "not applied is never visible";
/// No write takes effect twice.
pub const EXACTLY_ONCE: &str = "exactly once";
/// The log's revisions are consecutive. If not, the caller passed a wrong log, or the state machine has a bug.
pub const LOG_CONSECUTIVE: &str = "consecutive revisions in the log";

/// One write of the committed log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogWrite {
    /// The revision that it made.
    pub revision: u64,
    /// The key.
    pub key: String,
    /// The new value; `None` for a delete.
    pub value: Option<String>,
    /// The condition under which it took effect.
    pub condition: Option<Condition>,
}

/// What is known besides the history.
#[derive(Clone, Copy, Debug, Default)]
pub struct Evidence<'a> {
    /// The effective writes of the committed log since `base_revision`, in order: all of them, up to the end.
    pub log: Option<&'a [LogWrite]>,
    /// The store's revision before the history; the store was empty then.
    pub base_revision: u64,
}

/// Counts of a history without a violation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The last revision in any answer, or in the log.
    pub last_revision: u64,
    /// Writes that were acknowledged and changed the store.
    pub acknowledged: u64,
    /// Writes of unknown outcome that are known to have taken effect: (revision, operation).
    pub unknown_applied: Vec<(u64, usize)>,
    /// The number of hidden revisions: 0 if the log was given.
    pub hidden: u64,
}

/// Checks a history against the revisions in its answers.
///
/// # Errors
/// The first violation found: of one of the properties above, or
/// [`WELL_FORMED`](crate::history::WELL_FORMED) if the history makes no sense.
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
