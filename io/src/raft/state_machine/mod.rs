//! openraft's state machine over `crate::store`.
//!
//! This file has what can be asked of the state. It changes in three ways: `apply` adds entries in memory, `commit` makes them
//! durable, and `install` replaces all of it by a snapshot. `rewrite` changes only its files.

mod apply;
mod commit;
mod install;
mod open;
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
use quorate_core::disk::Disk;
use quorate_core::snapshot::Manifest;
use quorate_core::{Digest, FEATURE_LEVEL, LogId, NodeId, StateMachine};

use super::log_store::LogStore;
use super::types::{SharedMember, Types, log_id_from, log_id_to, raft, stored_membership_from, stored_membership_to};
use crate::jobs::{Jobs, Priority, lock};
use crate::local_writes::LocalWrites;
use crate::platform::{AsyncRuntime, Instant, Moment, Platform, SenderOf, Watch, WatchOf, WatchSender};
use crate::snapshot::{ChunkReader, SnapshotData, SnapshotSource};
use crate::snapshot_transfer::{PartialSnapshots, SnapshotSends};
use crate::store::{
    ApplyState, BaseView, Layers, MemLayer, Result, StoreDirectory, StoreError, StoreFault, StoreSetup, StoreView,
    StoreWriter,
};
use crate::timings::Histogram;

pub use commit::SnapshotBuilder;
pub(crate) use open::OpenedStore;

/// Nearly all reads hold their view for less time.
const READ_GRACE_PERIOD: Duration = Duration::from_millis(100);

/// Follows the last entry that is durable in the local log. Builds fail once its sender is dropped.
pub type DurableWatch<P> = <WatchOf<P> as Watch>::Receiver<Option<LogId>>;

/// `true` while the store has more bytes in memory than [`StoreConfig::dirty_bytes_max`].
pub type PressureWatch<P> = <WatchOf<P> as Watch>::Receiver<bool>;

/// Follows the last entry that is applied and visible.
pub(crate) type AppliedWatch<P> = <WatchOf<P> as Watch>::Receiver<Option<LogId>>;

/// A snapshot as openraft hands it around.
pub type Snapshot = openraft::storage::Snapshot<CommittedLeaderId<u64>, NodeId, SharedMember, SnapshotData>;

/// Where a store keeps its base.
#[derive(Debug)]
pub enum StoreLocation<D: Disk> {
    /// In memory: lost with the process. Uses no disk.
    Memory,
    /// In a directory that is the store's own.
    Dir(StoreDirectory<D>),
}

/// How a store works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreConfig {
    /// Size of redb's page cache in bytes.
    pub cache_bytes: usize,
    /// With more bytes in memory than this, [`StateMachineStore::pressure`] asks for a snapshot.
    pub dirty_bytes_max: u64,
}

impl Default for StoreConfig {
    fn default() -> Self {
        Self { cache_bytes: 32 << 20, dirty_bytes_max: 16 << 20 }
    }
}

/// The state of this node: applies entries, serves views, builds and installs snapshots. Cheap to clone; all clones
/// are one store. Only openraft's state machine worker may apply, freeze and install.
#[derive(Clone)]
pub struct StateMachineStore<P: Platform> {
    inner: Arc<StateMachineInner<P>>,
}

/// What a store needs of the node that it belongs to.
pub(crate) struct StoreOwner<P: Platform> {
    /// The log on disk. An installed snapshot is recorded there before it is acknowledged.
    pub(crate) log: Option<LogStore<P>>,
    /// The writes that this node has taken. They get their responses when they are applied here.
    pub(crate) own_writes: Option<Arc<LocalWrites>>,
    /// What this program knows: see [`FEATURE_LEVEL`].
    pub(crate) feature_level: u32,
}

impl<P: Platform> StoreOwner<P> {
    const NONE: Self = Self { log: None, own_writes: None, feature_level: FEATURE_LEVEL };
}

struct StateMachineInner<P: Platform> {
    layers: Mutex<Layers>,
    /// `None` in memory.
    disk: Option<DiskStore<P::Disk>>,
    setup: Arc<StoreSetup>,
    dirty_bytes_max: u64,
    machine: Arc<dyn StateMachine>,
    durable: DurableWatch<P>,
    owner: StoreOwner<P>,
    // In a mutex because a sender need not be `Sync`.
    pressure: Mutex<SenderOf<P, bool>>,
    applied: Mutex<SenderOf<P, Option<LogId>>>,
    /// Number of the next generation. No number is used twice.
    next_generation: Arc<AtomicU64>,
    /// Whether a rewrite may have begun and not ended.
    is_rewriting: AtomicBool,
    sending: SnapshotSends<P::Runtime>,
    partial_snapshots: PartialSnapshots<P>,
    closed: AtomicBool,
    /// Runs the state machine, which may take long: heartbeats do not wait for it.
    applier: Jobs<P::Disk>,
    /// Digests of all changes up to some of the last entries.
    digests: Mutex<VecDeque<(u64, Digest)>>,
    /// What all members know: see [`FEATURE_LEVEL`]. It never falls.
    feature_level: AtomicU32,
    /// The cluster's time for which the machine waits, as of the last entries that were applied here. So a new leader knows it when it has applied
    /// the first entry of its term.
    next_deadline: Mutex<Option<Duration>>,
    /// When the entries that are being applied were given to the machine.
    applying_since: Mutex<Option<Moment<P>>>,
    metrics: StoreMetrics,
    fault: StoreFault,
}

impl<P: Platform> StateMachineInner<P> {
    /// Records a failure that leaves the durable state uncertain. A stopped disk worker is expected after closing.
    fn record_fault<T>(&self, result: Result<T>) -> Result<T> {
        result.inspect_err(|error| match error {
            StoreError::Stopped if self.closed.load(Ordering::Acquire) => {}
            error => self.fault.set(error.clone()),
        })
    }
}

/// The directory of a store, and what writes there.
struct DiskStore<D: Disk> {
    store_dir: StoreDirectory<D>,
    /// Only the directory's worker locks it.
    writer: Arc<Mutex<StoreWriter<D>>>,
}

impl<D: Disk> DiskStore<D> {
    /// Runs a job of the writer.
    async fn write<T: Send + 'static>(
        &self,
        priority: Priority,
        job: impl FnOnce(&mut StoreWriter<D>, &D) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let writer = self.writer.clone();
        self.store_dir.jobs.with_priority(priority).run(move |disk| job(&mut lock(&writer), disk)).await?
    }
}

/// What a store counts and times: see [`Metrics`](crate::Metrics).
#[derive(Debug, Default)]
pub(crate) struct StoreMetrics {
    pub(crate) applies: Histogram,
    pub(crate) commits: Histogram,
    pub(crate) installs: AtomicU64,
}

impl<P: Platform> StateMachineStore<P> {
    /// The newest state: immutable, O(1), and waits for no disk.
    pub fn view(&self) -> StoreView {
        lock(&self.inner.layers).newest().clone()
    }

    /// The last applied entry, X.
    pub fn applied(&self) -> Option<LogId> {
        lock(&self.inner.layers).newest().applied()
    }

    /// The newest version of the machine that this program has.
    pub(crate) fn machine_version(&self) -> u32 {
        self.inner.machine.version()
    }

    /// What all members know: see [`FEATURE_LEVEL`].
    pub(crate) fn feature_level(&self) -> u32 {
        self.inner.feature_level.load(Ordering::Acquire)
    }

    /// Whether the leader of this term, which has led for so long, has to tell the machine the time.
    pub(crate) fn is_tick_due(&self, term: u64, led_ns: u64) -> bool {
        let deadline = *lock(&self.inner.next_deadline);
        deadline.is_some_and(|deadline| lock(&self.inner.layers).newest().time().is_due(deadline, term, led_ns))
    }

    /// For how long the machine has been working on the same entries.
    pub(crate) fn apply_elapsed(&self) -> Duration {
        lock(&self.inner.applying_since).map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Digests at some entries, for other replicas to compare: at the last one, and at one that they are likely to have applied.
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

    /// Follows the last applied entry.
    pub(crate) fn applied_watch(&self) -> AppliedWatch<P> {
        lock(&self.inner.applied).subscribe()
    }

    /// The last entry that the durable state has in it, D: the newest snapshot's.
    pub fn durable(&self) -> Option<LogId> {
        lock(&self.inner.layers).durable().0.applied
    }

    /// The durable state, for sending, and its manifest.
    pub(crate) fn durable_state(&self) -> (Manifest, ChunkReader) {
        let layers = lock(&self.inner.layers);
        let (position, base) = layers.durable();
        (position.into(), ChunkReader::new(base.clone(), self.inner.fault.clone()))
    }

    /// The state that a receiver has in part, if this store still has it.
    pub(crate) fn state_at(&self, manifest: &Manifest) -> Option<ChunkReader> {
        let interrupted = self.inner.sending.find_interrupted(manifest);
        let base = interrupted.map(|(_, base)| base).or_else(|| {
            let layers = lock(&self.inner.layers);
            let (position, base) = layers.durable();
            (Manifest::from(position) == *manifest).then(|| base.clone())
        })?;
        Some(ChunkReader::new(base, self.inner.fault.clone()))
    }

    /// The snapshots of this store that are being sent.
    pub(crate) fn sending(&self) -> &SnapshotSends<P::Runtime> {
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

    /// The memory of the rows that are applied but not in the durable state.
    pub(crate) fn dirty_bytes(&self) -> u64 {
        lock(&self.inner.layers).dirty_bytes()
    }

    /// `true` while there are too many of them: then trigger a snapshot, and take no more writes if it stays so.
    pub fn pressure(&self) -> PressureWatch<P> {
        lock(&self.inner.pressure).subscribe()
    }

    /// The length of the files of the durable state; 0 in memory. It waits for no disk.
    pub fn file_bytes(&self) -> u64 {
        lock(&self.inner.layers).durable().1.index().map_or(0, |index| index.file_bytes())
    }

    /// About the part of [`file_bytes`](Self::file_bytes) that a defragmentation would leave.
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

    /// The first failure, if there was one. The store must not be used after it: stop the node.
    pub fn fault(&self) -> Option<StoreError> {
        self.inner.fault.get().cloned()
    }

    /// Waits for the first failure.
    pub(crate) async fn failed(&self) -> StoreError {
        self.inner.fault.wait().await
    }

    /// If the store was found damaged, records that durably for the next start.
    pub(crate) async fn mark_corrupt(&self) {
        let (Some(disk), Some(StoreError::Damaged { what, .. })) = (&self.inner.disk, self.fault()) else { return };
        let marked = disk.write(Priority::Normal, move |writer, disk| writer.mark_corrupt(disk, &what)).await;
        // Without the record the next start finds the damage only when it reads there.
        if let Err(error) = marked {
            tracing::warn!(%error, "the state machine's store is damaged, and this could not be recorded for the next start");
        }
    }

    /// Releases the files: returns once nothing of this store writes to them any more. Entries that are applied and not durable
    /// are in the log. Views stay readable.
    pub(crate) async fn close(&self) {
        self.inner.closed.store(true, Ordering::Release);
        self.inner.partial_snapshots.close();
        self.mark_corrupt().await;
        if let Some(disk) = &self.inner.disk {
            let close = |writer: &mut StoreWriter<_>, _: &_| {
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

    /// Whether this program has all that the members agree on at this position.
    fn check_compatible(&self, position: &ApplyState) -> Result<()> {
        let needed = position.membership.membership.feature_level();
        let has = self.inner.owner.feature_level;
        if needed > has {
            return Err(StoreError::OldProgram { what: "feature level", needed, has });
        }
        check_version(&*self.inner.machine, position)
    }

    /// Runs a job that changes the store's files, and [remembers](Self::record_fault) its failure before the next job runs. A failure
    /// closes the writer, so the next job could only report [`StoreError::Stopped`], which hides the cause.
    async fn change_files<T: Send + 'static>(
        &self,
        disk: &DiskStore<P::Disk>,
        priority: Priority,
        job: impl FnOnce(&mut StoreWriter<P::Disk>, &P::Disk) -> Result<T> + Send + 'static,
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

    /// Drops a layer, on the applier's thread if that takes long. Every batch may replace one, so they would pile up behind a commit
    /// on the store's worker.
    fn discard(&self, layer: MemLayer) {
        if layer.is_large() {
            self.inner.applier.post(move |_| drop(layer));
        }
    }

    /// Drops a layer that shares no rows with the newest view. That takes longer than writes should wait for the applier, or for the thread of
    /// a reader that has the last reference. So the store's worker drops it, after the reads in flight.
    fn discard_committed(&self, layer: MemLayer) {
        let Some(disk) = self.inner.disk.as_ref().filter(|_| layer.is_large()) else { return self.discard(layer) };
        let jobs = disk.store_dir.jobs.with_priority(Priority::High);
        drop(P::Runtime::spawn(async move {
            P::Runtime::sleep(READ_GRACE_PERIOD).await;
            jobs.post(move |_| drop(layer));
        }));
    }

    fn update_pressure(&self) {
        let over = self.dirty_bytes() > self.inner.dirty_bytes_max;
        lock(&self.inner.pressure).send_if_different(over);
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
        let source = SnapshotSource::View(base, self.inner.fault.clone(), position.digest);
        Ok(Snapshot { meta, snapshot: SnapshotData(source) })
    }
}

impl<P: Platform> RaftStateMachine<Types<P::Runtime>> for StateMachineStore<P> {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder<P>;

    async fn applied_state(&mut self) -> io::Result<(Option<raft::LogId>, raft::StoredMembership)> {
        let view = self.view();
        let membership = stored_membership_to(view.membership()).map_err(io::Error::other)?;
        Ok((view.applied().map(log_id_to), membership))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = Result<EntryResponder<Types<P::Runtime>>, io::Error>> + Unpin + OptionalSend,
    {
        self.apply_all(entries).await
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        let freeze = lock(&self.inner.layers).freeze();
        SnapshotBuilder { store: self.clone(), freeze }
    }

    async fn install_snapshot(&mut self, meta: &raft::SnapshotMeta, snapshot: SnapshotData) -> io::Result<()> {
        let applied = meta.last_log_id.as_ref().map(log_id_from);
        let membership = Arc::new(stored_membership_from(&meta.last_membership));
        // openraft purges the log up to there.
        let _ = self.inner.sending.record_purge(applied.map_or(0, |last| last.index));
        let digest = snapshot.digest();
        self.install(ApplyState { applied, membership, digest }, snapshot).await?;
        // From here on the leader relies on it.
        match (&self.inner.owner.log, applied) {
            (Some(log), Some(applied)) => log.record_snapshot(applied).await,
            _ => Ok(()),
        }
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        // openraft asks for it at the start, and before every attempt to send one.
        if let Some((position, base)) = self.inner.sending.newest_interrupted() {
            return self.snapshot_of(&position, base).map(Some);
        }
        let Some(up_to) = self.durable() else { return Ok(None) };
        self.inner.sending.record_offer(Some(up_to));
        self.snapshot().map(Some)
    }
}

/// Whether this program has the version of the state machine that the members agree on at this position.
fn check_version(machine: &dyn StateMachine, position: &ApplyState) -> Result<()> {
    let (needed, has) = (position.membership.membership.machine_version(), machine.version());
    let what = "state machine version";
    if needed > has { Err(StoreError::OldProgram { what, needed, has }) } else { Ok(()) }
}
