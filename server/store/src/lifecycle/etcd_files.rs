//! etcd's files in the data directory of a real node: their locks.

use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;
use std::time::Duration;

use quorate::inside::has_data;
use quorate::inside::tokio::RealDisk;
use quorate::{InitialState, StartError, Storage};
use quorate_kv::etcd::EtcdDirectory;
use rustix::fs::{Access, FlockOperation, fcntl_lock};
use rustix::io::Errno;

use super::settings::Settings;
use crate::migration::peer_addresses;

/// How often a start tries to lock the files: etcd may still be stopping.
const LOCK_ATTEMPTS: u32 = 200;
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The locks that etcd takes: `flock` on its database, and `fcntl` on its WAL files. No etcd runs while they are held.
pub(super) struct EtcdLocks {
    _files: Vec<File>,
}

/// `None` if the directory has no trace of etcd. An unreadable directory is reported when the node starts.
pub(super) async fn lock(settings: &Settings) -> Result<Option<EtcdLocks>, StartError> {
    let Storage::Dir(dir) = &settings.node.storage else { return Ok(None) };
    if !dir.join("member").is_dir() {
        check_no_migration(settings, dir)?;
        return Ok(dir.join(peer_addresses::FILE_NAME).exists().then(|| EtcdLocks { _files: Vec::new() }));
    }
    for attempt in 0..LOCK_ATTEMPTS {
        match try_lock(settings, dir) {
            Ok(files) => return Ok(Some(EtcdLocks { _files: files })),
            // A running etcd replaces its database and purges its WAL files.
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::NotFound) => {}
            Err(error) => return Err(StartError::Io { path: dir.join("member"), error }),
        }
        if attempt == 0 {
            tracing::info!("waiting for the process that uses etcd's files in {}", dir.display());
        }
        tokio::time::sleep(LOCK_RETRY_INTERVAL).await;
    }
    Err(StartError::Config(format!("etcd or another node is running on {}; stop it first", dir.display())))
}

/// With a wrong directory, a migration would silently bootstrap an empty cluster.
fn check_no_migration(settings: &Settings, dir: &Path) -> Result<(), StartError> {
    let may_bootstrap = settings.node.initial_state == InitialState::New && settings.node.join.is_empty();
    if settings.migration.is_enabled && may_bootstrap && !has_data(dir).unwrap_or(true) {
        return Err(StartError::Config(format!(
            "--migrate-from-etcd is set, but {} has no data of etcd (member/); correct the data directory, or omit the \
             flag to bootstrap an empty cluster",
            dir.display()
        )));
    }
    Ok(())
}

fn try_lock(settings: &Settings, dir: &Path) -> io::Result<Vec<File>> {
    let files = EtcdDirectory::new(RealDisk, dir, settings.migration.wal_dir.as_deref()).locked_files()?;
    let Some((database, wal)) = files else { return Ok(Vec::new()) };
    if settings.migration.is_enabled {
        check_sealable(dir)?;
    }
    let mut files = vec![File::open(database)?];
    files[0].try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => io::ErrorKind::WouldBlock.into(),
        TryLockError::Error(error) => error,
    })?;
    for path in wal {
        let file = File::open(path)?;
        let locked = fcntl_lock(&file, FlockOperation::NonBlockingLockShared);
        locked.map_err(|errno| if errno == Errno::ACCESS { Errno::AGAIN } else { errno })?;
        files.push(file);
    }
    Ok(files)
}

/// The seal is written to `member/snap`, and no write can succeed without it.
pub(super) fn check_sealable(dir: &Path) -> io::Result<()> {
    Ok(rustix::fs::access(dir.join("member/snap"), Access::WRITE_OK)?)
}
