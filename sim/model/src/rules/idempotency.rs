//! TODO

use quorate_check::history::Violation;

use super::Run;
use crate::call::Call;
use crate::coverage::{Coverage, Goal};

pub(super) const GOALS: &[Goal] = &[];

/// Checks the attempts of each idempotent write against each other, and merges them into one call.
pub(super) fn merge_attempts(run: &Run<'_>, _coverage: &mut Coverage) -> Result<Vec<Call>, Violation> {
    Ok(run.calls.to_vec())
}
