//! The thresholds of the library: see `quorate_core::tuning`.

pub(crate) mod node;
pub(crate) mod storage;

use quorate_core::tuning::KnobSpec;

/// The knobs of this crate.
pub fn knobs() -> Vec<KnobSpec> {
    [node::knobs(), storage::knobs()].concat()
}
