//! The streams and files that the log is written to.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;

use crate::config::{ConfigError, LogOutput};

/// Writes the same bytes to every output.
pub(super) struct LogSinks(Vec<Box<dyn Write + Send>>);

impl LogSinks {
    pub(super) fn open(outputs: &BTreeSet<LogOutput>) -> Result<Self, ConfigError> {
        outputs.iter().map(open).collect::<Result<_, _>>().map(Self)
    }
}

impl Write for LogSinks {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        for output in &mut self.0 {
            // A full disk must not keep the lines from the other outputs.
            let _ = output.write_all(lines).and_then(|()| output.flush());
        }
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn open(output: &LogOutput) -> Result<Box<dyn Write + Send>, ConfigError> {
    Ok(match output {
        LogOutput::Stderr => Box::new(io::stderr()),
        LogOutput::Stdout => Box::new(io::stdout()),
        LogOutput::File(path) => {
            let usage =
                |error| format!("--log-outputs {path:?}: {error}; name a file that this user may write, or stderr");
            // The log names keys, users and clients.
            let file = File::options().create(true).append(true).mode(0o600).open(path);
            Box::new(file.map_err(usage).map_err(ConfigError::Usage)?)
        }
    })
}
