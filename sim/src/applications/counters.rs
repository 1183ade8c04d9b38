//! Counts what the processes of a program reach during a run.

use std::collections::BTreeMap;
use std::sync::Mutex;

use model::coverage::Coverage;
use quorate::inside::lock;

/// The counters of one run, which all its processes share.
#[derive(Debug, Default)]
pub(super) struct Counters(Mutex<BTreeMap<&'static str, u64>>);

impl Counters {
    pub(super) fn count(&self, what: &'static str) {
        *lock(&self.0).entry(what).or_default() += 1;
    }

    /// For a counter of runs: it is 1, however often the run gets here.
    pub(super) fn mark(&self, what: &'static str) {
        lock(&self.0).insert(what, 1);
    }

    /// Adds the counts to the statistics of the run.
    pub(super) fn add_to(&self, coverage: &mut Coverage) {
        for (what, count) in lock(&self.0).iter() {
            *coverage.0.entry(what).or_default() += count;
        }
    }
}
