//! TODO

use quorate_check::history::Violation;

use crate::coverage::{Coverage, Goal};
use crate::log::Entry;
use crate::state::State;
use crate::timeline::Timeline;

pub(super) const GOALS: &[Goal] = &[];

/// The state after the automatic compaction that precedes an entry's command, if there is one.
pub(super) fn compact(
    _timeline: &Timeline,
    _entry: &Entry,
    _coverage: &mut Coverage,
) -> Result<Option<State>, Violation> {
    Ok(None)
}
