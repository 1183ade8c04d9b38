//! Knobs and probes: thresholds that the simulator varies, and marks on the branches that it must reach.
//!
//! Production thresholds are too large for a simulated run to reach, so the code at their boundaries would never run.
//! A crate therefore declares its thresholds with [`tuning!`](crate::tuning!), and the simulator draws other values
//! for each seed, as FoundationDB's does. A run has one value of each knob, for all its nodes.
//!
//! A [`probe!`](crate::probe!) names a rare branch. Each knob has two probes of its own, `within` and `beyond`, which
//! its comparisons record. A long sweep fails if a probe is never hit.
//!
//! Only the package `sim` enables the feature `simulation`. Without it a knob is a constant, and a probe is no code.

mod knob;
mod macros;
mod name;
#[cfg_attr(not(feature = "simulation"), path = "without_run.rs")]
mod run;
mod thresholds;

pub use self::knob::{Knob, KnobSpec, KnobValue, ms, secs};
pub use self::name::TuningName;
pub use self::run::*;
pub use self::thresholds::*;
