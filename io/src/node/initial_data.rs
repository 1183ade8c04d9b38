//! The data that a cluster starts with, if every initial member has a copy of it. [`quorate_core::bootstrap::DataCopy`]
//! describes the protocol.

use std::collections::BTreeMap;
use std::io;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, iter};

use bytes::Bytes;
use prost::{DecodeError, Message};
use quorate_core::bootstrap::{CopyAnnouncement, CopyDigestAnnouncement, DataCopy, InitialCluster, RestoredCopy};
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

/// One node's copy of the data that its cluster starts with. The methods are called on a disk worker.
pub trait InitialCopy: Send + Sync + 'static {
    /// Describes the content, for the other nodes to [compare](Self::compare). Empty if copies with one id are equal.
    ///
    /// # Errors
    /// The copy cannot be used. The kind is `Unsupported` if it is intact nevertheless.
    fn digest(&self) -> io::Result<Bytes> {
        Ok(Bytes::new())
    }

    /// Compares the copy with the digests of the other nodes, by name.
    ///
    /// # Errors
    /// They differ.
    fn compare(&self, _others: &BTreeMap<String, Bytes>) -> io::Result<()> {
        Ok(())
    }

    /// The state of the new cluster, if this node has become the source. After a crash it may be called again.
    ///
    /// # Errors
    /// As [`digest`](Self::digest).
    fn read(&self, cluster: ClusterId, membership: &Membership) -> io::Result<BackupPieces>;

    /// Frees what the other methods have kept for each other.
    fn release(&self) {}
}

/// What a node needs to bootstrap a cluster with existing data.
#[derive(Clone)]
pub struct InitialData {
    pub(crate) list: InitialCluster,
    /// This node's name in the list. It takes its configured name once the cluster has formed.
    pub(crate) listed_name: String,
    pub(crate) copy: DataCopy,
    /// Empty until it is computed, and if the copies need no comparison.
    pub(crate) digest: Bytes,
    pub(crate) content: Arc<AssertUnwindSafe<Box<dyn InitialCopy>>>,
}

impl InitialData {
    /// `list` replaces the configured initial cluster, and has this node as `listed_name`.
    pub fn new(list: InitialCluster, listed_name: &str, copy: DataCopy, content: impl InitialCopy) -> Self {
        let content = Arc::new(AssertUnwindSafe(Box::new(content) as Box<dyn InitialCopy>));
        Self { list, listed_name: listed_name.to_owned(), copy, digest: Bytes::new(), content }
    }

    /// The backup that was restored into `dir`, for the node of this name.
    pub(crate) fn restored(disk: &DynDisk, dir: &Path, name: &str, record: &RestoredCopy) -> Self {
        let backup = RestoredBackup { disk: disk.clone(), path: dir.join(RESTORED_BACKUP) };
        Self::new(record.list(), name, record.copy(), backup)
    }

    /// The list, with this node under its configured name.
    pub(crate) fn list_with_name(&self, name: &str) -> InitialCluster {
        let mut list = self.list.clone();
        if let Some(addrs) = list.members.remove(&self.listed_name) {
            list.members.insert(name.to_owned(), addrs);
        }
        list
    }
}

impl fmt::Debug for InitialData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InitialData").field("list", &self.list).field("copy", &self.copy).finish_non_exhaustive()
    }
}

/// What a node appends to its announcement about its initial data.
#[derive(Default)]
pub(crate) struct AnnouncedCopy {
    /// `None` if it has none.
    pub(crate) copy: Option<DataCopy>,
    pub(crate) digest: Bytes,
}

impl AnnouncedCopy {
    pub(crate) fn of(data: Option<&InitialData>) -> Self {
        data.map(|data| Self { copy: Some(data.copy), digest: data.digest.clone() }).unwrap_or_default()
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        let Self { copy, digest } = self;
        [CopyAnnouncement { copy }.encode_to_vec(), CopyDigestAnnouncement { digest }.encode_to_vec()].concat()
    }

    pub(crate) fn decode(announcement: Bytes) -> Result<Self, DecodeError> {
        let CopyAnnouncement { copy } = CopyAnnouncement::decode(announcement.clone())?;
        Ok(Self { copy, digest: CopyDigestAnnouncement::decode(announcement)?.digest })
    }
}

struct RestoredBackup {
    disk: DynDisk,
    path: PathBuf,
}

impl InitialCopy for RestoredBackup {
    fn read(&self, _: ClusterId, _: &Membership) -> io::Result<BackupPieces> {
        Ok(read_pieces(Arc::new(self.disk.open(&self.path, OpenMode::Read)?)))
    }
}
