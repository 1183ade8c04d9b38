//! The thresholds of the log, the store and snapshots.

/// The knobs of this module.
pub fn knobs() -> Vec<quorate_core::tuning::KnobSpec> {
    Vec::new()
}
