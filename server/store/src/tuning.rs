//! The thresholds of the service and the APIs: see [`quorate_core::tuning`].

/// The knobs of this module.
pub fn knobs() -> Vec<quorate_core::tuning::KnobSpec> {
    Vec::new()
}
