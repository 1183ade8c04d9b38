//! Counts the situations that a run reaches. A rule proves nothing in a situation that never occurs.

use std::collections::BTreeMap;

/// A situation, and how often a thousand seeds of the mixed workload must reach it: about a third of what they do.
pub type Goal = (&'static str, u64);

/// In place of a count, for a situation so rare that a sweep would miss any minimum now and then. Like a probe, it must
/// occur once in a long sweep.
pub const PROBE: u64 = 0;

/// How often a run reached each goal.
#[derive(Debug, Default)]
pub struct Coverage(pub BTreeMap<&'static str, u64>);

impl Coverage {
    pub fn count(&mut self, goal: Goal) {
        self.add(goal, 1);
    }

    pub fn add(&mut self, (name, _): Goal, count: u64) {
        *self.0.entry(name).or_default() += count;
    }
}
