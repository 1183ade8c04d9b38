//! Implements openraft's state machine over `crate::store`.
//!
//! This file has the accessors. The state changes in three ways: `apply` adds entries in memory, `commit` makes them
//! durable, and `install` replaces everything with a snapshot. `rewrite` changes only the files, and `background`
//! paces it together with the node's other background work. `demand` decides how soon entries are applied, and
//! `repair` waits for corrupt values.

mod apply;
mod background;
mod commit;
mod demand;
mod install;
mod open;
mod repair;
mod replay;
mod rewrite;

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::Stream;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::vote::leader_id_std::CommittedLeaderId;
use openraft_rt::OptionalSend;
use quorate_core::snapshot::Manifest;
use quorate_core::wire::CorruptValue;
use quorate_core::{Authentication, Digest, FEATURE_LEVEL, LogId, StateMachine};

use super::log_store::LogStore;
use super::types::{Types, log_id_from, log_id_to, raft, stored_membership_from, stored_membership_to};
use crate::disk::jobs::{Jobs, Priority};
use crate::platform::{AsyncRuntime, DynDisk, Instant, Moment, OrderedWatch, Runtime, SenderOf, Watch, WatchSender};
use crate::request::local_writes::LocalWrites;
use crate::snapshot::transfer::{PartialSnapshots, SnapshotSends};
use crate::snapshot::{ChunkReader, SnapshotData, SnapshotSource};
use crate::store::{
    ApplyState, BaseView, Layers, MemLayer, Result, StoreDirectory, StoreError, StoreFault, StoreSetup, StoreView,
    StoreWriter,
};
use crate::sync::lock;
use crate::sync::timings::Histogram;

use background::BackgroundDebt;
pub use background::{BackgroundJob, BackgroundKind};
pub use commit::SnapshotBuilder;
pub(crate) use demand::AppliedWatch;
use demand::ApplyDemand;
pub(crate) use open::OpenedStore;

/// Nearly all reads hold their view for less time.
const READ_GRACE_PERIOD: Duration = Duration::from_millis(100);

/// Watches the last durable entry of the local log. Snapshot builds fail once its sender is dropped.
pub type DurableWatch = <OrderedWatch as Watch>::Receiver<Option<LogId>>;

/// `true` while a commit is due: at the latest with more dirty bytes than [`StoreConfig::dirty_bytes_max`].
pub type PressureWatch = <OrderedWatch as Watch>::Receiver<bool>;

/// openraft's snapshot type.
pub type Snapshot = openraft::storage::Snapshot<CommittedLeaderId<u64>, raft::Membership, SnapshotData>;

/// Where a store keeps its base.
#[derive(Debug)]
pub enum StoreLocation {
    /// In memory: lost with the process. Uses no disk.
    Memory,
    /// In a directory that only the store uses.
    Dir(StoreDirectory),
}

/// The settings of the state machine store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreConfig {
    /// Size of redb's page cache in bytes. Other pages are read from the operating system's cache.
    pub cache_bytes: usize,
    /// The size of applied but not yet durable data above which a snapshot is triggered at the latest.
    pub dirty_bytes_max: u64,
}

impl Default for StoreConfig {
    fn default() -> Self {
        Self { cache_bytes: 16 << 20, dirty_bytes_max: 16 << 20 }
    }
}

/// The node's state machine store: applies entries, serves views, and builds and installs snapshots. Clones share the
/// store. Only openraft's state machine worker may apply, freeze and install.
#[derive(Clone)]
pub struct StateMachineStore {
    inner: Arc<StateMachineInner>,
}

/// The parts of the owning node that a store needs.
pub(crate) struct StoreOwner {
    /// The log on disk. An installed snapshot is recorded there before it is acknowledged.
    pub(crate) log: Option<LogStore>,
    /// The writes that this node accepted. They get their responses when they are applied here.
    pub(crate) own_writes: Option<Arc<LocalWrites>>,
    /// This binary's [`FEATURE_LEVEL`].
    pub(crate) feature_level: u32,
}

impl StoreOwner {
    const NONE: Self = Self { log: None, own_writes: None, feature_level: FEATURE_LEVEL };
}

struct StateMachineInner {
    layers: Mutex<Layers>,
    /// `None` in memory.
    disk: Option<DiskStore>,
    setup: Arc<StoreSetup>,
    dirty_bytes_max: u64,
    machine: Arc<dyn StateMachine>,
    durable: DurableWatch,
    owner: StoreOwner,
    // In a mutex because a sender need not be `Sync`.
    pressure: Mutex<SenderOf<bool>>,
    applied: Mutex<SenderOf<Option<LogId>>>,
    demand: Arc<ApplyDemand>,
    /// The next generation number. Numbers are never reused.
    next_generation: Arc<AtomicU64>,
    /// Whether a rewrite may be in progress.
    is_rewriting: AtomicBool,
    sending: SnapshotSends,
    partial_snapshots: PartialSnapshots,
    closed: AtomicBool,
    /// Runs the state machine on its own thread, so that a slow apply does not delay heartbeats.
    applier: Jobs,
    /// The digests at some recent entries.
    digests: Mutex<VecDeque<(u64, Digest)>>,
    /// The [`FEATURE_LEVEL`] that all members support. It never decreases.
    feature_level: AtomicU32,
    /// The state machine's next deadline in cluster time, as of the last applied entries. A new leader knows it once it
    /// has applied the first entry of its term.
    next_deadline: Mutex<Option<Duration>>,
    /// See [`StateMachineStore::backlog_step`].
    backlog_step: Mutex<Option<Duration>>,
    /// When the state machine started on the current batch.
    applying_since: Mutex<Option<Moment>>,
    /// Since when nothing is applied until a commit of the store completes.
    blocked_since: Mutex<Option<Moment>>,
    /// See [`StateMachineStore::set_awaits_repairs`].
    awaits_repairs: AtomicBool,
    /// The corrupt value that the next entry needs, and since when.
    awaited_value: Mutex<Option<(CorruptValue, Moment)>>,
    background: Mutex<BackgroundDebt<Moment>>,
    metrics: StoreMetrics,
    fault: StoreFault,
}

impl StateMachineInner {
    /// Records a failure that leaves the durable state uncertain. A stopped disk worker is expected after closing.
    fn record_fault<T>(&self, result: Result<T>) -> Result<T> {
        result.inspect_err(|error| match error {
            StoreError::Stopped if self.closed.load(Ordering::Acquire) => {}
            error => self.fault.set(error.clone()),
        })
    }
}

/// A store's directory and its writer.
struct DiskStore {
    store_dir: StoreDirectory,
    /// Only the directory's worker locks it.
    writer: Arc<Mutex<StoreWriter>>,
}

impl DiskStore {
    /// Runs a job of the writer.
    async fn write<T: Send + 'static>(
        &self,
        priority: Priority,
        job: impl FnOnce(&mut StoreWriter, &DynDisk) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let writer = self.writer.clone();
        self.store_dir.jobs.with_priority(priority).run(move |disk| job(&mut lock(&writer), disk)).await?
    }
}

/// The store's counters and histograms: see [`Metrics`](crate::Metrics).
#[derive(Debug, Default)]
pub(crate) struct StoreMetrics {
    pub(crate) applies: Histogram,
    pub(crate) commits: Histogram,
    pub(crate) installs: AtomicU64,
}

impl StateMachineStore {
    /// An immutable view of the newest state. O(1), and never waits for the disk.
    pub fn view(&self) -> StoreView {
        lock(&self.inner.layers).newest().clone()
    }

    /// The last applied entry, X.
    pub fn applied(&self) -> Option<LogId> {
        lock(&self.inner.layers).newest().applied()
    }

    /// The newest state machine version that this binary supports.
    pub(crate) fn machine_version(&self) -> u32 {
        self.inner.machine.version()
    }

    /// See [`StateMachine::authentication`].
    pub(crate) fn authentication(&self) -> Option<&'static dyn Authentication> {
        self.inner.machine.authentication()
    }

    /// The [`FEATURE_LEVEL`] that all members support.
    pub(crate) fn feature_level(&self) -> u32 {
        self.inner.feature_level.load(Ordering::Acquire)
    }

    /// Whether the leader of `term`, having led for `led_ns`, must propose a tick for the state machine's deadline.
    pub(crate) fn is_tick_due(&self, term: u64, led_ns: u64) -> bool {
        let deadline = *lock(&self.inner.next_deadline);
        deadline.is_some_and(|deadline| lock(&self.inner.layers).newest().time().is_due(deadline, term, led_ns))
    }

    /// How long the last tick took to apply, if it made progress and left a deadline overdue.
    pub(crate) fn backlog_step(&self) -> Option<Duration> {
        *lock(&self.inner.backlog_step)
    }

    /// How long the state machine has been applying the current batch.
    pub(crate) fn apply_elapsed(&self) -> Duration {
        lock(&self.inner.applying_since).map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// How long applying has waited for a commit of the store.
    pub(crate) fn apply_blocked_for(&self) -> Duration {
        lock(&self.inner.blocked_since).map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Digests for replicas to compare: at the last entry, and at one that they have probably applied.
    pub(crate) fn digests(&self) -> Vec<(u64, Digest)> {
        let newest = self.view();
        let newest = newest.applied().map(|last| (last.index, newest.digest()));
        lock(&self.inner.digests).back().copied().into_iter().chain(newest).collect()
    }

    /// The digest at this entry, if it is still known.
    pub(crate) fn digest_at(&self, index: u64) -> Digest {
        let newest = self.view();
        if newest.applied().is_some_and(|last| last.index == index) {
            return newest.digest();
        }
        let digests = lock(&self.inner.digests);
        digests.iter().find(|(at, _)| *at == index).map_or(Digest::UNKNOWN, |(_, digest)| *digest)
    }

    /// The last entry in the durable state, D, which is also that of the newest snapshot.
    pub fn durable(&self) -> Option<LogId> {
        lock(&self.inner.layers).durable().0.applied
    }

    /// The manifest of the durable state, and a reader for sending it.
    pub(crate) fn durable_state(&self) -> (Manifest, ChunkReader) {
        let layers = lock(&self.inner.layers);
        let (position, base) = layers.durable();
        (position.into(), ChunkReader::new(base.clone(), self.inner.setup.hooks.clone()))
    }

    /// A reader for resuming a partial transfer, if this store still has that state.
    pub(crate) fn state_at(&self, manifest: &Manifest) -> Option<ChunkReader> {
        let interrupted = self.inner.sending.find_interrupted(manifest);
        let base = interrupted.map(|(_, base)| base).or_else(|| {
            let layers = lock(&self.inner.layers);
            let (position, base) = layers.durable();
            (Manifest::from(position) == *manifest).then(|| base.clone())
        })?;
        Some(ChunkReader::new(base, self.inner.setup.hooks.clone()))
    }

    /// The outgoing snapshot transfers.
    pub(crate) fn sending(&self) -> &SnapshotSends {
        &self.inner.sending
    }

    /// A hash of all pairs of the newest view: see [`StoreView::state_hash`].
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn state_hash(&self) -> Result<u64> {
        self.view().state_hash()
    }

    /// The last applied entry, and the [`dirty_bytes`](Self::dirty_bytes) at that moment.
    pub(crate) fn progress(&self) -> (Option<LogId>, u64) {
        let layers = lock(&self.inner.layers);
        (layers.newest().applied(), layers.dirty_bytes())
    }

    /// The memory used by rows that are applied but not durable.
    pub(crate) fn dirty_bytes(&self) -> u64 {
        lock(&self.inner.layers).dirty_bytes()
    }

    /// Watches whether a commit is due, for which the node should trigger a snapshot.
    pub fn pressure(&self) -> PressureWatch {
        lock(&self.inner.pressure).subscribe()
    }

    /// The file size of the durable state; 0 in memory. Never waits for the disk.
    pub fn file_bytes(&self) -> u64 {
        lock(&self.inner.layers).durable().1.index().map_or(0, |index| index.file_bytes())
    }

    /// Estimates [`file_bytes`](Self::file_bytes) after a defragmentation.
    pub fn in_use_bytes(&self) -> u64 {
        lock(&self.inner.layers).durable().1.index().map_or(0, |index| index.in_use_bytes())
    }

    /// The bytes by which the log may exceed its limit for the receiver of a snapshot.
    pub fn log_credit_bytes(&self) -> u64 {
        self.sending().credit()
    }

    pub(crate) fn metrics(&self) -> &StoreMetrics {
        &self.inner.metrics
    }

    /// The first failure, if any. After it the store must not be used, and the node must stop.
    pub fn fault(&self) -> Option<StoreError> {
        self.inner.fault.get().cloned()
    }

    /// Waits for the first failure.
    pub(crate) async fn failed(&self) -> StoreError {
        self.inner.fault.wait().await.clone()
    }

    /// If the store was found corrupt, records that durably for the next start.
    pub(crate) async fn mark_corrupt(&self) {
        let (Some(disk), Some(StoreError::Damaged { what, .. })) = (&self.inner.disk, self.fault()) else { return };
        let marked = disk.write(Priority::Normal, move |writer, disk| writer.mark_corrupt(disk, &what)).await;
        // Without the marker, the next start detects the corruption only when it reads that data.
        if let Err(error) = marked {
            tracing::warn!(%error, "the state machine's store is corrupt, and this could not be recorded");
        }
    }

    /// Waits until this store no longer writes to its files. Applied entries that are not durable remain in the log.
    /// Views stay readable.
    pub(crate) async fn close(&self) {
        self.inner.closed.store(true, Ordering::Release);
        self.set_awaits_repairs(false);
        self.inner.partial_snapshots.close();
        self.mark_corrupt().await;
        if let Some(disk) = &self.inner.disk {
            let close = |writer: &mut StoreWriter, _: &_| {
                writer.close();
                Ok(())
            };
            // If the worker has stopped, nothing can write any more.
            let _ = disk.write(Priority::Normal, close).await;
        }
    }

    fn check(&self) -> Result<()> {
        self.fault().map_or(Ok(()), Err)
    }

    /// Checks that this binary supports the cluster's feature level and state machine version at this position.
    fn check_compatible(&self, position: &ApplyState) -> Result<()> {
        let needed = position.membership.membership.feature_level();
        let has = self.inner.owner.feature_level;
        if needed > has {
            return Err(StoreError::OldProgram { what: "feature level", needed, has });
        }
        check_version(&*self.inner.machine, position)
    }

    /// Runs a job that changes the store's files, and records its failure before the next job runs. A failure closes
    /// the writer, so the next job could only report [`StoreError::Stopped`], which hides the cause.
    async fn change_files<T: Send + 'static>(
        &self,
        disk: &DiskStore,
        priority: Priority,
        job: impl FnOnce(&mut StoreWriter, &DynDisk) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let inner = Arc::downgrade(&self.inner);
        let changed = disk.write(priority, move |writer, disk| {
            let result = job(writer, disk);
            match inner.upgrade() {
                Some(inner) => inner.record_fault(result),
                None => result,
            }
        });
        // The worker itself may have stopped.
        self.inner.record_fault(changed.await)
    }

    /// Drops a layer; a large one on the applier's thread. Every batch may replace a layer, so on the store's worker
    /// they would pile up behind a commit.
    fn discard(&self, layer: MemLayer) {
        if layer.is_large() {
            self.inner.applier.post(move |_| drop(layer));
        }
    }

    /// Drops a layer that shares no rows with the newest view. That is too slow for the applier, or for a reader that
    /// holds the last reference. So the store's worker drops it after the reads in flight.
    fn discard_committed(&self, layer: MemLayer) {
        let Some(disk) = self.inner.disk.as_ref().filter(|_| layer.is_large()) else { return self.discard(layer) };
        let jobs = disk.store_dir.jobs.with_priority(Priority::High);
        drop(Runtime::spawn(async move {
            Runtime::sleep(READ_GRACE_PERIOD).await;
            jobs.post(move |_| drop(layer));
        }));
    }

    fn update_pressure(&self) {
        // Locked first: the applier and a commit both call this, and an older result must not be sent last.
        let pressure = lock(&self.inner.pressure);
        let is_due = lock(&self.inner.layers).is_commit_due(self.inner.dirty_bytes_max);
        pressure.send_if_different(is_due);
    }

    /// Publishes the last applied entry.
    fn update_applied(&self) {
        let applied = self.applied();
        lock(&self.inner.applied).send_if_different(applied);
    }

    /// The snapshot at D.
    fn snapshot(&self) -> io::Result<Snapshot> {
        let layers = lock(&self.inner.layers);
        let (position, base) = layers.durable();
        self.snapshot_of(position, base.clone())
    }

    fn snapshot_of(&self, position: &ApplyState, base: BaseView) -> io::Result<Snapshot> {
        let last_membership = stored_membership_to(&position.membership).map_err(io::Error::other)?;
        let meta = raft::SnapshotMeta { last_log_id: position.applied.map(log_id_to), last_membership };
        let source = SnapshotSource::View(base, self.inner.setup.hooks.clone(), position.digest);
        Ok(Snapshot { meta, snapshot: SnapshotData(source) })
    }
}

impl RaftStateMachine<Types> for StateMachineStore {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<raft::LogId>, raft::StoredMembership)> {
        let view = self.view();
        let membership = stored_membership_to(view.membership()).map_err(io::Error::other)?;
        Ok((view.applied().map(log_id_to), membership))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        self.apply_all(entries).await
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        SnapshotBuilder::new(self)
    }

    async fn install_snapshot(&mut self, meta: &raft::SnapshotMeta, snapshot: SnapshotData) -> io::Result<()> {
        let applied = meta.last_log_id.as_ref().map(log_id_from);
        let membership = Arc::new(stored_membership_from(&meta.last_membership));
        // openraft purges the log up to the snapshot.
        let _ = self.inner.sending.record_purge(applied.map_or(0, |last| last.index));
        let digest = snapshot.digest();
        self.install(ApplyState { applied, membership, digest }, snapshot).await?;
        // The leader relies on the snapshot once this returns.
        match (&self.inner.owner.log, applied) {
            (Some(log), Some(applied)) => log.record_snapshot(applied).await,
            _ => Ok(()),
        }
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        // openraft calls this at startup and before every attempt to send a snapshot.
        if let Some((position, base)) = self.inner.sending.newest_interrupted() {
            return self.snapshot_of(&position, base).map(Some);
        }
        let Some(up_to) = self.durable() else { return Ok(None) };
        self.inner.sending.record_offer(Some(up_to));
        self.snapshot().map(Some)
    }
}

/// Checks that this binary supports the cluster's state machine version at this position.
fn check_version(machine: &dyn StateMachine, position: &ApplyState) -> Result<()> {
    let needed = position.membership.membership.machine_version();
    let has = machine.version();
    let what = "state machine version";
    if needed > has { Err(StoreError::OldProgram { what, needed, has }) } else { Ok(()) }
}
