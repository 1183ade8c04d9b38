//! The output formats of commands.

use clap::{Args, ValueEnum};
use serde_json::Value;

use crate::escape;

/// How a command prints its result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum OutputFormat {
    // Human-readable.
    #[default]
    Text,
    // One line of JSON for each result.
    Json,
    // Only the requested data, without headings or colours.
    Raw,
}

/// The `-o` flag of the commands that ignore `QUORATE_OUTPUT`: scripts that set the variable parse their text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Args)]
pub(crate) struct OutputFlag {
    /// Output format: text, JSON, or only the value
    #[arg(id = "output", short, long, value_name = "FORMAT", default_value = "text")]
    pub(crate) format: OutputFormat,
}

/// A result in every format. `text` and `raw` have no final newline, and an empty one prints nothing.
#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) text: String,
    pub(crate) json: Value,
    pub(crate) raw: String,
}

impl Report {
    /// The lines to print.
    pub(crate) fn render(&self, format: OutputFormat) -> String {
        match format {
            OutputFormat::Text if self.text.is_empty() => String::new(),
            OutputFormat::Text => escape::lines(self.text.as_bytes()),
            OutputFormat::Json => escape::json_line(self.json.to_string().as_bytes()),
            OutputFormat::Raw if self.raw.is_empty() || self.raw.ends_with('\n') => self.raw.clone(),
            OutputFormat::Raw => format!("{}\n", self.raw),
        }
    }
}
