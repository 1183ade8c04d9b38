//! The model's state at every point of the log, and the states that a call can have seen.

use std::ops::RangeInclusive;

use crate::api::Semantics;
use crate::call::Call;
use crate::state::{Context, State};

/// The first step is the empty store. An entry makes at least one step.
#[derive(Debug)]
pub struct Timeline {
    pub steps: Vec<Step>,
}

/// A transition of the state, which may change nothing.
#[derive(Debug, Default)]
pub struct Step {
    /// The index of the log entry.
    pub index: u64,
    pub term: u64,
    /// When the first replica applied the entry.
    pub applied_ns: u64,
    pub context: Context,
    /// The request that changed the state; `None` if nothing changed, or the store did so by itself.
    pub request: Option<crate::api::Request>,
    /// The state after the step.
    pub state: State,
}

impl Timeline {
    /// The last step that some replica had applied before this time. It was committed, so a linearizable request that
    /// starts then must see it.
    pub fn before(&self, time_ns: u64) -> usize {
        self.steps.partition_point(|step| step.applied_ns < time_ns).saturating_sub(1)
    }

    /// The last step that some replica had applied at this time. No response until then can reflect a later one.
    pub fn until(&self, time_ns: u64) -> usize {
        self.before(time_ns.saturating_add(1))
    }

    /// The last step up to this log index.
    pub fn at_index(&self, index: u64) -> usize {
        self.steps.partition_point(|step| step.index <= index).saturating_sub(1)
    }

    /// The steps whose states a call can have seen.
    pub fn window(&self, call: &Call) -> RangeInclusive<usize> {
        let first = match call.request.semantics() {
            Semantics::StaleRead => self.at_index(call.node_index),
            _ => self.before(call.sent_ns),
        };
        first..=self.until(call.completed_ns)
    }

    /// The state at the end of the run.
    pub fn last(&self) -> &State {
        &self.steps[self.steps.len() - 1].state
    }
}
