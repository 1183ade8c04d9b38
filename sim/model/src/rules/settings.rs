//! A change of the settings takes effect during its call, and the settings change for no other reason.
//!
//! A change writes the fields that it names, and then reads all of them for its response. Only while a member runs an
//! earlier release does a node write the other fields too, as it has read them.

use std::time::Duration;

use quorate_check::history::Violation;
use quorate_check::log_order::NO_PHANTOM;

use super::{Run, auth};
use crate::api::kv::KvRequest;
use crate::api::settings::SettingsRequest;
use crate::api::{Rejection, Request, Response};
use crate::call::{Call, Outcome};
use crate::coverage::{Coverage, Goal};
use crate::matching::assign;
use crate::state::auth::Caller;
use crate::state::settings::Settings;
use crate::state::{COMPLETE_HISTORY_VERSION, State};
use crate::text::or_none;
use crate::timeline::Step;

const TAKES_EFFECT: &str = "a change of the settings takes effect, or is rejected for a reason";

const CHANGED: Goal = ("settings changed by clients", 520);
const INITIALIZED: Goal = ("initial settings proposed by a node", 100);
const COMPACTED_BY_LEADER: Goal = ("compactions to a number of revisions by the leader", 300);
pub(super) const GOALS: &[Goal] = &[CHANGED, INITIALIZED, COMPACTED_BY_LEADER];

/// Several nodes may see that there are no limits yet. Their proposals reach the log within this time, and on an
/// earlier release all of them take effect.
const PROPOSAL_TIME_MAX: Duration = Duration::from_secs(10);

pub(super) fn check(run: &Run<'_>, coverage: &mut Coverage) -> Result<(), Violation> {
    let changes = run.calls.iter().filter_map(|call| match &call.request {
        Request::Settings(request) if call.request.is_write() => Some(Change::new(run, call, request)),
        _ => None,
    });
    let changes: Vec<_> = changes.collect();
    if let Some(change) = changes.iter().find(|change| !change.is_justified()) {
        let steps = &run.timeline.steps;
        let window = run.timeline.window(change.call);
        let [first, last] = [window.start(), window.end()].map(|step| steps[*step].state.settings);
        return Err(change.call.violates(TAKES_EFFECT, format!("the model went from {first} to {last}")));
    }

    let steps = &run.timeline.steps;
    let written = (0..steps.len()).filter(|step| matches!(steps[*step].request, Some(Request::Settings(_))));
    let (initial, requested): (Vec<_>, Vec<_>) = written.partition(|step| is_initial(run, *step));
    coverage.add(INITIALIZED, initial.len() as u64);
    coverage.add(CHANGED, requested.len() as u64);
    assign(requested, |_| 0..changes.len(), |step, change| changes[change].causes(step)).map_err(|step| {
        let Step { request, index, .. } = &steps[step];
        let request = or_none(request.as_ref());
        Violation::new(NO_PHANTOM, format!("{request} was applied at index {index}: no client requested it"), [])
    })?;

    let is_requested = |step: &Step| run.calls.iter().any(|call| Some(&call.request) == step.request.as_ref());
    let by_leader = steps.iter().filter(|step| is_periodic_compaction(run, step) && !is_requested(step));
    coverage.add(COMPACTED_BY_LEADER, by_leader.count() as u64);
    Ok(())
}

/// Whether [`check`] finds the author of this step, or the leader may be the author.
pub(super) fn explains(run: &Run<'_>, step: usize) -> bool {
    let step = &run.timeline.steps[step];
    matches!(step.request, Some(Request::Settings(_))) || is_periodic_compaction(run, step)
}

fn is_periodic_compaction(run: &Run<'_>, step: &Step) -> bool {
    let Some(Request::Kv(KvRequest::Compact { revision, .. })) = step.request else { return false };
    run.environment.revision_retention.is_some_and(|kept| revision + kept <= step.state.mvcc.revision)
}

fn is_initial(run: &Run<'_>, step: usize) -> bool {
    let Some((limits, retention)) = run.environment.initial else { return false };
    let steps = &run.timeline.steps;
    let is_in_time = match steps[..step].iter().find(|step| step.state.settings.limits.is_some()) {
        Some(first) => {
            run.environment.starts_on_release && steps[step].context.time <= first.context.time + PROPOSAL_TIME_MAX
        }
        None => true,
    };
    let Step { request, state, .. } = &steps[step];
    is_in_time
        && match request {
            Some(Request::Settings(SettingsRequest::SetLimits { .. })) => state.settings.limits == Some(limits),
            _ => *request == Some(Request::Settings(retention.into())),
        }
}

struct Change<'a> {
    run: &'a Run<'a>,
    call: &'a Call,
    request: &'a SettingsRequest,
    /// What the call would write after reading at a step of its window that has the version of an earlier release, for
    /// the steps at which that changes. A window can have thousands of steps.
    writes: Vec<(usize, Settings)>,
}

impl<'a> Change<'a> {
    fn new(run: &'a Run<'a>, call: &'a Call, request: &'a SettingsRequest) -> Self {
        let written = |step: usize| (step, run.timeline.steps[step].state.settings.changed(request));
        let is_old = |step: &usize| {
            run.environment.starts_on_release && run.timeline.steps[*step].context.version < COMPLETE_HISTORY_VERSION
        };
        let mut writes: Vec<_> = run.timeline.window(call).take_while(is_old).map(written).collect();
        writes.dedup_by_key(|(_, settings)| (settings.limits, settings.retention));
        Self { run, call, request, writes }
    }

    fn is_justified(&self) -> bool {
        let steps = &self.run.timeline.steps;
        let window = self.run.timeline.window(self.call);
        match &self.call.outcome {
            Outcome::Rejected(rejection) => {
                window.into_iter().any(|step| self.results(step).contains(&Err(*rejection)))
            }
            Outcome::Ok(response) => {
                let is_limits = matches!(self.request, SettingsRequest::SetLimits { .. });
                let read = if is_limits { SettingsRequest::GetLimits } else { SettingsRequest::GetHistory };
                let shows = |step: &Step| {
                    let executed = step.state.execute(&step.context, &Caller::Node, &Request::Settings(read));
                    executed.is_ok_and(|(expected, _)| expected == *response)
                };
                // A node that can no longer read responds with what it read before, and what it wrote.
                let is_unread = |Step { state, context, .. }: &Step| {
                    let settings = Settings { backlog_bytes: None, ..state.settings.changed(self.request) };
                    shows(&Step { state: State { settings, ..state.clone() }, context: *context, ..Step::default() })
                };
                let may_stop = !self.call.is_after_faults;
                window.clone().filter(|step| self.may_have_written(*step)).any(|written| {
                    steps[written..=*window.end()].iter().any(shows)
                        || (may_stop && steps[*window.start()..=written].iter().any(is_unread))
                })
            }
            _ => true,
        }
    }

    fn causes(&self, step: usize) -> bool {
        let steps = &self.run.timeline.steps;
        let window = self.run.timeline.window(self.call);
        let is_same_kind = matches!(&steps[step].request, Some(Request::Settings(written))
            if std::mem::discriminant(written) == std::mem::discriminant(self.request));
        let is_in_time = match self.call.outcome {
            Outcome::Ok(_) => step <= *window.end(),
            Outcome::Unknown | Outcome::Closed => true,
            _ => false,
        };
        is_same_kind && is_in_time && step > *window.start() && self.may_have_written(step)
    }

    /// Whether the call is allowed at this step, which has the settings that it made of earlier ones.
    fn may_have_written(&self, step: usize) -> bool {
        let steps = &self.run.timeline.steps;
        let window = self.run.timeline.window(self.call);
        let now = steps[step].state.settings;
        let is_result = |written: &Settings| match self.request {
            SettingsRequest::SetLimits { .. } => written.limits == now.limits,
            _ => written.retention == now.retention,
        };
        // The settings of the step itself would make any change of the other fields a result of this call.
        let before = step - usize::from(step > *window.start());
        let atomic = steps[before].state.settings.changed(self.request);
        let is_atomic = is_result(&atomic) && atomic.is_size_set == now.is_size_set;
        let mut possible = self.writes.iter().take_while(|(read, _)| *read <= before);
        (is_atomic || possible.any(|(_, written)| is_result(written))) && self.results(step).iter().any(Result::is_ok)
    }

    /// The model's results in the state after a step, for each possible caller.
    fn results(&self, step: usize) -> Vec<Result<Response, Rejection>> {
        let Step { state, context, .. } = &self.run.timeline.steps[step];
        let execute = |caller| state.execute(context, &caller, &self.call.request).map(|(response, _)| response);
        auth::callers(self.run, self.call).into_iter().map(execute).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::settings::{Limits, Retention};
    use crate::testing::{TestRun, put};

    const QUOTA: Request = Request::Settings(SettingsRequest::SetLimits {
        quota_bytes: Some(9),
        txn_ops_max: None,
        txn_rows_max: None,
        txn_bytes_max: None,
    });

    #[test]
    fn a_change_writes_what_it_names() {
        for (txn_ops_max, expected) in [(128, None), (5, Some(TAKES_EFFECT))] {
            let mut run = TestRun::new();
            let call = run.start(QUOTA);
            let outcome =
                run.commit(Request::Settings(Limits { quota_bytes: 9, txn_ops_max, ..Limits::default() }.into()));
            run.complete(call, outcome);
            assert_eq!(run.violated(), expected);
        }
        let mut run = TestRun::new();
        run.call_with(QUOTA, Outcome::Rejected(Rejection::UnsupportedVersion));
        assert_eq!(run.violated(), Some(TAKES_EFFECT));
    }

    #[test]
    fn only_an_earlier_release_undoes_a_concurrent_change() {
        for (version, expected) in [(8, None), (COMPLETE_HISTORY_VERSION, Some(TAKES_EFFECT))] {
            let mut run = TestRun::new();
            run.environment.starts_on_release = true;
            run.context.version = version;
            run.log[0].version = version;
            let call = run.start(QUOTA);
            run.call(Request::Settings(Limits { txn_ops_max: 5, ..Limits::default() }.into()));
            let outcome = run.commit(Request::Settings(Limits { quota_bytes: 9, ..Limits::default() }.into()));
            run.complete(call, outcome);
            assert_eq!(run.violated(), expected);
        }
    }

    #[test]
    fn nodes_propose_their_settings_only_at_first() {
        for (starts_on_release, later_s, expected) in
            [(true, 1, None), (true, 60, Some(NO_PHANTOM)), (false, 1, Some(NO_PHANTOM))]
        {
            let mut run = TestRun::new();
            run.environment.starts_on_release = starts_on_release;
            run.environment.initial = Some((Limits::default(), Retention::default()));
            run.call(QUOTA);
            run.wait(Duration::from_secs(later_s));
            run.commit(Request::Settings(Limits::default().into()));
            assert_eq!(run.violated(), expected);
        }
    }

    #[test]
    fn the_leader_keeps_its_number_of_revisions() {
        for (revision, expected) in [(2, None), (3, Some(NO_PHANTOM))] {
            let mut run = TestRun::new();
            run.environment.revision_retention = Some(2);
            for value in ["1", "2", "3"] {
                run.call(put("a", value));
            }
            run.commit(KvRequest::Compact { revision, physical: false }.into());
            assert_eq!(run.violated(), expected);
        }
    }
}
