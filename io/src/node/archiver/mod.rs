//! Continuous backup: the leader uploads the applied log and, from time to time, a base.
//!
//! ```text
//!  every node   marks ──► the times and digests of the changes that are not archived
//!  the leader   head ──► log ──► bucket ◄── base, retention
//!  pings        how far the archive is: followers keep the rest of the log, and its marks, for a leader change
//! ```
//!
//! No write waits for any of this. The log is kept for the archive only within its size limit; beyond it the archive
//! gets a gap, and a new base follows. Applied entries are committed, so an upload of a former leader is harmless, and
//! needs no lease. [`quorate_core::archive`] has the format and the decisions.

mod base;
mod head;
mod log;
mod marks;
mod retention;
mod status;

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join3;
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_core::archive::{Head, MarkRecorder, ObjectName, TimelineId};

pub use self::status::BackupStatus;
use self::status::{Activity, ArchiverStats};
use super::backup_config::BackupConfig;
use super::context::NodeContext;
use super::disk::SpaceTracker;
use super::leadership::LeaderState;
use super::reads::ReadPath;
use crate::platform::bucket::{Bucket, ObjectBody};
use crate::platform::{AsyncRuntime, Instant, Moment, Runtime};
use crate::raft::state_machine::{BackgroundJob, BackgroundKind};
use crate::sync::lock;
use crate::tuning::node::ARCHIVER;

/// How often a node records a mark, and the leader looks for work.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// An upload is cancelled if it is slower than this on average.
const BYTES_PER_SECOND_MIN: u64 = 256 << 10;

/// A node's part in continuous backup.
pub(crate) struct Archiver {
    ctx: Arc<NodeContext>,
    space: Arc<SpaceTracker>,
    leaders: Arc<LeaderState>,
    reads: Arc<ReadPath>,
    config: BackupConfig,
    bucket: Arc<dyn Bucket>,
    started: Moment,
    state: Mutex<ArchiverState>,
    stats: Mutex<ArchiverStats>,
}

#[derive(Default)]
struct ArchiverState {
    marks: MarkRecorder,
    /// `None` until a leader has listed its timeline.
    listed: Option<Listed>,
}

/// What a leader has found in its timeline, and has uploaded since.
struct Listed {
    /// The term in which this node led. In any other, somebody else may have uploaded more.
    term: u64,
    at: Moment,
    timeline: TimelineId,
    head: Head,
}

impl Archiver {
    /// `None` if the node has no backup.
    pub(crate) fn new(
        ctx: &Arc<NodeContext>,
        space: &Arc<SpaceTracker>,
        leaders: &Arc<LeaderState>,
        reads: &Arc<ReadPath>,
    ) -> Option<Arc<Self>> {
        let config = ctx.config.backup.clone()?;
        Some(Arc::new(Self {
            ctx: ctx.clone(),
            space: space.clone(),
            leaders: leaders.clone(),
            reads: reads.clone(),
            bucket: config.bucket(),
            config,
            started: Moment::now(),
            state: Mutex::default(),
            stats: Mutex::default(),
        }))
    }

    /// Runs until the node stops. The log has a task of its own, so that a long upload of a base does not delay it.
    pub(crate) async fn run(self: &Arc<Self>) {
        join3(self.record_marks(), self.archive_log(), self.maintain_bases()).await;
    }

    /// Tries for a moment to upload the last writes, if no other node has taken over.
    pub(crate) async fn flush(&self) {
        let Some(applied) = self.ctx.store.applied().filter(|_| self.ctx.is_leader()) else { return };
        let flushed = Runtime::timeout(ARCHIVER.flush_timeout.get(), self.upload_log_up_to(applied.index)).await;
        if ARCHIVER.flush_timeout.record(!matches!(flushed, Ok(Ok(())))) {
            tracing::warn!("the last writes are not archived yet; the next leader uploads them");
        }
    }

    /// Has the log up to an applied entry uploaded without delay, and waits for that.
    async fn upload_log_up_to(&self, index: u64) -> io::Result<()> {
        lock(&self.state).marks.request(index);
        while lock(&self.state).listed.as_ref().and_then(|listed| listed.head.next_index()) <= Some(index) {
            if !self.ctx.is_leader() || lock(&self.stats).errors.contains_key(&Activity::Log) {
                return Err(io::Error::other("the log before it is not archived"));
            }
            Runtime::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Calls `change` with the head of the timeline, if this node still has it.
    fn with_head<T>(&self, timeline: TimelineId, change: impl FnOnce(&mut Head) -> T) -> Option<T> {
        let mut state = lock(&self.state);
        state.listed.as_mut().filter(|listed| listed.timeline == timeline).map(|listed| change(&mut listed.head))
    }

    /// Uploads an object, and returns its size before encryption. The bucket's work counts as a job of this kind.
    async fn put(&self, name: ObjectName, kind: BackgroundKind, body: ObjectBody) -> io::Result<u64> {
        let body = charge_bucket(self.bucket.clone(), self.ctx.store.background_job(kind), body);
        let size = Arc::new(Mutex::new(0));
        let counted = size.clone();
        let body = body.inspect_ok(move |piece| *lock(&counted) += piece.len() as u64);
        self.bucket.put(&name.to_string(), body.boxed()).await?;
        let bytes = *lock(&size);
        lock(&self.stats).uploaded_bytes += bytes;
        Ok(bytes)
    }

    /// Records the outcome of an activity.
    fn report(&self, activity: Activity, result: &io::Result<()>) {
        let change = lock(&self.stats).record(activity, result);
        match change {
            Some(Err(error)) => tracing::warn!(archive = self.config.url(), "{error}; the leader tries again"),
            Some(Ok(())) => tracing::info!(archive = self.config.url(), "the leader can {activity} again"),
            None => {}
        }
    }
}

/// Subjects the bucket to the background budget: it gets the next piece only after the pause for its work so far.
fn charge_bucket(bucket: Arc<dyn Bucket>, job: BackgroundJob, body: ObjectBody) -> ObjectBody {
    let pieces = stream::unfold((bucket, job, body), |(bucket, mut job, mut body)| async move {
        job.pause_after(bucket.take_upload_cpu_time()).await;
        let piece = body.next().await?;
        Some((piece, (bucket, job, body)))
    });
    pieces.boxed()
}

/// How long work may take that uploads this many bytes.
fn timeout_for(bytes: u64) -> Duration {
    ARCHIVER.timeout.get() + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN)
}

/// A directory on a network file system can hang without an error.
async fn with_timeout(bytes: u64, work: impl Future<Output = io::Result<()>> + Send) -> io::Result<()> {
    let timeout = timeout_for(bytes);
    let result = Runtime::timeout(timeout, Box::pin(work)).await;
    ARCHIVER.timeout.record(result.is_err());
    result.unwrap_or_else(|_| {
        Err(io::Error::other(format!("the storage has not finished within {} s", timeout.as_secs())))
    })
}

/// The pause after a failure, which doubles with each.
struct Backoff {
    pause: Duration,
    pause_max: Duration,
    until: Moment,
}

impl Backoff {
    fn new(pause_max: Duration) -> Self {
        Self { pause: POLL_INTERVAL, pause_max, until: Moment::now() }
    }

    fn is_over(&self) -> bool {
        Moment::now() >= self.until
    }

    fn record(&mut self, result: &io::Result<()>) {
        if result.is_ok() {
            self.pause = POLL_INTERVAL;
        } else {
            self.pause = (2 * self.pause).min(self.pause_max);
            self.until = Moment::now() + self.pause;
        }
    }
}
