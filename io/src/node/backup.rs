//! Backup of a running cluster, and restore into a new cluster.
//!
//! A backup is a snapshot as one byte sequence ([`quorate_core::snapshot::PartReader`]). It contains every write that
//! was acknowledged before the backup began. Without a quorum, one node's local state can still be backed up.
//!
//! A restore bootstraps a single-node cluster that others can join. It has a new node id and cluster id.
//!
//! ```text
//! marker ──► bootstrap record ──► store with the state ──► log and identity ──► no marker
//! ```
//!
//! A directory with the marker belongs to no node: startup rejects it, and the next restore starts over. Opening the
//! empty log resets it to the store, as after any snapshot installation.
//!
//! A backup can also be restored on every initial member. The directory then gets only the backup and a record of the
//! list, and the nodes bootstrap with it as their [initial data](super::initial_data).

use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use quorate_core::bootstrap::{BootstrapError, BootstrapRecord, FILE_NAME, RESTORED_FILE_NAME, RestoredCopy};
use quorate_core::disk::{Disk, File, OpenMode, replace_file};
use quorate_core::snapshot::{BackupVerifier, SnapshotError};
use quorate_core::{ClusterId, Layout, LogId, NodeId};

use crate::disk::jobs::Jobs;
use crate::node::context::run_io;
use crate::node::disk::durable_state;
use crate::node::import::{ImportError, import_backup};
use crate::node::initial_data::RESTORED_BACKUP;
use crate::node::start::directory::{RESTORE_MARKER, fresh_identity, lock_dir, open_reserve, store_directory};
use crate::node::{BackupStatus, Node, NodeConfig, StartError, Storage, exit_code};
use crate::platform::{DynDisk, DynLock, OrderedWatch, Platform, Watch};
use crate::raft::log_store::{self, LogDir};
use crate::raft::state_machine::{BackgroundJob, BackgroundKind};
use crate::request::{Consistency, ReadError};
use crate::reserve::replace_file_reserved;
use crate::snapshot::{ReceivedSnapshot, SnapshotParts, SnapshotReceiver};
use crate::store::StoreError;

impl<P: Platform> Node<P> {
    /// A consistent backup: the concatenated results of [`SnapshotParts::next_bytes`]. Works on any node. While the
    /// value is held, the store does not reuse the space that writes free. A linearizable backup has every write that
    /// was acknowledged before the call; a stale backup has this node's applied state, and needs no quorum.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// use quorate::Consistency;
    ///
    /// let mut parts = node.backup(Consistency::Linearizable).await?;
    /// let mut backup = Vec::new();
    /// while let Some(bytes) = parts.next_bytes()? {
    ///     backup.extend(bytes);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for a [read](Self::read); or the state does not become durable, for example because the disk is full.
    pub async fn backup(&self, consistency: Consistency) -> Result<SnapshotParts, ReadError> {
        let wanted = self.read(consistency).await?.applied();
        durable_state(&self.inner.ctx, &self.inner.space, wanted).await.map(SnapshotParts::new)
    }

    /// The state of [continuous backup](crate::archive); `None` if this node has [none](NodeConfig::backup_to).
    ///
    /// ```
    /// # fn example(node: quorate::Node) {
    /// if let Some(backup) = node.backup_status() {
    ///     println!("a disaster would lose the writes of the last {:?}", backup.lag);
    /// }
    /// # }
    /// ```
    pub fn backup_status(&self) -> Option<BackupStatus> {
        self.inner.archiver.as_ref().map(|archiver| archiver.status())
    }

    /// Paces the reading of a backup within this node's budget for background work.
    #[doc(hidden)]
    pub fn backup_job(&self) -> BackgroundJob {
        self.inner.ctx.store.background_job(BackgroundKind::Backup)
    }
}

/// Why a backup cannot be restored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The directory is not empty.
    #[error(
        "{} is not empty; a backup is restored into an empty directory, or one that does not exist", .0.display()
    )]
    NotEmpty(PathBuf),
    /// The backup is incomplete or corrupt.
    #[error("the backup cannot be used: {error}. {} has no data yet: restore another backup there", dir.display())]
    Backup {
        /// The data directory. The next attempt deletes the partial data.
        dir: PathBuf,
        /// What is wrong.
        error: SnapshotError,
    },
    /// The backup cannot be read.
    #[error("the backup cannot be read: {error}. {} has no data yet: restore it there again", dir.display())]
    Read {
        /// The data directory. The next attempt deletes the partial data.
        dir: PathBuf,
        /// The error from the backup's source.
        error: io::Error,
    },
    /// The directory cannot be used.
    #[error(transparent)]
    Dir(#[from] StartError),
}

impl RestoreError {
    /// The exit code for a process that only restores: see [`exit_code`].
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::NotEmpty(_) | Self::Read { .. } => exit_code::FAILED,
            Self::Backup { .. } => exit_code::DAMAGED,
            Self::Dir(error) => error.exit_code(),
        }
    }
}

/// The new cluster that a restore created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restored {
    /// The new cluster.
    pub cluster_id: ClusterId,
    /// Its only member.
    pub node_id: NodeId,
    /// The number of key-value pairs in the state.
    pub pairs: u64,
}

/// [`restore`](crate::restore) on any disk.
///
/// # Errors
/// See [`RestoreError`].
pub async fn restore_on(
    disk: &DynDisk,
    config: &NodeConfig,
    layout: Option<Layout>,
    backup: impl Stream<Item = io::Result<Bytes>>,
) -> Result<Restored, RestoreError> {
    let config = &config.clone().with_defaults()?;
    in_empty_dir(disk, config, |dir, jobs| async move { restore_into(disk, config, layout, dir, &jobs, backup).await })
        .await
}

/// Restores a backup on one of the nodes of `config`'s initial cluster. Once all of them have a backup with this `id`
/// and run, they bootstrap one cluster with it.
///
/// # Errors
/// See [`RestoreError`].
pub async fn restore_copy_on(
    disk: &DynDisk,
    config: &NodeConfig,
    id: u64,
    backup: impl Stream<Item = io::Result<Bytes>>,
) -> Result<(), RestoreError> {
    let config = &config.clone().with_defaults()?;
    if !config.initial_cluster.members.contains_key(&config.name) {
        return Err(StartError::from(BootstrapError::NotListed(config.name.clone())).into());
    }
    let record = RestoredCopy::new(id, &config.initial_cluster).to_file();
    in_empty_dir(disk, config, |dir, jobs| async move {
        write_backup(dir, &jobs, backup).await?;
        Ok(run_io(&jobs, &dir.join(RESTORED_FILE_NAME), move |disk, path| replace_file(disk, path, &record)).await?)
    })
    .await
}

/// Verifies a backup, and writes it to the data directory.
async fn write_backup(
    dir: &Path,
    jobs: &Jobs,
    backup: impl Stream<Item = io::Result<Bytes>>,
) -> Result<(), RestoreError> {
    let path = &dir.join(RESTORED_BACKUP);
    let corrupt = |error| RestoreError::Backup { dir: dir.to_owned(), error };
    let file = Arc::new(run_io(jobs, path, |disk, path| disk.open(path, OpenMode::CreateNew)).await?);
    let mut backup = pin!(backup);
    let mut verifier = BackupVerifier::default();
    let mut len = 0;
    while let Some(bytes) = backup.next().await {
        let bytes = bytes.map_err(|error| RestoreError::Read { dir: dir.to_owned(), error })?;
        verifier.push(&bytes).map_err(corrupt)?;
        let file = file.clone();
        let offset = len;
        len += bytes.len() as u64;
        run_io(jobs, path, move |_, _| file.write_at(offset, &bytes)).await?;
    }
    verifier.finish().map_err(corrupt)?;
    Ok(run_io(jobs, path, move |_, _| file.sync()).await?)
}

/// Runs `fill` in the locked data directory, under the marker.
pub(crate) async fn in_empty_dir<'a, T, E: From<RestoreError>, F: Future<Output = Result<T, E>>>(
    disk: &DynDisk,
    config: &'a NodeConfig,
    fill: impl FnOnce(&'a Path, Jobs) -> F,
) -> Result<T, E> {
    let failed = |error: StartError| E::from(error.into());
    let Storage::Dir(dir) = &config.storage else {
        return Err(failed(StartError::Config(
            "a backup is restored into a data directory, not into memory".to_owned(),
        )));
    };
    config.check_reserve().map_err(failed)?;
    let jobs = Jobs::start(disk, "store");
    let guard = DirLockGuard { lock: Some(lock_dir(&jobs, dir).await.map_err(failed)?), jobs: jobs.clone() };
    let restored = async {
        if !run_io(&jobs, dir, prepare_dir).await.map_err(failed)? {
            return Err(RestoreError::NotEmpty(dir.to_owned()).into());
        }
        let restored = fill(dir, jobs.clone()).await?;
        let unmark =
            |disk: &DynDisk, dir: &Path| disk.remove(&dir.join(RESTORE_MARKER)).and_then(|()| disk.sync_dir(dir));
        run_io(&jobs, dir, unmark).await.map_err(failed)?;
        Ok(restored)
    };
    let restored = restored.await;
    jobs.finish().await;
    drop(guard);
    restored
}

/// Holds a directory's lock until all jobs that write there have finished.
struct DirLockGuard {
    lock: Option<DynLock>,
    jobs: Jobs,
}

impl Drop for DirLockGuard {
    fn drop(&mut self) {
        let lock = self.lock.take();
        self.jobs.post(move |_| drop(lock));
    }
}

pub(crate) async fn restore_into(
    disk: &DynDisk,
    config: &NodeConfig,
    layout: Option<Layout>,
    dir: &Path,
    jobs: &Jobs,
    backup: impl Stream<Item = io::Result<Bytes>>,
) -> Result<Restored, RestoreError> {
    let reserve = open_reserve(jobs, dir, config).await?;
    let fresh = fresh_identity();
    let record =
        BootstrapRecord::single_node(&config.initial_cluster.token, &config.name, fresh.node_id, &config.peer_addrs)
            .with_versions(0, config.feature_level);
    let store_dir = store_directory(jobs, dir, &reserve, config);
    let bytes = record.to_file();
    let job_reserve = reserve.clone();
    let store = store_dir.dir.clone();
    let persisted = run_io(jobs, dir, move |disk, dir| {
        replace_file_reserved(disk, Some(&job_reserve), &dir.join(FILE_NAME), &bytes)?;
        disk.create_dir_all(&store)
    });
    persisted.await?;
    let stage = |manifest| SnapshotReceiver::into_file(store_dir.clone(), 1, manifest, layout);
    let (received, pairs) = import_backup(&record, backup, stage).await.map_err(|error| match error {
        ImportError::Read(error) => RestoreError::Read { dir: dir.to_owned(), error },
        ImportError::Corrupt(error) => RestoreError::Backup { dir: dir.to_owned(), error },
        ImportError::Store(error) => RestoreError::Dir(error.into()),
    })?;
    let ReceivedSnapshot::File(built) = received else { return Err(StartError::from(StoreError::Stopped).into()) };
    store_dir.run(move |disk, dir| built.install(disk, dir).map(drop)).await.map_err(StartError::from)?;
    // Creating the log assigns the directory to the new identity.
    let readers = Jobs::start(disk, "log reads");
    let (durable, _) = OrderedWatch::channel(None::<LogId>);
    let log_dir = LogDir { disk, jobs: &readers, path: dir, reserve: &reserve };
    let log = log_store::open(log_dir, config.log, fresh, None, durable).await.map_err(StartError::from)?;
    let closed = log.store.close().await.and(log.store.close_mark().await);
    closed.map_err(|error| StartError::Io { path: dir.to_owned(), error })?;
    Ok(Restored { cluster_id: record.cluster_id(), node_id: fresh.node_id, pairs })
}

/// Writes the marker into an empty directory, or clears an earlier attempt. Returns false if there is other data.
fn prepare_dir(disk: &DynDisk, dir: &Path) -> io::Result<bool> {
    let names = disk.list(dir)?;
    // The lock file already exists, and a new ext4 volume has `lost+found`.
    let mut others = names.iter().filter(|name| !["lock", "lost+found", RESTORE_MARKER].contains(&name.as_str()));
    if !names.iter().any(|name| name == RESTORE_MARKER) {
        if others.next().is_some() {
            return Ok(false);
        }
        let marker = disk.open(&dir.join(RESTORE_MARKER), OpenMode::Create)?;
        marker.sync()?;
        disk.sync_dir(dir)?;
    }
    for name in others {
        let path = dir.join(name);
        if name == "store" {
            disk.list(&path)?.iter().try_for_each(|name| disk.remove(&path.join(name)))?;
        } else {
            disk.remove(&path)?;
        }
    }
    Ok(true)
}
