//! Opens a node's storage, on disk or in memory: the store, then the log, with a rebuild if the store is corrupt.

use std::path::Path;
use std::sync::Arc;

use quorate_core::log::recovery::CorruptionKind;
use quorate_core::process::Process;
use quorate_core::{LogId, StateMachine};

use super::directory::{DirHandles, OpenedStorage, Recovery, fresh_identity};
use super::force;
use crate::disk::jobs::Jobs;
use crate::node::cluster::admission::ClusterRecords;
use crate::node::context::DataDir;
use crate::node::{NodeConfig, StartError};
use crate::platform::{DynPlatform, OrderedWatch, Watch};
use crate::raft::log_store::{self, LogDir, LogStore, OpenError, OpenedLog};
use crate::raft::state_machine::{OpenedStore, StoreLocation, StoreOwner};
use crate::request::local_writes::LocalWrites;
use crate::reserve::Reserve;
use crate::store::open::StoreCondition;
use crate::store::{self, StoreError};

/// The limit on rebuilds per start: a disk that corrupts the store every time is unreliable.
const REBUILDS_MAX: u32 = 3;

pub(crate) async fn open_dir(
    platform: &DynPlatform,
    dir: &Path,
    config: &NodeConfig,
    machine: Arc<dyn StateMachine>,
    run: u64,
    handles: &mut DirHandles,
) -> Result<OpenedStorage, StartError> {
    let (recovery, reserve) = Recovery::begin(platform, config, dir, machine, handles).await?;
    force::check(config, dir, &recovery.records)?;
    let store_dir = &recovery.store_dir;
    let mut rebuilt = 0;
    let mut rechecked = false;
    let (store, log) = loop {
        match recovery.open_data(&reserve).await {
            Ok(opened) => break opened,
            Err(error) if rebuilt < REBUILDS_MAX => {
                let rechecks = matches!(error, StartError::Store(_)) && !std::mem::replace(&mut rechecked, true);
                let corruption = store_corruption(error, &store_dir.dir)?;
                // A store is discarded only if a second read confirms the corruption. There is one such recheck: a
                // store that reads correctly and still does not open is useless.
                let condition =
                    if rechecks { store_dir.run(store::open::recheck).await? } else { StoreCondition::Corrupt };
                if condition == StoreCondition::Intact {
                    tracing::warn!(
                        damage = %corruption,
                        "the store was reported corrupt, but a full reread found no error: this node continues with it"
                    );
                    continue;
                }
                recovery.rebuild(corruption, condition == StoreCondition::CorruptValues).await?;
                rebuilt += 1;
            }
            Err(error) => return Err(error),
        }
    };
    let local_writes = LocalWrites::new(log.identity.node_id, log.boot_epoch, run);
    let owner = StoreOwner {
        log: Some(log.store.clone()),
        own_writes: Some(local_writes.clone()),
        feature_level: config.feature_level,
    };
    Ok(OpenedStorage {
        log: log.store,
        store: store.owned_by(owner),
        local_writes,
        identity: log.identity,
        process: Process { boot_epoch: log.boot_epoch, run, term: log.term, last: log.last },
        has_history: log.has_history,
        records: recovery.records,
        dir: DataDir { jobs: Some(recovery.store_dir.jobs), reserve: Some(reserve), lock: handles.lock.clone() },
    })
}

pub(crate) async fn open_memory(
    platform: &DynPlatform,
    config: &NodeConfig,
    machine: Arc<dyn StateMachine>,
    run: u64,
) -> Result<OpenedStorage, StartError> {
    let (durable, durable_watch) = OrderedWatch::channel(None::<LogId>);
    let log = LogStore::in_memory(config.log, durable);
    let applier = Jobs::start(platform.disk(), "apply");
    let dirty_bytes_max = config.store.dirty_bytes_max;
    let store = OpenedStore::open(applier, StoreLocation::Memory, dirty_bytes_max, machine, durable_watch).await?;
    let identity = fresh_identity();
    let process = Process { boot_epoch: 1, run, ..Process::default() };
    let local_writes = LocalWrites::new(identity.node_id, process.boot_epoch, run);
    let owner = StoreOwner { log: None, own_writes: Some(local_writes.clone()), feature_level: config.feature_level };
    Ok(OpenedStorage {
        log,
        store: store.owned_by(owner),
        local_writes,
        identity,
        process,
        has_history: false,
        records: ClusterRecords::default(),
        dir: DataDir { jobs: None, reserve: None, lock: Arc::default() },
    })
}

/// Returns the corruption if `error` means that only the store is lost.
fn store_corruption(error: StartError, store_dir: &Path) -> Result<StoreError, StartError> {
    match error {
        StartError::Store(corruption @ StoreError::Damaged { .. }) => Ok(corruption),
        StartError::Log(OpenError::Damage { damage: corruption, .. })
            if matches!(corruption.kind, CorruptionKind::StoreBehindPurge { .. }) =>
        {
            Ok(StoreError::corrupt(store_dir, corruption.kind.to_string()))
        }
        other => Err(other),
    }
}

impl Recovery<'_> {
    /// Opens the store, then the log.
    async fn open_data(&self, reserve: &Reserve) -> Result<(OpenedStore, OpenedLog), StartError> {
        let (durable, durable_watch) = OrderedWatch::channel(None::<LogId>);
        let disk = self.platform.disk();
        let location = StoreLocation::Dir(self.store_dir.clone());
        let applier = Jobs::start(disk, "apply");
        let dirty_bytes_max = self.config.store.dirty_bytes_max;
        let store = OpenedStore::open(applier, location, dirty_bytes_max, self.machine.clone(), durable_watch).await?;
        let fresh = fresh_identity();
        let log_dir = LogDir { disk, jobs: &self.readers, path: self.dir, reserve };
        match log_store::open(log_dir, self.config.log, fresh, store.durable(), durable).await {
            Ok(log) => Ok((store, log)),
            Err(error) => {
                store.close().await;
                Err(error.into())
            }
        }
    }
}
