//! Detects terminal capabilities.

use std::env;
use std::io::IsTerminal;

/// Whether the stream is a terminal that understands escape sequences.
pub(crate) fn supports_ansi(stream: &impl IsTerminal) -> bool {
    stream.is_terminal() && env::var_os("TERM").is_none_or(|term| term != "dumb")
}

/// Whether colours may be written to the stream. `NO_COLOR` counts if it is not empty (<https://no-color.org>).
pub(crate) fn has_colours(stream: &impl IsTerminal) -> bool {
    supports_ansi(stream) && env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// The error for writing a backup to a terminal.
pub(crate) const BINARY_TO_TERMINAL: &str =
    "a backup is binary, and the standard output is a terminal; redirect it, or name a file";
