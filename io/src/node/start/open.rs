//! Opening a data directory, or memory in its place: first the store, then the log, and a rebuild if the store is damaged.

use std::io;
use std::path::Path;
use std::sync::Arc;

use quorate_core::disk::Disk;
use quorate_core::log::recovery::CorruptionKind;
use quorate_core::process::Process;
use quorate_core::{LogId, StateMachine};

use super::directory::{
    DirHandles, OpenedStorage, RESTORE_MARKER, fresh_identity, lock_dir, open_reserve, store_directory,
};
use super::force;
use super::rebuild::Rebuild;
use crate::jobs::{Jobs, lock};
use crate::local_writes::LocalWrites;
use crate::node::cluster::admission::ClusterRecords;
use crate::node::{NodeConfig, StartError};
use crate::platform::{Platform, Watch, WatchOf};
use crate::raft::log_store::{self, LogDir, LogStore, OpenError};
use crate::raft::state_machine::{OpenedStore, StoreLocation, StoreOwner};
use crate::reserve::Reserve;
use crate::store::StoreError;
use crate::store::{self, StoreDirectory};

/// How often a store is rebuilt in one start at most: a disk that damages it each time cannot be relied on.
const REBUILDS_MAX: u32 = 3;

pub(crate) async fn open_dir<P: Platform>(
    platform: &P,
    dir: &Path,
    config: &NodeConfig,
    machine: Arc<dyn StateMachine>,
    run: u64,
    handles: &mut DirHandles<P>,
) -> Result<OpenedStorage<P>, StartError> {
    let disk = platform.disk();
    let jobs = Jobs::start(disk, "store");
    handles.jobs.push(jobs.clone());
    let locked = lock_dir::<P>(&jobs, dir).await?;
    *lock(&handles.lock) = Some(locked);
    let listed = dir.to_owned();
    let names = jobs.run(move |disk| disk.list(&listed)).await.map_err(io::Error::other).flatten();
    if names.map_err(|error| StartError::Io { path: dir.to_owned(), error })?.iter().any(|name| name == RESTORE_MARKER)
    {
        return Err(StartError::HalfRestored(dir.to_owned()));
    }
    let reserve = open_reserve::<P>(&jobs, dir, config).await?;
    let records = ClusterRecords::read::<P>(&jobs, dir, &reserve).await?;
    force::check(config, dir, &records)?;
    let store_dir = store_directory(&jobs, dir, &reserve, config);
    let readers = Jobs::start(disk, "log reads");
    handles.jobs.push(readers.clone());
    let (mut rebuilt, mut rechecked) = (0, false);
    let (store, log) = loop {
        match open_data(platform, dir, config, &machine, &store_dir, &reserve, &readers).await {
            Ok(opened) => break opened,
            Err(error) if rebuilt < REBUILDS_MAX => {
                let in_store = matches!(error, StartError::Store(_));
                let corruption = store_corruption(error, &store_dir)?;
                // A store is given up only for damage that a second look finds again. It gets one such look: a store that reads
                // well and still does not open is of no use.
                if in_store && !std::mem::replace(&mut rechecked, true) && is_intact(&store_dir).await? {
                    tracing::warn!(damage = %corruption, "the store was reported damaged, but all of it reads well now: this node goes on with it");
                    continue;
                }
                let rebuild = Rebuild {
                    platform,
                    config,
                    dir,
                    store_dir: &store_dir,
                    layout: machine.layout(),
                    records: &records,
                };
                rebuild.run(&readers, corruption).await?;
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
        records,
        jobs: Some(jobs),
        reserve: Some(reserve),
        lock: handles.lock.clone(),
    })
}

pub(crate) async fn open_memory<P: Platform>(
    platform: &P,
    config: &NodeConfig,
    machine: Arc<dyn StateMachine>,
    run: u64,
) -> Result<OpenedStorage<P>, StartError> {
    let (durable, durable_watch) = WatchOf::<P>::channel(None::<LogId>);
    let log = LogStore::in_memory(config.log, durable);
    let (applier, dirty_bytes_max) = (Jobs::start(platform.disk(), "apply"), config.store.dirty_bytes_max);
    let store = OpenedStore::open(applier, StoreLocation::Memory, dirty_bytes_max, machine, durable_watch).await?;
    let identity = fresh_identity::<P>();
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
        jobs: None,
        reserve: None,
        lock: Arc::default(),
    })
}

async fn is_intact<D: Disk>(store_dir: &StoreDirectory<D>) -> Result<bool, StoreError> {
    let dir = store_dir.clone();
    store_dir.jobs.run(move |disk| store::open::is_intact(disk, &dir)).await.map_err(StoreError::from).flatten()
}

/// The damage, if `error` says that only the state is lost.
fn store_corruption<D: Disk>(error: StartError, store_dir: &StoreDirectory<D>) -> Result<StoreError, StartError> {
    match error {
        StartError::Store(corruption @ StoreError::Damaged { .. }) => Ok(corruption),
        StartError::Log(OpenError::Damage { damage: corruption, .. })
            if matches!(corruption.kind, CorruptionKind::StoreBehindPurge { .. }) =>
        {
            Ok(StoreError::corrupt(&store_dir.dir, corruption.kind.to_string()))
        }
        other => Err(other),
    }
}

/// Opens store and log.
async fn open_data<P: Platform>(
    platform: &P,
    dir: &Path,
    config: &NodeConfig,
    machine: &Arc<dyn StateMachine>,
    store_dir: &StoreDirectory<P::Disk>,
    reserve: &Reserve<P::Disk>,
    readers: &Jobs<P::Disk>,
) -> Result<(OpenedStore<P>, log_store::OpenedLog<P>), StartError> {
    let (durable, durable_watch) = WatchOf::<P>::channel(None::<LogId>);
    let location = StoreLocation::Dir(store_dir.clone());
    let dirty_bytes_max = config.store.dirty_bytes_max;
    let applier = Jobs::start(platform.disk(), "apply");
    let store = OpenedStore::open(applier, location, dirty_bytes_max, machine.clone(), durable_watch).await?;
    let fresh = fresh_identity::<P>();
    let log_dir = LogDir { disk: platform.disk(), jobs: readers, path: dir, reserve };
    match log_store::open::<P>(log_dir, config.log, fresh, store.durable(), durable).await {
        Ok(log) => Ok((store, log)),
        Err(error) => {
            store.close().await;
            Err(error.into())
        }
    }
}
