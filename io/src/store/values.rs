//! Value files (a value log): the tails of large values, appended once and never modified.
//!
//! A commit appends and syncs its tails before the index references them. It starts at a new block, so a torn write
//! cannot affect an earlier commit. Files from before a restart are never appended to. A file is removed once no
//! durable row references it and no view reads it; after a crash, the next start removes it.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use quorate_core::disk::{Disk, File, OpenMode};
use quorate_core::probe;
use quorate_core::store_file::BLOCK_BYTES;
use quorate_core::store_index::{Extent, FileId};

use super::directory::{StoreDirectory, remove_if_exists};
use super::patches::Patches;
use super::removal::FileRemover;
use super::{Result, StoreError};
use crate::disk::reread::read_checked;
use crate::platform::DynDisk;
use crate::reserve::DeferrableFile;
use crate::tuning::storage::STORE_FILES;

/// No tail begins after this offset.
const FILE_BYTES_MAX: u64 = 2 << 30;
/// The sampling interval for checking whether tails are cached.
const PROBE_EVERY: usize = 16;

type RemoveFn = Box<dyn FnOnce(&Path, u64) + Send + Sync>;

/// An open value file.
pub(crate) struct ValueFile {
    id: FileId,
    path: PathBuf,
    file: Option<Box<dyn File>>,
    len: AtomicU64,
    /// No durable row references the file.
    obsolete: AtomicBool,
    remove: Option<RemoveFn>,
    pub(super) patches: Patches,
}

impl ValueFile {
    /// Opens a file that the index references, for reading.
    pub(super) fn open(disk: &DynDisk, dir: &Path, id: FileId) -> Result<Self> {
        let path = dir.join(id.name());
        match disk.open(&path, OpenMode::Read).and_then(|file| Ok((file.len()?, file))) {
            Ok((len, file)) => Ok(Self::new(id, path, Box::new(file), len)),
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                Err(StoreError::corrupt(&path, "the index refers to it, and it is missing"))
            }
            Err(e) => Err(StoreError::io(&path, e)),
        }
    }

    fn create(disk: &DynDisk, store_dir: &StoreDirectory, id: FileId) -> Result<Self> {
        let path = store_dir.dir.join(id.name());
        remove_if_exists(disk, &path)?;
        let file = disk.open(&path, OpenMode::CreateNew).map_err(|e| StoreError::io(&path, e))?;
        let file = Self::new(id, path, Box::new(DeferrableFile::new(file, store_dir.reserve.clone())), 0);
        file.set_obsolete(true);
        Ok(file.removed_by(store_dir))
    }

    fn new(id: FileId, path: PathBuf, file: Box<dyn File>, len: u64) -> Self {
        let obsolete = AtomicBool::new(false);
        Self { id, path, file: Some(file), len: len.into(), obsolete, remove: None, patches: Patches::default() }
    }

    /// Delegates the file's removal to the directory's worker.
    pub(super) fn removed_by(mut self, store_dir: &StoreDirectory) -> Self {
        let remover = FileRemover::new(store_dir);
        self.remove = Some(Box::new(move |path, len| remover.remove(path, len)));
        self
    }

    pub(super) fn id(&self) -> FileId {
        self.id
    }

    pub(super) fn len(&self) -> u64 {
        self.len.load(Ordering::Relaxed)
    }

    /// Sets whether the file is removed when it is dropped.
    pub(super) fn set_obsolete(&self, obsolete: bool) {
        self.obsolete.store(obsolete, Ordering::Release);
    }

    fn file(&self) -> &dyn File {
        self.file.as_deref().expect("taken by drop only")
    }

    /// Reads a tail and verifies its checksum.
    pub(super) fn read(&self, Extent { offset, len, crc, .. }: Extent) -> Result<Bytes> {
        let mut bytes = vec![0; len as usize];
        let corrupt =
            |what| io::Error::new(io::ErrorKind::InvalidData, format!("the value at offset {offset}: {what}"));
        let check = |read: &[u8]| {
            if read.len() < len as usize {
                Err(corrupt("the file ends before it"))
            } else if crc32c::crc32c(read) != crc {
                Err(corrupt("its checksum is wrong"))
            } else {
                Ok(())
            }
        };
        match read_checked(self.file(), offset.into(), &mut bytes, check) {
            Ok(()) => Ok(bytes.into()),
            Err(e) if e.kind() == io::ErrorKind::InvalidData => Err(StoreError::corrupt(&self.path, e.to_string())),
            Err(e) => Err(StoreError::io(&self.path, e)),
        }
    }
}

impl Drop for ValueFile {
    fn drop(&mut self) {
        // Close first: the later of close and unlink frees the blocks.
        self.file = None;
        if let Some(remove) = self.remove.take()
            && *self.obsolete.get_mut()
        {
            remove(&self.path, self.len());
        }
    }
}

impl fmt::Debug for ValueFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ValueFile({})", self.path.display())
    }
}

/// The location of a tail.
#[derive(Clone, Debug)]
pub(crate) struct ValuePointer {
    pub(super) file: Arc<ValueFile>,
    pub(super) extent: Extent,
}

impl ValuePointer {
    /// Reads the tail, or else its good copy.
    pub(super) fn read(&self) -> Result<Bytes> {
        self.file.read(self.extent).or_else(|error| self.file.patches.get(self.extent.offset).ok_or(error))
    }

    /// Makes the next read of the tail go to the disk.
    pub(super) fn drop_cached(&self) {
        // The kernel evicts only whole pages.
        let start = u64::from(self.extent.offset) / BLOCK_BYTES as u64 * BLOCK_BYTES as u64;
        let end = (u64::from(self.extent.offset) + u64::from(self.extent.len)).next_multiple_of(BLOCK_BYTES as u64);
        self.file.file().drop_cached(start, end - start);
    }

    pub(super) fn prefetch(&self) -> bool {
        self.file.file().prefetch(self.extent.offset.into(), self.extent.len.into())
    }

    /// Prefetches all tails at once, unless a sample of them is cached.
    pub(super) fn prefetch_all<'a>(tails: impl Iterator<Item = &'a Self> + Clone) {
        if tails.clone().step_by(PROBE_EVERY).any(Self::prefetch) {
            for tail in tails {
                _ = tail.prefetch();
            }
        }
    }
}

/// Appends tails to one generation's files. Any call may be retried after a full disk; other errors are fatal.
#[derive(Debug)]
pub(super) struct ValueAppender {
    next: FileId,
    file: Option<Arc<ValueFile>>,
    /// The file offset of `buffer`.
    offset: u64,
    buffer: Vec<u8>,
    unsynced_bytes: u64,
    /// The files that were created since the last [`finish`](Self::finish).
    created: Vec<Arc<ValueFile>>,
}

impl ValueAppender {
    /// `next` is the id of the first file to create.
    pub(super) fn new(next: FileId) -> Self {
        Self { next, file: None, offset: 0, buffer: Vec::new(), unsynced_bytes: 0, created: Vec::new() }
    }

    /// The tail can be read after [`finish`](Self::finish). `store_bytes` is the size of all value files.
    pub(super) fn append(
        &mut self,
        disk: &DynDisk,
        store_dir: &StoreDirectory,
        store_bytes: u64,
        (bytes, crc): (&[u8], u32),
    ) -> Result<ValuePointer> {
        let len = u32::try_from(bytes.len()).map_err(|_| StoreError::Refused("a value has 4 GiB or more".into()))?;
        let share_bytes = store_bytes / STORE_FILES.value_files.get();
        STORE_FILES.value_files.record(share_bytes > store_dir.thresholds.file_bytes);
        let file_bytes = share_bytes.max(store_dir.thresholds.file_bytes).min(FILE_BYTES_MAX);
        probe!("value files: a tail follows others in a file below file_bytes", (1..file_bytes).contains(&self.end()));
        if self.end() >= file_bytes {
            probe!("value files: a file is closed at file_bytes");
            self.sync()?;
            self.close();
        } else if self.unsynced_bytes + self.buffer.len() as u64 >= store_dir.thresholds.step_bytes {
            probe!("value files: a commit syncs its tails after step_bytes");
            // Sync in slices, so that a log sync does not wait for the whole commit.
            self.sync()?;
        } else if STORE_FILES.buffer_bytes.is_reached_by(self.buffer.len()) {
            self.write()?;
        }
        let file = match &self.file {
            Some(file) => file.clone(),
            None => {
                let file = Arc::new(ValueFile::create(disk, store_dir, self.next)?);
                self.next = self.next.next();
                self.created.push(file.clone());
                self.file.insert(file).clone()
            }
        };
        let extent = Extent { file: file.id, offset: self.end() as u32, len, crc };
        self.buffer.extend_from_slice(bytes);
        Ok(ValuePointer { file, extent })
    }

    fn end(&self) -> u64 {
        self.offset + self.buffer.len() as u64
    }

    fn write(&mut self) -> Result<()> {
        if let Some(file) = self.file.as_ref().filter(|_| !self.buffer.is_empty()) {
            file.file().write_at(self.offset, &self.buffer).map_err(|e| StoreError::io(&file.path, e))?;
            self.unsynced_bytes += self.buffer.len() as u64;
            self.offset = self.end();
            file.len.store(self.offset, Ordering::Relaxed);
            self.buffer.clear();
        }
        Ok(())
    }

    pub(super) fn sync(&mut self) -> Result<()> {
        self.write()?;
        if let Some(file) = self.file.as_ref().filter(|_| self.unsynced_bytes > 0) {
            // Fatal even for ENOSPC: the file's content is unknown after a failed sync.
            file.file().sync().map_err(|e| StoreError::io(&file.path, io::Error::other(e)))?;
            self.unsynced_bytes = 0;
        }
        Ok(())
    }

    /// Makes all tails durable. Returns whether the directory has to be synced, too.
    pub(super) fn finish(&mut self) -> Result<bool> {
        self.sync()?;
        self.offset = self.offset.next_multiple_of(BLOCK_BYTES as u64);
        self.buffer = Vec::new();
        Ok(!std::mem::take(&mut self.created).is_empty())
    }

    /// Whether [`finish`](Self::finish) has made all tails durable.
    pub(super) fn is_finished(&self) -> bool {
        self.buffer.is_empty() && self.unsynced_bytes == 0 && self.created.is_empty()
    }

    /// Whether this file was created since the last [`finish`](Self::finish).
    pub(super) fn has_created(&self, file: &Arc<ValueFile>) -> bool {
        self.created.iter().any(|created| Arc::ptr_eq(created, file))
    }

    pub(super) fn next_file(&self) -> FileId {
        self.next
    }

    /// The file being appended to.
    pub(super) fn file(&self) -> Option<FileId> {
        self.file.as_ref().map(|file| file.id)
    }

    /// The next tail goes into a new file. All tails must be durable.
    pub(super) fn close(&mut self) {
        self.file = None;
        self.offset = 0;
    }
}
