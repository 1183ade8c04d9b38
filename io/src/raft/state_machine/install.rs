//! Receiving a snapshot, and replacing the state by it.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_core::NodeId;
use quorate_core::snapshot::Manifest;

use super::commit::WhenFull;
use super::{Location, StateMachineStore};
use crate::jobs::lock;
use crate::platform::Platform;
use crate::snapshot::{Received, SnapshotData, SnapshotReceiver, Source};
use crate::store::redb::{Building, StoreDirectory};
use crate::store::{BaseView, Layers, Position, StoreError, redb};
use crate::transfer::{PartialSnapshots, Receiving};

impl<P: Platform> StateMachineStore<P> {
    /// Begins to receive a snapshot with this manifest, to be installed here.
    pub fn stage(&self, manifest: Manifest) -> SnapshotReceiver<P> {
        match self.staging_place() {
            None => SnapshotReceiver::into_memory(manifest),
            Some((home, generation)) => SnapshotReceiver::into_file(home, generation, manifest),
        }
    }

    /// Begins to receive a snapshot, or goes on.
    pub(crate) fn receive(&self, from: NodeId, manifest: Manifest) -> Receiving<P> {
        let partial_snapshots = &self.inner.partial_snapshots;
        let receiver = partial_snapshots.take(from, &manifest).unwrap_or_else(|| self.stage(manifest));
        Receiving::new(partial_snapshots, from, receiver)
    }

    /// The snapshots that this store has received in part.
    pub(crate) fn partial_snapshots(&self) -> &PartialSnapshots<P> {
        &self.inner.partial_snapshots
    }

    /// The directory, and the number of a new store file there, for a snapshot that is to be received; `None` if it
    /// goes into memory.
    pub(crate) fn staging_place(&self) -> Option<(StoreDirectory<P::Disk>, u64)> {
        match &self.inner.location {
            Location::Memory => None,
            Location::Dir(home) => Some((home.clone(), self.inner.next_generation.fetch_add(1, Ordering::Relaxed))),
        }
    }

    /// Makes the durable state reach `position`: with the snapshot, unless the entries up to there are applied already.
    pub(super) async fn install(&self, position: Position, data: SnapshotData) -> Result<(), StoreError> {
        self.check()?;
        let (applied, durable) = (self.applied(), self.durable());
        if position.applied <= durable {
            return Ok(());
        }
        if position.applied <= applied {
            // The applied state stays; but the log may be purged up to the snapshot now, so the state has to be durable.
            return self.commit_applied(WhenFull::Wait).await;
        }
        self.remember(self.check_program(&position))?;
        let received = self.received(&position, data).await?;
        let old = lock(&self.inner.layers).durable().1.clone();
        let (generation, base) = match (&self.inner.location, old, received) {
            (Location::Dir(home), BaseView::Redb(old), Received::File(built)) => {
                let installing = home.clone();
                let installed = home.jobs.run(move |disk| redb::install(disk, &installing, &old, built));
                let installed = self.remember(installed.await.map_err(StoreError::from).flatten())?;
                (installed.generation, BaseView::Redb(Arc::new(installed.view)))
            }
            (_, _, Received::Memory(map, _)) => {
                let generation = self.inner.next_generation.fetch_add(1, Ordering::Relaxed);
                (generation, BaseView::Memory(map))
            }
            _ => return Err(StoreError::Refused("the snapshot was received for another store".to_owned())),
        };
        let upto = position.applied.map(|id| id.to_string());
        self.inner.feature_level.fetch_max(position.membership.membership.feature_level(), Ordering::AcqRel);
        // It reads the base, so not under the lock.
        let layers = Layers::new(generation, base, position, self.inner.fault.clone(), P::ROW_METER);
        let replaced = std::mem::replace(&mut *lock(&self.inner.layers), layers);
        // Not under the lock.
        replaced.into_layers().into_iter().for_each(|layer| self.discard(layer));
        // The digests were of another state.
        lock(&self.inner.digests).clear();
        self.update_applied();
        self.update_pressure();
        self.inner.meters.installs.fetch_add(1, Ordering::Relaxed);
        tracing::info!(upto, "installed a snapshot");
        Ok(())
    }

    /// The snapshot that was received for this store, if it covers what openraft's metadata says.
    async fn received(&self, position: &Position, data: SnapshotData) -> Result<Received, StoreError> {
        let received = match data.0 {
            Source::Received(received) => received,
            // A view of another store in this process: nothing was transferred.
            Source::View(base, ..) => match self.staging_place() {
                None => {
                    let pairs: Result<_, _> = base.range(Bound::Unbounded, Bound::Unbounded).collect();
                    Received::Memory(pairs?, position.into())
                }
                Some((home, generation)) => {
                    let (manifest, jobs) = (Manifest::from(position), home.jobs.clone());
                    let built = jobs.run(move |disk| {
                        let mut building = Building::begin(disk, &home, generation)?;
                        for pair in base.range(Bound::Unbounded, Bound::Unbounded) {
                            building.add([&pair?])?;
                        }
                        building.finish(&manifest)
                    });
                    Received::File(built.await.map_err(StoreError::from).flatten()?)
                }
            },
        };
        match *received.manifest() == Manifest::from(position) {
            true => Ok(received),
            false => Err(StoreError::Refused("the snapshot does not cover what its metadata says".to_owned())),
        }
    }
}
