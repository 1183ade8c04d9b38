//! The shell commands that reproduce a run, for users to copy.

use std::fmt::Display;
use std::path::Path;

use clap::ValueEnum;
use quorate_sim::harness::profile_flag;
use quorate_sim::plan::RunPlan;
use quorate_sim::run::RunReport;

use crate::workload::Preset;

/// The command that invoked this simulator. In a test it is `cargo run` with the test's profile: only `dev` has
/// openraft's debug assertions, so it may find violations that other profiles do not.
pub fn binary() -> String {
    let called = std::env::args().next().unwrap_or_default();
    profile_flag(Path::new(&called)).map_or(called, |profile| format!("cargo run {profile}-p sim --"))
}

/// Describes a failure: the violation, the conflicting operations, and the commands that replay and explain it.
pub fn describe<O: Display>(report: &RunReport<O>) -> String {
    report.describe(&reproduce(report))
}

/// The commands that replay a report's plan.
fn reproduce<O>(report: &RunReport<O>) -> String {
    let binary = binary();
    let seed = report.seed;
    match target(report) {
        Some(target) => format!("{binary} replay {target}\nexplain:   {binary} explain {target}"),
        None if report.plan == RunPlan::draw(seed).with_canary() => format!("{binary} canary --seed {seed}"),
        None => format!("save this as failing.plan; {binary} explain failing.plan\n{}", report.plan),
    }
}

/// The seed or file that names the run on the command line; `None` if the plan has to be saved to a file first.
fn target<O>(report: &RunReport<O>) -> Option<String> {
    let seed = |api: &Preset| (report.plan == api.draw(report.seed)).then(|| format!("{}{}", report.seed, api.flag()));
    report.file.clone().or_else(|| Preset::value_variants().iter().find_map(seed))
}

/// The follow-up commands for a run's timeline page, each with a label.
pub fn commands<O>(report: &RunReport<O>) -> Vec<(&'static str, String)> {
    let sim = |rest: String| format!("{} {rest}", binary());
    let Some(target) = target(report) else {
        let save = "save the plan of this run, below, as failing.plan".to_owned();
        return vec![("first", save), ("run it again", sim("replay failing.plan".to_owned()))];
    };
    let mut commands = vec![("run it again", sim(format!("replay {target}")))];
    if report.violation.is_some() {
        commands.push(("find fewer faults that violate the same, and explain them", sim(format!("explain {target}"))));
    }
    commands.push(("make this page again", sim(format!("timeline {target} -o timeline.html"))));
    commands
}
