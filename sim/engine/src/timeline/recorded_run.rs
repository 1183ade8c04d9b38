//! What can be read from the events of a run: for the page, and for the explanation in a terminal.

use super::lanes::{Lane, Span, lanes, links, names};
use super::marks::{Mark, mark, progress_marks};
use super::messages::{Message, assemble};
use super::story::{Asked, Run, Verdict, applied, operations, verdict};
use super::wire::FrameNames;
use crate::run::ReportOf;
use crate::subject::Subject;
use crate::trace::Recorded;
use crate::witness::REPLICAS_DIFFER;

/// A run that was recorded.
#[derive(Debug)]
pub(super) struct RecordedRun {
    /// In the order of time.
    pub(super) events: Vec<Recorded>,
    /// When it ended, in nanoseconds.
    pub(super) end: u64,
    pub(super) lanes: Vec<Lane>,
    /// When which links were closed.
    pub(super) closed: Vec<Span<(u32, u32, bool)>>,
    /// In the order in which they were sent.
    pub(super) messages: Vec<Message>,
    pub(super) operations: Vec<Asked>,
    /// What it violated, if anything.
    pub(super) verdict: Option<Verdict>,
}

impl RecordedRun {
    pub(super) fn new<S: Subject>(report: &ReportOf<S>, mut events: Vec<Recorded>) -> Self {
        events.sort_by_key(|event| event.at);
        let end = match report.stats.simulated_ns {
            // The run was cut short by a panic.
            0 => events.last().map_or(0, |event| event.at),
            end => end,
        };
        let differences = events.iter().find(|event| event.kind == REPLICAS_DIFFER).map(|event| event.subject.clone());
        // After this time everything is only switched off.
        events.retain(|event| event.at < end);
        let (names, lanes) = (names(&events), lanes(&events, report.plan.machines(), end));
        let closed = links(&events, end);
        let is_closed = |from, to, sent, ended| {
            closed.iter().any(|span| (span.what.0, span.what.1) == (from, to) && span.from < ended && span.to > sent)
        };
        let frame_names = FrameNames { names: &names, command: S::command_in_words };
        let messages = assemble(&events, frame_names, end, &is_closed);
        let revisions: Vec<_> = report.history.iter().map(|operation| S::revision(&operation.outcome)).collect();
        let operations = operations(&events, &revisions);
        let verdict = report.violation.as_ref().map(|violation| {
            let run = Run { operations: &operations, lanes: &lanes, applied: &applied(&events), names: &names };
            let mut verdict = verdict(violation, report.violated_ns.unwrap_or(end), &run);
            let lines = differences.iter().flat_map(|text| text.lines());
            verdict.story.extend(lines.map(|line| (line.to_owned(), vec![], None)));
            verdict
        });
        Self { events, end, lanes, closed, messages, operations, verdict }
    }

    /// Single events in words, in no order.
    pub(super) fn marks(&self) -> impl Iterator<Item = Mark> {
        self.events.iter().filter_map(mark).chain(progress_marks(&self.lanes))
    }
}
