//! `quorate inspect`: describes a data directory.

use std::path::PathBuf;

use clap::Args;
use quorate::exit_code::DAMAGED;
use serde::Serialize;
use serde_json::json;

use crate::cli::common::{AdminError, CmdResult, Console, OutputFlag, Report, code};

/// The width of the labels in [`quorate::Inspection::text`].
const LABEL_BYTES: usize = 10;

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  quorate inspect ./data
  quorate inspect ./data -o json

Exit codes:
  3  the data is corrupt, or a newer version wrote it")]
pub(crate) struct Inspect {
    /// The data directory
    pub(crate) dir: PathBuf,
    /// Also print every log record
    #[arg(long)]
    pub(crate) records: bool,
    #[command(flatten)]
    pub(crate) output: OutputFlag,
}

/// A line with a label, and the lines without one that follow it.
#[derive(Serialize)]
struct InspectedPart<'a> {
    name: &'a str,
    text: &'a str,
    details: Vec<&'a str>,
}

impl Inspect {
    pub(crate) fn run(&self, console: &mut Console) -> CmdResult {
        let dir = self.dir.display().to_string();
        let found = quorate::inspect(&self.dir, self.records);
        let found = found.map_err(|error| AdminError::new(format!("{dir}: {error}")))?;
        let is_intact = found.damage.is_none();
        let json = json!({ "dir": dir, "intact": is_intact, "problem": found.damage, "parts": parts(&found.text) });
        let raw = if is_intact { "intact" } else { "unusable" }.to_owned();
        console.write(Report { text: found.text, json, raw }.render(self.output.format))?;
        Ok(if is_intact { code::OK } else { DAMAGED })
    }
}

fn parts(text: &str) -> Vec<InspectedPart<'_>> {
    let mut parts: Vec<InspectedPart<'_>> = Vec::new();
    for line in text.lines() {
        let (name, text) = line.split_at_checked(LABEL_BYTES).unwrap_or(("", line));
        match (name.trim(), parts.last_mut()) {
            ("", Some(last)) => last.details.push(text.trim()),
            (name, _) => parts.push(InspectedPart { name, text: text.trim(), details: Vec::new() }),
        }
    }
    parts
}
