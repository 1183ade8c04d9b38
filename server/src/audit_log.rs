//! The audit log: one JSON line per event. As with the main log, the node never blocks on it.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quorate_store::inside::{AuditEvent, Auditor};
use rustix::fs::{Stat, fstat};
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
        let sink = AuditSink::open(path)
            .map_err(|error| format!("--audit-log {path:?}: {error}; name a file that this user may write, or -"))?;
        Ok(Self(Lines::start(sink, on_lost)))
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
struct AuditSink {
    path: PathBuf,
    /// `None` for an ordinary file, which is reopened for each write, so that it can be rotated at any time.
    stream: Option<Box<dyn Write + Send>>,
}

impl AuditSink {
    fn open(path: &Path) -> io::Result<Self> {
        let with = |stream| Ok(Self { path: path.to_owned(), stream });
        if path == Path::new("-") {
            return with(Some(Box::new(io::stdout())));
        }
        let file = append_to(path)?;
        if !file.metadata()?.is_file() {
            // The reader of a pipe would end when it is closed.
            with(Some(Box::new(file)))
        } else if is_same_file(&file, io::stderr())? {
            // The main log has its own offset in that file, and would overwrite the lines.
            with(Some(Box::new(io::stderr())))
        } else {
            with(None)
        }
    }
}

impl Write for AuditSink {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        let written = match &mut self.stream {
            Some(stream) => stream.write_all(lines).and_then(|()| stream.flush()),
            None => append_durably(&self.path, lines),
        };
        if let Err(error) = written {
            tracing::error!(path = %self.path.display(), %error, "lines of the audit log were lost");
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
    file.sync_data()
}

fn is_same_file(a: impl AsFd, b: impl AsFd) -> io::Result<bool> {
    let id = |stat: Stat| (stat.st_dev, stat.st_ino);
    Ok(id(fstat(a)?) == id(fstat(b)?))
}

fn append_to(path: &Path) -> io::Result<File> {
    File::options().create(true).append(true).mode(0o600).open(path)
}
