//! The data of the page, as JSON.

use serde_json::{Value, json};

use super::diagnosis::{OpRecord, RunDiagnosis};
use super::lanes::to_json;
use super::marks::{EventMark, TEXT_CHARS_MAX};
use super::messages::TracedMessage;
use super::recorded_run::RecordedRun;
use super::wire;
use crate::abbreviate::{collapse_runs, shorten};
use crate::run::{RunReport, RunReportOf};
use crate::subject::Subject;
use crate::trace::Recorded;

/// Everything the page shows.
pub(super) fn data<S: Subject>(run: &RecordedRun, report: &RunReportOf<S>, commands: &[(&str, String)]) -> Value {
    let RecordedRun { events, end, lanes, closed, messages, operations, diagnosis, .. } = run;
    let faults: Vec<Value> = events.iter().filter(|event| event.kind == "fault").map(fault).collect();
    let healed = events.iter().find(|event| event.kind == "fault heal").map(|event| event.at);
    json!({
        "title": title(report),
        "commands": commands,
        "plan": report.plan.to_string(),
        "figures": statistics(report, events.len()),
        "notes": notes(),
        "end": end,
        "healed": healed,
        "violation": diagnosis.as_ref().map(RunDiagnosis::to_json),
        "nodes": lanes.iter().map(to_json).collect::<Vec<_>>(),
        "links": closed.iter().map(|span| {
            let (from, to, clogged) = span.what;
            json!([span.from, span.to, from, to, if clogged { "held back" } else { "blocked" }])
        }).collect::<Vec<_>>(),
        "messageKinds": wire::KINDS,
        "messages": messages.iter().map(message).collect::<Vec<_>>(),
        "operations": operations.iter().map(operation).collect::<Vec<_>>(),
        "marks": run.marks().map(mark_to_json).collect::<Vec<_>>(),
        "faults": faults,
    })
}

fn title<O>(report: &RunReport<O>) -> String {
    let what = report.name();
    match &report.violation {
        Some(violation) => format!("{what} violates: {}", violation.property),
        None => format!("{what}: clean"),
    }
}

fn statistics<O>(report: &RunReport<O>, events: usize) -> Value {
    let stats = &report.stats;
    json!([
        ["seed", report.seed.to_string()],
        ["trace hash", format!("{:016x}", report.hash)],
        ["simulated", super::seconds(stats.simulated_ns)],
        ["nodes", report.plan.nodes.to_string()],
        ["operations acknowledged", stats.acknowledged.to_string()],
        ["of unknown outcome", stats.unknown.to_string()],
        ["not applied", stats.not_applied.to_string()],
        ["restarts", stats.restarts.to_string()],
        ["events recorded", events.to_string()],
    ])
}

fn notes() -> Value {
    json!([
        format!("Operations and responses longer than {TEXT_CHARS_MAX} characters are shortened, and say by how much."),
        "The bytes of disk writes and of values in messages are not in this page; their lengths are.",
        "Disk reads, and activity inside a process between two changes of its metrics, are not recorded.",
    ])
}

fn mark_to_json(mark: EventMark) -> Value {
    let EventMark { at, node, group, kind, text, weight, since } = mark;
    json!([at, node, group, kind, text, weight, since])
}

fn message(message: &TracedMessage) -> Value {
    let TracedMessage { from, to, sent, ended, status, bytes, summary } = message;
    json!([sent, ended, from, to, summary.kind as usize, status.name(), bytes, collapse_runs(&summary.text)])
}

fn operation(op_record: &OpRecord) -> Value {
    let OpRecord { client, index, node, invoked, completed, op, outcome, response, revision } = op_record;
    let [op, response] = [op, response].map(|text| shorten(&collapse_runs(text), TEXT_CHARS_MAX));
    let completed = completed.map_or(json!(-1), |at| json!(at));
    json!([index, client, node, invoked, completed, op, outcome, response, revision.map_or(json!(-1), |r| json!(r))])
}

/// A fault: start, end, text, and the affected nodes.
fn fault(event: &Recorded) -> Value {
    let for_ns = event.numbers[0] * 1_000_000;
    json!([event.at, event.at + for_ns, event.subject, String::from_utf8_lossy(&event.payload)])
}
