//! The data that a cluster starts with, if every initial member has a copy of it. [`quorate_core::bootstrap::DataCopy`]
//! describes the protocol.

use std::io;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::Arc;
use std::{fmt, iter};

use bytes::Bytes;
use quorate_core::bootstrap::{DataCopy, InitialCluster, RestoredCopy};
use quorate_core::disk::{Disk, File, OpenMode};
use quorate_core::{ClusterId, Membership};

use crate::platform::DynDisk;

/// The name of a backup that was restored for a bootstrap, in the data directory.
pub(crate) const RESTORED_BACKUP: &str = "restored.backup";
const READ_BYTES: usize = 1 << 20;

/// The bytes of a backup, in pieces. Producing one may block on the disk.
pub type BackupPieces = Box<dyn Iterator<Item = io::Result<Bytes>> + Send>;

/// Reads a backup from its start.
pub fn read_pieces(file: Arc<dyn File>) -> BackupPieces {
    let mut offset = 0;
    Box::new(iter::from_fn(move || {
        let mut piece = vec![0; READ_BYTES];
        let read = file.read_at(offset, &mut piece).map(|len| {
            offset += len as u64;
            (len > 0).then(|| Bytes::from(piece).slice(..len))
        });
        read.transpose()
    }))
}

type ReadBackup = dyn Fn(ClusterId, &Membership) -> io::Result<BackupPieces> + Send + Sync;

/// One node's copy of the data that its cluster starts with.
#[derive(Clone)]
pub struct InitialData {
    pub(crate) list: InitialCluster,
    pub(crate) copy: DataCopy,
    read: Arc<AssertUnwindSafe<Box<ReadBackup>>>,
}

impl InitialData {
    /// `list` replaces the configured initial cluster. If this node becomes the source, `read` is called on a disk
    /// worker with the new cluster; after a crash it may be called again.
    pub fn new(
        list: InitialCluster,
        copy: DataCopy,
        read: impl Fn(ClusterId, &Membership) -> io::Result<BackupPieces> + Send + Sync + 'static,
    ) -> Self {
        Self { list, copy, read: Arc::new(AssertUnwindSafe(Box::new(read))) }
    }

    /// The backup that was restored into `dir`.
    pub(crate) fn restored(disk: &DynDisk, dir: &Path, record: &RestoredCopy) -> Self {
        let disk = disk.clone();
        let path = dir.join(RESTORED_BACKUP);
        Self::new(record.list(), record.copy(), move |_, _| {
            Ok(read_pieces(Arc::new(disk.open(&path, OpenMode::Read)?)))
        })
    }

    pub(crate) fn read(&self, cluster: ClusterId, membership: &Membership) -> io::Result<BackupPieces> {
        (self.read.0)(cluster, membership)
    }
}

impl fmt::Debug for InitialData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InitialData").field("list", &self.list).field("copy", &self.copy).finish_non_exhaustive()
    }
}
