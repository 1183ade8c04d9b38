//! TODO

use model::call::Call;

use super::{Draw, Task};
use crate::workload::client::Session;

#[derive(Clone, Debug)]
pub(crate) enum Flow {}

impl Flow {
    pub(super) async fn run(&self, _session: &Session) {}

    pub(super) fn may_write(&self) -> bool {
        true
    }
}

#[derive(Debug, Default)]
pub(super) struct Memory {}

impl Memory {
    pub(super) fn remember(&mut self, _call: &Call) {}
}
pub(super) fn draw_plain(_draw: &mut Draw<'_>) -> Task {
    Task::Sequence(Vec::new())
}

pub(super) fn draw_txn(_draw: &mut Draw<'_>) -> Option<Task> {
    None
}

pub(super) fn draw_history(_draw: &mut Draw<'_>) -> Option<Task> {
    None
}

pub(super) fn probe_write(_draw: &mut Draw<'_>) -> Task {
    Task::Sequence(Vec::new())
}

pub(super) fn probe_read(_draw: &mut Draw<'_>) -> Task {
    Task::Sequence(Vec::new())
}
