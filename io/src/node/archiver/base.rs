//! Uploads a base when one is due. Between two bases it enforces the retention, and has the timeline listed again.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use quorate_core::archive::{BaseName, NodeTime, ObjectEncoder, ObjectName, Point, Stored, TimelineId};
use quorate_core::probe;

use super::status::Activity;
use super::{Archiver, Backoff, POLL_INTERVAL, timeout_for, with_timeout};
use crate::node::disk::durable_state;
use crate::platform::{AsyncRuntime, Instant, Runtime, Select2};
use crate::raft::state_machine::{BackgroundJob, BackgroundKind};
use crate::snapshot::SnapshotParts;
use crate::sync::lock;
use crate::tuning::node::ARCHIVER;

/// The longest pause after a failure. Each attempt may read the whole store.
const RETRY_MAX: Duration = Duration::from_secs(60);

/// What the head of the timeline needs.
struct Maintenance {
    timeline: TimelineId,
    is_base_due: bool,
    oldest_needed: Option<BaseName>,
}

impl Archiver {
    pub(super) async fn maintain_bases(&self) {
        let mut base_backoff = Backoff::new(RETRY_MAX);
        let mut retention_backoff = Backoff::new(RETRY_MAX);
        let mut deleted_before = None;
        loop {
            Runtime::sleep(POLL_INTERVAL).await;
            let Some(Maintenance { timeline, is_base_due, oldest_needed }) = self.maintenance() else { continue };
            if is_base_due && base_backoff.is_over() {
                let result = self.upload_base(timeline).await;
                self.report(Activity::Base, &result);
                base_backoff.record(&result);
            }
            if let Some(base) = oldest_needed.filter(|base| Some((timeline, *base)) != deleted_before)
                && retention_backoff.is_over()
                && self.ctx.is_leader()
            {
                let result = with_timeout(0, self.delete_before(timeline, base)).await;
                self.report(Activity::Retention, &result);
                retention_backoff.record(&result);
                deleted_before = result.ok().map(|()| (timeline, base));
            }
        }
    }

    /// `None` unless this node leads, has listed its timeline, and can upload its log.
    fn maintenance(&self) -> Option<Maintenance> {
        let term = self.ctx.leader_term()?;
        let view = self.ctx.store.view();
        let now = NodeTime { wall: Runtime::wall_time(), cluster: view.time().now() };
        let mut state = lock(&self.state);
        // Only a listing reveals that somebody has deleted objects.
        state.listed.take_if(|listed| ARCHIVER.listing_interval.is_reached_by(listed.at.elapsed()));
        let listed = state.listed.as_ref().filter(|listed| listed.term == term)?;
        listed.head.next_index()?;
        let is_base_due = listed.head.is_base_due(now.wall, view.membership().membership.machine_version());
        let errors = &mut lock(&self.stats).errors;
        if !is_base_due {
            // The upload of another leader has made the failed one unnecessary.
            errors.remove(&Activity::Base);
        }
        // The small uploads of the log are the cheaper way to learn that the bucket works again.
        if errors.contains_key(&Activity::Log) {
            return None;
        }
        let oldest_needed = listed.head.oldest_needed(now, self.config.retention);
        Some(Maintenance { timeline: listed.timeline, is_base_due, oldest_needed })
    }

    /// It continues if the node loses its leadership, or frequent elections would prevent every base.
    async fn upload_base(&self, timeline: TimelineId) -> io::Result<()> {
        let durable = durable_state(&self.ctx, &self.space, self.ctx.store.applied()).await;
        let (manifest, chunks) = durable.map_err(io::Error::other)?;
        let time = Runtime::wall_time();
        let store = self.ctx.store.clone();
        let position = manifest.clone();
        let base = chunks.base().clone();
        let describe = move || {
            let view = store.view_of(position, base);
            let point =
                Point { index: view.applied().map_or(0, |last| last.index), revision: store.revision_of(&view)?, time };
            let version = view.membership().membership.machine_version();
            io::Result::Ok(BaseName { point, cluster_time_s: view.time().now().as_secs(), version })
        };
        let name = Runtime::spawn_blocking(describe).await??;

        let (encoder, start) = ObjectEncoder::start(ObjectName::Base(timeline, name), &[]);
        let blocks = BaseBlocks { parts: SnapshotParts::new((manifest, chunks)), encoder: Some(encoder) };
        let job = self.ctx.store.background_job(BackgroundKind::Backup);
        let body = stream::iter([Ok(start)]).chain(stream::try_unfold((blocks, job), next_block));
        let upload = async {
            // The log must have all that was committed by the base's time, which a former leader does not know.
            // Otherwise the base would look like the end of a gap, or show that the cluster was idle until then.
            let committed = self.applied_after_barrier().await?.unwrap_or(0);
            self.upload_log_up_to(committed).await?;
            self.put(ObjectName::Base(timeline, name), BackgroundKind::Backup, body.boxed()).await
        };
        let bytes = match Runtime::select2(Box::pin(upload), Box::pin(self.base_is_too_costly())).await {
            Select2::First(uploaded) => uploaded?,
            Select2::Second(why) => return Err(io::Error::other(why)),
        };
        probe!("archive: a base is uploaded");
        self.with_head(timeline, |head| head.add_base(Stored { name, bytes }));
        tracing::info!(revision = name.point.revision, bytes, "uploaded a base to the archive");
        Ok(())
    }

    /// Returns the reason once an upload must release the files that it pins.
    async fn base_is_too_costly(&self) -> String {
        let timeout = timeout_for(self.ctx.store.file_bytes());
        let disk_fills = async {
            while !self.space.disk_full() {
                Runtime::sleep(POLL_INTERVAL).await;
            }
        };
        if ARCHIVER.timeout.record(Runtime::timeout(timeout, disk_fills).await.is_err()) {
            format!("it took more than {} s; the connection to the bucket is too slow", timeout.as_secs())
        } else {
            "this node's disk is full".to_owned()
        }
    }
}

/// Encodes each part of a backup as a block.
struct BaseBlocks {
    parts: SnapshotParts,
    /// `None` after the last block.
    encoder: Option<ObjectEncoder>,
}

impl BaseBlocks {
    /// Blocks on the disk.
    fn next(&mut self) -> io::Result<Option<Bytes>> {
        let Some(encoder) = &mut self.encoder else { return Ok(None) };
        match self.parts.next_bytes()? {
            Some(part) => Ok(Some(encoder.block(&part))),
            None => Ok(self.encoder.take().map(ObjectEncoder::finish)),
        }
    }
}

type Encoding = (BaseBlocks, BackgroundJob);

async fn next_block((blocks, mut job): Encoding) -> io::Result<Option<(Bytes, Encoding)>> {
    let (block, blocks) = job.read(blocks, BaseBlocks::next).await?;
    Ok(block?.map(|block| (block, (blocks, job))))
}
