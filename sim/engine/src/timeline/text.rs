//! The explanation of a failing run for a terminal.

use std::cmp::Reverse;
use std::fmt::Write as _;

use super::diagnosis::RunDiagnosis;
use super::marks::EventMark;
use super::recorded_run::RecordedRun;
use super::seconds;
use super::wire::TrafficKind;
use crate::abbreviate::{collapse_runs, shorten};

/// At most this many events are listed.
const ROWS_MAX: usize = 50;
/// Longer texts of events are shortened.
const ROW_CHARS_MAX: usize = 150;
/// Longer explanations are shortened.
const EXPLANATION_CHARS_MAX: usize = 1_500;

/// The property, what happened, each node's state then, and the events that led to it. `decided` is the time range in
/// which the violation became inevitable, in nanoseconds, if known.
pub(super) fn text(run: &RecordedRun, decided: Option<(u64, u64)>) -> String {
    let Some(diagnosis) = &run.diagnosis else { return "nothing was violated\n".to_owned() };
    let mut text = format!(
        "{}\n\n{}\n{}\n\n{}\n",
        diagnosis.property.name,
        diagnosis.property.demands,
        diagnosis.property.broken,
        shorten(&diagnosis.explanation, EXPLANATION_CHARS_MAX),
    );
    for (line, _, _) in &diagnosis.narrative {
        let _ = writeln!(text, "  - {line}");
    }
    let (at, nodes) = &diagnosis.nodes;
    let _ = writeln!(text, "\nAt {}:", seconds(*at));
    for (node, state) in nodes {
        let _ = writeln!(text, "  {node:4} {state}");
    }
    let (rows, left_out) = rows(run, diagnosis, decided);
    let _ = writeln!(text, "\nWhat led to it{}:", if left_out == 0 { "" } else { ", the most important events" });
    for EventMark { at, node, text: what, .. } in rows {
        let node = match (node as usize).checked_sub(1) {
            Some(index) => run.lanes.get(index).map_or_else(|| format!("n{node}"), |lane| lane.name.clone()),
            None => String::new(),
        };
        let _ = writeln!(text, "  {:>9} {node:4} {}", seconds(at), shorten(&what, ROW_CHARS_MAX));
    }
    if left_out > 0 {
        let _ = writeln!(text, "  ({left_out} more in the page)");
    }
    text
}

/// The relevant events up to the end of the focus, in time order, and how many did not fit.
fn rows(run: &RecordedRun, diagnosis: &RunDiagnosis, decided: Option<(u64, u64)>) -> (Vec<EventMark>, usize) {
    // The conflicting operations, and those that the narrative mentions.
    let marked: Vec<usize> = diagnosis.narrative.iter().flat_map(|(_, operations, _)| operations.clone()).collect();
    let [from, to] = diagnosis.focus;
    let commands: Vec<String> = run
        .operations
        .iter()
        .filter(|record| marked.contains(&record.index))
        .map(|record| collapse_runs(&record.op))
        .collect();
    let applied = |mark: &EventMark| {
        mark.kind == "apply" && commands.iter().any(|command| mark.text.contains(&format!(": {command} →")))
    };
    let mut rows: Vec<EventMark> = run.marks().filter(|mark| mark.at <= to).collect();
    for mark in rows.iter_mut().filter(|mark| applied(mark)) {
        mark.weight = 2;
    }
    rows.extend(run.events.iter().filter(|event| event.kind == "fault" && event.at <= to).map(|event| {
        let lasts = if event.numbers[0] == 0 { String::new() } else { format!(", for {} ms", event.numbers[0]) };
        let text = format!("FAULT {}{lasts}", event.subject);
        EventMark { at: event.at, node: 0, group: "fault", kind: "fault", text, weight: 3, since: event.at }
    }));
    rows.extend(run.operations.iter().filter(|record| marked.contains(&record.index)).map(|record| {
        let op = shorten(&collapse_runs(&record.op), 60);
        let at = record.completed.unwrap_or(record.invoked);
        let response = shorten(&collapse_runs(&record.response), 80);
        let response = if response == record.outcome { response } else { format!("{} {response}", record.outcome) };
        let text = format!("#{} {op} → {response}", record.index);
        EventMark { at, node: record.node, group: "client", kind: "operation", text, weight: 3, since: record.invoked }
    }));
    let forwards = run.messages.iter().filter(|message| {
        message.summary.kind == TrafficKind::Forward
            && commands.iter().any(|command| message.summary.text.ends_with(command))
    });
    rows.extend(forwards.filter(|message| message.sent <= to).map(|message| {
        let text = format!("{} to n{} ({})", message.summary.text, message.to, message.status.name());
        EventMark {
            at: message.sent,
            node: message.from,
            group: "client",
            kind: "forward",
            text,
            weight: 2,
            since: message.sent,
        }
    }));
    // Keep the major events of the whole run, the log lines, and minor events near the decision or the violation.
    let is_close = |at: u64| at >= from || decided.is_some_and(|(from, to)| from <= at && at <= to);
    rows.retain(|mark| mark.weight > 1 || (mark.weight == 1 && (mark.group == "log" || is_close(mark.at))));
    rows.extend(decided.map(|(_, at)| {
        let text = "---- most reruns from here on violate it ----".to_owned();
        EventMark { at, node: 0, group: "fault", kind: "decided", text, weight: 3, since: at }
    }));
    let all = rows.len();
    rows.sort_by_key(|mark| Reverse((mark.weight, mark.at)));
    rows.truncate(ROWS_MAX);
    rows.sort_by_key(|mark| mark.at);
    (rows, all.saturating_sub(ROWS_MAX))
}
