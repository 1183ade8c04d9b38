//! Opening a data directory, or memory in its place: first the store, then the log, and a rebuild if the store is damaged.

use std::io;
use std::path::Path;
use std::sync::Arc;

use quorate_core::disk::Disk;
use quorate_core::log::recovery::DamageKind;
use quorate_core::process::Process;
use quorate_core::{LogId, StateMachine};

use super::directory::{HALF_RESTORED, InUse, Opened, fresh_identity, lock_dir, open_reserve, store_home};
use super::force;
use super::rebuild::Rebuild;
use crate::jobs::{Jobs, lock};
use crate::node::cluster::admission::Records;
use crate::node::{NodeConfig, StartError};
use crate::own_writes::OwnWrites;
use crate::platform::{Platform, Watch, WatchOf};
use crate::raft::log_store::{self, LogDir, LogStore, OpenError};
use crate::raft::state_machine::{Location, OpenedStore, Owner};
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
    in_use: &mut InUse<P>,
) -> Result<Opened<P>, StartError> {
    let disk = platform.disk();
    let jobs = Jobs::start(disk, "store");
    in_use.jobs.push(jobs.clone());
    let locked = lock_dir::<P>(&jobs, dir).await?;
    *lock(&in_use.lock) = Some(locked);
    let listed = dir.to_owned();
    let names = jobs.run(move |disk| disk.list(&listed)).await.map_err(io::Error::other).flatten();
    if names.map_err(|error| StartError::Io { path: dir.to_owned(), error })?.iter().any(|name| name == HALF_RESTORED) {
        return Err(StartError::HalfRestored(dir.to_owned()));
    }
    let reserve = open_reserve::<P>(&jobs, dir, config).await?;
    let records = Records::read::<P>(&jobs, dir, &reserve).await?;
    force::check(config, dir, &records)?;
    let home = store_home(&jobs, dir, &reserve, config);
    let readers = Jobs::start(disk, "log reads");
    in_use.jobs.push(readers.clone());
    let (mut rebuilt, mut doubted) = (0, false);
    let (store, log) = loop {
        match open_data(platform, dir, config, &machine, &home, &reserve, &readers).await {
            Ok(opened) => break opened,
            Err(error) if rebuilt < REBUILDS_MAX => {
                let in_store = matches!(error, StartError::Store(_));
                let damage = state_lost(error, &home)?;
                // A store is given up only for damage that a second look finds again. It gets one such look: a store that reads
                // well and still does not open is of no use.
                if in_store && !std::mem::replace(&mut doubted, true) && is_whole(&home).await? {
                    tracing::warn!(%damage, "the store was reported damaged, but all of it reads well now: this node goes on with it");
                    continue;
                }
                let rebuild =
                    Rebuild { platform, config, dir, home: &home, layout: machine.layout(), records: &records };
                rebuild.run(&readers, damage).await?;
                rebuilt += 1;
            }
            Err(error) => return Err(error),
        }
    };
    let own_writes = OwnWrites::new(log.identity.node_id, log.boot_epoch, run);
    let owner = Owner {
        log: Some(log.store.clone()),
        own_writes: Some(own_writes.clone()),
        feature_level: config.feature_level,
    };
    Ok(Opened {
        log: log.store,
        store: store.owned_by(owner),
        own_writes,
        identity: log.identity,
        process: Process { boot_epoch: log.boot_epoch, run, term: log.term, last: log.last },
        has_history: log.has_history,
        records,
        jobs: Some(jobs),
        reserve: Some(reserve),
        lock: in_use.lock.clone(),
    })
}

pub(crate) async fn open_memory<P: Platform>(
    platform: &P,
    config: &NodeConfig,
    machine: Arc<dyn StateMachine>,
    run: u64,
) -> Result<Opened<P>, StartError> {
    let (durable, durable_watch) = WatchOf::<P>::channel(None::<LogId>);
    let log = LogStore::in_memory(config.log, durable);
    let (applier, dirty_bytes_max) = (Jobs::start(platform.disk(), "apply"), config.store.dirty_bytes_max);
    let store = OpenedStore::open(applier, Location::Memory, dirty_bytes_max, machine, durable_watch).await?;
    let identity = fresh_identity::<P>();
    let process = Process { boot_epoch: 1, run, ..Process::default() };
    let own_writes = OwnWrites::new(identity.node_id, process.boot_epoch, run);
    let owner = Owner { log: None, own_writes: Some(own_writes.clone()), feature_level: config.feature_level };
    Ok(Opened {
        log,
        store: store.owned_by(owner),
        own_writes,
        identity,
        process,
        has_history: false,
        records: Records::default(),
        jobs: None,
        reserve: None,
        lock: Arc::default(),
    })
}

async fn is_whole<D: Disk>(home: &StoreDirectory<D>) -> Result<bool, StoreError> {
    let looked_at = home.clone();
    home.jobs.run(move |disk| store::open::is_whole(disk, &looked_at)).await.map_err(StoreError::from).flatten()
}

/// The damage, if `error` says that only the state is lost.
fn state_lost<D: Disk>(error: StartError, home: &StoreDirectory<D>) -> Result<StoreError, StartError> {
    match error {
        StartError::Store(damage @ StoreError::Damaged { .. }) => Ok(damage),
        StartError::Log(OpenError::Damage { damage, .. })
            if matches!(damage.kind, DamageKind::StoreBehindPurge { .. }) =>
        {
            Ok(StoreError::damaged(&home.dir, damage.kind.to_string()))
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
    home: &StoreDirectory<P::Disk>,
    reserve: &Reserve<P::Disk>,
    readers: &Jobs<P::Disk>,
) -> Result<(OpenedStore<P>, log_store::OpenedLog<P>), StartError> {
    let (durable, durable_watch) = WatchOf::<P>::channel(None::<LogId>);
    let location = Location::Dir(home.clone());
    let dirty_bytes_max = config.store.dirty_bytes_max;
    let applier = Jobs::start(platform.disk(), "apply");
    let store = OpenedStore::open(applier, location, dirty_bytes_max, machine.clone(), durable_watch).await?;
    let fresh = fresh_identity::<P>();
    let place = LogDir { disk: platform.disk(), jobs: readers, path: dir, reserve };
    match log_store::open::<P>(place, config.log, fresh, store.durable(), durable).await {
        Ok(log) => Ok((store, log)),
        Err(error) => {
            store.close().await;
            Err(error.into())
        }
    }
}
