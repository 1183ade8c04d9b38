//! TODO

use model::call::Call;

use super::{Draw, Task};

#[derive(Debug, Default)]
pub(super) struct Memory {}

impl Memory {
    pub(super) fn remember(&mut self, _call: &Call) {}
}
pub(super) fn draw(_draw: &mut Draw<'_>) -> Option<Task> {
    None
}

pub(super) fn adapt(_plan: &mut quorate_sim::plan::RunPlan) {}
