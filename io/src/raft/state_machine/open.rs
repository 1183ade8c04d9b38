//! Opens the store. A node opens its log afterwards, because log recovery depends on the durable state.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use quorate_core::snapshot::Manifest;
use quorate_core::{LogId, StateMachine};

use super::background::BackgroundDebt;
use super::{DiskStore, DurableWatch, StateMachineInner, StateMachineStore, StoreLocation, StoreOwner, check_version};
use crate::disk::jobs::Jobs;
use crate::platform::{Instant, Moment, OrderedWatch, Runtime, Watch};
use crate::snapshot::transfer::{PartialSnapshots, SnapshotSends};
use crate::store::{
    self, ApplyState, BaseView, CorruptValues, Layers, MemoryBase, ReadHooks, Result, StoreError, StoreFault,
    StoreSetup, StoreWriter, Thresholds,
};
use crate::sync::lock;

impl StateMachineStore {
    /// Opens a standalone store, which responds to no writes and records snapshots in no log.
    ///
    /// # Errors
    /// The disk fails, the data is corrupt, or a newer binary wrote it.
    pub async fn open(
        applier: Jobs,
        location: StoreLocation,
        dirty_bytes_max: u64,
        machine: Arc<dyn StateMachine>,
        durable: DurableWatch,
    ) -> Result<Self> {
        let opened = OpenedStore::open(applier, location, dirty_bytes_max, machine, durable).await?;
        Ok(opened.owned_by(StoreOwner::NONE))
    }
}

/// An opened store that cannot apply entries until it has a [`StoreOwner`].
pub(crate) struct OpenedStore(StateMachineInner);

impl OpenedStore {
    /// Opens the store at its durable state, D; openraft replays the log above it. Commits wait for `durable`, the
    /// local log's durable entry, whose value is unused until the first snapshot. Removes the leftovers of interrupted
    /// installs and transfers. `applier` runs the state machine.
    ///
    /// # Errors
    /// The disk fails, the data is corrupt, or a newer binary wrote it.
    pub(crate) async fn open(
        applier: Jobs,
        location: StoreLocation,
        dirty_bytes_max: u64,
        machine: Arc<dyn StateMachine>,
        durable: DurableWatch,
    ) -> Result<Self> {
        let layout = machine.layout();
        let fault = StoreFault::default();
        let corrupt_values = CorruptValues::new(layout);
        let hooks = ReadHooks { fault: fault.clone(), corrupt_values, meter: Runtime::row_meter() };
        let next_generation = Arc::new(AtomicU64::new(1));
        let (epoch, base, manifest, disk) = match location {
            StoreLocation::Memory => (0, BaseView::Memory(MemoryBase::default()), Manifest::default(), None),
            StoreLocation::Dir(store_dir) => {
                let opening = store_dir.clone();
                let index = Arc::new(store_dir.jobs.run(move |disk| store::open::open(disk, &opening)).await??);
                next_generation.store(index.generation() + 1, Ordering::Relaxed);
                let writer =
                    StoreWriter::new(store_dir.clone(), layout, hooks.clone(), next_generation.clone(), index.clone());
                let disk = DiskStore { store_dir, writer: Arc::new(Mutex::new(writer)) };
                (index.generation(), BaseView::Disk(index.clone()), index.manifest().clone(), Some(disk))
            }
        };
        let position = ApplyState::from(manifest);
        check_version(&*machine, &position)?;
        let thresholds = disk.as_ref().map_or_else(Thresholds::default, |disk| disk.store_dir.thresholds);
        for worker in disk.iter().map(|disk| &disk.store_dir.jobs).chain([&applier]) {
            let fault = fault.clone();
            worker.on_panic(move |panic| fault.set(StoreError::Internal(panic.to_string())));
        }
        let setup = Arc::new(StoreSetup { hooks, layout, thresholds });
        Ok(Self(StateMachineInner {
            applied: Mutex::new(OrderedWatch::channel(position.applied).0),
            demand: Arc::default(),
            pressure: Mutex::new(OrderedWatch::channel(false).0),
            feature_level: position.membership.membership.feature_level().into(),
            layers: Mutex::new(Layers::new(epoch, base, position, setup.clone())),
            disk,
            setup,
            dirty_bytes_max,
            machine,
            durable,
            owner: StoreOwner::NONE,
            next_generation,
            is_rewriting: AtomicBool::new(false),
            sending: SnapshotSends::default(),
            partial_snapshots: PartialSnapshots::default(),
            closed: AtomicBool::new(false),
            applier,
            digests: Mutex::default(),
            next_deadline: Mutex::default(),
            backlog_step: Mutex::default(),
            applying_since: Mutex::default(),
            blocked_since: Mutex::default(),
            awaits_repairs: AtomicBool::new(false),
            awaited_value: Mutex::default(),
            background: Mutex::new(BackgroundDebt::new(Moment::now())),
            metrics: Default::default(),
            fault,
        }))
    }

    /// The last entry in the durable state, D.
    pub(crate) fn durable(&self) -> Option<LogId> {
        lock(&self.0.layers).durable().0.applied
    }

    /// Returns the store, ready to apply entries.
    pub(crate) fn owned_by(self, owner: StoreOwner) -> StateMachineStore {
        let store = StateMachineStore { inner: Arc::new(StateMachineInner { owner, ..self.0 }) };
        store.pace_file_removal();
        store
    }

    /// See [`StateMachineStore::close`].
    pub(crate) async fn close(self) {
        self.owned_by(StoreOwner::NONE).close().await;
    }
}
