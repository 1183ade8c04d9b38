//! Transfers of snapshots: their log messages, and what is kept of a transfer that was interrupted.
//!
//! A transfer has no time limit; only silence ends it. When it is tried again within [`RESUME_TTL`], it goes on
//! where it stopped:
//!
//! ```text
//!   sender    SnapshotSends: the view that was sent, and in the log what comes after it (`node/disk/compaction.rs`);
//!             openraft, which asks for the newest snapshot at every attempt, gets that one
//!   receiver  PartialSnapshot: the half of a store file that it has, on its disk
//!   between   a ResumePoint: how far the receiver has got
//! ```
//!
//! Both halves are of the same state, because both are what one node had applied at one log id.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_channel::oneshot;
use openraft_rt::{AsyncRuntime, Instant};
use quorate_core::snapshot::{Manifest, ResumePoint};
use quorate_core::{LogId, NodeId};

use crate::jobs::lock;
use crate::platform::{Moment, Platform};
use crate::snapshot::SnapshotReceiver;
use crate::store::{ApplyState, BaseView};

/// How long both sides keep their part of a transfer that was interrupted.
const RESUME_TTL: Duration = Duration::from_secs(60);

/// Longest time from when openraft asks for a snapshot until it sends it, and from when the snapshot has arrived until its
/// receiver gets the entries after it.
const OFFER_TTL: Duration = Duration::from_secs(3);

/// Between two log messages about a transfer.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The snapshots that are being sent, and those whose sending was interrupted recently. Clones share them.
#[derive(Debug)]
pub(crate) struct SnapshotSends<R: AsyncRuntime> {
    snapshots: Arc<Mutex<Vec<SentSnapshot<R>>>>,
    offered: Arc<Mutex<Option<SnapshotOffer<R>>>>,
    /// See [`credit`](Self::credit).
    credit: Arc<AtomicU64>,
}

/// The entry after a snapshot that openraft has just asked for, or that has just arrived, and when that was.
type SnapshotOffer<R> = (<R as AsyncRuntime>::Instant, u64);

#[derive(Debug)]
struct SentSnapshot<R: AsyncRuntime> {
    number: u64,
    to: NodeId,
    position: ApplyState,
    base: BaseView,
    /// When its sending was interrupted; `None` while it is being sent.
    interrupted_at: Option<R::Instant>,
    /// When its receiver was last reached, by an attempt that has ended.
    reached_at: Option<R::Instant>,
    /// The receiver was reached by the attempt that is under way.
    is_reached: bool,
    /// The log has purged entries after it.
    overtaken: bool,
}

impl<R: AsyncRuntime> SentSnapshot<R> {
    fn first_needed(&self) -> u64 {
        self.position.applied.map_or(0, |last| last.index.saturating_add(1))
    }
}

/// A snapshot that is being sent. Dropping it marks it as interrupted.
#[derive(Debug)]
pub(crate) struct SendGuard<R: AsyncRuntime> {
    all: SnapshotSends<R>,
    number: u64,
}

impl<R: AsyncRuntime> Clone for SnapshotSends<R> {
    fn clone(&self) -> Self {
        Self { snapshots: self.snapshots.clone(), offered: self.offered.clone(), credit: self.credit.clone() }
    }
}

impl<R: AsyncRuntime> Default for SnapshotSends<R> {
    fn default() -> Self {
        Self { snapshots: Arc::default(), offered: Arc::default(), credit: Arc::default() }
    }
}

impl<R: AsyncRuntime> SnapshotSends<R> {
    /// Begins to send a snapshot to a node. This replaces an interrupted attempt with the same snapshot.
    pub(crate) fn start(&self, to: NodeId, position: ApplyState, base: BaseView) -> SendGuard<R> {
        let mut all = lock(&self.snapshots);
        let is_same =
            |sent: &SentSnapshot<R>| sent.interrupted_at.is_some() && sent.position.applied == position.applied;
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

    /// The newest of the interrupted snapshots, for the next attempt, which is about to begin.
    pub(crate) fn newest_interrupted(&self) -> Option<(ApplyState, BaseView)> {
        let mut all = lock(&self.snapshots);
        let interrupted = all.iter_mut().filter(|sent| sent.interrupted_at.is_some());
        let newest = interrupted.max_by_key(|sent| sent.position.applied)?;
        Some((newest.position.clone(), newest.base.clone()))
    }

    /// The snapshot with this manifest, if its sending was interrupted.
    pub(crate) fn find_interrupted(&self, manifest: &Manifest) -> Option<(ApplyState, BaseView)> {
        let all = lock(&self.snapshots);
        let mut interrupted = all.iter().filter(|sent| sent.interrupted_at.is_some());
        let sent = interrupted.find(|sent| Manifest::from(&sent.position) == *manifest)?;
        Some((sent.position.clone(), sent.base.clone()))
    }

    /// openraft has asked for a snapshot up to here, and is perhaps about to send it.
    pub(crate) fn record_offer(&self, up_to: Option<LogId>) {
        self.retain_from(up_to.map_or(0, |last| last.index.saturating_add(1)));
    }

    fn retain_from(&self, next: u64) {
        *lock(&self.offered) = Some((R::Instant::now(), next));
    }

    /// The first entry after `gone` that a receiver of one of these snapshots needs, or may still need.
    pub(crate) fn first_needed(&self, purged: Option<u64>) -> Option<u64> {
        let offered = lock(&self.offered).filter(|(at, _)| at.elapsed() < OFFER_TTL).map(|(_, next)| next);
        let all = lock(&self.snapshots);
        all.iter().map(SentSnapshot::first_needed).chain(offered).filter(|first| Some(*first) > purged).min()
    }

    /// The log purges entries up to this one, even if they are needed. The receiver of an older snapshot would need another one
    /// at once, so no attempt goes on with it. Returns the receivers to which that happens while they are sent one.
    pub(crate) fn record_purge(&self, up_to: u64) -> Vec<NodeId> {
        let mut all = lock(&self.snapshots);
        let overtaken = all.iter_mut().filter(|sent| !sent.overtaken && sent.first_needed() <= up_to);
        let overtaken = overtaken.map(|sent| {
            sent.overtaken = true;
            (sent.to, sent.interrupted_at.is_none())
        });
        let receivers = overtaken.filter(|(_, is_sent)| *is_sent).map(|(to, _)| to).collect();
        all.retain(|sent| sent.interrupted_at.is_none() || !sent.overtaken);
        receivers
    }

    /// The bytes by which the log may exceed its limit: as many as a transfer has sent. So a transfer that is faster than the writes is not
    /// overtaken while the volume has room, and a slower one gains nothing.
    pub(crate) fn credit(&self) -> u64 {
        self.credit.load(Ordering::Relaxed)
    }

    /// No receiver is far behind any more. Ends the credit, unless a transfer is under way.
    pub(crate) fn caught_up(&self) {
        if lock(&self.snapshots).is_empty() {
            self.credit.store(0, Ordering::Relaxed);
        }
    }

    /// Forgets snapshots that were interrupted too long ago.
    pub(crate) fn expire(&self) {
        lock(&self.snapshots).retain(|sent| sent.interrupted_at.is_none_or(|at| at.elapsed() < RESUME_TTL));
    }
}

impl<R: AsyncRuntime> SendGuard<R> {
    /// The receiver has answered, and may keep what it gets.
    pub(crate) fn mark_reached(&self) {
        let mut all = lock(&self.all.snapshots);
        if let Some(sent) = all.iter_mut().find(|sent| sent.number == self.number) {
            sent.reached_at = None;
            sent.is_reached = true;
        }
    }

    /// So many bytes of it were sent in all.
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

impl<R: AsyncRuntime> Drop for SendGuard<R> {
    fn drop(&mut self) {
        let mut all = lock(&self.all.snapshots);
        // A receiver that was never reached has nothing of it. One that was reached before has kept its part since then.
        let is_resumable = |sent: &SentSnapshot<R>| !sent.overtaken && (sent.is_reached || sent.reached_at.is_some());
        all.retain(|sent| sent.number != self.number || is_resumable(sent));
        if let Some(sent) = all.iter_mut().find(|sent| sent.number == self.number) {
            let reached_at = sent.reached_at.unwrap_or_else(R::Instant::now);
            (sent.interrupted_at, sent.reached_at) = (Some(reached_at), Some(reached_at));
        }
    }
}

/// Where a store keeps a snapshot that it has received in part. Clones share it.
#[derive(Clone)]
pub(crate) struct PartialSnapshots<P: Platform>(Arc<Mutex<PartialState<P>>>);

struct PartialState<P: Platform> {
    partial: Option<PartialSnapshot<P>>,
    /// The nodes that are sending a snapshot to this one, and how to cancel each transfer.
    senders: Vec<(NodeId, oneshot::Sender<()>)>,
    /// The store releases its directory: nothing is kept any more.
    is_closed: bool,
}

struct PartialSnapshot<P: Platform> {
    from: NodeId,
    receiver: SnapshotReceiver<P>,
    since: Moment<P>,
}

impl<P: Platform> Default for PartialSnapshots<P> {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(PartialState { partial: None, senders: Vec::new(), is_closed: false })))
    }
}

impl<P: Platform> PartialSnapshots<P> {
    /// How much this store has of the snapshot that `from` begins to send.
    pub(crate) fn resume_point(&self, from: NodeId, manifest: &Manifest) -> Option<ResumePoint> {
        let mut state = lock(&self.0);
        let partial =
            state.partial.as_mut().filter(|partial| partial.from == from && partial.receiver.manifest() == manifest)?;
        partial.receiver.resume()
    }

    /// Takes the receiver of this snapshot if there is one, and abandons any other.
    pub(crate) fn take(&self, from: NodeId, manifest: &Manifest) -> Option<SnapshotReceiver<P>> {
        let partial = lock(&self.0).partial.take()?;
        (partial.from == from && partial.receiver.manifest() == manifest).then_some(partial.receiver)
    }

    /// Keeps a receiver for a while, if it is of use.
    fn park(&self, from: NodeId, mut receiver: SnapshotReceiver<P>) {
        if receiver.resume().is_some() {
            let partial = PartialSnapshot { from, receiver, since: Moment::<P>::now() };
            let mut state = lock(&self.0);
            let unwanted = if state.is_closed { Some(partial) } else { state.partial.replace(partial) };
            drop(state);
            drop(unwanted);
        }
    }

    /// Notes that `from` sends a snapshot, until the returned future is dropped; that future completes when the
    /// next attempt cancels this one. `None` if there is an earlier attempt of the same node, whose lost connection
    /// has not been noticed yet: that attempt is cancelled, and keeps what it has for the next one.
    pub(crate) fn register_sender(&self, from: NodeId) -> Option<oneshot::Receiver<()>> {
        let mut state = lock(&self.0);
        state.senders.retain(|(_, cancel)| !cancel.is_canceled());
        let earlier = state.senders.iter().position(|(node, _)| *node == from);
        if let Some(earlier) = earlier {
            let cancel = state.senders.swap_remove(earlier);
            drop(state);
            drop(cancel);
            return None;
        }
        let (sender, receiver) = oneshot::channel();
        state.senders.push((from, sender));
        Some(receiver)
    }

    /// From now on nothing is kept.
    pub(crate) fn close(&self) {
        lock(&self.0).is_closed = true;
        self.expire(true);
    }

    /// Deletes partial snapshots that are too old, or all of them if their space is needed.
    pub(crate) fn expire(&self, all: bool) {
        let mut state = lock(&self.0);
        let old = state.partial.take_if(|partial| all || partial.since.elapsed() >= RESUME_TTL);
        // Dropping a receiver may post a job.
        drop(state);
        drop(old);
    }
}

/// A snapshot that is being received. When this is dropped, the part that was received is kept for the next attempt.
pub(crate) struct ReceiveGuard<P: Platform> {
    from: NodeId,
    receiver: Option<SnapshotReceiver<P>>,
    partial_snapshots: PartialSnapshots<P>,
}

impl<P: Platform> ReceiveGuard<P> {
    pub(crate) fn new(partial_snapshots: &PartialSnapshots<P>, from: NodeId, receiver: SnapshotReceiver<P>) -> Self {
        Self { from, receiver: Some(receiver), partial_snapshots: partial_snapshots.clone() }
    }

    pub(crate) fn receiver(&mut self) -> &mut SnapshotReceiver<P> {
        self.receiver.as_mut().expect("only drop takes it")
    }
}

impl<P: Platform> Drop for ReceiveGuard<P> {
    fn drop(&mut self) {
        if let Some(receiver) = self.receiver.take() {
            self.partial_snapshots.park(self.from, receiver);
        }
    }
}

/// Logs the progress of a transfer, not too often. Dropping it logs that the transfer was given up.
#[derive(Debug)]
pub(crate) struct TransferProgress<R: AsyncRuntime> {
    /// Direction and peer, as in "from node 1".
    direction: String,
    started: R::Instant,
    logged_at: R::Instant,
    /// Of this attempt.
    bytes: u64,
    /// Of earlier ones.
    resumed_bytes: u64,
    /// About the size of the snapshot, if it is known.
    total: Option<u64>,
    is_finished: bool,
}

const MIB: u64 = 1 << 20;

impl<R: AsyncRuntime> TransferProgress<R> {
    /// Begins; `before` is how many bytes are there from an earlier attempt.
    pub(crate) fn start(direction: String, resumed_bytes: u64) -> Self {
        match resumed_bytes {
            0 => tracing::info!("a snapshot {direction} begins"),
            _ => tracing::info!(mib = resumed_bytes / MIB, "a snapshot {direction} goes on where it was interrupted"),
        }
        let now = R::Instant::now();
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
            self.logged_at = R::Instant::now();
            let percent = self.total.map(|total| (self.bytes() * 100 / total.max(1)).min(99));
            let (mib, mib_per_s) = (self.mib(), self.rate());
            tracing::info!(mib, percent, mib_per_s, "a snapshot {} is on its way", self.direction);
        }
    }

    /// All of it has been sent. A store file is written once more when it is closed, which takes a large one minutes.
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

impl<R: AsyncRuntime> Drop for TransferProgress<R> {
    fn drop(&mut self) {
        self.abort(&"the connection is lost, or the snapshot is no longer needed");
    }
}
