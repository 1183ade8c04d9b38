//! TODO

use quorate_check::history::Violation;

use super::Run;
use crate::coverage::{Coverage, Goal};

pub(super) const GOALS: &[Goal] = &[];

pub(super) fn check(_run: &Run<'_>, _coverage: &mut Coverage) -> Result<(), Violation> {
    Ok(())
}

/// Checks what the store reports about its size after an entry.
pub(super) fn check_entry(
    _state: &crate::state::State,
    _entry: &crate::log::Entry,
    _coverage: &mut Coverage,
) -> Result<(), Violation> {
    Ok(())
}

/// Whether the call was rejected for a limit that the model knows only approximately, and may have exceeded it.
pub(super) fn may_reject(_run: &Run<'_>, _call: &crate::call::Call) -> bool {
    false
}
