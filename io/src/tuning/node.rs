//! The thresholds of the node and the transport.

/// The knobs of this module.
pub fn knobs() -> Vec<quorate_core::tuning::KnobSpec> {
    Vec::new()
}
