//! Decides whether a small history is linearizable by trying every order: simple, and slow.

use quorate_check::history::{Operation, Outcome};
use quorate_check::revision_order::LogWrite;

use super::store::SequentialKv;

/// What an order must agree with, besides values and real-time order.
#[derive(Clone, Copy)]
pub enum Strictness<'a> {
    /// Nothing. Stale reads are ignored.
    Values,
    /// The revisions and versions in all responses.
    Revisions,
    /// The revisions and versions in all responses, and the log.
    Log(&'a [LogWrite]),
}

pub fn explains(history: &[Operation], strictness: Strictness<'_>) -> bool {
    let candidates = |operation: &&Operation| {
        let is_relevant = operation.op.is_write() || operation.outcome.revision().is_some();
        operation.outcome != Outcome::NotApplied && is_relevant && !operation.op.is_stale_read()
    };
    let stale_reads = history.iter().filter(|read| read.op.is_stale_read() && read.outcome.revision().is_some());
    let stale_reads = if matches!(strictness, Strictness::Values) { Vec::new() } else { stale_reads.collect() };
    let store = SequentialKv { by_value: matches!(strictness, Strictness::Values), ..SequentialKv::default() };
    let mut attempt = Attempt { strictness, stale_reads, order: Vec::new(), states: vec![store] };
    attempt.extend(&history.iter().filter(candidates).collect::<Vec<_>>())
}

struct Attempt<'a> {
    strictness: Strictness<'a>,
    stale_reads: Vec<&'a Operation>,
    /// The operations ordered so far. `states` has the initial state, then the state after each.
    order: Vec<&'a Operation>,
    states: Vec<SequentialKv>,
}

impl<'a> Attempt<'a> {
    fn extend(&mut self, left: &[&'a Operation]) -> bool {
        if left.iter().all(|operation| operation.effect_before_ns().is_none()) && self.is_complete() {
            return true;
        }
        for (at, &next) in left.iter().enumerate() {
            if left.iter().any(|other| other.effect_before_ns().is_some_and(|end| end < next.invoke_ns)) {
                continue;
            }
            let mut state = self.states[self.states.len() - 1].clone();
            let response = state.apply(&next.op);
            if next.outcome != Outcome::Unknown && !self.agrees(&response, &next.outcome) {
                continue;
            }
            self.order.push(next);
            self.states.push(state);
            let mut rest = left.to_vec();
            rest.remove(at);
            if self.extend(&rest) {
                return true;
            }
            self.order.pop();
            self.states.pop();
        }
        false
    }

    fn agrees(&self, expected: &Outcome, actual: &Outcome) -> bool {
        if !matches!(self.strictness, Strictness::Values) {
            return expected == actual;
        }
        let values = |outcome: &Outcome| -> Vec<(String, String)> {
            outcome.items().iter().map(|item| (item.key.clone(), item.value.clone())).collect()
        };
        match (expected, actual) {
            (Outcome::Delete { deleted: expected, .. }, Outcome::Delete { deleted: actual, .. }) => expected == actual,
            (Outcome::Missed { .. }, _) | (_, Outcome::Missed { .. }) => {
                std::mem::discriminant(expected) == std::mem::discriminant(actual)
            }
            _ => values(expected) == values(actual),
        }
    }

    fn is_complete(&self) -> bool {
        if let Strictness::Log(log) = self.strictness
            && self.states[self.states.len() - 1].log != log
        {
            return false;
        }
        self.stale_reads.iter().all(|read| {
            // The state existed, and did not depend on an operation that was invoked after the read.
            let revision = read.outcome.revision();
            let Some(at) = self.states.iter().position(|state| Some(state.revision) == revision) else { return false };
            let later = self.order.iter().position(|other| read.complete_ns.is_some_and(|end| end < other.invoke_ns));
            self.states[at].clone().apply(&read.op) == read.outcome && later.is_none_or(|later| later >= at)
        })
    }
}
