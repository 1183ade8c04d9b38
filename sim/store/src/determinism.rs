//! Runs a plan twice. If the runs differ, a failure of the application could not be replayed or shrunk.

use quorate_sim::Recorded;
use quorate_sim::harness::failure::{CAUSES_OF_NONDETERMINISM, command};
use quorate_sim::plan::RunPlan;
use quorate_sim::run::{RunReportOf, record_plan};

use crate::subject::StoreSubject;

/// Returns the report of a run that has a violation, or else that of the second run. `with` is the `NAME=value` that
/// replays the plan.
///
/// # Panics
/// If neither run has a violation, and they differ.
pub(crate) fn run_twice(subject: &StoreSubject, plan: &RunPlan, with: &str) -> RunReportOf<StoreSubject> {
    let (first, mut first_events) = record_plan(subject, plan);
    if first.violation.is_some() {
        return first;
    }
    let (second, mut second_events) = record_plan(subject, plan);
    if second.violation.is_some() {
        return second;
    }
    // The hash covers the time and the bytes of all I/O. A decision that changes none of it may still be in the log.
    let lines = |events: &[Recorded]| Vec::from_iter(events.iter().filter(|it| is_application_line(it)).cloned());
    if first.hash == second.hash && lines(&first_events) == lines(&second_events) {
        return second;
    }
    for events in [&mut first_events, &mut second_events] {
        events.retain(|event| event.kind != "log" || is_application_line(event));
    }
    let equal = first_events.iter().zip(&second_events).take_while(|(one, other)| one == other).count();
    panic!(
        "two runs of {} differ, so a failure could not be replayed. The first difference:\n  {}\n  {}\n\
         {CAUSES_OF_NONDETERMINISM}\nreproduce: {}\n",
        first.name(),
        describe(first_events.get(equal), plan),
        describe(second_events.get(equal), plan),
        command(with),
    );
}

/// The libraries' own lines may contain the real time.
fn is_application_line(event: &Recorded) -> bool {
    let [_level, is_application] = event.numbers;
    event.kind == "log" && is_application == 1
}

fn describe(event: Option<&Recorded>, plan: &RunPlan) -> String {
    let Some(Recorded { at, node, kind, subject, .. }) = event else { return "the end of the run".to_owned() };
    let machine = if *node == 0 { "the simulator".to_owned() } else { plan.machine_name(*node) };
    format!("{}.{:09} s, {machine}: {kind} {subject}", at / 1_000_000_000, at % 1_000_000_000)
}
