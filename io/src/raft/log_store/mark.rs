//! Keeps the [WAL mark](quorate_core::log::mark) about a second behind the log. It has its own worker, so that neither
//! a write nor a read of the log waits for its sync.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_core::disk::{Disk, File, OpenMode, is_full};
use quorate_core::log::format::HeaderError;
use quorate_core::log::mark::{FILE_NAME, LogMark, StoredMark};

use super::worker::with_path;
use super::{LogFailure, LogStore};
use crate::disk::jobs::Jobs;
use crate::disk::reread::read_decoded;
use crate::platform::{AsyncRuntime, DynDisk, DynFile, Instant, Moment, Runtime};
use crate::reserve::{Reserve, replace_file_reserved};
use crate::store::EIO;
use crate::sync::lock;

/// The pause between two updates of the mark.
const INTERVAL: Duration = Duration::from_secs(1);

/// Reads the mark of a data directory; `None` if it has none. If a node is running there, read the mark before the
/// segments.
///
/// # Errors
/// The file cannot be read. Invalid content is the inner result.
pub(crate) fn read_mark(disk: &DynDisk, dir: &Path) -> io::Result<Option<Result<StoredMark, HeaderError>>> {
    match read_decoded(disk, &dir.join(FILE_NAME), StoredMark::decode) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        // A bad sector, or a checksum mismatch on btrfs and ZFS.
        Err(error) if error.raw_os_error() == Some(EIO) => Ok(Some(Err(HeaderError::Invalid))),
        read => read.map(Some),
    }
}

/// The open file of the mark.
pub(super) struct MarkFile {
    file: DynFile,
    path: PathBuf,
    stored: StoredMark,
}

impl MarkFile {
    /// Opens the file, whose content is `found`. Replaces it with `durable` unless it has a mark of the same log.
    pub(super) fn open(
        disk: &DynDisk,
        dir: &Path,
        reserve: &Reserve,
        found: Option<StoredMark>,
        durable: LogMark,
    ) -> io::Result<Self> {
        let path = dir.join(FILE_NAME);
        let stored = match found.filter(|found| found.mark.uuid == durable.uuid) {
            Some(found) => found,
            None => {
                let (created, bytes) = StoredMark::create(durable);
                replace_file_reserved(disk, Some(reserve), &path, &bytes)?;
                created
            }
        };
        Ok(Self { file: disk.open(&path, OpenMode::Existing)?, path, stored })
    }

    /// Makes the mark durable, if it is newer than the file's. Returns whether it has synced.
    fn advance(&mut self, mark: LogMark) -> io::Result<bool> {
        if mark.sequence <= self.stored.mark.sequence {
            return Ok(false);
        }
        let updated = self.stored.updated(mark);
        match self.file.write_at(updated.slot_at(), &mark.encode()).and_then(|()| self.file.sync()) {
            // A copy-on-write file system needs space for this. The mark can wait, so the reserve is left to the log.
            // The other slot is intact, and the next attempt writes this one again.
            Err(error) if is_full(&error) => return Ok(false),
            written => written?,
        }
        self.stored = updated;
        Ok(true)
    }
}

/// The mark's file and its worker.
pub(super) struct MarkWriter {
    jobs: Jobs,
    /// Only the worker locks it. `None` once it is closed or has failed.
    file: Arc<Mutex<Option<MarkFile>>>,
}

impl LogStore {
    /// Updates the mark until the log is closed or has failed.
    pub(super) fn start_marking(&self, disk: &DynDisk, file: MarkFile) {
        let jobs = Jobs::start(disk, "log mark");
        let failed = lock(&self.shared.state).failed.clone();
        jobs.on_panic(move |panic| failed.set(LogFailure::Panic(panic)));
        // No other task has the store yet, so nothing was set before.
        let _ = self.shared.mark_writer.set(MarkWriter { jobs, file: Arc::new(Mutex::new(Some(file))) });
        let shared = Arc::downgrade(&self.shared);
        drop(Runtime::spawn(async move {
            loop {
                Runtime::sleep(INTERVAL).await;
                let Some(shared) = shared.upgrade() else { return };
                if lock(&shared.state).check().is_err() {
                    return;
                }
                Self { shared }.update_mark().await;
            }
        }));
    }

    /// Moves the mark to the end of a [closed](Self::close) log, and waits until nothing writes to its file.
    ///
    /// # Errors
    /// The I/O error that failed the log.
    pub async fn close_mark(&self) -> io::Result<()> {
        if let Some(writer) = self.shared.mark_writer.get() {
            if self.failure().is_none() {
                self.update_mark().await;
            }
            let file = writer.file.clone();
            writer.jobs.post(move |_| drop(lock(&file).take()));
            writer.jobs.finish().await;
        }
        self.failure().map_or(Ok(()), Err)
    }

    /// Moves the mark to the last durable batch. An I/O error fails the log.
    async fn update_mark(&self) {
        let Some(writer) = self.shared.mark_writer.get() else { return };
        let mark = lock(&self.shared.state).mark;
        let file = writer.file.clone();
        let advance = move |_: &DynDisk| {
            let mut slot = lock(&file);
            let Some(mut file) = slot.take() else { return Ok(false) };
            let has_synced = file.advance(mark).map_err(|error| with_path(&file.path, &error))?;
            *slot = Some(file);
            Ok(has_synced)
        };
        let shared = self.shared.clone();
        let publish = move |advanced: io::Result<bool>| match advanced {
            Ok(true) => lock(&shared.syncs).record_other_sync(Moment::now()),
            Ok(false) => {}
            Err(error) => {
                tracing::error!(%error, "cannot write the mark of the log: this node stops");
                lock(&shared.state).failed.set(LogFailure::from(&error));
                shared.wake();
            }
        };
        // The worker stops only after `close_mark`, or after a panic, which has failed the log.
        let _ = writer.jobs.run_then(advance, publish).await;
    }
}
