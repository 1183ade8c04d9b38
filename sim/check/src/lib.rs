//! Checks what a cluster did: the history that its clients saw, and what was observed inside its nodes.
//!
//! ```text
//!  clients ──► Recorder ──► [Operation] ──┬─► revision_order     every response matches the state at its revision
//!                                         ├─► linearizability    some order of the operations explains them
//!  the committed log ─────► [Entry] ──────┴─► log_order          a model replays the log with the same responses
//!
//!  votes, logs, states and disks ───────────► raft               the safety properties of Raft, one by one
//! ```
//!
//! Every check is a pure function of recorded data and uses only the standard library, so it applies to simulated runs
//! and to real processes alike.
//!
//! - [`history`]: the operations of the clients and their outcomes.
//! - [`revision_order`]: the main check of a history of the key-value store. It trusts the revisions, replays all
//!   writes in order and compares every response; O(n log n).
//! - [`linearizability`]: an independent second check, for runs of real processes, where there is no log. It searches
//!   for an order of each key's operations and ignores revisions.
//! - [`log_order`]: the check in log order, for any state machine with a sequential model.
//! - [`cluster_time`]: the timestamps of commands never run fast.
//! - [`raft`]: the safety properties of Raft, over facts observed inside the nodes.
//!
//! If a property does not hold, the result is a [`Violation`](history::Violation): the property, the contradiction, and
//! the conflicting operations.
//!
//! # Example
//!
//! A read that misses an earlier acknowledged write:
//!
//! ```
//! use quorate_check::history::{Consistency, Op, Outcome, Recorder};
//! use quorate_check::revision_order::{Evidence, REAL_TIME, check};
//!
//! let mut recorder = Recorder::new();
//! let put = recorder.invoke(1, 100, Op::Put { key: "k".to_owned(), value: "v".to_owned(), guard: None });
//! recorder.complete(put, 200, Outcome::Put { revision: 1, create_revision: None, version: None });
//! let read = Op::Get { key: "k".to_owned(), consistency: Consistency::Linearizable, revalidates: false };
//! let get = recorder.invoke(2, 300, read);
//! recorder.complete(get, 400, Outcome::Get { revision: 0, item: None });
//!
//! let violation = check(&recorder.finish(), Evidence::default()).expect_err("a stale read");
//! assert_eq!((violation.property, violation.operations), (REAL_TIME, vec![put, get]));
//! ```

pub mod cluster_time;
mod compat;
pub mod history;
pub mod linearizability;
pub mod log_order;
pub mod raft;
pub mod random;
pub mod revision_order;
mod text;

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use self::compat::{auth, etcd, rights};
