//! Replays the log on the model: the state machine must have rejected the same commands, and be at the same revision.

use quorate_check::history::Violation;
use quorate_check::log_order::FOLLOWS;

use super::retention::{self, Compactions};
use super::storage::{self, Storage};
use super::{Environment, leases, limits};
use crate::coverage::Coverage;
use crate::log::{Entry, ModelCommand};
use crate::state::auth::Caller;
use crate::state::{Context, State};
use crate::text::or_none;
use crate::timeline::{Step, Timeline};

pub(super) fn replay(log: &[Entry], environment: &Environment, coverage: &mut Coverage) -> Result<Timeline, Violation> {
    let state = State { thresholds: environment.thresholds, ..State::default() };
    let mut timeline = Timeline { steps: vec![Step { state, ..Step::default() }] };
    let mut compactions = Compactions::default();
    let mut storage = Storage::default();
    for entry in log {
        let context = Context { time: entry.time, version: entry.version, new_lease: leases::granted_by(entry) };
        let step = |request, state| {
            let Entry { index, term, applied_ns, .. } = *entry;
            Step { index, term, applied_ns, context, request, state }
        };
        // The store enforces its retention before it applies the command.
        let mut before = compactions.before(&timeline, entry, coverage)?;
        storage::before(&mut before, entry);
        timeline.steps.extend((before != *timeline.last()).then(|| step(None, before)));
        let state = apply(timeline.last(), &context, entry, coverage)?;
        check_revisions(&state, entry)?;
        retention::check_size_limit(&state, entry)?;
        let after = storage.after(timeline.last(), &state, entry, coverage)?;
        let request = match &entry.command {
            ModelCommand::Request(request, _) if entry.index > 0 && state != *timeline.last() => Some(request.clone()),
            _ => None,
        };
        timeline.steps.push(step(request, state));
        timeline.steps.extend((after != *timeline.last()).then(|| step(None, after)));
        if matches!(entry.command, ModelCommand::Restore) {
            for step in &mut timeline.steps {
                step.request = None;
            }
        }
    }
    Ok(timeline)
}

fn apply(state: &State, context: &Context, entry: &Entry, coverage: &mut Coverage) -> Result<State, Violation> {
    let mut next = state.clone();
    match &entry.command {
        _ if limits::may_reject_entry(state, entry, coverage) => {}
        ModelCommand::Request(request, rejection) => {
            let executed = state.execute(context, &Caller::Node, request);
            let expected = executed.as_ref().err();
            if expected != rejection.as_ref() {
                let how =
                    format!("the store's error is {}, but the model's is {}", or_none(*rejection), or_none(expected));
                let property = limits::property_of([expected, rejection.as_ref()]);
                return Err(Violation { property, ..deviates(entry, &how) });
            }
            next = executed.map_or(next, |(_, next)| next);
        }
        ModelCommand::Init { cluster } => next.init(context, *cluster),
        ModelCommand::Restore => next.mvcc.is_restored = true,
        ModelCommand::SetMembers(cluster) => next.cluster = cluster.clone(),
        ModelCommand::Tick => leases::expire(&mut next, entry, coverage)?,
        ModelCommand::Nothing => {}
    }
    Ok(next)
}

fn check_revisions(State { mvcc, .. }: &State, entry: &Entry) -> Result<(), Violation> {
    // Without a history, only the current revision is readable.
    let oldest = if mvcc.keeps_history() { mvcc.compacted } else { mvcc.revision };
    let expected = oldest..=mvcc.revision;
    let observed = entry.observed.compacted..=entry.observed.revision;
    if observed == expected {
        Ok(())
    } else {
        let [observed, expected] = [observed, expected].map(|it| format!("{} to {}", it.start(), it.end()));
        Err(deviates(entry, &format!("the store has the revisions {observed}, but the model has {expected}")))
    }
}

fn deviates(entry: &Entry, how: &str) -> Violation {
    Violation::new(FOLLOWS, format!("index {} is {}; {how}", entry.index, entry.command), [])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::Rejection;
    use crate::testing::{TestRun, put};

    #[test]
    fn the_store_must_agree_on_errors_and_revisions() {
        let changes: [fn(&mut [Entry]); 3] = [
            |log| log[1].observed.revision += 1,
            |log| log[0].observed.compacted -= 1,
            |log| log[1].command = ModelCommand::Request(put("a", "1"), Some(Rejection::KeyNotFound)),
        ];
        for change in changes {
            let mut run = TestRun::new();
            run.call(put("a", "1"));
            change(&mut run.log);
            assert_eq!(run.violated(), Some(FOLLOWS));
        }
    }
}
