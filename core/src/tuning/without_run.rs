//! Replaces `run.rs` in production and in users' simulations: every knob has its default, and a probe does nothing.

use std::collections::BTreeMap;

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

/// Stands for a simulated run.
#[derive(Debug)]
pub struct TunedThread(());

impl TunedThread {
    /// Starts a run with the defaults.
    ///
    /// # Panics
    /// If there are other values.
    pub fn new(values: &BTreeMap<String, u64>) -> Self {
        assert!(values.is_empty(), "only the `sim` binary of Quorate can run a plan with knobs; remove them");
        Self(())
    }

    /// No probe is recorded.
    pub fn probes_hit(&self) -> Vec<&'static str> {
        Vec::new()
    }
}
