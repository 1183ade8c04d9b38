//! The thresholds of this crate.

/// The knobs of this module.
pub fn knobs() -> Vec<crate::tuning::KnobSpec> {
    Vec::new()
}
