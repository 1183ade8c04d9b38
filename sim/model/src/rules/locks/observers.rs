//! An observer of an election sees every leader, and each of its values.

use quorate_check::history::Violation;

use super::attempt::{HOLDER_IS_FIRST, JUSTIFIED, PERMITTED, is_permitted, is_rejected};
use crate::api::lock::LockResponse;
use crate::api::{ByteString, Request, Response};
use crate::call::{Call, Outcome};
use crate::coverage::{Coverage, Goal};
use crate::rules::Run;
use crate::state::locks::read_queue;
use crate::timeline::Step;

pub(super) const OBSERVES_ALL: &str = "an observer sees every holder once and in order";

pub(super) const OBSERVED: Goal = ("observers that saw a change", 1);

pub(super) fn check(run: &Run<'_>, call: &Call, name: &ByteString, coverage: &mut Coverage) -> Result<(), Violation> {
    let leader = |step: &Step| step.state.queue(name, false).first().copied().cloned();
    let (mut from, mut previous) = (run.timeline.before(call.sent_ns), None);
    for (received_ns, message) in &call.messages {
        let Response::Lock(LockResponse::Leader { revision, kv }) = message else { continue };
        let steps = &run.timeline.steps[from..=run.timeline.until(*received_ns)];
        let found = steps.iter().position(|step| step.state.mvcc.revision == *revision);
        let Some(at) = found.filter(|_| previous != Some(kv)) else {
            return Err(call.violates(OBSERVES_ALL, format!("{message:?} is repeated or out of order")));
        };
        if leader(&steps[at]).as_ref() != Some(kv) {
            return Err(call.violates(HOLDER_IS_FIRST, format!("{message:?}: it was {:?}", leader(&steps[at]))));
        }
        if !steps[at..].iter().any(|step| is_permitted(run, call, step, read_queue(name))) {
            return Err(call.violates(PERMITTED, format!("it received {message:?}")));
        }
        // An observer that a compaction has overtaken continues with the current leader.
        let is_overtaken = steps[steps.len() - 1].state.mvcc.compacted > steps[0].state.mvcc.revision;
        let missed = steps[..at].iter().filter_map(leader).find(|it| previous.is_some_and(|previous| it != previous));
        if let Some(missed) = missed.filter(|_| !is_overtaken) {
            return Err(call.violates(OBSERVES_ALL, format!("it missed {missed:?} before {message:?}")));
        }
        (from, previous) = (from + at, Some(kv));
    }
    coverage.add(OBSERVED, (call.messages.len() > 1).into());
    match call.outcome {
        Outcome::Rejected(rejection) if !is_rejected(run, call, &[Request::Kv(read_queue(name))], rejection) => {
            Err(call.violates(JUSTIFIED, "no state of its window has this error"))
        }
        _ => Ok(()),
    }
}
