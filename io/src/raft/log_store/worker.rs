//! The WAL writer: takes the queued records, performs the flushes that [`LogWriter`] plans, and notifies waiters.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use openraft::Instant;
use openraft::async_runtime::watch::WatchSender;
use quorate_core::disk::{Disk, File, OpenMode, Step, Worker};
use quorate_core::log::format::{segment_name, spare_name};
use quorate_core::log::{Flush, LogWriter, WriteStep};
use quorate_core::probe;

use super::slow_disk::{DiskSpeedChange, SlowFlushes};
use super::{FlushWaiter, LogFailure, LogStoreInner};
use crate::disk::jobs::Jobs;
use crate::disk::panic::{WorkerPanic, report_panic};
use crate::platform::{DynDisk, DynFile, Moment};
use crate::reserve::Reserve;
use crate::sync::lock;
use crate::tuning::storage::LOG_STORE;

/// The name of the worker's thread.
pub(super) const THREAD: &str = "log";
/// Spare segments take at most 1/16 of their volume.
const SPARES_PART_OF_VOLUME: u64 = 16;

fn spares_max(volume_bytes: Option<u64>, segment_bytes: u64) -> usize {
    let fit = volume_bytes.map(|bytes| bytes / SPARES_PART_OF_VOLUME / segment_bytes.max(1));
    let most = LOG_STORE.spares_max.get();
    fit.map_or(most, |fit| most.min(fit as usize))
}

/// Performs flush steps on a directory.
///
/// After [`enable_recycling`](Self::enable_recycling), a deleted segment becomes a *spare*: it is renamed so that
/// recovery only deletes it, and later cleared, synced and renamed to be a new segment. So a new name never has old
/// bytes, and recovery never resumes from a spare. Recycling avoids freeing and allocating space, which delays other
/// files' syncs: 20 ms per segment on a file system mounted with `discard`.
pub(super) struct SegmentFiles {
    disk: DynDisk,
    dir: PathBuf,
    reserve: Reserve,
    segment_bytes: u64,
    current: Option<(u64, DynFile)>,
    recycles: bool,
    /// Segments that the flush in flight deletes. They may be read until it completes.
    retiring: BTreeSet<u64>,
    /// Each with the [`SegmentPin`] that its readers share.
    spares: Vec<(u64, SegmentPin)>,
    spares_max: usize,
    /// Unlinked files, which keep their space until they are closed.
    deleted: Vec<DynFile>,
}

/// Held by every reader of a segment; a pinned segment is not recycled.
pub(super) type SegmentPin = Arc<()>;

impl SegmentFiles {
    pub(super) fn new(disk: DynDisk, dir: PathBuf, reserve: Reserve, segment_bytes: u64) -> Self {
        let spares_max = spares_max(disk.volume_bytes(&dir), segment_bytes);
        Self {
            disk,
            dir,
            reserve,
            segment_bytes,
            current: None,
            recycles: false,
            retiring: BTreeSet::new(),
            spares: Vec::new(),
            spares_max,
            deleted: Vec::new(),
        }
    }

    /// Must not be called during recovery, when segment numbers may be reused.
    pub(super) fn enable_recycling(&mut self) {
        self.recycles = true;
    }

    /// Makes `segment` a spare once no new reader can open it.
    fn retire(&mut self, segment: u64, pin: SegmentPin) {
        if self.retiring.remove(&segment) {
            self.spares.push((segment, pin));
        }
    }

    /// Takes a spare segment that has no readers any more.
    fn take_spare(&mut self) -> Option<u64> {
        let at = self.spares.iter().position(|(_, pin)| Arc::strong_count(pin) == 1)?;
        Some(self.spares.remove(at).0)
    }

    fn wants_spare(&self) -> bool {
        let spares = self.spares.len() + self.retiring.len();
        self.recycles && !self.reserve.is_full() && !LOG_STORE.spares_max.record(spares >= self.spares_max)
    }

    /// On a full disk, free space matters more than spare segments.
    fn delete_spares_if_full(&mut self) {
        if !self.reserve.is_full() {
            return;
        }
        for (segment, pin) in std::mem::take(&mut self.spares) {
            probe!("log: a full disk deletes a spare segment");
            let path = self.spare_path(segment);
            // Harmless: the file remains a spare, and the next start deletes it at the latest.
            if let Err(error) = self.delete(&path) {
                let path = path.display();
                tracing::warn!(%error, %path, "the disk is full, and a spare segment cannot be deleted");
                self.spares.push((segment, pin));
            }
        }
    }

    /// Unlinks a file. Closing it frees its space, which takes about 20 ms per segment: see [`close`].
    fn delete(&mut self, path: &Path) -> io::Result<()> {
        // During recovery no task closes the files, and the space is needed. Also, a purge may delete more segments
        // than the open file limit.
        let is_kept = self.recycles && !LOG_STORE.deferred_closes_max.is_reached_by(self.deleted.len());
        let file = is_kept.then(|| self.disk.open(path, OpenMode::Read));
        self.disk.remove(path)?;
        self.deleted.extend(file.and_then(Result::ok));
        Ok(())
    }

    /// The length of new segments: short on a full disk, so that the reserve lasts for many.
    pub(super) fn segment_bytes(&self) -> u64 {
        if self.reserve.is_full() {
            LOG_STORE.segment_bytes_when_full.limit(self.segment_bytes)
        } else {
            self.segment_bytes
        }
    }

    fn file(&mut self, segment: u64) -> io::Result<&DynFile> {
        let current = match self.current.take() {
            Some(current) if current.0 == segment => current,
            _ => (segment, self.disk.open(&self.path(segment), OpenMode::Existing)?),
        };
        Ok(&self.current.insert(current).1)
    }

    fn path(&self, segment: u64) -> PathBuf {
        self.dir.join(segment_name(segment))
    }

    fn spare_path(&self, segment: u64) -> PathBuf {
        self.dir.join(spare_name(segment))
    }

    /// Performs the steps in order, up to the first error.
    pub(super) fn perform(&mut self, steps: &[WriteStep]) -> io::Result<()> {
        steps.iter().try_for_each(|step| {
            let segment = match step {
                WriteStep::Create { segment, .. }
                | WriteStep::Write { segment, .. }
                | WriteStep::Sync { segment }
                | WriteStep::Trim { segment, .. }
                | WriteStep::Delete { segment } => *segment,
            };
            self.step(step).map_err(|e| with_path(&self.path(segment), &e))
        })
    }

    /// Creates a file and preallocates `len` bytes.
    fn create_file(&self, path: &Path, len: u64) -> io::Result<DynFile> {
        let mut file = None;
        self.reserve.spend(|| {
            if file.is_none() {
                file = Some(self.disk.open(path, OpenMode::CreateNew)?);
            }
            file.as_ref().map_or(Ok(()), |file| file.allocate(len))
        })?;
        Ok(file.ok_or(io::ErrorKind::NotFound)?)
    }

    /// Clears an existing file and preallocates `len` bytes.
    fn recycle_file(&self, path: &Path, len: u64) -> io::Result<DynFile> {
        probe!("log: a segment is recycled");
        let cleared = self.disk.open(path, OpenMode::Existing).and_then(|file| {
            self.reserve.spend(|| file.clear(len))?;
            Ok(file)
        });
        cleared.map_err(|e| with_path(path, &e))
    }

    fn step(&mut self, step: &WriteStep) -> io::Result<()> {
        match step {
            WriteStep::Create { segment, len, header } => {
                let path = self.path(*segment);
                let spare = self.take_spare().map(|spare| self.spare_path(spare));
                let file = match &spare {
                    Some(spare) => self.recycle_file(spare, *len)?,
                    None => self.create_file(&path, *len)?,
                };
                self.reserve.spend(|| file.write_at(0, header))?;
                file.sync()?;
                if let Some(spare) = spare {
                    self.reserve.spend(|| self.disk.rename(&spare, &path))?;
                }
                self.disk.sync_dir(&self.dir)?;
                self.current = Some((*segment, file));
                Ok(())
            }
            WriteStep::Write { segment, offset, bytes } => {
                // A copy-on-write file system (btrfs, ZFS) needs new space even to overwrite preallocated data. A sync
                // that runs out of space is still fatal. The reserve is cloned because `file` borrows `self`.
                let reserve = self.reserve.clone();
                let file = self.file(*segment)?;
                reserve.spend(|| file.write_at(*offset, bytes))
            }
            WriteStep::Sync { segment } => self.file(*segment)?.sync(),
            // The preallocated space is needed when the segment is recycled.
            WriteStep::Trim { .. } if self.recycles && !self.reserve.is_full() => Ok(()),
            // Not through `file`, which would change the current segment.
            WriteStep::Trim { segment, len } => {
                let file = self.disk.open(&self.path(*segment), OpenMode::Existing);
                unless_missing(file.and_then(|file| self.reserve.spend(|| file.set_len(*len))))
            }
            WriteStep::Delete { segment } => unless_missing(self.discard(*segment)),
        }
    }

    fn discard(&mut self, segment: u64) -> io::Result<()> {
        let reserve = self.reserve.clone();
        let path = self.path(segment);
        if !self.wants_spare() {
            return reserve.spend(|| self.delete(&path));
        }
        reserve.spend(|| self.disk.rename(&path, &self.spare_path(segment)))?;
        self.retiring.insert(segment);
        Ok(())
    }
}

/// The repair of a segment that has disappeared closes and deletes it like any other.
fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

pub(super) fn with_path(path: &Path, e: &io::Error) -> io::Error {
    io::Error::new(e.kind(), format!("{}: {e}", path.display()))
}

/// The log's [`Worker`].
pub(super) struct LogWorker {
    shared: Weak<LogStoreInner>,
    writer: LogWriter,
    segments: SegmentFiles,
    /// The waiters and their tickets, in order.
    waiting: VecDeque<(u64, FlushWaiter)>,
    failed: bool,
    /// When the flush in flight started, and when the previous one ended.
    started: Moment,
    ended: Moment,
    slow: SlowFlushes,
}

/// A completed flush.
pub(super) struct FlushResult {
    flush: Flush,
    result: io::Result<()>,
}

impl LogWorker {
    pub(super) fn new(shared: &Arc<LogStoreInner>, writer: LogWriter, mut segments: SegmentFiles) -> Self {
        segments.enable_recycling();
        let now = Moment::now();
        let started = now;
        let ended = now;
        Self {
            shared: Arc::downgrade(shared),
            writer,
            segments,
            waiting: VecDeque::new(),
            failed: false,
            started,
            ended,
            slow: SlowFlushes::default(),
        }
    }

    /// Measures flushes, and logs when they have become slow.
    fn measure(&mut self, shared: &LogStoreInner) {
        let now = Moment::now();
        let before = std::mem::replace(&mut self.ended, now);
        let took = now.saturating_duration_since(self.started);
        shared.flushes.record(took);
        lock(&shared.timeline).end_flush(now);
        lock(&shared.syncs).end_flush(now);
        match self.slow.record(took, now.saturating_duration_since(before)) {
            None => {}
            Some(DiskSpeedChange::Slow(longest)) => {
                let dir = self.segments.dir.display();
                let ms = longest.as_millis();
                tracing::warn!(%dir, "the disk is slow: syncs of the log take up to {ms} ms, which may delay writes");
            }
            Some(DiskSpeedChange::Recovered(count)) => {
                tracing::info!("the disk is no longer slow: {count} syncs of the log were slow");
            }
        }
    }

    /// Fails all present and future waiters: the disk's content is unknown after an I/O error, and a second sync could
    /// succeed for pages that the first one lost.
    fn fail(&mut self, shared: &LogStoreInner, error: &io::Error) {
        self.failed = true;
        let mut orphans: Vec<_> = self.waiting.drain(..).map(|(_, waiter)| waiter).collect();
        {
            let mut state = lock(&shared.state);
            state.failed.set(error.into());
            *lock(&shared.durable) = None;
            orphans.extend(state.inbox.drain(..).filter_map(|(_, waiter)| waiter));
        }
        for waiter in orphans {
            waiter.notify(Err(io::Error::new(error.kind(), error.to_string())));
        }
    }
}

/// Closes unlinked files to free their space, without blocking a task or the log. Queued reads run between two files.
fn close(jobs: Jobs, mut deleted: Vec<DynFile>) {
    let Some(file) = deleted.pop() else { return };
    jobs.clone().post(move |_| {
        drop(file);
        close(jobs, deleted);
    });
}

impl Worker for LogWorker {
    type Done = FlushResult;

    fn work(&mut self) -> Step<FlushResult> {
        report_panic(THREAD, self, |worker| worker.perform_flush(), Self::panicked)
    }

    fn done(&mut self, flushed: FlushResult) {
        report_panic(THREAD, self, |worker| worker.complete_flush(flushed), Self::panicked);
    }
}

impl LogWorker {
    /// Fails the log, whose waiters would otherwise wait forever.
    fn panicked(&mut self, panic: WorkerPanic) {
        let Some(shared) = self.shared.upgrade() else { return };
        lock(&shared.state).failed.set(LogFailure::Panic(panic.clone()));
        self.fail(&shared, &io::Error::other(panic));
    }

    fn perform_flush(&mut self) -> Step<FlushResult> {
        let Some(shared) = self.shared.upgrade() else { return Step::Stop };
        if self.failed {
            return Step::Stop;
        }
        let failure = lock(&shared.state).failure();
        if let Some(error) = failure {
            self.fail(&shared, &error);
            return Step::Stop;
        }
        let mut state = lock(&shared.state);
        state.assert_invariants();
        state.repair.advance(&mut self.writer);
        let inbox = std::mem::take(&mut state.inbox);
        let seal = std::mem::take(&mut state.seal);
        let probe = std::mem::take(&mut state.probe);
        let closing = state.closing;
        let last_ticket = state.last_ticket;
        drop(state);
        let mut ticket = last_ticket;
        for (record, waiter) in inbox {
            ticket = self.writer.push(record);
            self.waiting.extend(waiter.map(|waiter| (ticket, waiter)));
        }
        assert_eq!(ticket, last_ticket, "the log and its writer give a record the same ticket");
        if seal {
            self.writer.push_seal();
        }
        if probe {
            self.writer.push_probe();
        }
        self.segments.delete_spares_if_full();
        if let Some((jobs, _)) = &shared.on_disk {
            close(jobs.clone(), std::mem::take(&mut self.segments.deleted));
        }
        self.writer.set_segment_bytes(self.segments.segment_bytes());
        self.writer.zero_ahead(!self.segments.reserve.is_full());
        let Some(mut flush) = self.writer.next_batch() else {
            return if closing { Step::Stop } else { Step::Idle };
        };
        self.started = Moment::now();
        lock(&shared.timeline).start_flush(flush.placed.last().map(|(_, id, _)| id.index), self.started);
        lock(&shared.syncs).start_flush(&flush.steps, self.started);
        let result = self.segments.perform(&flush.steps);
        // The bytes are no longer needed; the segment numbers in these steps are.
        flush.steps.retain(|s| matches!(s, WriteStep::Create { .. } | WriteStep::Delete { .. }));
        Step::Done(FlushResult { flush, result })
    }

    fn complete_flush(&mut self, FlushResult { flush, result }: FlushResult) {
        let Some(shared) = self.shared.upgrade() else { return };
        if let Err(e) = result {
            tracing::error!(error = %e, "cannot write the log: this node stops");
            self.fail(&shared, &e);
            return;
        }
        self.measure(&shared);
        self.writer.on_done();
        {
            let mut state = lock(&shared.state);
            for step in &flush.steps {
                match step {
                    WriteStep::Create { segment, .. } => drop(state.segments.insert(*segment, SegmentPin::default())),
                    WriteStep::Delete { segment } => {
                        self.segments.retire(*segment, state.segments.remove(segment).unwrap_or_default());
                    }
                    _ => {}
                }
            }
            state.repair.record_flush(self.writer.extent());
            state.mark_durable(&flush);
            state.mark = self.writer.mark();
            state.evict(shared.config.cache_bytes);
            state.assert_invariants();
            shared.publish(&state);
        }
        lock(&shared.unsealed).send_if_different(if flush.sealed { 0 } else { flush.through });
        while let Some((_, waiter)) = self.waiting.pop_front_if(|(ticket, _)| *ticket <= flush.through) {
            waiter.notify(Ok(()));
        }
    }
}

#[test]
fn by_default_spare_segments_take_256_mib_or_a_sixteenth_of_the_volume() {
    let segment = super::LogConfig::default().options.segment_bytes;
    let bytes = [None, Some(8 << 30), Some(4 << 30), Some((4 << 30) - 1)]
        .map(|volume| spares_max(volume, segment) as u64 * segment);
    assert_eq!(bytes, [256 << 20, 256 << 20, 256 << 20, (256 << 20) - segment]);
}
