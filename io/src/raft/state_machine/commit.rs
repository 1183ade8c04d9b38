//! Makes the applied state durable (a checkpoint), which is all that building a snapshot requires.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::storage::RaftSnapshotBuilder;
use quorate_core::disk::Disk;
use quorate_core::probe;

use super::{DiskStore, Snapshot, StateMachineStore};
use crate::disk::jobs::Priority;
use crate::platform::{AsyncRuntime, DynDisk, Instant, Moment, Runtime, WatchReceiver};
use crate::raft::types::Types;
use crate::snapshot::SnapshotData;
use crate::store::{ApplyState, BaseView, CommitResult, FrozenLayer, PacerSchedule, Result, StoreError, StoreWriter};
use crate::sync::lock;
use crate::tuning::storage::APPLY;

/// The retry interval of a commit on a full disk.
const FULL_RETRY: Duration = Duration::from_millis(500);

/// Makes one frozen layer durable.
pub struct SnapshotBuilder {
    store: StateMachineStore,
    freeze: Option<FrozenLayer>,
    /// The epoch and the durable state at the builder's creation.
    epoch: u64,
    previous: (ApplyState, BaseView),
}

impl SnapshotBuilder {
    pub(super) fn new(store: &StateMachineStore) -> Self {
        let mut layers = lock(&store.inner.layers);
        let freeze = layers.freeze();
        let (position, base) = layers.durable();
        Self { store: store.clone(), freeze, epoch: layers.epoch(), previous: (position.clone(), base.clone()) }
    }
}

impl RaftSnapshotBuilder<Types> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        if let Some(freeze) = self.freeze.take() {
            self.store.commit(freeze, DiskFullPolicy::Wait).await?;
        }
        let layers = lock(&self.store.inner.layers);
        // Only the install may report a snapshot that was installed meanwhile. openraft acknowledges it at the first
        // report, and the log may have no record of it yet.
        let is_superseded = layers.epoch() != self.epoch;
        let (position, base) = if is_superseded { (&self.previous.0, &self.previous.1) } else { layers.durable() };
        self.store.snapshot_of(position, base.clone())
    }
}

/// What a commit does on a full disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DiskFullPolicy {
    Wait,
    /// Leaves the work to the next commit; the applied entries stay readable.
    Skip,
}

impl StateMachineStore {
    /// Bounds the memory of applied entries. A node cannot limit how many entries the cluster commits, so if its disk
    /// falls behind, it stops applying until some are durable.
    pub(super) async fn apply_backpressure(&self) -> Result<()> {
        let bytes_max = self.inner.dirty_bytes_max.saturating_mul(APPLY.dirty_factor_max.get());
        if !APPLY.dirty_factor_max.record(self.dirty_bytes() > bytes_max) {
            return Ok(());
        }
        *lock(&self.inner.blocked_since) = Some(Moment::now());
        let committed = self.commit_applied(DiskFullPolicy::Skip).await;
        *lock(&self.inner.blocked_since) = None;
        committed
    }

    /// Makes all applied entries durable.
    pub(super) async fn commit_applied(&self, on_full: DiskFullPolicy) -> Result<()> {
        let Some(freeze) = lock(&self.inner.layers).freeze() else { return Ok(()) };
        self.commit(freeze, on_full).await
    }

    /// Commits a frozen layer to the base. Also succeeds if the commit was superseded.
    async fn commit(&self, freeze: FrozenLayer, on_full: DiskFullPolicy) -> Result<()> {
        self.check()?;
        let up_to = freeze.to.applied;
        self.inner.durable.clone().wait_until(|durable| *durable >= up_to).await.map_err(|_| StoreError::Stopped)?;
        let started = Moment::now();
        let (base, paused) = match (&self.inner.disk, &freeze.base) {
            (_, BaseView::Memory(base)) => {
                let mut base = base.clone();
                let layer = freeze.layer.clone();
                let merge = move || {
                    base.change(layer.materialize());
                    BaseView::Memory(base)
                };
                let base = if freeze.layer.is_large() { self.inner.applier.run(|_| merge()).await? } else { merge() };
                (base, Duration::ZERO)
            }
            (Some(disk), BaseView::Disk(_)) => match self.commit_to(disk, &freeze, on_full).await? {
                Some(committed) => committed,
                None => return Ok(()),
            },
            (None, BaseView::Disk(_)) => return Err(StoreError::Stopped),
        };
        lock(&self.inner.layers).committed(&freeze, base);
        self.discard_committed(freeze.layer);
        self.update_pressure();
        // Exclude the pauses: alerts treat a long commit as a slow disk.
        let took = started.elapsed().saturating_sub(paused);
        self.inner.metrics.commits.record(took);
        tracing::info!(upto = up_to.map(|id| id.to_string()), took_ms = took.as_millis() as u64, "made a snapshot");
        Ok(())
    }

    /// Retries until the layer is durable, and returns the new base and the time paused. `None` if the commit was
    /// superseded, or if the disk is full and `on_full` is `Skip`.
    async fn commit_to(
        &self,
        disk: &DiskStore,
        freeze: &FrozenLayer,
        on_full: DiskFullPolicy,
    ) -> Result<Option<(BaseView, Duration)>> {
        let store_dir = &disk.store_dir;
        let mut has_waited = false;
        loop {
            let (committed, paused) = self.try_commit(disk, freeze.clone()).await?;
            match committed {
                CommitResult::Done(view) => return Ok(Some((BaseView::Disk(view), paused))),
                CommitResult::Superseded => {
                    probe!("store: an install or another commit supersedes a commit");
                    return Ok(None);
                }
                CommitResult::Full => store_dir.mark_full(),
            }
            // The log has priority: it must write what was in flight when the disk filled up.
            let log_is_idle = || self.inner.owner.log.as_ref().is_none_or(|log| log.unflushed_bytes() == 0);
            if has_waited && log_is_idle() && self.inner.record_fault(store_dir.borrow_reserve().await)? {
                continue;
            }
            has_waited = true;
            if on_full == DiskFullPolicy::Skip {
                return Ok(None);
            }
            Runtime::sleep(FULL_RETRY).await;
            if self.inner.closed.load(Ordering::Acquire) {
                return Err(StoreError::Stopped);
            }
        }
    }

    async fn try_commit(&self, disk: &DiskStore, freeze: FrozenLayer) -> Result<(CommitResult, Duration)> {
        let store = Arc::downgrade(&self.inner);
        let dirty_bytes_max = self.inner.dirty_bytes_max;
        let commit = move |writer: &mut StoreWriter, disk: &DynDisk| {
            let throttled = disk.clone();
            let schedule = PacerSchedule {
                frozen_bytes: freeze.layer.bytes,
                dirty_bytes_max,
                active_bytes: Box::new(move || store.upgrade().map_or(0, |store| lock(&store.layers).active_bytes())),
                sleep: Box::new(move |pause| throttled.throttle(pause)),
            };
            writer.commit_paced(disk, &freeze, schedule)
        };
        self.change_files(disk, Priority::High, commit).await
    }
}
