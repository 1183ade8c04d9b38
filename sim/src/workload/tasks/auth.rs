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
pub(super) fn draw(_draw: &mut Draw<'_>) -> Option<Task> {
    None
}

pub(super) fn with_credential(_draw: &mut Draw<'_>, task: Task) -> Task {
    task
}

pub(super) fn as_root(_draw: &mut Draw<'_>, task: Task) -> Task {
    task
}
