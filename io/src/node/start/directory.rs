//! The data directory during startup: its lock, its reserve, and the result of opening it.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::disk::Disk;
use quorate_core::log::format::LogIdentity;
use quorate_core::process::Process;
use quorate_core::{NodeId, StateMachine};
use rand::Rng;

use crate::disk::jobs::Jobs;
use crate::node::cluster::admission::ClusterRecords;
use crate::node::context::{DataDir, DirLock, run_io};
use crate::node::{NodeConfig, StartError};
use crate::platform::{AsyncRuntime, DynLock, DynPlatform, Runtime};
use crate::raft::log_store::LogStore;
use crate::raft::state_machine::StateMachineStore;
use crate::request::local_writes::LocalWrites;
use crate::reserve::{self, Reserve};
use crate::store::StoreDirectory;
use crate::sync::lock;

/// The name of the file that marks an incomplete restore.
pub(crate) const RESTORE_MARKER: &str = "restoring";

/// How long startup waits for another process to release the data directory.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// A node's storage at startup: recovered from its data directory, or new in memory mode.
pub(crate) struct OpenedStorage {
    pub(crate) log: LogStore,
    pub(crate) store: StateMachineStore,
    pub(crate) local_writes: Arc<LocalWrites>,
    pub(crate) identity: LogIdentity,
    pub(crate) process: Process,
    pub(crate) has_history: bool,
    pub(crate) records: ClusterRecords,
    pub(crate) dir: DataDir,
}

/// A locked data directory whose store and log are about to be opened, or whose store must be rebuilt first.
pub(crate) struct Recovery<'a> {
    pub(crate) platform: &'a DynPlatform,
    pub(crate) config: &'a NodeConfig,
    pub(crate) dir: &'a Path,
    pub(crate) store_dir: StoreDirectory,
    pub(crate) machine: Arc<dyn StateMachine>,
    pub(crate) records: ClusterRecords,
    /// The worker that reads the log.
    pub(crate) readers: Jobs,
}

impl<'a> Recovery<'a> {
    /// Locks the directory, and reads its records. The lock and the workers go into `handles`, also after an error.
    pub(crate) async fn begin(
        platform: &'a DynPlatform,
        config: &'a NodeConfig,
        dir: &'a Path,
        machine: Arc<dyn StateMachine>,
        handles: &mut DirHandles,
    ) -> Result<(Self, Reserve), StartError> {
        let jobs = Jobs::start(platform.disk(), "store");
        handles.jobs.push(jobs.clone());
        let locked = lock_dir(&jobs, dir).await?;
        *lock(&handles.lock) = Some(locked);
        let names = run_io(&jobs, dir, |disk, dir| disk.list(dir)).await?;
        if names.iter().any(|name| name == RESTORE_MARKER) {
            return Err(StartError::HalfRestored(dir.to_owned()));
        }
        let reserve = open_reserve(&jobs, dir, config).await?;
        let records = ClusterRecords::read(&jobs, dir, &names, &reserve).await?;
        let store_dir = store_directory(&jobs, dir, &reserve, config);
        let readers = Jobs::start(platform.disk(), "log reads");
        handles.jobs.push(readers.clone());
        Ok((Self { platform, config, dir, store_dir, machine, records, readers }, reserve))
    }
}

/// The lock and the workers of a data directory. The directory is in use until all of them have ended.
#[derive(Default)]
pub(crate) struct DirHandles {
    pub(crate) lock: DirLock,
    pub(crate) jobs: Vec<Jobs>,
}

/// Locks a data directory, retrying for a few seconds: during a restart the old process may still be stopping.
pub(crate) async fn lock_dir(jobs: &Jobs, dir: &Path) -> Result<DynLock, StartError> {
    let mut waited = Duration::ZERO;
    loop {
        let path = dir.to_owned();
        let locked = jobs.run(move |disk| {
            disk.create_dir_all(&path).map_err(|error| (path.clone(), error))?;
            let taken = disk.lock(&path).and_then(|mut lock| disk.take(&mut lock).map(|()| lock));
            taken.map_err(|error| (path.join("lock"), error))
        });
        match locked.await.unwrap_or_else(|e| Err((dir.to_owned(), io::Error::other(e)))) {
            Ok(lock) => return Ok(lock),
            Err((path, error)) if error.kind() != io::ErrorKind::WouldBlock => {
                return Err(StartError::Io { path, error });
            }
            Err(_) if waited >= LOCK_TIMEOUT => return Err(StartError::Locked(dir.to_owned())),
            Err(_) => {}
        }
        if waited.is_zero() {
            tracing::info!("waiting for the process that uses {}", dir.display());
        }
        Runtime::sleep(LOCK_RETRY_INTERVAL).await;
        waited += LOCK_RETRY_INTERVAL;
    }
}

pub(crate) async fn open_reserve(jobs: &Jobs, dir: &Path, config: &NodeConfig) -> Result<Reserve, StartError> {
    let path = dir.join(reserve::FILE_NAME);
    let job_dir = dir.to_owned();
    let bytes = config.reserve_bytes;
    let segment_bytes = config.log.options.segment_bytes;
    run_io(jobs, &path, move |disk, _| Reserve::open(disk, &job_dir, bytes, segment_bytes)).await
}

/// The directory of the state machine's store.
pub(crate) fn store_directory(jobs: &Jobs, dir: &Path, reserve: &Reserve, config: &NodeConfig) -> StoreDirectory {
    StoreDirectory {
        jobs: jobs.clone(),
        dir: dir.join("store"),
        reserve: Some(reserve.clone()),
        cache_bytes: config.store.cache_bytes,
        thresholds: config.store_thresholds,
    }
}

/// A new random identity: never derived from a name, and never reused.
pub(crate) fn fresh_identity() -> LogIdentity {
    let mut rng = Runtime::thread_rng();
    let uuid = u128::from(rng.next_u64()) << 64 | u128::from(rng.next_u64());
    LogIdentity { uuid, node_id: NodeId(rng.next_u64().max(1)) }
}
