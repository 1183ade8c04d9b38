//! Receiving a snapshot, and replacing the state by it.

use std::ops::Bound;
use std::sync::atomic::Ordering;

use quorate_core::NodeId;
use quorate_core::snapshot::Manifest;

use super::StateMachineStore;
use super::commit::DiskFullPolicy;
use crate::jobs::{Priority, lock};
use crate::platform::Platform;
use crate::snapshot::{ReceivedSnapshot, SnapshotData, SnapshotReceiver, SnapshotSource};
use crate::snapshot_transfer::{PartialSnapshots, ReceiveGuard};
use crate::store::{
    ApplyState, BaseView, GenerationBuilder, Layers, MemoryBase, Result, StoreDirectory, StoreError, layout_for,
};

impl<P: Platform> StateMachineStore<P> {
    /// Begins to receive a snapshot with this manifest, to be installed here.
    pub fn stage(&self, manifest: Manifest) -> SnapshotReceiver<P> {
        match self.staging_dir() {
            None => SnapshotReceiver::into_memory(manifest),
            Some((store_dir, generation)) => {
                SnapshotReceiver::into_file(store_dir, generation, manifest, Some(self.inner.setup.layout))
            }
        }
    }

    /// Begins to receive a snapshot, or goes on.
    pub(crate) fn receive(&self, from: NodeId, manifest: Manifest) -> ReceiveGuard<P> {
        let partial_snapshots = &self.inner.partial_snapshots;
        let receiver = partial_snapshots.take(from, &manifest).unwrap_or_else(|| self.stage(manifest));
        ReceiveGuard::new(partial_snapshots, from, receiver)
    }

    /// The snapshots that this store has received in part.
    pub(crate) fn partial_snapshots(&self) -> &PartialSnapshots<P> {
        &self.inner.partial_snapshots
    }

    /// The directory, and the number of a new store file there, for a snapshot that is to be received; `None` if it
    /// goes into memory.
    pub(crate) fn staging_dir(&self) -> Option<(StoreDirectory<P::Disk>, u64)> {
        Some((self.inner.disk.as_ref()?.store_dir.clone(), self.inner.next_generation.fetch_add(1, Ordering::Relaxed)))
    }

    /// Makes the durable state reach `position`: with the snapshot, unless the entries up to there are applied already.
    pub(super) async fn install(&self, position: ApplyState, data: SnapshotData) -> Result<()> {
        self.check()?;
        let (applied, durable) = (self.applied(), self.durable());
        if position.applied <= durable {
            return Ok(());
        }
        if position.applied <= applied {
            // The applied state stays; but the log may be purged up to the snapshot now, so the state has to be durable.
            return self.commit_applied(DiskFullPolicy::Wait).await;
        }
        self.inner.record_fault(self.check_compatible(&position))?;
        let received = self.received(&position, data).await?;
        let (epoch, base) = match (&self.inner.disk, received) {
            (Some(disk), ReceivedSnapshot::File(built)) => {
                let installing = self.change_files(disk, Priority::Normal, |writer, disk| writer.install(disk, *built));
                let installed = installing.await?;
                (installed.generation(), BaseView::Disk(installed))
            }
            (None, ReceivedSnapshot::Memory(base, _)) => {
                (self.inner.next_generation.fetch_add(1, Ordering::Relaxed), BaseView::Memory(base))
            }
            _ => return Err(StoreError::Refused("the snapshot was received for another store".to_owned())),
        };
        let up_to = position.applied.map(|id| id.to_string());
        self.inner.feature_level.fetch_max(position.membership.membership.feature_level(), Ordering::AcqRel);
        // It reads the base, so not under the lock.
        let layers = Layers::new(epoch, base, position, self.inner.setup.clone());
        let replaced = std::mem::replace(&mut *lock(&self.inner.layers), layers);
        // Not under the lock.
        replaced.into_layers().into_iter().for_each(|layer| self.discard_committed(layer));
        // The digests were of another state.
        lock(&self.inner.digests).clear();
        self.update_applied();
        self.update_pressure();
        self.inner.metrics.installs.fetch_add(1, Ordering::Relaxed);
        tracing::info!(upto = up_to, "installed a snapshot");
        Ok(())
    }

    /// The snapshot that was received for this store, if it covers what openraft's metadata says.
    async fn received(&self, position: &ApplyState, data: SnapshotData) -> Result<ReceivedSnapshot> {
        let received = match data.0 {
            SnapshotSource::Received(received) => received,
            // A view of another store in this process: nothing was transferred.
            SnapshotSource::View(base, ..) => match self.staging_dir() {
                None => {
                    let pairs: Result<Vec<_>, _> = base.range(Bound::Unbounded, Bound::Unbounded).collect();
                    let mut copy = MemoryBase::default();
                    copy.add(pairs?);
                    ReceivedSnapshot::Memory(copy, position.into())
                }
                Some((store_dir, generation)) => {
                    let (manifest, jobs) = (Manifest::from(position), store_dir.jobs.clone());
                    let layout = layout_for(&manifest, self.inner.setup.layout);
                    let built = jobs.run(move |disk| {
                        let mut builder = GenerationBuilder::start(disk, &store_dir, generation, layout)?;
                        for pair in base.range(Bound::Unbounded, Bound::Unbounded) {
                            builder.add(disk, vec![pair?])?;
                        }
                        builder.finish(&manifest)
                    });
                    ReceivedSnapshot::File(Box::new(built.await.map_err(StoreError::from).flatten()?))
                }
            },
        };
        match *received.manifest() == Manifest::from(position) {
            true => Ok(received),
            false => Err(StoreError::Refused("the snapshot does not cover what its metadata says".to_owned())),
        }
    }
}
