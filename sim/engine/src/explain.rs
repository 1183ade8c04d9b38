//! Everything about a failing plan in one call: as few faults as possible, when it was decided, what led to it, and the page to look at.

use std::fmt::Write as _;

use crate::plan::Plan;
use crate::rewind::{Moment, decided, rewind};
use crate::run::{record, run};
use crate::shrink::{Failure, failure, shrink};
use crate::subject::Subject;
use crate::timeline;

/// How much an explanation may cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Effort {
    /// At most this many runs to make the plan smaller.
    pub runs: u64,
    /// This many futures from each of [`MOMENTS`] moments; with 0 the run is not taken back.
    pub futures: u64,
    /// The number of threads. The result does not depend on it.
    pub jobs: usize,
}

/// From this many moments a run's future is drawn again.
pub const MOMENTS: usize = 9;

/// A failing plan, explained.
#[derive(Clone, Debug)]
pub struct Explained {
    /// The smallest plan that was found for the same violation.
    pub plan: Plan,
    /// What happened, for a terminal. The first line is the property.
    pub text: String,
    /// The [timeline] of the small plan's run.
    pub page: String,
}

/// Explains what a plan violates; `None` if it violates nothing. `name` and `commands` are for the page. `found` is called with the number of runs so far and
/// every smaller plan, at once.
pub fn explain<S: Subject>(
    subject: &S,
    (plan, name): (&Plan, &str),
    effort: Effort,
    commands: &[(&str, String)],
    found: impl FnMut(u64, &Plan),
) -> Option<Explained> {
    let check = |plan: &Plan| failure(&run(subject, plan, 0));
    let shrunk = shrink(plan, effort.runs, effort.jobs, check, found)?;
    let (mut report, recorded) = record(subject, &shrunk.plan);
    report.file = Some(format!("{name}, made smaller"));
    let by_ms = failure(&report).and_then(|Failure { by_ms, .. }| by_ms).unwrap_or(shrunk.plan.heal_ms);
    let moments = match effort.futures {
        0 => vec![],
        futures => rewind(&shrunk.plan, (&shrunk.class, by_ms), (MOMENTS, futures), effort.jobs, check),
    };
    // Before the first fault only the timing differs: that is luck, and no event explains it.
    let first_ms = shrunk.plan.faults.iter().map(|fault| fault.at_ms).min().unwrap_or(0);
    let between =
        decided(&moments).filter(|(_, to)| *to >= first_ms).map(|(from, to)| (from * 1_000_000, to * 1_000_000));
    let (text, page) = timeline::text_and_page::<S>(&report, recorded, between, commands);
    Some(Explained { plan: shrunk.plan, text: text + &futures(&moments), page })
}

/// The table of a run that was taken back.
fn futures(moments: &[Moment]) -> String {
    let Some(last) = moments.last() else { return String::new() };
    let mut text = "\nThe same run with another future from a moment on:\n".to_owned();
    for Moment { at_ms, failed, futures } in moments {
        let _ = writeln!(text, "  {:>3}.{:03} s  {failed:>2} of {futures} violate it", at_ms / 1_000, at_ms % 1_000);
    }
    text += match decided(moments) {
        Some(_) => "Where the number rises, it was decided. Before the first fault, that is only luck in the timing.\n",
        None if last.failed > last.futures / 2 => "The number does not rise: it takes these faults, and no luck.\n",
        None => "The number stays low: it was decided at the very end.\n",
    };
    text
}
