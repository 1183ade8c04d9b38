//! Opening the store. A node opens its log after it, since the recovery of the log depends on the durable state.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use quorate_core::snapshot::Manifest;
use quorate_core::{LogId, StateMachine};

use super::{DurableWatch, Inner, Location, Meters, OnDisk, Owner, StateMachineStore, check_version};
use crate::jobs::Jobs;
use crate::platform::{Platform, Watch, WatchOf};
use crate::store::{
    self, BaseView, Fault, Layers, MemoryBase, Position, Reporting, Setup, StoreError, Thresholds, Writer,
};
use crate::transfer::{PartialSnapshots, Sending};

impl<P: Platform> StateMachineStore<P> {
    /// Opens a store that belongs to no node: it answers no writes, and records snapshots in no log.
    ///
    /// # Errors
    /// The disk fails, the data is damaged, or a newer program wrote it.
    pub async fn open(
        applier: Jobs<P::Disk>,
        location: Location<P::Disk>,
        dirty_bytes_max: u64,
        machine: Arc<dyn StateMachine>,
        durable: DurableWatch<P>,
    ) -> Result<Self, StoreError> {
        let opened = OpenedStore::open(applier, location, dirty_bytes_max, machine, durable).await?;
        Ok(opened.owned_by(Owner::NONE))
    }
}

/// The durable state as it was found. Nothing can be applied to it until it has an [`Owner`].
pub(crate) struct OpenedStore<P: Platform> {
    layers: Layers,
    disk: Option<OnDisk<P::Disk>>,
    setup: Arc<Setup>,
    next_generation: Arc<AtomicU64>,
    dirty_bytes_max: u64,
    machine: Arc<dyn StateMachine>,
    durable: DurableWatch<P>,
    applier: Jobs<P::Disk>,
}

impl<P: Platform> OpenedStore<P> {
    /// Opens the store at its durable state, D; openraft applies what the log has above it. Nothing above what
    /// `durable` says of the local log is committed; its value does not matter until the first snapshot is built.
    /// Removes files that interrupted installs and transfers left. `applier` runs the machine.
    ///
    /// # Errors
    /// The disk fails, the data is damaged, or a newer program wrote it.
    pub(crate) async fn open(
        applier: Jobs<P::Disk>,
        location: Location<P::Disk>,
        dirty_bytes_max: u64,
        machine: Arc<dyn StateMachine>,
        durable: DurableWatch<P>,
    ) -> Result<Self, StoreError> {
        let (layout, next_generation) = (machine.layout(), Arc::new(AtomicU64::new(1)));
        let (epoch, base, manifest, disk) = match location {
            Location::Memory => (0, BaseView::Memory(MemoryBase::default()), Manifest::default(), None),
            Location::Dir(home) => {
                let opening = home.clone();
                let index = Arc::new(home.jobs.run(move |disk| store::open::open(disk, &opening)).await??);
                next_generation.store(index.generation() + 1, Ordering::Relaxed);
                let writer = Writer::new(home.clone(), layout, next_generation.clone(), index.clone());
                let disk = OnDisk { home, writer: Arc::new(Mutex::new(writer)) };
                (index.generation(), BaseView::Disk(index.clone()), index.manifest().clone(), Some(disk))
            }
        };
        let position = Position::from(manifest);
        check_version(&*machine, &position)?;
        let thresholds = disk.as_ref().map_or_else(Thresholds::default, |disk| disk.home.thresholds);
        let reporting = Reporting { fault: Fault::default(), meter: P::ROW_METER };
        let setup = Arc::new(Setup { reporting, layout, thresholds });
        let layers = Layers::new(epoch, base, position, setup.clone());
        Ok(Self { layers, disk, setup, next_generation, dirty_bytes_max, machine, durable, applier })
    }

    /// The last entry that the state has in it, D.
    pub(crate) fn durable(&self) -> Option<LogId> {
        self.layers.durable().0.applied
    }

    /// The store, ready for entries.
    pub(crate) fn owned_by(self, owner: Owner<P>) -> StateMachineStore<P> {
        let Self { layers, disk, setup, next_generation, dirty_bytes_max, machine, durable, applier } = self;
        let ((position, _), fault) = (layers.durable(), setup.reporting.fault.clone());
        let (applied, _) = WatchOf::<P>::channel(position.applied);
        let feature_level = position.membership.membership.feature_level().into();
        let (pressure, _) = WatchOf::<P>::channel(false);
        StateMachineStore {
            inner: Arc::new(Inner {
                layers: Mutex::new(layers),
                disk,
                setup,
                dirty_bytes_max,
                machine,
                durable,
                owner,
                pressure: Mutex::new(pressure),
                applied: Mutex::new(applied),
                next_generation,
                is_rewriting: AtomicBool::new(false),
                sending: Sending::default(),
                partial_snapshots: PartialSnapshots::default(),
                closed: AtomicBool::new(false),
                applier,
                digests: Mutex::default(),
                feature_level,
                next_deadline: Mutex::default(),
                applying_since: Mutex::default(),
                meters: Meters::default(),
                fault,
            }),
        }
    }

    /// As [`StateMachineStore::close`].
    pub(crate) async fn close(self) {
        self.owned_by(Owner::NONE).close().await;
    }
}
