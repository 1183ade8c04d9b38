//! Quorate's own server in the deterministic simulator of [`quorate_sim`].
//!
//! ```text
//!  seeds ──sweep──► runs of the key-value store ──► statistics, failures by property, coverage gaps
//!                    kv: clients of the REST router; two checkers verify their history
//!                    etcd: clients of etcd's gRPC services, with their own rules
//!                    services: clients of etcd's locks, elections, members and alarms, through the JSON gateway
//!                    retries: clients of the REST router retry their writes under an Idempotency-Key
//!                    auth: clients of both APIs authenticate while root changes their permissions
//!                    cost: large requests against small budgets, with the work of every step metered
//!                    replay: the command that reproduces a failure
//!
//!  short scripts ──crash_states──► every state that a power loss can leave on a disk, recovered
//! ```
//!
//! The command line is `sim sweep`, `sim merge`, `sim replay`, `sim shrink`, `sim plan`, `sim timeline`, `sim
//! crash-states`: see `src/main.rs`. Plans that exposed a bug are kept in `sim/corpus`, planted bugs in `sim/mutants`.
//!
//! ```
//! use quorate_sim::plan::RunPlan;
//! use sim::kv::run;
//! use sim::replay::describe;
//!
//! let report = run(&RunPlan::draw(7), 0);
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
