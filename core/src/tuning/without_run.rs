//! Replaces `run.rs` in production: every knob has its default, and a probe does nothing.

use super::name::TuningName;

/// Whether this build can run in the simulator.
pub const IS_SIMULATED: bool = false;

#[inline(always)]
pub(super) fn drawn_value(_: &TuningName) -> Option<u64> {
    None
}

/// Records that a probe was hit.
#[inline(always)]
pub fn hit(_: &TuningName) {}
