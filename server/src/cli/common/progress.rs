//! Progress output of long-running commands, on stderr.

use std::io::{self, Write};
use std::pin::pin;
use std::time::Duration;

use quorate_store::inside::util::units;
use tokio::time::{Instant, sleep_until};

use super::console::eprint_line;
use crate::terminal;

const REDRAW_INTERVAL: Duration = Duration::from_millis(200);
const LINE_INTERVAL: Duration = Duration::from_secs(2);
/// Moves to the start of the line and clears it.
const ERASE: &str = "\r\x1b[K";

/// On a terminal, one line that is redrawn and finally erased; otherwise a line every few seconds. Silent at first.
pub(crate) struct ProgressLine {
    is_redrawn: bool,
    is_shown: bool,
    next: Instant,
}

impl ProgressLine {
    pub(crate) fn new() -> Self {
        let mut progress =
            Self { is_redrawn: terminal::supports_ansi(&io::stderr()), is_shown: false, next: Instant::now() };
        progress.next += progress.interval();
        progress
    }

    /// Shows the line, if one is due.
    pub(crate) fn show(&mut self, line: impl FnOnce() -> String) {
        if Instant::now() < self.next {
            return;
        }
        self.next = Instant::now() + self.interval();
        self.is_shown = true;
        if self.is_redrawn {
            // Disable line wrapping, because only one row is erased.
            drop(io::stderr().write_all(format!("{ERASE}\x1b[?7l{}\x1b[?7h", line()).as_bytes()))
        } else {
            eprint_line(&line())
        }
    }

    /// Shows progress until the work completes, even while it only waits.
    pub(crate) async fn during<T>(work: impl Future<Output = T>, line: impl Fn() -> String) -> T {
        let mut progress = Self::new();
        let mut work = pin!(work);
        loop {
            tokio::select! {
                biased;
                () = sleep_until(progress.next) => progress.show(&line),
                done = &mut work => return done,
            }
        }
    }

    fn interval(&self) -> Duration {
        if self.is_redrawn { REDRAW_INTERVAL } else { LINE_INTERVAL }
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        if self.is_redrawn && self.is_shown {
            let _ = io::stderr().write_all(ERASE.as_bytes());
        }
    }
}

/// `1 key`, `2 keys`.
pub(crate) fn pluralize(count: u64, thing: &str) -> String {
    format!("{count} {thing}{}", if count == 1 { "" } else { "s" })
}

/// `12.3 MiB of 24.6 MiB (50 %)`, or only the first size if `all` is 0.
pub(crate) fn bytes_progress(bytes: u64, all: u64) -> String {
    let Some(percent) = bytes.saturating_mul(100).checked_div(all) else { return units::bytes(bytes) };
    format!("{} of {} ({percent} %)", units::bytes(bytes), units::bytes(all))
}
