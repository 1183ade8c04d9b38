//! The commands that run a plan again, for people to copy.

use std::fmt::Display;
use std::path::Path;

use quorate_sim::harness::profile_flag;
use quorate_sim::plan::Plan;
use quorate_sim::run::Report;

use crate::api::Api;

/// The command of this simulator, as it was called. A test names the source instead, with its own profile: only `dev` has openraft's
/// debug assertions, so it may find violations that the others do not.
pub fn binary() -> String {
    let called = std::env::args().next().unwrap_or_default();
    profile_flag(Path::new(&called)).map_or(called, |profile| format!("cargo run {profile}-p sim --"))
}

/// Describes a failure for a person: the violation, the operations in conflict, and the commands that run and explain it.
pub fn describe<O: Display>(report: &Report<O>) -> String {
    report.describe(&reproduce(report))
}

/// The commands that run a report's plan again.
fn reproduce<O>(report: &Report<O>) -> String {
    let (binary, seed) = (binary(), report.seed);
    match target(report) {
        Some(target) => format!("{binary} replay {target}\nexplain:   {binary} explain {target}"),
        None if report.plan == (Plan { canary: true, ..Plan::draw(seed) }) => format!("{binary} canary --seed {seed}"),
        None => format!("save this as failing.plan; {binary} explain failing.plan\n{}", report.plan),
    }
}

/// The seed or file that names the run on the command line; `None` if the plan has to be saved to a file first.
fn target<O>(report: &Report<O>) -> Option<String> {
    let seed = |api: Api| (report.plan == api.draw(report.seed)).then(|| format!("{}{}", report.seed, api.flag()));
    report.file.clone().or_else(|| Api::ALL.into_iter().find_map(seed))
}

/// What a reader of the run's page may want to do next, each with its command.
pub fn commands<O>(report: &Report<O>) -> Vec<(&'static str, String)> {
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
