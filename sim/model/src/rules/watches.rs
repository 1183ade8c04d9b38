//! TODO

use quorate_check::history::Violation;

use super::Run;
use crate::coverage::{Coverage, Goal};

pub(super) const GOALS: &[Goal] = &[];

pub(super) fn check(_run: &Run<'_>, _coverage: &mut Coverage) -> Result<(), Violation> {
    Ok(())
}
