//! Explains a failing plan in one call: the shrunk plan, when the violation became inevitable, the events that led to
//! it, and the timeline page.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use crate::plan::RunPlan;
use crate::rewind::{Moment, decided, rewind_plan};
use crate::run::{record_plan, run_plan};
use crate::shrink::{Failure, failure_of, shrink_plan};
use crate::subject::Subject;
use crate::timeline;

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::explain::*;

/// The budget of an explanation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Effort {
    /// The maximum number of runs for shrinking.
    pub runs: u64,
    /// The number of futures to run from each of [`MOMENTS`] times; 0 disables the rewind.
    pub futures: u64,
    /// The number of threads. The result does not depend on it.
    pub jobs: usize,
}

/// The number of times in a run from which its future is reseeded.
pub const MOMENTS: usize = 9;

/// A failing plan, explained.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Explanation {
    /// The smallest plan that was found for the same violation.
    pub plan: RunPlan,
    /// What happened, for a terminal. The first line is the property.
    pub text: String,
    /// The [timeline] of the shrunk plan's run.
    pub page: String,
}

/// Explains what a plan violates; `None` if it violates nothing. `name` and `commands` are for the page. `found` is
/// called with the number of runs so far and each smaller plan, as soon as it is found.
pub fn explain_plan<S: Subject>(
    subject: &S,
    plan: (&RunPlan, &str),
    effort: Effort,
    commands: &[(&str, String)],
    found: impl FnMut(u64, &RunPlan),
) -> Option<Explanation> {
    explain_plan_with(|_| subject.clone(), plan, effort, commands, found)
}

/// Like [`explain_plan`], for a subject that depends on its plan. Each smaller plan then runs as it does in a replay.
pub fn explain_plan_with<S: Subject>(
    subject_of: impl Fn(&RunPlan) -> S + Sync,
    plan: (&RunPlan, &str),
    effort: Effort,
    commands: &[(&str, String)],
    found: impl FnMut(u64, &RunPlan),
) -> Option<Explanation> {
    explain_plan_within(subject_of, plan, effort, Duration::MAX, commands, found)
}

/// Like [`explain_plan_with`]. Tries no further plan after `time_limit` of real time, so the result may depend on the
/// speed of the computer.
#[allow(clippy::disallowed_methods, reason = "the real clock is read between runs, and no run depends on it")]
pub(crate) fn explain_plan_within<S: Subject>(
    subject_of: impl Fn(&RunPlan) -> S + Sync,
    (plan, name): (&RunPlan, &str),
    effort: Effort,
    time_limit: Duration,
    commands: &[(&str, String)],
    found: impl FnMut(u64, &RunPlan),
) -> Option<Explanation> {
    let started = Instant::now();
    let is_late = || started.elapsed() >= time_limit;
    let check = |plan: &RunPlan| if is_late() { None } else { failure_of(&run_plan(&subject_of(plan), plan, 0)) };
    let shrunk = shrink_plan(plan, effort.runs, effort.jobs, check, found)?;
    let remark = if is_late() { "\nShrinking has reached its time limit. A smaller plan may exist.\n" } else { "" };
    let (mut report, recorded) = record_plan(&subject_of(&shrunk.plan), &shrunk.plan);
    report.file = Some(format!("{name}, shrunk"));
    let by_ms = failure_of(&report).and_then(|Failure { by_ms, .. }| by_ms).unwrap_or(shrunk.plan.heal_ms);
    let mut moments = match effort.futures {
        0 => vec![],
        futures => rewind_plan(&shrunk.plan, (&shrunk.class, by_ms), (MOMENTS, futures), effort.jobs, check),
    };
    if is_late() {
        // The futures that were not run have been counted as passing.
        moments.clear();
    }
    // Before the first fault only the timing differs: no event explains that.
    let first_ms = shrunk.plan.faults.iter().map(|fault| fault.at_ms).min().unwrap_or(0);
    let between =
        decided(&moments).filter(|(_, to)| *to >= first_ms).map(|(from, to)| (from * 1_000_000, to * 1_000_000));
    let (text, page) = timeline::text_and_html::<S>(&report, recorded, between, commands);
    Some(Explanation { plan: shrunk.plan, text: text + &futures(&moments) + remark, page })
}

/// The results of a rewind, as a table.
fn futures(moments: &[Moment]) -> String {
    let Some(last) = moments.last() else { return String::new() };
    let mut text = "\nThe same run, reseeded from a given time on:\n".to_owned();
    for Moment { at_ms, failed, futures } in moments {
        let _ = writeln!(text, "  {:>3}.{:03} s  {failed:>2} of {futures} violate it", at_ms / 1_000, at_ms % 1_000);
    }
    text += match decided(moments) {
        Some(_) => {
            "Where the count rises, the violation became inevitable. A rise before the first fault is only \
                    timing.\n"
        }
        None if last.failed > last.futures / 2 => {
            "The count does not rise: these faults are enough, whatever the \
    timing.\n"
        }
        None => "The count stays low: the violation became inevitable only at the very end.\n",
    };
    text
}
