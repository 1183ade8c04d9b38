//! The reference model of Quorate's server. It is written from the manual and etcd's documentation, and depends on no
//! production crate.
//!
//! ```text
//!  the committed log ──► rules::replay ──► Timeline: the State after every entry, and when it was first applied
//!                                              │
//!  the clients' calls ─────────────────────────┴─► rules: a state between request and response explains each call,
//!                                                         and a call explains each change of the state
//! ```
//!
//! [`api`] has the requests and responses, independent of the protocol. [`state`] executes them. [`rules`] has one
//! module for each group of properties. [`text`] words their violations.

#![expect(missing_docs, reason = "most fields are those of etcd's messages, under the same names")]

pub mod api;
pub mod call;
pub mod coverage;
pub mod environment;
pub mod log;
mod matching;
pub mod raft;
pub mod rules;
pub mod state;
#[cfg(test)]
mod testing;
pub mod text;
pub mod timeline;
