//! Quorate's own server in the deterministic simulator of [`quorate_sim`].
//!
//! ```text
//!  seeds ──sweep──► runs of the workload, judged by the model ──► statistics, failures by property, coverage gaps
//!
//!  short scripts ──crash_states──► every state that a power loss can leave on a disk, recovered
//! ```
//!
//! The command line is `sim sweep`, `sim merge`, `sim replay`, `sim shrink`, `sim plan`, `sim timeline`, `sim
//! crash-states`: see `src/main.rs`. Plans that exposed a bug are kept in `sim/corpus`, planted bugs in `sim/mutants`.
//!
//! ```
//! use sim::replay::describe;
//! use sim::run::run;
//! use sim::workload::Preset;
//!
//! let report = run(&Preset::Mixed.draw(7), 0);
//! assert!(report.violation.is_none(), "{}", describe(&report));
//! ```

pub mod allocator;
mod applications;
pub mod corpus;
pub mod cpu_time;
pub mod crash_states;
pub mod knobs;
pub mod probes;
pub mod replay;
pub mod run;
pub mod sweep;
pub mod workload;
