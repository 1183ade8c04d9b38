//! Runs a plan against the server. These functions instantiate the simulator once for all callers.

use quorate_sim::explain::{Effort, Explanation};
use quorate_sim::plan::RunPlan;
use quorate_sim::run::{RunReportOf, record_plan, run_plan, run_scenario};
use quorate_sim::scenario::Step;
use quorate_sim::shrink::{self, Failure};
use quorate_sim::{Recorded, explain, timeline};

use crate::replay::commands;
use crate::workload::ServerSubject;

/// The report of a run.
pub type Report = RunReportOf<ServerSubject>;

/// Runs a plan. The last `trace_keep` events are kept as text.
pub fn run(plan: &RunPlan, trace_keep: usize) -> Report {
    run_plan(&ServerSubject::of(plan), plan, trace_keep)
}

/// Runs a plan, and also returns its trace.
pub fn record(plan: &RunPlan) -> (Report, Vec<Recorded>) {
    record_plan(&ServerSubject::of(plan), plan)
}

/// Runs the steps of a scenario on a cluster of this many nodes.
pub fn play(seed: u64, nodes: u32, steps: &[Step]) -> Report {
    run_scenario(&ServerSubject::of(&quorate_sim::scenario::plan(seed, nodes)), seed, nodes, steps)
}

/// Runs a plan, and returns its failure, if any.
pub fn failure(plan: &RunPlan) -> Option<Failure<String>> {
    shrink::failure_of(&run(plan, 0))
}

/// Renders the timeline page of a recorded run.
pub fn page(report: &Report, recorded: Vec<Recorded>) -> String {
    timeline::html::<ServerSubject>(report, recorded, &commands(report))
}

/// Explains what a plan violates: [`quorate_sim::explain::explain_plan_with`].
pub fn explain(
    plan: (&RunPlan, &str),
    effort: Effort,
    commands: &[(&str, String)],
    found: impl FnMut(u64, &RunPlan),
) -> Option<Explanation> {
    explain::explain_plan_with(ServerSubject::of, plan, effort, commands, found)
}
