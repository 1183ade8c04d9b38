//! Asks for confirmation on the terminal.

use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, IsTerminal, Read, Write};

use crate::cli::commands::backup_file::blocking;
use crate::cli::common::{AdminError, CmdResult};

const LINE_BYTES_MAX: u64 = 1024;

/// The controlling terminal. Standard input may be in use for the password.
pub(super) struct Confirmation(File);

impl Confirmation {
    /// Fails without a terminal, so call this before any long work.
    pub(super) fn open() -> CmdResult<Self> {
        let terminal = io::stderr().is_terminal().then(|| OpenOptions::new().read(true).write(true).open("/dev/tty"));
        match terminal {
            Some(Ok(terminal)) => Ok(Self(terminal)),
            _ => Err(AdminError::usage(
                "there is no terminal to confirm on; add --dry-run to see the difference, or --yes to write it",
            )),
        }
    }

    /// Whether the user agrees.
    pub(super) async fn ask(self, question: String) -> CmdResult<bool> {
        let Self(mut terminal) = self;
        let read = move || {
            // What was typed before the question appeared must not confirm it.
            rustix::termios::tcflush(&terminal, rustix::termios::QueueSelector::IFlush)?;
            write!(terminal, "{question} [y/N] ")?;
            let mut line = String::new();
            BufReader::new(terminal).take(LINE_BYTES_MAX).read_line(&mut line)?;
            io::Result::Ok(line)
        };
        let line =
            blocking(read).await.map_err(|error| AdminError::new(format!("cannot read the terminal: {error}")))?;
        Ok(["y", "yes"].contains(&line.trim().to_ascii_lowercase().as_str()))
    }
}
