//! Making the applied state durable. That is all there is to building a snapshot.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::storage::RaftSnapshotBuilder;
use quorate_core::disk::Disk;

use super::{OnDisk, Snapshot, StateMachineStore};
use crate::jobs::{Priority, lock};
use crate::platform::{AsyncRuntime, Instant, Moment, Platform, WatchReceiver};
use crate::raft::types::Types;
use crate::snapshot::SnapshotData;
use crate::store::{BaseView, Committed, Freeze, Schedule, StoreError, Writer};

/// At this many times [`StoreConfig::dirty_bytes_max`](super::StoreConfig::dirty_bytes_max) nothing more is applied until some of it
/// is durable. Proposals are refused a little earlier.
const DIRTY_TIMES_MAX: u64 = 4;
/// Between two attempts to make a commit durable on a full disk.
const FULL_RETRY: Duration = Duration::from_millis(500);

/// Makes one frozen layer durable.
pub struct SnapshotBuilder<P: Platform> {
    pub(super) store: StateMachineStore<P>,
    pub(super) freeze: Option<Freeze>,
}

impl<P: Platform> RaftSnapshotBuilder<Types<P::Runtime>> for SnapshotBuilder<P> {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        if let Some(freeze) = self.freeze.take() {
            self.store.commit(freeze, WhenFull::Wait).await?;
        }
        self.store.snapshot()
    }
}

/// What a commit does when it finds no space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WhenFull {
    Wait,
    /// Leaves the work to the next commit: the applied entries can be read.
    Leave,
}

impl<P: Platform> StateMachineStore<P> {
    /// Applied entries are in memory until they are committed to the store. A node cannot limit how many entries the cluster
    /// commits: if its disk does not keep up, it applies no more until some are durable.
    pub(super) async fn keep_up(&self) -> Result<(), StoreError> {
        if self.dirty_bytes() <= self.inner.dirty_bytes_max.saturating_mul(DIRTY_TIMES_MAX) {
            return Ok(());
        }
        self.commit_applied(WhenFull::Leave).await
    }

    /// Makes everything durable that is applied now.
    pub(super) async fn commit_applied(&self, when_full: WhenFull) -> Result<(), StoreError> {
        let freeze = lock(&self.inner.layers).freeze();
        match freeze {
            Some(freeze) => self.commit(freeze, when_full).await,
            None => Ok(()),
        }
    }

    /// Makes a frozen layer durable and puts it into the base. Also returns if something newer was faster.
    async fn commit(&self, freeze: Freeze, when_full: WhenFull) -> Result<(), StoreError> {
        self.check()?;
        let upto = freeze.to.applied;
        self.inner.durable.clone().wait_until(|durable| *durable >= upto).await.map_err(|_| StoreError::Stopped)?;
        let begun = Moment::<P>::now();
        let (base, paused) = match (&self.inner.disk, &freeze.base) {
            (_, BaseView::Memory(base)) => {
                let (mut base, layer) = (base.clone(), freeze.layer.clone());
                let merge = move || {
                    base.change(layer.whole());
                    BaseView::Memory(base)
                };
                let base = if freeze.layer.is_large() { self.inner.applier.run(|_| merge()).await? } else { merge() };
                (base, Duration::ZERO)
            }
            (Some(disk), BaseView::Disk(_)) => match self.commit_to(disk, &freeze, when_full).await? {
                Some(committed) => committed,
                None => return Ok(()),
            },
            (None, BaseView::Disk(_)) => return Err(StoreError::Stopped),
        };
        lock(&self.inner.layers).committed(&freeze, base);
        self.discard_committed(freeze.layer);
        self.update_pressure();
        // Alerts take a long commit for a slow disk.
        let took = begun.elapsed().saturating_sub(paused);
        self.inner.meters.commits.record(took);
        tracing::info!(upto = upto.map(|id| id.to_string()), took_ms = took.as_millis() as u64, "made a snapshot");
        Ok(())
    }

    /// Commits until the layer is durable, and returns the new base and for how long the commit paused. `None` if something newer was
    /// faster, or if the disk is full and `when_full` says so.
    async fn commit_to(
        &self,
        disk: &OnDisk<P::Disk>,
        freeze: &Freeze,
        when_full: WhenFull,
    ) -> Result<Option<(BaseView, Duration)>, StoreError> {
        let (home, mut has_waited) = (&disk.home, false);
        loop {
            let (committed, paused) = self.try_commit(disk, freeze.clone()).await?;
            match committed {
                Committed::Done(view) => return Ok(Some((BaseView::Disk(view), paused))),
                Committed::Superseded => return Ok(None),
                Committed::Full => home.mark_full(),
            }
            // The log comes first: it must write what was under way when the disk became full.
            let log_is_idle = || self.inner.owner.log.as_ref().is_none_or(|log| log.unflushed_bytes() == 0);
            if has_waited && log_is_idle() && self.remember(home.lend().await)? {
                continue;
            }
            has_waited = true;
            if when_full == WhenFull::Leave {
                return Ok(None);
            }
            P::Runtime::sleep(FULL_RETRY).await;
            if self.inner.closed.load(Ordering::Acquire) {
                return Err(StoreError::Stopped);
            }
        }
    }

    async fn try_commit(&self, disk: &OnDisk<P::Disk>, freeze: Freeze) -> Result<(Committed, Duration), StoreError> {
        let (store, dirty_bytes_max) = (Arc::downgrade(&self.inner), self.inner.dirty_bytes_max);
        let commit = move |writer: &mut Writer<_>, disk: &P::Disk| {
            let throttled = disk.clone();
            let schedule = Schedule {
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
