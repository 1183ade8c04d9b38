//! The output of a command.

use std::io::{self, IsTerminal, Write};

use super::error::{AdminError, CmdResult};
use crate::escape::{self, without_final_newline};
use crate::terminal;

/// Standard output, or a buffer in its place.
///
/// A write error fails the command, except for a broken pipe: that reader has all it wants.
#[derive(Debug)]
pub(crate) struct Console {
    buffer: Option<Vec<u8>>,
    is_terminal: bool,
    has_colours: bool,
    is_closed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Colour {
    Bold = 1,
    Dim = 2,
    Red = 31,
    Green = 32,
    Yellow = 33,
}

impl Console {
    pub(crate) fn stdout() -> Self {
        let out = io::stdout();
        Self {
            buffer: None,
            is_terminal: out.is_terminal(),
            has_colours: terminal::has_colours(&out),
            is_closed: false,
        }
    }

    /// Collects the output for [`Self::into_text`].
    pub(crate) fn buffer() -> Self {
        Self { buffer: Some(Vec::new()), is_terminal: false, has_colours: false, is_closed: false }
    }

    pub(crate) fn into_text(self) -> String {
        String::from_utf8_lossy(&self.buffer.unwrap_or_default()).into_owned()
    }

    /// Writes and flushes, without adding a newline.
    pub(crate) fn write(&mut self, bytes: impl AsRef<[u8]>) -> CmdResult<()> {
        if let Some(buffer) = &mut self.buffer {
            buffer.extend_from_slice(bytes.as_ref());
            return Ok(());
        }
        let mut out = io::stdout().lock();
        match out.write_all(bytes.as_ref()).and_then(|()| out.flush()) {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => self.is_closed = true,
            Err(error) => return Err(AdminError::new(format!("cannot write to the standard output: {error}"))),
            Ok(()) => {}
        }
        Ok(())
    }

    pub(crate) fn line(&mut self, line: impl AsRef<[u8]>) -> CmdResult<()> {
        self.write([line.as_ref(), b"\n"].concat())
    }

    /// Writes one of several values unescaped, with a final newline unless it has one.
    pub(crate) fn value_line(&mut self, value: &[u8]) -> CmdResult<()> {
        self.line(without_final_newline(value))
    }

    /// Writes JSON as one line, with its control characters escaped.
    pub(crate) fn json(&mut self, json: impl AsRef<[u8]>) -> CmdResult<()> {
        self.write(escape::json_line(json.as_ref()))
    }

    /// Whether stored bytes could control a terminal. A file or a pipe gets them unchanged.
    pub(crate) fn is_terminal(&self) -> bool {
        self.is_terminal
    }

    /// Whether the reader has closed the pipe. A command that only prints should then exit.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Colours the text if the output supports colours.
    pub(crate) fn paint(&self, colour: Colour, text: &str) -> String {
        if self.has_colours { format!("\x1b[{}m{text}\x1b[0m", colour as u8) } else { text.to_owned() }
    }
}

/// Prints a line to stderr, with its control characters escaped. Ignores write errors.
pub(crate) fn eprint_line(line: &str) {
    let _ = io::stderr().write_all(escape::lines(line.as_bytes()).as_bytes());
}
