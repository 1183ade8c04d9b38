//! Resumable snapshot transfers: the state kept after an interruption, and progress logging.
//! `transport/snapshot.rs` sends and receives the chunks.
//!
//! A transfer has only an idle timeout. If it is retried soon enough, it resumes where it stopped:
//!
//! ```text
//!   sender    SnapshotSends: the view that was sent, and the log entries after it (`node/disk/compaction.rs`);
//!             openraft requests the newest snapshot for every attempt, and gets this one
//!   receiver  PartialSnapshot: the partial store file on its disk
//!   between   a ResumePoint: the receiver's progress
//! ```
//!
//! Both parts belong to the same state, because both are what one node had applied at one log id.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_channel::oneshot;
use openraft_rt::Instant;
use quorate_core::probe;
use quorate_core::snapshot::{Manifest, ResumePoint};
use quorate_core::{LogId, NodeId};

use crate::platform::Moment;
use crate::snapshot::SnapshotReceiver;
use crate::store::{ApplyState, BaseView};
use crate::sync::lock;
use crate::tuning::storage::SNAPSHOT_TRANSFER;

const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The snapshots that are being sent, or were recently interrupted. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct SnapshotSends {
    snapshots: Arc<Mutex<Vec<SentSnapshot>>>,
    offered: Arc<Mutex<Option<SnapshotOffer>>>,
    /// See [`credit`](Self::credit).
    credit: Arc<AtomicU64>,
}

/// When openraft last requested a snapshot or one last arrived, and the index after that snapshot.
type SnapshotOffer = (Moment, u64);

#[derive(Debug)]
struct SentSnapshot {
    number: u64,
    to: NodeId,
    position: ApplyState,
    base: BaseView,
    /// When the transfer was interrupted; `None` while it runs.
    interrupted_at: Option<Moment>,
    /// When an earlier attempt last reached the receiver.
    reached_at: Option<Moment>,
    /// The current attempt has reached the receiver.
    is_reached: bool,
    /// The log has purged entries after this snapshot.
    overtaken: bool,
}

impl SentSnapshot {
    fn first_needed(&self) -> u64 {
        self.position.applied.map_or(0, |last| last.index.saturating_add(1))
    }
}

/// A snapshot that is being sent. Dropping the guard marks the transfer as interrupted.
#[derive(Debug)]
pub(crate) struct SendGuard {
    all: SnapshotSends,
    number: u64,
}

impl SnapshotSends {
    /// Registers a transfer to a node. It replaces an interrupted attempt with the same snapshot.
    pub(crate) fn start(&self, to: NodeId, position: ApplyState, base: BaseView) -> SendGuard {
        let mut all = lock(&self.snapshots);
        let is_same = |sent: &SentSnapshot| sent.interrupted_at.is_some() && sent.position.applied == position.applied;
        let reached_at = all.iter().filter(|sent| is_same(sent)).filter_map(|sent| sent.reached_at).max();
        all.retain(|sent| !is_same(sent));
        let number = all.iter().map(|sent| sent.number).max().unwrap_or(0) + 1;
        all.push(SentSnapshot {
            number,
            to,
            position,
            base,
            interrupted_at: None,
            reached_at,
            is_reached: false,
            overtaken: false,
        });
        SendGuard { all: self.clone(), number }
    }

    /// The newest interrupted snapshot, for the next attempt.
    pub(crate) fn newest_interrupted(&self) -> Option<(ApplyState, BaseView)> {
        let mut all = lock(&self.snapshots);
        let interrupted = all.iter_mut().filter(|sent| sent.interrupted_at.is_some());
        let newest = interrupted.max_by_key(|sent| sent.position.applied)?;
        Some((newest.position.clone(), newest.base.clone()))
    }

    /// The snapshot with this manifest, if its transfer was interrupted.
    pub(crate) fn find_interrupted(&self, manifest: &Manifest) -> Option<(ApplyState, BaseView)> {
        let all = lock(&self.snapshots);
        let mut interrupted = all.iter().filter(|sent| sent.interrupted_at.is_some());
        let sent = interrupted.find(|sent| Manifest::from(&sent.position) == *manifest)?;
        Some((sent.position.clone(), sent.base.clone()))
    }

    /// Records that openraft has requested a snapshot up to this entry, and may be about to send it.
    pub(crate) fn record_offer(&self, up_to: Option<LogId>) {
        self.retain_from(up_to.map_or(0, |last| last.index.saturating_add(1)));
    }

    fn retain_from(&self, next: u64) {
        *lock(&self.offered) = Some((Moment::now(), next));
    }

    /// The first entry after `purged` that a receiver of one of these snapshots needs, or may still need.
    pub(crate) fn first_needed(&self, purged: Option<u64>) -> Option<u64> {
        let is_recent = |(at, _): &SnapshotOffer| !SNAPSHOT_TRANSFER.offer_ttl.is_reached_by(at.elapsed());
        let offered = lock(&self.offered).filter(is_recent).map(|(_, next)| next);
        let all = lock(&self.snapshots);
        all.iter().map(SentSnapshot::first_needed).chain(offered).filter(|first| Some(*first) > purged).min()
    }

    /// Records a purge up to `up_to`. The receiver of an older snapshot would need another one at once, so such a
    /// transfer is not resumed. Returns the receivers whose running transfer is overtaken.
    pub(crate) fn record_purge(&self, up_to: u64) -> Vec<NodeId> {
        let mut all = lock(&self.snapshots);
        let overtaken = all.iter_mut().filter(|sent| !sent.overtaken && sent.first_needed() <= up_to);
        let overtaken = overtaken.map(|sent| {
            sent.overtaken = true;
            probe!("snapshot: a purge overtakes a transfer");
            (sent.to, sent.interrupted_at.is_none())
        });
        let receivers = overtaken.filter(|(_, is_sent)| *is_sent).map(|(to, _)| to).collect();
        all.retain(|sent| sent.interrupted_at.is_none() || !sent.overtaken);
        receivers
    }

    /// The bytes by which the log may exceed its limit: as many as a transfer has sent. So a transfer that outpaces the
    /// writes is not overtaken while the volume has space, and a slower one gains nothing.
    pub(crate) fn credit(&self) -> u64 {
        self.credit.load(Ordering::Relaxed)
    }

    /// Called when no receiver lags any more. Resets the credit, unless a transfer is in progress.
    pub(crate) fn caught_up(&self) {
        if lock(&self.snapshots).is_empty() {
            self.credit.store(0, Ordering::Relaxed);
        }
    }

    /// Forgets snapshots that were interrupted too long ago.
    pub(crate) fn expire(&self) {
        lock(&self.snapshots).retain(|sent| sent.interrupted_at.is_none_or(|at| !is_expired(at)));
    }
}

impl SendGuard {
    /// Prevents a resumption, which would fail on the same value. The next attempt sends the newest snapshot.
    pub(crate) fn abandon(&self) {
        lock(&self.all.snapshots).retain(|sent| sent.number != self.number);
    }

    /// The receiver has responded, and may keep what it receives.
    pub(crate) fn mark_reached(&self) {
        let mut all = lock(&self.all.snapshots);
        if let Some(sent) = all.iter_mut().find(|sent| sent.number == self.number) {
            sent.reached_at = None;
            sent.is_reached = true;
        }
    }

    /// Records the total bytes sent.
    pub(crate) fn record_sent(&self, bytes: u64) {
        self.all.credit.fetch_max(bytes, Ordering::Relaxed);
    }

    /// The snapshot has arrived, or is not needed.
    pub(crate) fn done(self) {
        let mut all = lock(&self.all.snapshots);
        if let Some(sent) = all.iter().find(|sent| sent.number == self.number) {
            self.all.retain_from(sent.first_needed());
        }
        all.retain(|sent| sent.number != self.number);
    }
}

impl Drop for SendGuard {
    fn drop(&mut self) {
        let mut all = lock(&self.all.snapshots);
        // A receiver that was never reached has nothing to resume. Otherwise its part dates from the last contact.
        let is_resumable = |sent: &SentSnapshot| !sent.overtaken && (sent.is_reached || sent.reached_at.is_some());
        all.retain(|sent| sent.number != self.number || is_resumable(sent));
        if let Some(sent) = all.iter_mut().find(|sent| sent.number == self.number) {
            let reached_at = sent.reached_at.unwrap_or_else(Moment::now);
            sent.interrupted_at = Some(reached_at);
            sent.reached_at = Some(reached_at);
        }
    }
}

/// Whether a transfer that was interrupted at this time can no longer resume.
fn is_expired(interrupted_at: Moment) -> bool {
    SNAPSHOT_TRANSFER.resume_ttl.is_reached_by(interrupted_at.elapsed())
}

/// A store's partially received snapshot. Clones share it.
#[derive(Clone)]
pub(crate) struct PartialSnapshots(Arc<Mutex<PartialState>>);

struct PartialState {
    partial: Option<PartialSnapshot>,
    /// The nodes that are sending a snapshot to this one, and how to cancel each transfer.
    senders: Vec<(NodeId, oneshot::Sender<()>)>,
    /// The store is releasing its directory, so nothing is kept.
    is_closed: bool,
}

struct PartialSnapshot {
    from: NodeId,
    receiver: SnapshotReceiver,
    since: Moment,
}

impl Default for PartialSnapshots {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(PartialState { partial: None, senders: Vec::new(), is_closed: false })))
    }
}

impl PartialSnapshots {
    /// The resume point for the snapshot that `from` starts to send.
    pub(crate) fn resume_point(&self, from: NodeId, manifest: &Manifest) -> Option<ResumePoint> {
        let mut state = lock(&self.0);
        let partial =
            state.partial.as_mut().filter(|partial| partial.from == from && partial.receiver.manifest() == manifest)?;
        partial.receiver.resume()
    }

    /// Takes the receiver of this snapshot if there is one, and abandons any other.
    pub(crate) fn take(&self, from: NodeId, manifest: &Manifest) -> Option<SnapshotReceiver> {
        let partial = lock(&self.0).partial.take()?;
        let is_same = partial.from == from && partial.receiver.manifest() == manifest;
        probe!("snapshot: a partial snapshot is abandoned for another", !is_same);
        is_same.then_some(partial.receiver)
    }

    /// Keeps a resumable receiver until it expires.
    fn park(&self, from: NodeId, mut receiver: SnapshotReceiver) {
        if receiver.resume().is_some() {
            let partial = PartialSnapshot { from, receiver, since: Moment::now() };
            let mut state = lock(&self.0);
            let unwanted = if state.is_closed { Some(partial) } else { state.partial.replace(partial) };
            drop(state);
            drop(unwanted);
        }
    }

    /// Registers a transfer from `from` until the returned future is dropped; the future completes when a later attempt
    /// cancels this one. `None` if an earlier attempt by the same node is still registered because its lost connection
    /// went unnoticed: that attempt is cancelled, and keeps its data for the next one.
    pub(crate) fn register_sender(&self, from: NodeId) -> Option<oneshot::Receiver<()>> {
        let mut state = lock(&self.0);
        state.senders.retain(|(_, cancel)| !cancel.is_canceled());
        let earlier = state.senders.iter().position(|(node, _)| *node == from);
        if let Some(earlier) = earlier {
            probe!("snapshot: an attempt cancels one whose connection was lost unnoticed");
            let cancel = state.senders.swap_remove(earlier);
            drop(state);
            drop(cancel);
            return None;
        }
        let (sender, receiver) = oneshot::channel();
        state.senders.push((from, sender));
        Some(receiver)
    }

    /// Deletes the partial snapshot, and keeps none from now on.
    pub(crate) fn close(&self) {
        lock(&self.0).is_closed = true;
        self.expire(true);
    }

    /// Deletes an expired partial snapshot; with `all`, any partial snapshot.
    pub(crate) fn expire(&self, all: bool) {
        let mut state = lock(&self.0);
        let old = state.partial.take_if(|partial| all || is_expired(partial.since));
        // Dropping a receiver may post a job.
        drop(state);
        drop(old);
    }
}

/// A snapshot that is being received. Dropping the guard keeps the received part for the next attempt.
pub(crate) struct ReceiveGuard {
    from: NodeId,
    receiver: Option<SnapshotReceiver>,
    partial_snapshots: PartialSnapshots,
}

impl ReceiveGuard {
    pub(crate) fn new(partial_snapshots: &PartialSnapshots, from: NodeId, receiver: SnapshotReceiver) -> Self {
        Self { from, receiver: Some(receiver), partial_snapshots: partial_snapshots.clone() }
    }

    pub(crate) fn receiver(&mut self) -> &mut SnapshotReceiver {
        self.receiver.as_mut().expect("only drop takes it")
    }
}

impl Drop for ReceiveGuard {
    fn drop(&mut self) {
        if let Some(receiver) = self.receiver.take() {
            self.partial_snapshots.park(self.from, receiver);
        }
    }
}

/// Logs the progress of a transfer at intervals. Dropping it before completion logs an abort.
#[derive(Debug)]
pub(crate) struct TransferProgress {
    /// Direction and peer, as in "from node 1".
    direction: String,
    started: Moment,
    logged_at: Moment,
    /// Bytes of this attempt.
    bytes: u64,
    /// Bytes of earlier attempts.
    resumed_bytes: u64,
    /// The approximate size of the snapshot, if known.
    total: Option<u64>,
    is_finished: bool,
}

const MIB: u64 = 1 << 20;

impl TransferProgress {
    /// `resumed_bytes` were transferred by earlier attempts.
    pub(crate) fn start(direction: String, resumed_bytes: u64) -> Self {
        match resumed_bytes {
            0 => tracing::info!("a snapshot {direction} begins"),
            _ => tracing::info!(mib = resumed_bytes / MIB, "a snapshot {direction} resumes where it was interrupted"),
        }
        let now = Moment::now();
        Self { direction, started: now, logged_at: now, bytes: 0, resumed_bytes, total: None, is_finished: false }
    }

    pub(crate) fn with_total(mut self, total: Option<u64>) -> Self {
        self.total = total;
        self
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.resumed_bytes + self.bytes
    }

    pub(crate) fn add(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
        if self.logged_at.elapsed() >= LOG_INTERVAL {
            self.logged_at = Moment::now();
            let percent = self.total.map(|total| (self.bytes() * 100 / total.max(1)).min(99));
            let mib = self.mib();
            let mib_per_s = self.rate();
            tracing::info!(mib, percent, mib_per_s, "a snapshot {} is on its way", self.direction);
        }
    }

    /// All chunks have arrived. Closing the store file writes it once more, which takes minutes for a large one.
    pub(crate) fn arrived(&self) {
        if self.started.elapsed() >= LOG_INTERVAL {
            tracing::info!(mib = self.mib(), "a snapshot {} has arrived and is being made durable", self.direction);
        }
    }

    fn mib(&self) -> u64 {
        self.bytes() / MIB
    }

    fn rate(&self) -> u64 {
        let millis = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.bytes.saturating_mul(1000) / millis.max(1) / MIB
    }

    /// The snapshot is complete.
    pub(crate) fn done(&mut self) {
        self.is_finished = true;
        let seconds = self.started.elapsed().as_secs();
        tracing::info!(mib = self.mib(), seconds, mib_per_s = self.rate(), "a snapshot {} is complete", self.direction);
    }

    /// This attempt has failed.
    pub(crate) fn abort(&mut self, why: &dyn fmt::Display) {
        if !std::mem::replace(&mut self.is_finished, true) {
            let seconds = self.started.elapsed().as_secs();
            tracing::warn!(mib = self.mib(), seconds, "a snapshot {} was given up: {why}", self.direction);
        }
    }
}

impl Drop for TransferProgress {
    fn drop(&mut self) {
        self.abort(&"the connection is lost, or the snapshot is no longer needed");
    }
}
