//! Plan files: Rusty Object Notation (RON), one fault per line, so that lines are easy to delete, edit and comment.
//!
//! A missing field gets its default, so files that predate the field still load. An unknown field is rejected by name.

use std::fmt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use ron::extensions::Extensions;
use ron::ser::PrettyConfig;

use super::RunPlan;

/// Why a plan could not be read, run or written.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    /// The text is not a plan.
    #[error("line {line}, column {column}: {what}")]
    Text {
        /// The line, from 1.
        line: usize,
        /// The column, from 1.
        column: usize,
        /// The parser's message.
        what: String,
    },
    /// The plan cannot be run.
    #[error("{field}: {what}")]
    Field {
        /// The path of the field: `workload.clients`, `faults[3].kind`.
        field: String,
        /// Why the field is invalid.
        what: String,
    },
    /// The target is neither a seed nor a readable file.
    #[error("{target} is neither a seed (a decimal number) nor a readable plan file: {error}")]
    Unreadable {
        /// The seed or path as given.
        target: String,
        /// The read error.
        error: io::Error,
    },
    /// The file could not be written.
    #[error("cannot write {}: {error}", file.display())]
    Unwritable {
        /// The file.
        file: PathBuf,
        /// The write error.
        error: io::Error,
    },
    /// A file has an invalid plan.
    #[error("{}: {error}", file.display())]
    File {
        /// The file.
        file: PathBuf,
        /// Why the plan is invalid.
        error: Box<PlanError>,
    },
}

/// Optional fields are written as `None` and plain values, not as `None` and `Some(…)`.
fn options() -> ron::Options {
    ron::Options::default().with_default_extension(Extensions::IMPLICIT_SOME)
}

impl RunPlan {
    /// The plan as the text of a file.
    pub fn to_text(&self) -> String {
        let layout = PrettyConfig::new().depth_limit(2).new_line("\n");
        let text = options().to_string_pretty(self, layout).expect("a plan is plain data");
        text + "\n"
    }

    /// The plan as the text of a file, with a comment of one or more lines at the top.
    pub fn to_text_under(&self, comment: &str) -> String {
        comment.lines().map(|line| format!("// {line}\n")).collect::<String>() + &self.to_text()
    }

    /// Parses the output of [`RunPlan::to_text`], edited or not. The faults may be in any order.
    ///
    /// # Errors
    /// The position of a syntax error, or the invalid field.
    pub fn parse(text: &str) -> Result<Self, PlanError> {
        let parsed: Result<Self, _> = options().from_str(text);
        let mut plan = parsed.map_err(|error| {
            let at = error.span.start;
            PlanError::Text { line: at.line, column: at.col, what: error.code.to_string() }
        })?;
        plan.faults.sort_by_key(|fault| fault.at_ms);
        plan.check()?;
        Ok(plan)
    }

    /// Writes the plan to a file, with a comment of one or more lines at the top.
    ///
    /// # Errors
    /// Why the file could not be written.
    pub fn save(&self, file: &Path, comment: &str) -> Result<(), PlanError> {
        let written = fs::write(file, self.to_text_under(comment));
        written.map_err(|error| PlanError::Unwritable { file: file.to_owned(), error })
    }

    /// The plan of a seed (a decimal number) or of a file (anything else).
    ///
    /// # Errors
    /// Why the file could not be read, or is invalid.
    pub fn load(target: &str) -> Result<Self, PlanError> {
        if let Ok(seed) = target.parse() {
            return Ok(Self::draw(seed));
        }
        let text = fs::read_to_string(target);
        let text = text.map_err(|error| PlanError::Unreadable { target: target.to_owned(), error })?;
        Self::parse(&text).map_err(|error| PlanError::File { file: target.into(), error: Box::new(error) })
    }
}

impl fmt::Display for RunPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.to_text())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{Core, DiskFault, FaultSpec, NodeSetup, TimedFault, Victim, Workload};
    use crate::platform::CRASH_POINTS;

    #[test]
    fn plans_round_trip_through_text() {
        for plan in (0..300).map(RunPlan::draw) {
            let text = plan.to_text();
            assert_eq!(RunPlan::parse(&text).expect("the text parses"), plan, "{text}");
            let lines = text.lines().filter(|line| line.trim_start().starts_with("(at_ms: ")).count();
            assert_eq!(lines, plan.faults.len(), "one line per fault:\n{text}");
        }
    }

    #[test]
    fn missing_fields_default_and_comments_are_ignored() {
        let text = "// short\n(seed: 3, nodes: 3, heal_ms: 5000, /* none */ workload: (keys: 2), faults: [
            (at_ms: 900, kind: Disk(CrashPoint(victim: Leader, point: \"after log sync\", nth: 2, power: true))),
            (at_ms: 20, for_ms: 5, kind: Kill(Node(2))), // out of order
        ])";
        let point = CRASH_POINTS.iter().find(|point| point.name == "after log sync").expect("there is one");
        let crash = FaultSpec::Disk(DiskFault::CrashPoint { victim: Victim::Leader, point, nth: 2, power: true });
        let plan = RunPlan {
            seed: 3,
            nodes: 3,
            spares: 0,
            remote_clients: Vec::new(),
            heal_ms: 5_000,
            canary: false,
            knobs: Default::default(),
            core: Core::default(),
            degradation: Default::default(),
            setup: NodeSetup::default(),
            workload: Workload { keys: 2, ..Workload::default() },
            faults: vec![
                TimedFault { at_ms: 20, for_ms: 5, kind: FaultSpec::Kill(Victim::Node(2)) },
                TimedFault { at_ms: 900, for_ms: 0, kind: crash },
            ],
        };
        assert_eq!(RunPlan::parse(text).expect("the text parses"), plan);
    }

    /// The error for a plan's text in which the first `from` is replaced.
    fn parse_error(from: &str, to: &str) -> String {
        let plan = RunPlan { faults: vec![], ..RunPlan::draw(4) };
        let text = plan.to_text().replace("faults: []", "faults: [(at_ms: 5, for_ms: 10, kind: Kill(Node(1)))]");
        assert!(text.contains(from), "{from} is not in\n{text}");
        RunPlan::parse(&text.replacen(from, to, 1)).expect_err(to).to_string()
    }

    #[test]
    fn parse_error_names_position_and_cause() {
        for (from, to, expected) in [
            ("nodes:", "knots:", &["line 3", "knots"][..]),
            ("keys:", "keyes:", &["keyes", "keys"]),
            ("at_ms:", "at_s:", &["at_s"]),
            ("seed: 4,", "", &["seed"]),
            ("seed: 4", "seed: -4", &["line 2"]),
            ("seed: 4", "seed: 99999999999999999999", &["line 2"]),
            ("Kill(", "Slay(", &["Slay", "Kill"]),
            ("Node(1)", "Node(-1)", &["line"]),
            (
                "Kill(Node(1))",
                "Disk(CrashPoint(victim: Leader, point: \"nowhere\", nth: 1, power: true))",
                &["nowhere", "after log sync"],
            ),
            ("Kill(Node(1))", "Disk(Slow(victim: Leader, factor: 2, speed: 1))", &["speed"]),
            ("(", "", &["line"]),
        ] {
            let error = parse_error(from, to);
            assert!(expected.iter().all(|part| error.contains(part)), "{to}: {error}");
        }
        assert!(RunPlan::parse("").is_err());
        assert!(RunPlan::parse(&"(".repeat(100_000)).is_err());
    }

    #[test]
    fn struct_names_in_a_file_are_the_released_ones() {
        let named = "Plan(seed: 1, nodes: 3, heal_ms: 9, setup: Setup(), faults: [Fault(at_ms: 1, kind: KillAll)])";
        let faults = vec![TimedFault::new(1, 0, FaultSpec::KillAll)];
        assert_eq!(RunPlan::parse(named).expect("the text parses"), RunPlan { faults, ..RunPlan::new(1, 3, 9) });
    }

    #[test]
    fn a_target_is_a_seed_or_a_file() {
        assert_eq!(RunPlan::load("12").expect("a seed"), RunPlan::draw(12));
        let error = RunPlan::load("there/is/none.plan").expect_err("there is none").to_string();
        assert!(error.contains("there/is/none.plan is neither a seed") && error.contains("plan file"), "{error}");
    }
}
