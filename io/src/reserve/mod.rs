//! The reserve (a ballast file): disk space for writes that must succeed when the disk is full.
//!
//! The file `reserve` in the data directory has allocated space and no content. Some writes must not fail: a vote, a
//! no-op entry, a purge, and the segment that holds them. When such a write runs out of space, it releases chunks of
//! the reserve and retries. The disk then counts as full until the reserve is refilled and there is also space for one
//! log segment. A node checks [`Reserve::is_full`] before it accepts a client's write.
//!
//! The reserve is also allocated in chunks, because btrfs frees one call's allocation only as a whole.
//!
//! Some file systems reserve nothing: ZFS accepts the call and creates a sparse file, while ext3 and most network file
//! systems reject it. Writing zeros would reserve nothing on a compressing or copy-on-write volume, and a network file
//! system may report a lack of space only on sync, which is fatal. On such a volume the file is sparse, and its length
//! is the space that must stay free. A write that finds less counts as out of space. Everything else is the same.

mod deferrable;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::{fmt, io};

use quorate_core::disk::{Disk, File, OpenMode, is_full};
use quorate_core::probe;

use crate::platform::{DynDisk, DynFile};
use crate::sync::{CountGuard, lock};
pub(crate) use deferrable::DeferrableFile;

/// Name of the reserve's file in the data directory.
pub(crate) const FILE_NAME: &str = "reserve";
/// The reserve is released in up to this many chunks, because other processes also take free space.
const CHUNKS: u64 = 16;

/// Runs an operation that must not fail for lack of space, spending the reserve if necessary.
fn with_reserve<T>(reserve: Option<&Reserve>, mut op: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    match reserve {
        Some(reserve) => reserve.spend(op),
        None => op(),
    }
}

/// Like `replace_file` of the disk seam, with space from the reserve. A failed sync is never retried.
pub(crate) fn replace_file_reserved(
    disk: &DynDisk,
    reserve: Option<&Reserve>,
    path: &Path,
    content: &[u8],
) -> io::Result<()> {
    let new = path.with_extension("new");
    let file = with_reserve(reserve, || {
        let file = disk.open(&new, OpenMode::Create)?;
        file.set_len(0)?;
        file.write_at(0, content)?;
        Ok(file)
    })?;
    file.sync()?;
    drop(file);
    with_reserve(reserve, || disk.rename(&new, path))?;
    disk.sync_dir(path.parent().unwrap_or(Path::new(".")))
}

struct ReserveState {
    disk: DynDisk,
    path: PathBuf,
    bytes: u64,
    /// The free space needed besides the reserve, which would otherwise be spent again at once.
    margin: u64,
    file: Mutex<DynFile>,
    /// Length of the reserve's file.
    remaining: AtomicU64,
    full: AtomicBool,
    /// The file occupies no space, so its length must be free on the volume.
    sparse: AtomicBool,
    /// For a sparse reserve: bytes that [`DeferrableFile`]s have written since the last check of the free space.
    written: AtomicU64,
    /// How many operations are spending the reserve. Meanwhile a [`DeferrableFile`] finds no space. Otherwise a store
    /// commit could take each chunk as it is released, before there is enough for a log segment.
    spenders: AtomicUsize,
}

/// The reserve of one data directory. Cheap to clone; clones share the reserve. Every method except
/// [`is_full`](Self::is_full) and [`mark_full`](Self::mark_full) may do I/O, and must run in a worker's step.
#[derive(Clone)]
pub struct Reserve {
    inner: Arc<ReserveState>,
}

impl fmt::Debug for Reserve {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Reserve({}, {} bytes)", self.inner.path.display(), self.inner.bytes)
    }
}

impl Reserve {
    /// Opens the reserve of `dir`, and fills it to `bytes` if that leaves `margin` free. Otherwise the disk counts as
    /// full from the start.
    ///
    /// # Errors
    /// Any I/O error except a lack of space.
    pub fn open(disk: &DynDisk, dir: &Path, bytes: u64, margin: u64) -> io::Result<Self> {
        let path = dir.join(FILE_NAME);
        let file = disk.open(&path, OpenMode::Create)?;
        let inner = ReserveState {
            disk: disk.clone(),
            path,
            bytes,
            margin,
            remaining: AtomicU64::new(file.len()?),
            file: Mutex::new(file),
            full: AtomicBool::new(false),
            sparse: AtomicBool::new(false),
            written: AtomicU64::new(0),
            spenders: AtomicUsize::new(0),
        };
        let reserve = Self { inner: Arc::new(inner) };
        reserve.refill()?;
        reserve.inner.disk.sync_dir(dir)?;
        Ok(reserve)
    }

    /// Whether the disk was found full, and the reserve has not been refilled since.
    pub fn is_full(&self) -> bool {
        self.inner.full.load(Ordering::Acquire)
    }

    /// Whether the volume reserves nothing, so that other processes can take the space.
    pub fn is_sparse(&self) -> bool {
        self.inner.sparse.load(Ordering::Acquire)
    }

    /// Marks the disk as full if other processes have taken the space that should stay free.
    pub fn check_free_space(&self) {
        if !self.is_free(self.remaining()) {
            self.mark_full();
        }
    }

    fn remaining(&self) -> u64 {
        self.inner.remaining.load(Ordering::Acquire)
    }

    /// Whether `bytes` are free on a volume that reserves nothing. On other volumes the file itself holds them.
    fn is_free(&self, bytes: u64) -> bool {
        !self.is_sparse() || self.inner.disk.free_bytes(&self.inner.path).is_none_or(|free| free >= bytes)
    }

    /// Whether a deferrable write leaves enough space free. Unless the disk is full, one check covers a chunk of
    /// writes.
    fn has_space_for(&self, bytes: u64) -> bool {
        if self.inner.spenders.load(Ordering::Acquire) > 0 {
            return false;
        }
        if !self.is_sparse() {
            return true;
        }
        let written = self.inner.written.fetch_add(bytes, Ordering::AcqRel).saturating_add(bytes);
        if written < self.chunk_bytes() && !self.is_full() {
            return true;
        }
        self.inner.written.store(0, Ordering::Release);
        self.is_free(self.remaining().saturating_add(bytes))
    }

    /// Whether at least a quarter of the reserve is left.
    pub(crate) fn has_quarter_left(&self) -> bool {
        self.remaining() >= self.inner.bytes / 4
    }

    /// Records that an operation has found the disk full.
    pub fn mark_full(&self) {
        if !self.inner.full.swap(true, Ordering::AcqRel) {
            let needed = self.bytes_needed();
            tracing::warn!(
                reserve = %self.inner.path.display(),
                "the disk is full: writes are rejected until {} MiB are free, including what is left of the reserve. \
                 If the volume is smaller than that, set a smaller reserve",
                needed.div_ceil(1 << 20)
            );
        }
    }

    /// An upper bound on the free space needed before the disk no longer counts as full.
    fn bytes_needed(&self) -> u64 {
        self.inner.bytes.saturating_add(self.inner.margin)
    }

    /// The part of [`bytes_needed`](Self::bytes_needed) that is not allocated.
    pub(crate) fn missing_bytes(&self) -> u64 {
        self.bytes_needed().saturating_sub(if self.is_sparse() { 0 } else { self.remaining() })
    }

    /// Runs an operation that must succeed: on a lack of space, releases a chunk of the reserve and retries `op`.
    ///
    /// # Errors
    /// The errors of `op`; a lack of space once the reserve is exhausted.
    pub fn spend<T>(&self, op: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        let mut guard = None;
        self.retry(op, || _ = guard.get_or_insert_with(|| CountGuard::new(&self.inner.spenders)))
    }

    /// Like [`spend`](Self::spend), for an operation on a [`DeferrableFile`], which `spend` would lock out.
    pub(crate) fn spend_unguarded<T>(&self, op: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        self.retry(op, || {})
    }

    fn retry<T>(&self, mut op: impl FnMut() -> io::Result<T>, mut on_full: impl FnMut()) -> io::Result<T> {
        loop {
            let done = if self.is_free(self.remaining()) { op() } else { Err(io::ErrorKind::StorageFull.into()) };
            match done {
                Err(error) if is_full(&error) => {
                    self.mark_full();
                    on_full();
                    probe!("reserve: a write that must succeed spends the reserve");
                    if !self.release_chunk()? {
                        let text = format!(
                            "{error}; the reserve is used up: free {} bytes, or, if they are free, inodes (df -i)",
                            self.bytes_needed()
                        );
                        return Err(io::Error::new(error.kind(), text));
                    }
                }
                done => return done,
            }
        }
    }

    /// Releases a chunk for a write that frees space afterwards; false if less than half of the reserve would be left.
    ///
    /// # Errors
    /// The disk fails.
    pub(crate) fn lend(&self) -> io::Result<bool> {
        if self.remaining() < self.inner.bytes / 2 + self.chunk_bytes() {
            return Ok(false);
        }
        probe!("reserve: a commit borrows a chunk");
        self.release_chunk()
    }

    fn chunk_bytes(&self) -> u64 {
        self.inner.bytes.div_ceil(CHUNKS).max(1)
    }

    /// Shrinks the reserve by one chunk; false if it is empty.
    fn release_chunk(&self) -> io::Result<bool> {
        let file = lock(&self.inner.file);
        let len = file.len()?;
        if len == 0 {
            return Ok(false);
        }
        // Removes the last chunk, which may be partial.
        let left = (len - 1) / self.chunk_bytes() * self.chunk_bytes();
        file.set_len(left)?;
        file.sync()?;
        self.inner.remaining.store(left, Ordering::Release);
        // A refill may have finished meanwhile.
        self.inner.full.store(true, Ordering::Release);
        Ok(true)
    }

    /// Refills the reserve if there is space. The disk then no longer counts as full.
    ///
    /// # Errors
    /// Any I/O error except a lack of space.
    pub fn refill(&self) -> io::Result<()> {
        let file = lock(&self.inner.file);
        let before = file.len()?;
        let ends = (1..CHUNKS).map(|n| n * self.chunk_bytes()).filter(|end| *end < self.inner.bytes);
        let mut ends = ends.chain([self.inner.bytes, self.bytes_needed()]);
        let reserved = ends.try_for_each(|end| file.reserve(end));
        self.inner.sparse.store(!file.is_reserved()?, Ordering::Release);
        match reserved {
            Ok(()) if self.is_free(self.bytes_needed()) => {
                file.set_len(self.inner.bytes)?;
                file.sync()?;
                self.inner.remaining.store(self.inner.bytes, Ordering::Release);
                if self.inner.full.swap(false, Ordering::AcqRel) {
                    let bytes = self.inner.bytes;
                    tracing::info!(bytes, "there is space on the disk again: the reserve is filled up");
                }
                Ok(())
            }
            Err(error) if !is_full(&error) => Err(error),
            _ => {
                // A failed allocation may have taken all free space, which other processes also need.
                file.set_len(before)?;
                self.mark_full();
                Ok(())
            }
        }
    }
}
