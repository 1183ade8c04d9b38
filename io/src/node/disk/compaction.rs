//! Log compaction: triggers snapshots, and purges the Raft log up to them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quorate_core::disk::Disk;
use quorate_core::log::purge::Purgeable;
use quorate_core::probe;

use super::SpaceTracker;
use super::slow_followers::SlowFollowers;
use crate::node::context::NodeContext;
use crate::platform::{AsyncRuntime, Moment, Runtime, WatchReceiver};
use crate::raft::consensus::RaftStopped;
use crate::raft::streams::AppendStreams;
use crate::sync::lock;
use crate::tuning::node::{ARCHIVER, FOLLOWERS};

/// How often the log is purged.
const PURGE_INTERVAL: Duration = Duration::from_millis(100);
/// The log uses at most `1 / VOLUME_DIVISOR` of its volume.
const VOLUME_DIVISOR: u64 = 4;

/// Limits the size of the log, and tracks which entries followers need.
pub(crate) struct LogCompactor {
    /// The log is purged above this size. Writes wait above twice this size.
    bytes_max: AtomicUsize,
    /// The replication streams, which know the entries that followers still need.
    streams: AppendStreams,
    pub(crate) slow_followers: SlowFollowers<Moment>,
    ctx: Arc<NodeContext>,
    space: Arc<SpaceTracker>,
}

impl LogCompactor {
    pub(crate) fn new(ctx: Arc<NodeContext>, space: Arc<SpaceTracker>, streams: AppendStreams) -> Self {
        let bytes_max = AtomicUsize::new(ctx.config.compaction.log_bytes_max);
        Self { bytes_max, streams, slow_followers: SlowFollowers::new(), ctx, space }
    }

    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes_max.load(Ordering::Relaxed)
    }

    /// Consensus triggers snapshots by entry count. Because entries may be large, this task also triggers them by size:
    /// when too many bytes are applied but not durable, or are in the log. A corrupt segment is purged like an excess.
    pub(crate) async fn compact(&self) {
        let volume_bytes = self.volume_bytes().await;
        let bytes_max = within_volume(self.ctx.config.compaction.log_bytes_max, volume_bytes);
        self.bytes_max.store(bytes_max, Ordering::Relaxed);
        let consensus = &self.ctx.consensus;
        let log = &self.ctx.log;
        let store = &self.ctx.store;
        let mut pressure = store.pressure();
        let mut requested = None;
        loop {
            let has_pressure = Runtime::timeout(PURGE_INTERVAL, pressure.wait_until(|high| *high)).await.is_ok();
            store.sending().expire();
            store.partial_snapshots().expire(self.space.disk_full());
            let snapshot = consensus.progress().snapshot();
            let excess = if log.bytes() > bytes_max { log.purge_point(bytes_max) } else { None };
            probe!("compaction: dirty bytes trigger a snapshot", has_pressure);
            let for_repair = log.purgeable_for_repair();
            let needs_snapshot = excess.max(for_repair.may.min(store.applied().map(|last| last.index))) > snapshot;
            if (has_pressure || needs_snapshot) && consensus.trigger_snapshot().await.is_err() {
                return;
            }
            probe!("compaction: the log exceeds its size limit", excess.is_some());
            let excess = excess.and_then(|least| Some((least, log.purge_point(bytes_max / 2)?)));
            let mut purgeable = Purgeable::new(snapshot, self.ctx.config.compaction.keep_entries, excess);
            let extended = within_volume(bytes_max.saturating_add(self.credit(bytes_max)), volume_bytes);
            if extended > bytes_max {
                probe!("compaction: the log may grow for the receiver of a snapshot");
                purgeable.must = purgeable.must.min(log.purge_point(extended));
            }
            self.bytes_max.store(extended, Ordering::Relaxed);
            purgeable.must = purgeable.must.max(for_repair.must.min(snapshot));
            purgeable.may = purgeable.may.max(for_repair.may.min(snapshot));
            let Ok(up_to) = self.purge(purgeable, requested).await else { return };
            requested = up_to;
            self.update_slow_followers(bytes_max);
            if has_pressure {
                // The pressure outlasts a snapshot if the writes during its commit need another one.
                let _ = Runtime::timeout(PURGE_INTERVAL, pressure.wait_until(|high| !*high)).await;
            }
        }
    }

    /// How many extra bytes the log may hold during a snapshot transfer, and until the receiver has caught up.
    fn credit(&self, log_bytes_max: usize) -> usize {
        let sending = self.ctx.store.sending();
        let purged = self.ctx.consensus.progress().purged();
        if sending.credit() > 0 {
            let needed = sending.first_needed(purged).into_iter().chain(self.streams.first_needed(purged)).min();
            if needed.is_none_or(|needed| self.is_near_the_end(needed, log_bytes_max)) {
                sending.caught_up();
            }
        }
        usize::try_from(sending.credit()).unwrap_or(usize::MAX)
    }

    /// Purges the entries that are durable in the store, and triggers a snapshot of the rest.
    pub(crate) async fn purge_for_space(&self) {
        let Some(up_to) = self.ctx.log.purge_point(self.ctx.config.reserve_bytes as usize / 2) else { return };
        let consensus = &self.ctx.consensus;
        let progress = consensus.progress();
        let snapshot = progress.snapshot();
        let purged = progress.purged();
        // Followers with a full disk accept no snapshot, but may still accept entries. The errors ignored below only
        // mean that consensus has stopped.
        let needed = self.streams.first_needed(purged);
        let up_to = Purgeable { must: None, may: snapshot.min(Some(up_to)) }.up_to(needed);
        if let Some(up_to) = up_to.filter(|up_to| Some(*up_to) > purged) {
            probe!("compaction: the log is purged to free a full disk");
            let _ = self.ctx.store.sending().record_purge(up_to);
            let _ = consensus.purge(up_to).await;
        }
        if self.ctx.store.applied() > self.ctx.store.durable() {
            let _ = consensus.trigger_snapshot().await;
        }
    }

    /// Purges entries that no peer needs, and entries that must go. All entries after a snapshot in transfer are
    /// needed, even if the transfer is interrupted and will resume: otherwise the receiver would need another snapshot
    /// at once. Returns the index passed to consensus, the next call's `requested`; `None` if there was nothing to do.
    async fn purge(&self, purgeable: Purgeable, requested: Option<u64>) -> Result<Option<u64>, RaftStopped> {
        let sending = self.ctx.store.sending();
        let streams = &self.streams;
        let purged = self.ctx.consensus.progress().purged();
        if let Some(purged) = purged {
            // A stream cannot continue after purged entries: its follower needs a snapshot.
            streams.end(None, purged);
        }
        let purge_floor = purged.max(purgeable.must);
        let after_snapshot = sending.first_needed(purge_floor);
        let needed = after_snapshot.into_iter().chain(streams.first_needed(purge_floor));
        let needed = needed.chain(self.needed_for_archive(purged, purge_floor)).min();
        let Some(up_to) = purgeable.up_to(needed).filter(|up_to| Some(*up_to) > purged) else { return Ok(None) };
        probe!("compaction: a purge that consensus has not done is requested again", requested == Some(up_to));
        let overtaken = sending.record_purge(up_to);
        // A leader that is still sending these entries postpones the purge, and forgets it when it steps down. After
        // that, consensus accepts only a request with a higher index.
        let is_forgotten = !self.ctx.is_leader() && requested == Some(up_to);
        self.ctx.consensus.purge(up_to + u64::from(is_forgotten)).await?;
        // Consensus purges once these streams have ended. If it reopens one first, the next round ends that stream.
        let ended = purgeable.must.map_or_else(Vec::new, |must| streams.end(purged, must));
        for follower in overtaken.into_iter().chain(ended).filter(|_| self.ctx.is_leader()) {
            if self.slow_followers.add(follower) {
                tracing::warn!(
                    "{} cannot keep up with what is written, and lacks more than the log may hold: it gets snapshots \
                     until it does. Its network, or its disk, is too slow",
                    self.ctx.display_name(follower)
                );
            }
        }
        Ok(Some(up_to))
    }

    /// The first entry after `purge_floor` that is kept for the archive. Every node keeps what is not archived, because
    /// any may become the leader.
    fn needed_for_archive(&self, purged: Option<u64>, purge_floor: Option<u64>) -> Option<u64> {
        self.ctx.config.backup.as_ref()?;
        // Until a corrupt segment is deleted, the node cannot restart. Only the leader waits for the upload of its
        // entries, which it requests. A follower could wait forever: entries that change nothing are not uploaded.
        let is_corrupt = self.ctx.log.is_corrupt();
        if is_corrupt && !self.ctx.is_leader() {
            return None;
        }
        let next_upload = lock(&self.ctx.archive_position).next_upload;
        let first = first_unarchived(next_upload, purged);
        let entries = self.ctx.store.applied().map_or(0, |last| last.index.saturating_sub(first));
        if ARCHIVER.kept_entries_max.is_exceeded_by(entries) {
            return None;
        }
        // A purge that is requested again takes one more entry. But a spare entry could keep a corrupt segment.
        let spare_entries = if is_corrupt { 0 } else { 1 };
        with_spare_entries(first, spare_entries, purge_floor)
    }

    /// Removes and logs the slow followers that have recovered.
    fn update_slow_followers(&self, log_bytes_max: usize) {
        let slow = &self.slow_followers;
        if !self.ctx.is_leader() {
            return slow.clear();
        }
        let is_near_the_end = |follower| {
            self.streams.needed_by(follower).is_some_and(|needed| self.is_near_the_end(needed, log_bytes_max))
        };
        for follower in slow.recovered(is_near_the_end) {
            tracing::info!("{} keeps up again with what is written", self.ctx.display_name(follower));
        }
    }

    /// Whether a follower that needs the entries from index `needed` on keeps up.
    fn is_near_the_end(&self, needed: u64, log_bytes_max: usize) -> bool {
        let lag_bytes_max = log_bytes_max / FOLLOWERS.lag_divisor.get();
        let lags = Some(needed) <= self.ctx.log.purge_point(lag_bytes_max);
        !FOLLOWERS.lag_divisor.record(lags)
    }

    async fn volume_bytes(&self) -> Option<u64> {
        let dir = self.ctx.config.storage.dir()?.to_owned();
        self.ctx.dir.jobs.as_ref()?.run(move |disk| disk.volume_bytes(&dir)).await.ok()?
    }
}

/// The first entry of this node's log that may not be archived. `next_upload` is only a lower bound: a leader that
/// cannot list the bucket announces what it last heard, which may be less than this node has heard and purged.
fn first_unarchived(next_upload: Option<u64>, purged: Option<u64>) -> u64 {
    let first_in_log = purged.map_or(0, |last| last + 1);
    next_upload.unwrap_or(0).max(first_in_log)
}

/// The first entry to keep for `needed` and up to `spare_entries` before it; `None` if `needed` is purged anyway.
fn with_spare_entries(needed: u64, spare_entries: u64, purge_floor: Option<u64>) -> Option<u64> {
    let first_possible = purge_floor.map_or(0, |last| last + 1);
    let spare = needed.saturating_sub(spare_entries);
    (needed >= first_possible).then_some(spare.max(first_possible))
}

/// Caps the log size on a small volume.
fn within_volume(log_bytes: usize, volume_bytes: Option<u64>) -> usize {
    let part = volume_bytes.and_then(|bytes| usize::try_from(bytes / VOLUME_DIVISOR).ok());
    part.map_or(log_bytes, |part| log_bytes.min(part))
}

#[test]
fn by_default_the_log_takes_512_mib_or_a_quarter_of_its_volume() {
    let default = crate::CompactionConfig::default().log_bytes_max;
    let limits = [None, Some((2 << 30) + 4), Some((2 << 30) - 4)].map(|volume| within_volume(default, volume));
    assert_eq!(limits, [512 << 20, 512 << 20, (512 << 20) - 1]);
}

#[test]
fn the_log_is_kept_from_one_entry_before_the_first_that_may_not_be_archived() {
    for (next_upload, purged, must, kept, why) in [
        (None, None, None, Some(0), "nothing is known or purged"),
        (None, Some(20), None, Some(21), "nothing is known"),
        (Some(5), Some(20), None, Some(21), "the leader's position is stale"),
        (Some(21), Some(20), None, Some(21), "the spare entry is gone"),
        (Some(50), Some(20), None, Some(49), "one entry is spare"),
        (Some(50), Some(20), Some(49), Some(50), "the log has no room for a spare entry"),
        (Some(50), Some(20), Some(50), None, "the log is too long"),
    ] {
        let first = first_unarchived(next_upload, purged);
        assert_eq!(with_spare_entries(first, 1, purged.max(must)), kept, "{why}");
    }
}
