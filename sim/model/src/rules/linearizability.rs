//! Atomic requests are linearizable in the order of the log.
//!
//! A call is tried on each state of its [window](Timeline::window). It *fits* a step if it gets the client's response
//! there and leads to the same state as the step. Then:
//!
//! - every completed call either has a state in which it gets its response and changes nothing, or a step of its own;
//! - every step that a request caused has a call of its own, which is completed or of unknown outcome.
//!
//! These are two bipartite matchings. If both exist, one matching satisfies both (Mendelsohn and Dulmage, 1958). Calls
//! are compared with the log by their effect, so the rule also checks how the server translates a request to a command.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use quorate_check::history::Violation;
use quorate_check::log_order::{
    DURABILITY, EXACTLY_ONCE, FOLLOWS, NO_PHANTOM, NOT_APPLIED_INVISIBLE, READS_FOLLOW, REAL_TIME,
};

use super::{Run, auth, idempotency, kv, limits, locks, settings};
use crate::api::lease::{LeaseRequest, LeaseResponse};
use crate::api::{Rejection, Request, Response, Semantics};
use crate::call::{Call, Outcome};
use crate::coverage::{Coverage, Goal};
use crate::matching::assign;
use crate::state::auth::Caller;
use crate::state::{Context, State};
use crate::text::first_difference;
use crate::timeline::Timeline;

const UNKNOWN_APPLIED: Goal = ("writes of unknown outcome that took effect", 200);
pub(super) const GOALS: &[Goal] = &[UNKNOWN_APPLIED];

/// A call that is not compound.
struct AtomicCall<'a> {
    call: &'a Call,
    timeline: &'a Timeline,
    window: RangeInclusive<usize>,
    /// Whom the call's credential may stand for.
    callers: Vec<Caller>,
}

pub(super) fn check(run: &Run<'_>, coverage: &mut Coverage) -> Result<Vec<(usize, u64)>, Violation> {
    let timeline = run.timeline;
    let atomic = run.calls.iter().filter(|call| !matches!(call.request.semantics(), Semantics::Compound { .. }));
    let atomic = atomic.filter(|call| !auth::explains(run, call));
    let calls: Vec<_> = atomic
        .map(|call| AtomicCall { call, timeline, window: timeline.window(call), callers: auth::callers(run, call) })
        .collect();
    let mut known = BTreeMap::new();
    let mut fits = |call: usize, step: usize| {
        calls[call].resembles(step) && *known.entry((call, step)).or_insert_with(|| calls[call].fits(step))
    };

    let needs_step = |call: &AtomicCall<'_>| {
        call.is_completed()
            && !limits::may_reject(run, call.call)
            && !kv::is_overtaken(run, call.call)
            && !call.observes_some_state()
    };
    let writes: Vec<_> = (0..calls.len()).filter(|call| needs_step(&calls[*call])).collect();
    assign(writes.iter().copied(), |call| calls[call].steps(), &mut fits).map_err(|call| calls[call].unexplained())?;

    let is_requested = |step: &usize| {
        timeline.steps[*step].request.is_some() && !locks::explains(run, *step) && !settings::explains(run, *step)
    };
    let mut authors: Vec<_> = (0..calls.len()).filter(|call| calls[*call].may_have_effect()).collect();
    authors.sort_by_key(|call| !calls[*call].is_completed());
    let causes = |step: usize, call: usize| calls[call].may_take_effect_at(step) && fits(call, step);
    let caused = assign((0..timeline.steps.len()).filter(is_requested), |_| authors.iter().copied(), causes)
        .map_err(|step| locks::removed_holder(run, step).unwrap_or_else(|| without_author(timeline, &calls, step)))?;
    coverage.add(
        UNKNOWN_APPLIED,
        caused.keys().filter(|call| calls[**call].call.outcome == Outcome::Unknown).count() as u64,
    );

    let only_step = |call: usize| match calls[call].steps().filter(|step| fits(call, *step)).collect::<Vec<_>>()[..] {
        [step] => Some((calls[call].call.operation, timeline.steps[step].index)),
        _ => None,
    };
    // A write that only its retry has confirmed may have been applied after its operation.
    Ok(writes.into_iter().filter(|call| !calls[*call].call.is_replayed).filter_map(only_step).collect())
}

impl AtomicCall<'_> {
    fn is_completed(&self) -> bool {
        matches!(self.call.outcome, Outcome::Ok(_) | Outcome::Rejected(_))
    }

    /// The steps within the window.
    fn steps(&self) -> RangeInclusive<usize> {
        self.window.start() + 1..=*self.window.end()
    }

    /// A write of keys returns the revision after it, and a grant returns the lease that it has added. With thousands
    /// of concurrent writes, that spares most tries.
    fn resembles(&self, step: usize) -> bool {
        let has_lease = |step: usize, id: i64| self.timeline.steps[step].state.leases.exists(id);
        match (&self.call.request, self.call.response()) {
            (Request::Lease(LeaseRequest::Grant { .. }), Some(Response::Lease(LeaseResponse::Ttl { id, .. }))) => {
                step > 0 && has_lease(step, *id) && !has_lease(step - 1, *id)
            }
            (request, _) => !request.is_write() || self.returns_revision_of(step),
        }
    }

    /// `true` also for a response without a revision.
    fn returns_revision_of(&self, step: usize) -> bool {
        match self.call.response() {
            Some(Response::Kv(response)) => response.revision() == self.timeline.steps[step].state.mvcc.revision,
            _ => true,
        }
    }

    fn may_have_effect(&self) -> bool {
        self.call.request.is_write() && matches!(self.call.outcome, Outcome::Ok(_) | Outcome::Unknown | Outcome::Closed)
    }

    fn may_take_effect_at(&self, step: usize) -> bool {
        if self.is_completed() { self.steps().contains(&step) } else { step > *self.window.start() }
    }

    /// Tries the states with the revision of the response first.
    fn observes_some_state(&self) -> bool {
        let is_likely = |step: &usize| self.returns_revision_of(*step);
        let likely = self.window.clone().filter(is_likely);
        let others = self.window.clone().filter(|it| !is_likely(it));
        likely.chain(others).any(|step| self.observes(step))
    }

    /// Whether the call gets its outcome in the state after `step`, and changes nothing.
    fn observes(&self, step: usize) -> bool {
        // An invalid request may be rejected before its permissions, the limits or the version are checked.
        if let (Request::Kv(request), Outcome::Rejected(rejection)) = (&self.call.request, &self.call.outcome)
            && request.validate() == Err(*rejection)
        {
            return true;
        }
        let steps = &self.timeline.steps;
        // A write has the context of its own entry, which is a later one.
        let contexts = steps[step..=*self.window.end().max(&step)].iter().take(2);
        self.resembles(step)
            && contexts.into_iter().any(|it| self.leads(&steps[step].state, &it.context, &steps[step].state))
    }

    fn fits(&self, step: usize) -> bool {
        let before = &self.timeline.steps[step - 1];
        let after = &self.timeline.steps[step];
        after.request.is_some() && self.resembles(step) && self.leads(&before.state, &after.context, &after.state)
    }

    /// Whether the call leads from one state to the other, with its outcome if it has one.
    fn leads(&self, from: &State, context: &Context, to: &State) -> bool {
        self.callers.iter().any(|caller| {
            match (from.execute(context, caller, &self.call.request), &self.call.outcome) {
                (Ok((expected, next)), Outcome::Ok(received)) => expected.allows(received) && next == *to,
                (Err(expected), Outcome::Rejected(received)) => expected == *received && from == to,
                (Ok(_), Outcome::Rejected(_)) | (Err(_), _) => false,
                (Ok((_, next)), _) => next == *to,
            }
        })
    }

    /// The model's responses: at the revision that the client got, or else at both ends of the window.
    fn expected(&self) -> String {
        let revision = |response: &Response| if let Response::Kv(it) = response { Some(it.revision()) } else { None };
        let received = self.call.response().and_then(revision);
        let mut expected = Vec::new();
        for step in &self.timeline.steps[self.window.clone()] {
            let execute = |caller| step.state.execute(&step.context, caller, &self.call.request).map(|it| it.0);
            expected.extend(self.callers.iter().map(|caller| (step.index, execute(caller))));
        }
        expected.dedup_by(|one, other| one.1 == other.1);
        let is_closest =
            |(_, it): &(_, Result<_, _>)| received.is_some() && it.as_ref().ok().and_then(revision) == received;
        if expected.iter().any(is_closest) {
            expected.retain(is_closest);
        }
        if expected.len() > 2 {
            expected.drain(1..expected.len() - 1);
        }
        expected.iter().map(|(index, result)| format!("\n  After index {index}, {}.", self.contrast(result))).collect()
    }

    /// The model's result, or only its first difference from the client's response.
    fn contrast(&self, expected: &Result<Response, Rejection>) -> String {
        let expected = match expected {
            Ok(expected) => expected,
            Err(rejection) => return format!("the model fails with {rejection}"),
        };
        let difference = self.call.response().and_then(|received| first_difference(received, expected));
        match (difference, expected) {
            (Some(difference), Response::Kv(expected)) => format!("at revision {}, {difference}", expected.revision()),
            (Some(difference), _) => difference,
            (None, _) => format!("the model returns {expected}"),
        }
    }

    /// The violation of a completed call that has neither a state nor a step.
    fn unexplained(&self) -> Violation {
        let steps = &self.timeline.steps;
        let call = self.call;
        let [first, last] = [self.window.start(), self.window.end()].map(|step| steps[*step].index);
        let elsewhere = (0..steps.len()).rev().find(|step| self.observes(*step) || (*step > 0 && self.fits(*step)));
        let (property, why) = match (elsewhere, call.response()) {
            (Some(step), _) if self.steps().contains(&step) => {
                (DURABILITY, format!("the entry {} is the write of another call", steps[step].index))
            }
            (Some(step), Some(_)) => (REAL_TIME, format!("that was correct at index {}", steps[step].index)),
            (None, Some(_)) if call.request.is_write() => (DURABILITY, "no entry has this effect and response".into()),
            _ if call.request.is_write() => (FOLLOWS, "no state justifies this error".into()),
            _ => (READS_FOLLOW, "no state gives this outcome".into()),
        };
        call.violates(property, format!("{why}. The call ran from index {first} to {last}.{}", self.expected()))
    }
}

/// The violation of a step for which no call is left.
fn without_author(timeline: &Timeline, calls: &[AtomicCall<'_>], step: usize) -> Violation {
    let sent_before = calls.iter().filter(|it| it.call.sent_ns <= timeline.steps[step].applied_ns);
    let same: Vec<_> = sent_before
        .filter(|it| {
            let call = &Call { outcome: Outcome::Unknown, ..it.call.clone() };
            AtomicCall { call, timeline, window: it.window.clone(), callers: vec![Caller::Node] }.fits(step)
        })
        .map(|it| it.call)
        .collect();
    let (property, why) = match same.last().map(|call| &call.outcome) {
        None => (NO_PHANTOM, "no client requested it"),
        Some(_) if same.iter().all(|call| call.idempotency_key.is_some()) => {
            (idempotency::IDEMPOTENT, "no attempt under its key may have had this effect")
        }
        Some(Outcome::Ok(_) | Outcome::Unknown) => {
            (EXACTLY_ONCE, "it took effect more often than clients with permission requested it")
        }
        Some(_) => (NOT_APPLIED_INVISIBLE, "it was reported as not applied"),
    };
    let step = &timeline.steps[step];
    let request = step.request.as_ref().expect("a request caused the step");
    let explanation = format!("{request} was applied at index {}: {why}", step.index);
    Violation::new(property, explanation, same.iter().rev().take(4).map(|call| call.operation))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::kv::{KvRequest, Range};
    use crate::api::{KeyRange, Rejection};
    use crate::testing::{TestRun, get, put};

    /// Each case continues a run in which `a` has had the values 1 and 2.
    #[test]
    fn each_kind_of_wrong_history_has_its_property() {
        type Case = (fn(&mut TestRun), Option<&'static str>);
        let cases: [Case; 11] = [
            (|run| _ = run.call(get("a")), None),
            (|run| _ = run.call_with(get("a"), run.calls[1].outcome.clone()), Some(REAL_TIME)),
            (|run| run.call(get("a")).request = get("b"), Some(READS_FOLLOW)),
            (|run| run.call(get("a")).outcome = Outcome::Rejected(Rejection::Compacted), Some(READS_FOLLOW)),
            (|run| _ = run.call_with(put("b", ""), Outcome::Rejected(Rejection::EmptyKey)), Some(FOLLOWS)),
            (|run| _ = run.call_with(put("b", ""), run.calls[2].outcome.clone()), Some(DURABILITY)),
            (|run| run.calls.push(run.calls[2].clone()), Some(DURABILITY)),
            (|run| _ = run.commit(put("b", "")), Some(NO_PHANTOM)),
            (|run| _ = run.commit(put("a", "2")), Some(EXACTLY_ONCE)),
            (|run| run.calls[2].outcome = Outcome::NotApplied, Some(NOT_APPLIED_INVISIBLE)),
            (|run| run.calls[2].outcome = Outcome::Unknown, None),
        ];
        for (number, (change, violated)) in cases.into_iter().enumerate() {
            let mut run = TestRun::new();
            for request in [put("a", "1"), get("a"), put("a", "2")] {
                run.call(request);
            }
            change(&mut run);
            assert_eq!(run.violated(), violated, "case {number}");
        }
    }

    #[test]
    fn a_write_of_unknown_outcome_takes_effect_late_but_only_once() {
        let mut run = TestRun::new();
        run.call_with(put("a", "1"), Outcome::Unknown);
        run.call(put("a", "2"));
        run.commit(put("a", "1"));
        assert_eq!(run.violated(), None);
        run.commit(put("a", "1"));
        assert_eq!(run.violated(), Some(EXACTLY_ONCE));
    }

    #[test]
    fn a_stale_read_is_at_least_as_new_as_its_node() {
        let read = Request::from(KvRequest::Range(Range { serializable: true, ..Range::of(KeyRange::all()) }));
        for (node_index, violated) in [(1, None), (2, Some(REAL_TIME))] {
            let mut run = TestRun::new();
            let outdated = run.commit(read.clone());
            run.call(put("a", "1"));
            run.call_with(read.clone(), outdated).node_index = node_index;
            assert_eq!(run.violated(), violated);
        }
    }
}
