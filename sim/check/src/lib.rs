//! Checks what a cluster did: the history that its clients saw, and what was observed inside its nodes.
//!
//! ```text
//!  clients ──► history::Recorder ──► [Operation] ──┬─► revision_order     every answer matches the state at its revision
//!                                                  ├─► linearizability    some order of the operations explains them
//!  the committed log ──────────────► [Entry] ──────┴─► log_order          a model executes the log and gives the same answers
//!
//!  votes, logs, states and disks of the nodes ───────► raft               the safety properties of Raft, one by one
//! ```
//!
//! Everything is a pure function over recorded data, and uses only the standard library. So it can check simulated runs and
//! runs of real processes: it needs no simulated clock.
//!
//! - [`history`]: what the clients did and saw.
//! - [`revision_order`]: the main check of a history of the key-value store. It trusts the revisions, replays all
//!   writes in their order and compares every answer; O(n log n).
//! - [`linearizability`]: an independent second check, for runs of real processes, where there is no log. It searches an order
//!   for each key, and ignores revisions.
//! - [`log_order`]: the check in the order of the log, for any state machine with a sequential model. For the key-value
//!   store, it checks that the responses follow from the log.
//! - [`cluster_time`]: the time that comes with every command is never fast.
//! - [`etcd`]: the same store as clients of etcd's API see it: transactions, reads of the past, watches, leases.
//! - [`auth`]: what is served and refused while users, roles and permissions change.
//! - [`raft`]: the safety properties of Raft, over facts observed inside the nodes.
//!
//! If a property does not hold, the result is a [`Violation`](history::Violation): the property, what contradicts what, and
//! the operations in conflict.
//!
//! # Example
//!
//! A read that comes after an acknowledged write, and does not see it:
//!
//! ```
//! use quorate_check::history::{Consistency, Op, Outcome, Recorder};
//! use quorate_check::revision_order::{Evidence, REAL_TIME, check};
//!
//! let mut recorder = Recorder::new();
//! let put = recorder.invoke(1, 100, Op::Put { key: "k".to_owned(), value: "v".to_owned(), guard: None });
//! recorder.complete(put, 200, Outcome::Put { revision: 1, create_revision: None, version: None });
//! let get = recorder.invoke(2, 300, Op::Get { key: "k".to_owned(), consistency: Consistency::Linearizable, revalidates: false });
//! recorder.complete(get, 400, Outcome::Get { revision: 0, item: None });
//!
//! let violation = check(&recorder.finish(), Evidence::default()).expect_err("a stale answer");
//! assert_eq!((violation.property, violation.operations), (REAL_TIME, vec![put, get]));
//! ```

pub mod auth;
pub mod cluster_time;
pub mod etcd;
pub mod history;
pub mod linearizability;
pub mod log_order;
pub mod raft;
pub mod random;
pub mod revision_order;
