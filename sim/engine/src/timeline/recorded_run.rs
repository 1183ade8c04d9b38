//! The information derived from a run's events, for the page and for the explanation in a terminal.

use super::diagnosis::{OpRecord, RunData, RunDiagnosis, applied, diagnose, operations};
use super::lanes::{NodeLane, TimeSpan, lanes, links, names};
use super::marks::{EventMark, mark, progress_marks};
use super::messages::{TracedMessage, assemble};
use super::wire::FrameContext;
use crate::monitor::REPLICAS_DIFFER;
use crate::run::RunReportOf;
use crate::subject::Subject;
use crate::trace::Recorded;

#[derive(Debug)]
pub(super) struct RecordedRun {
    /// In time order.
    pub(super) events: Vec<Recorded>,
    /// When the run ended, in nanoseconds.
    pub(super) end: u64,
    pub(super) lanes: Vec<NodeLane>,
    /// The time spans in which links were closed.
    pub(super) closed: Vec<TimeSpan<(u32, u32, bool)>>,
    /// In the order in which they were sent.
    pub(super) messages: Vec<TracedMessage>,
    pub(super) operations: Vec<OpRecord>,
    /// The violation, if any.
    pub(super) diagnosis: Option<RunDiagnosis>,
}

impl RecordedRun {
    pub(super) fn new<S: Subject>(report: &RunReportOf<S>, mut events: Vec<Recorded>) -> Self {
        events.sort_by_key(|event| event.at);
        let end = match report.stats.simulated_ns {
            // The run was cut short by a panic.
            0 => events.last().map_or(0, |event| event.at),
            end => end,
        };
        let differences = events.iter().find(|event| event.kind == REPLICAS_DIFFER).map(|event| event.subject.clone());
        // After this time the machines are only shut down.
        events.retain(|event| event.at < end);
        let names = names(&events);
        let plan = &report.plan;
        let machines = 1..=plan.machines() + plan.remote_clients.len() as u32;
        let remote_clients = plan.machines() + 1..=*machines.end();
        let lanes = lanes(&events, machines.map(|number| plan.machine_name(number)).collect(), end);
        let closed = links(&events, end);
        let is_closed = |from, to, sent, ended| {
            closed.iter().any(|span| (span.what.0, span.what.1) == (from, to) && span.from < ended && span.to > sent)
        };
        let frame_names = FrameContext { names: &names, command: S::command_in_words };
        let mut messages = assemble(&events, frame_names, end, &is_closed);
        // Only the protocol between peers is decoded.
        messages.retain(|message| !remote_clients.contains(&message.from) && !remote_clients.contains(&message.to));
        let revisions: Vec<_> = report.history.iter().map(|operation| S::revision(&operation.outcome)).collect();
        let mut operations = operations(&events, &revisions);
        // An operation may choose its later requests while it runs, so only the history has them all.
        for record in &mut operations {
            if let Some(operation) = report.history.get(record.index) {
                record.op = operation.op.to_string();
            }
        }
        let diagnosis = report.violation.as_ref().map(|violation| {
            let run = RunData { operations: &operations, lanes: &lanes, applied: &applied(&events), names: &names };
            let mut diagnosis = diagnose(violation, report.violated_ns.unwrap_or(end), &run);
            let lines = differences.iter().flat_map(|text| text.lines());
            diagnosis.narrative.extend(lines.map(|line| (line.to_owned(), vec![], None)));
            diagnosis
        });
        Self { events, end, lanes, closed, messages, operations, diagnosis }
    }

    /// The described events, in no order.
    pub(super) fn marks(&self) -> impl Iterator<Item = EventMark> {
        self.events.iter().filter_map(mark).chain(progress_marks(&self.lanes))
    }
}
