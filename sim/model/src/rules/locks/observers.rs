//! An observer of an election sees every leader, and each of its values.

use quorate_check::history::Violation;

use super::attempt::{HOLDER_IS_FIRST, JUSTIFIED, PERMITTED, is_permitted, is_rejected};
use crate::api::lock::{LockResponse, queue_range};
use crate::api::{ByteString, Request, Response};
use crate::call::{Call, Outcome};
use crate::coverage::{Coverage, Goal};
use crate::rules::Run;
use crate::state::locks::read_queue;
use crate::text::or_none;

pub(super) const OBSERVES_ALL: &str = "an observer sees every holder once and in order";

pub(super) const OBSERVED: Goal = ("observers that saw a change", 10);

pub(super) fn check(run: &Run<'_>, call: &Call, name: &ByteString, coverage: &mut Coverage) -> Result<(), Violation> {
    // One tick can have several revisions, so the leaders are taken from the history and not from the steps.
    let mvcc = &run.timeline.last().mvcc;
    let queue = queue_range(name);
    let leader = |revision| {
        mvcc.keys_at(revision)
            .range::<ByteString, _>(queue.bounds())
            .map(|(_, kv)| kv)
            .min_by_key(|kv| kv.create_revision)
    };
    let start = run.timeline.before(call.sent_ns);
    let mut from = run.timeline.steps[start].state.mvcc.revision;
    let mut previous = None;
    for (received_ns, message) in &call.messages {
        let Response::Lock(LockResponse::Leader { revision, kv }) = message else { continue };
        let steps = &run.timeline.steps[start..=run.timeline.until(*received_ns)];
        let now = &steps[steps.len() - 1].state.mvcc;
        if !(from..=now.revision).contains(revision) || previous == Some(kv) {
            return Err(call.violates(OBSERVES_ALL, format!("it received {message} again or out of order")));
        }
        if leader(*revision) != Some(kv) {
            let leader = or_none(leader(*revision));
            return Err(call.violates(HOLDER_IS_FIRST, format!("it received {message}, but the leader was {leader}")));
        }
        let mut since = steps.iter().filter(|step| step.state.mvcc.revision >= *revision);
        if !since.any(|step| is_permitted(run, call, step, read_queue(name))) {
            return Err(call.violates(PERMITTED, format!("it received {message}")));
        }
        // An observer that a compaction has overtaken continues with the current leader.
        let between = mvcc.revisions_from(from).map(|it| it.number).take_while(|number| number < revision);
        let missed = between.filter_map(leader).find(|it| previous.is_some_and(|previous| *it != previous));
        if let Some(missed) = missed.filter(|_| now.compacted <= from) {
            return Err(call.violates(OBSERVES_ALL, format!("it missed {missed} before {message}")));
        }
        from = *revision;
        previous = Some(kv);
    }
    coverage.add(OBSERVED, (call.messages.len() > 1).into());
    match call.outcome {
        Outcome::Rejected(rejection) if !is_rejected(run, call, &[Request::Kv(read_queue(name))], rejection) => {
            Err(call.violates(JUSTIFIED, "no state of its window has this error"))
        }
        _ => Ok(()),
    }
}
