//! TODO

use quorate_check::history::Violation;

use super::Run;
use crate::coverage::{Coverage, Goal};

pub(super) const GOALS: &[Goal] = &[];

pub(super) fn check(_run: &Run<'_>, _coverage: &mut Coverage) -> Result<(), Violation> {
    Ok(())
}

/// Whom the credential of a call may stand for.
pub(super) fn callers(_run: &Run<'_>, _call: &crate::call::Call) -> Vec<crate::state::auth::Caller> {
    vec![crate::state::auth::Caller::Anonymous]
}
