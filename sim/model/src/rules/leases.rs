//! TODO

use quorate_check::history::Violation;

use super::Run;
use crate::coverage::{Coverage, Goal};

pub(super) const GOALS: &[Goal] = &[];

pub(super) fn check(_run: &Run<'_>, _coverage: &mut Coverage) -> Result<(), Violation> {
    Ok(())
}

/// The lease that an entry grants; 0 for none.
pub(super) fn granted_by(_entry: &crate::log::Entry) -> i64 {
    0
}

/// Revokes the leases that a tick has expired.
pub(super) fn expire(
    _state: &mut crate::state::State,
    _tick: &crate::log::Entry,
    _coverage: &mut Coverage,
) -> Result<(), Violation> {
    Ok(())
}
