//! Uploads the applied log. Nothing is buffered: each attempt reads its entries from the log again.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_core::archive::{LogName, Mark, ObjectEncoder, ObjectName, Stored, TimelineId, encode_entry};
use quorate_core::probe;

use super::status::Activity;
use super::{Archiver, Backoff, POLL_INTERVAL, with_timeout};
use crate::platform::{AsyncRuntime, Instant, Moment, Runtime};
use crate::raft::log_store::LogStore;
use crate::raft::state_machine::{BackgroundJob, BackgroundKind};
use crate::sync::lock;
use crate::tuning::node::ARCHIVER;

/// The longest pause after a failure.
const RETRY_MAX: Duration = Duration::from_secs(5);
/// Entries count as corrupt after this many failed reads in a row.
const READ_FAILURES_MAX: u32 = 4;

/// The next part of the log.
struct LogUpload {
    timeline: TimelineId,
    first: u64,
    /// The last is at its last entry.
    marks: Vec<Mark>,
    /// After a restart there are no marks at which to cut, so this can be the size of the whole log.
    bytes: usize,
}

/// What the leader's uploads have taught it.
#[derive(Default)]
struct LogHistory {
    /// When the last successful upload began.
    uploaded_at: Option<Moment>,
    /// The entries before this index may be corrupt.
    first_intact: u64,
    /// How many uploads since the last successful one could not read the log.
    read_failures: u32,
}

impl Archiver {
    pub(super) async fn archive_log(self: &Arc<Self>) {
        let mut backoff = Backoff::new(RETRY_MAX);
        let mut history = LogHistory::default();
        loop {
            let Some(term) = self.ctx.leader_term().filter(|_| backoff.is_over()) else {
                Runtime::sleep(POLL_INTERVAL).await;
                continue;
            };
            let is_listed = lock(&self.state).listed.as_ref().is_some_and(|listed| listed.term == term);
            let result = if !is_listed {
                with_timeout(0, self.list_timeline(term)).await
            } else if let Some(upload) = self.due_upload(&history) {
                with_timeout(upload.bytes as u64, self.upload_log(upload, &mut history)).await
            } else {
                // A gap may have taken the entries whose upload has failed.
                lock(&self.stats).errors.remove(&Activity::Log);
                Runtime::sleep(POLL_INTERVAL).await;
                continue;
            };
            // The errors of a former leader do not matter.
            if self.ctx.leader_term() == Some(term) {
                self.report(Activity::Log, &result);
            }
            backoff.record(&result);
        }
    }

    /// Skips what this node can no longer read, and chooses the entries to upload now.
    fn due_upload(&self, history: &LogHistory) -> Option<LogUpload> {
        let applied = self.ctx.store.applied()?.index;
        let first_readable = self.ctx.log.first_kept().max(history.first_intact);
        let state = &mut *lock(&self.state);
        let listed = state.listed.as_mut()?;
        if let Some(missing) = listed.head.resume(first_readable, applied) {
            probe!("archive: a leader leaves a gap");
            lock(&self.stats).gaps += 1;
            tracing::warn!(
                "the archive gets a gap: this node's log no longer has entry {missing}. No state between it and the \
                 next base can be restored"
            );
        }
        let first = listed.head.next_index()?;
        let mut marks = Vec::new();
        let mut bytes = 0;
        for mark in state.marks.marks_from(first, listed.head.last_log().map(|log| log.last.revision)) {
            marks.push(mark);
            bytes = self.ctx.log.bytes_within(first, mark.point.index);
            if ARCHIVER.object_bytes.is_reached_by(bytes) {
                break;
            }
        }
        let is_time = history.uploaded_at.is_none_or(|at| at.elapsed() >= self.config.interval);
        // Short uploads delay requests less. If the bucket is slow, more waits for the next one, so it still keeps up.
        let is_large = bytes >= ARCHIVER.object_bytes.get() / 4;
        let is_due = is_large || is_time || state.marks.is_requested(first);
        (is_due && !marks.is_empty()).then_some(LogUpload { timeline: listed.timeline, first, marks, bytes })
    }

    async fn upload_log(self: &Arc<Self>, upload: LogUpload, history: &mut LogHistory) -> io::Result<()> {
        let started = Moment::now();
        let LogUpload { timeline, first, marks, .. } = upload;
        let last = marks.last().expect("an upload has a mark").point;
        let is_unreadable = Arc::new(AtomicBool::new(false));
        let uploaded = async {
            let note = is_unreadable.clone();
            let note_failure = move |error: &io::Error| {
                note.store(error.kind() != io::ErrorKind::ResourceBusy, Ordering::Relaxed);
            };
            let checksum = self.entry_checksum(last.index).await.inspect_err(&note_failure)?;
            let name = LogName { last, first, checksum };
            let (encoder, start) = ObjectEncoder::start(ObjectName::Log(timeline, name), &marks);
            let job = self.ctx.store.background_job(BackgroundKind::LogArchive);
            let blocks = LogBlocks { log: self.ctx.log.clone(), job, next: first, last: last.index };
            let blocks = stream::try_unfold((blocks, Some(encoder)), LogBlocks::next).inspect_err(note_failure);
            let body = stream::iter([Ok(start)]).chain(blocks).boxed();
            let bytes = self.put(ObjectName::Log(timeline, name), BackgroundKind::LogArchive, body).await?;
            Ok(Stored { name, bytes })
        };
        let uploaded: io::Result<_> = uploaded.await;
        if is_unreadable.load(Ordering::Relaxed) && self.ctx.log.first_kept() <= first {
            history.read_failures += 1;
        }
        if history.read_failures == READ_FAILURES_MAX {
            probe!("archive: the log to upload is corrupt");
            history.first_intact = last.index + 1;
            history.read_failures = 0;
        }
        let stored = uploaded?;
        history.read_failures = 0;
        history.uploaded_at = Some(started);
        self.with_head(timeline, |head| head.add_log(stored));
        self.release_marks();
        Ok(())
    }
}

/// Encodes the entries from `next` to `last`.
struct LogBlocks {
    log: LogStore,
    job: BackgroundJob,
    next: u64,
    last: u64,
}

/// The encoder is `None` after the last block.
type Encoding = (LogBlocks, Option<ObjectEncoder>);

impl LogBlocks {
    async fn next((mut blocks, encoder): Encoding) -> io::Result<Option<(Bytes, Encoding)>> {
        let Some(mut encoder) = encoder else { return Ok(None) };
        if blocks.next > blocks.last {
            return Ok(Some((encoder.finish(), (blocks, None))));
        }
        let block_bytes = ARCHIVER.block_bytes.get();
        let entries = blocks.log.read_for_archive(blocks.next, blocks.last, block_bytes).await?;
        blocks.next += entries.len() as u64;
        ARCHIVER.block_bytes.record(blocks.next <= blocks.last);
        let encode = move || {
            let mut data = Vec::with_capacity(block_bytes + block_bytes / 4);
            for entry in entries {
                encode_entry(entry, &mut data);
            }
            (encoder.block(&data), encoder)
        };
        let (block, encoder) = blocks.job.run(encode).await?;
        Ok(Some((block, (blocks, Some(encoder)))))
    }
}
