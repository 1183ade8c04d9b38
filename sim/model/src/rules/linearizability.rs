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
use quorate_check::log_order::{DURABILITY, EXACTLY_ONCE, NO_PHANTOM, NOT_APPLIED_INVISIBLE, REAL_TIME};

use super::{Run, auth, cluster, limits, locks};
use crate::api::{Rejection, Request, Response, Semantics};
use crate::call::{Call, Outcome};
use crate::coverage::{Coverage, Goal};
use crate::matching::assign;
use crate::state::auth::Caller;
use crate::state::{Context, State};
use crate::timeline::Timeline;

const RESPONSE_IS_CORRECT: &str = "a response is that of the model in some state";

const UNKNOWN_APPLIED: Goal = ("writes of unknown outcome that took effect", 1);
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
    let calls: Vec<_> = atomic
        .map(|call| AtomicCall { call, timeline, window: timeline.window(call), callers: auth::callers(run, call) })
        .collect();
    let mut known = BTreeMap::new();
    let mut fits = |call: usize, step: usize| *known.entry((call, step)).or_insert_with(|| calls[call].fits(step));

    let needs_step = |call: &AtomicCall<'_>| {
        call.is_completed() && !limits::may_reject(run, call.call) && !call.window.clone().any(|it| call.observes(it))
    };
    let writes: Vec<_> = (0..calls.len()).filter(|call| needs_step(&calls[*call])).collect();
    assign(writes.iter().copied(), |call| calls[call].steps().collect(), &mut fits)
        .map_err(|call| calls[call].unexplained())?;

    let is_requested = |step: &usize| {
        timeline.steps[*step].request.is_some() && !locks::explains(run, *step) && !cluster::explains(run, *step)
    };
    let authors = |step: usize| {
        let mut authors: Vec<_> = (0..calls.len()).filter(|call| calls[*call].may_cause(step)).collect();
        authors.sort_by_key(|call| !calls[*call].is_completed());
        authors
    };
    let caused = assign((0..timeline.steps.len()).filter(is_requested), authors, |step, call| fits(call, step))
        .map_err(|step| without_author(timeline, &calls, step))?;
    coverage.add(UNKNOWN_APPLIED, caused.keys().filter(|call| !calls[**call].is_completed()).count() as u64);

    let only_step = |call: usize| match calls[call].steps().filter(|step| fits(call, *step)).collect::<Vec<_>>()[..] {
        [step] => Some((calls[call].call.operation, timeline.steps[step].index)),
        _ => None,
    };
    Ok(writes.into_iter().filter_map(only_step).collect())
}

impl AtomicCall<'_> {
    fn is_completed(&self) -> bool {
        matches!(self.call.outcome, Outcome::Ok(_) | Outcome::Rejected(_))
    }

    /// The steps within the window.
    fn steps(&self) -> RangeInclusive<usize> {
        self.window.start() + 1..=*self.window.end()
    }

    fn may_cause(&self, step: usize) -> bool {
        self.call.request.is_write()
            && match self.call.outcome {
                Outcome::Ok(_) => self.steps().contains(&step),
                Outcome::Unknown => step > *self.window.start(),
                _ => false,
            }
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
        contexts.into_iter().any(|it| self.leads(&steps[step].state, &it.context, &steps[step].state))
    }

    fn fits(&self, step: usize) -> bool {
        let (before, step) = (&self.timeline.steps[step - 1], &self.timeline.steps[step]);
        step.request.is_some() && self.leads(&before.state, &step.context, &step.state)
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

    /// The model's responses in the first and last state of the window.
    fn expected(&self) -> Vec<Result<Response, Rejection>> {
        let mut expected = Vec::new();
        for step in [self.window.start(), self.window.end()].map(|step| &self.timeline.steps[*step]) {
            let execute = |caller| step.state.execute(&step.context, caller, &self.call.request).map(|it| it.0);
            expected.extend(self.callers.iter().map(execute));
        }
        expected.dedup();
        expected
    }

    /// The violation of a completed call that has neither a state nor a step.
    fn unexplained(&self) -> Violation {
        let (steps, call) = (&self.timeline.steps, self.call);
        let [first, last] = [self.window.start(), self.window.end()].map(|step| steps[*step].index);
        let window = format!("between the indexes {first} and {last}, where the model gives {:?}", self.expected());
        let elsewhere = (0..steps.len()).rev().find(|step| self.observes(*step) || (*step > 0 && self.fits(*step)));
        match elsewhere {
            Some(step) if self.steps().contains(&step) => {
                call.violates(DURABILITY, format!("index {} is the write of another call", steps[step].index))
            }
            Some(step) if call.response().is_some() => {
                call.violates(REAL_TIME, format!("this is correct at index {}, but it ran {window}", steps[step].index))
            }
            None if call.request.is_write() && call.response().is_some() => {
                call.violates(DURABILITY, format!("the log has no such write {window}"))
            }
            _ => call.violates(RESPONSE_IS_CORRECT, format!("it ran {window}")),
        }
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
        Some(Outcome::Ok(_) | Outcome::Unknown) => {
            (EXACTLY_ONCE, "it took effect more often than clients with permission requested it")
        }
        Some(_) => (NOT_APPLIED_INVISIBLE, "its client was told that it was not applied"),
    };
    let step = &timeline.steps[step];
    let explanation = format!("{:?} was applied at index {}: {why}", step.request, step.index);
    Violation::new(property, explanation, same.iter().rev().take(4).map(|call| call.operation))
}
