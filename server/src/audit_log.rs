//! The audit log: one JSON line per event. As with the main log, the node never blocks on it.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quorate_store::inside::{AuditEvent, Auditor};
use serde::Serialize;

use crate::escape::json_line;
use crate::lines::Lines;

/// How long a stopping node waits for the last lines.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct AuditLog(Lines);

#[derive(Serialize)]
struct AuditLine<'a> {
    time: String,
    #[serde(flatten)]
    event: &'a AuditEvent<'a>,
}

impl AuditLog {
    /// `-` is stdout.
    pub(crate) fn open(path: &Path) -> Result<Self, String> {
        let on_lost = |lost| tracing::error!(lost, "lines of the audit log were lost: it could not be written in time");
        if path == Path::new("-") {
            return Ok(Self(Lines::start(AuditSink::Stdout, on_lost)));
        }
        append_to(path)
            .map_err(|error| format!("--audit-log {path:?}: {error}; name a file that this user may write, or -"))?;
        Ok(Self(Lines::start(AuditSink::File(path.to_owned()), on_lost)))
    }
}

impl Auditor for AuditLog {
    fn record(&self, event: &AuditEvent<'_>) {
        let line = AuditLine { time: humantime::format_rfc3339_millis(SystemTime::now()).to_string(), event };
        self.0.add(json_line(&serde_json::to_vec(&line).expect("strings are always JSON")).as_bytes());
    }

    fn flush(&self) {
        self.0.flush(FLUSH_TIMEOUT);
    }
}

/// Where the lines go. A failed write is reported in the main log.
enum AuditSink {
    Stdout,
    /// The file is reopened for each write, so that it can be rotated at any time.
    File(PathBuf),
}

impl Write for AuditSink {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        let (path, written) = match self {
            Self::Stdout => (Path::new("-"), io::stdout().write_all(lines).and_then(|()| io::stdout().flush())),
            Self::File(path) => (path.as_path(), append_durably(path, lines)),
        };
        if let Err(error) = written {
            tracing::error!(path = %path.display(), %error, "lines of the audit log were lost");
        }
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn append_durably(path: &Path, lines: &[u8]) -> io::Result<()> {
    let mut file = append_to(path)?;
    file.write_all(lines)?;
    // A pipe or a device cannot be synced.
    if file.metadata()?.is_file() { file.sync_data() } else { Ok(()) }
}

fn append_to(path: &Path) -> io::Result<File> {
    File::options().create(true).append(true).mode(0o600).open(path)
}
