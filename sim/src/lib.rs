//! Quorate's own server in the deterministic simulator of [`quorate_sim`].
//!
//! ```text
//!  seeds ──sweep──► runs of the key-value store ──► figures, failures by property, what was not reached
//!                    kv: clients ask production's REST router; two checkers judge what they saw
//!                    etcd: clients of etcd's API ask production's gRPC services, and have rules of their own
//!                    services: clients of etcd's locks, elections, members and alarms ask production's JSON gateway
//!                    retries: clients of the REST router repeat their writes under an Idempotency-Key
//!                    rights: clients of both APIs log in, while an administrator changes what they may do
//!                    cost: large requests against small budgets, with the work of every step metered
//!                    replay: the command that runs a failure again
//!
//!  short histories ──crash_states──► every state that a power loss can leave on a disk, recovered
//! ```
//!
//! The command line is `sim sweep`, `sim merge`, `sim replay`, `sim shrink`, `sim plan`, `sim timeline`, `sim crash-states`:
//! see `src/main.rs`. Plans that once showed a bug are kept in `sim/corpus`, planted bugs in `sim/mutants`.
//!
//! ```
//! use quorate_sim::plan::Plan;
//! use sim::kv::run;
//! use sim::replay::describe;
//!
//! let report = run(&Plan::draw(7), 0);
//! assert!(report.violation.is_none(), "{}", describe(&report));
//! ```

pub mod allocator;
pub mod api;
pub mod auth;
pub mod cost;
pub mod crash_states;
mod entries;
pub mod etcd;
mod grpc;
pub mod kv;
mod messages;
mod percent;
pub mod replay;
pub mod retries;
pub mod run;
pub mod services;
pub mod sweep;
mod variant;
