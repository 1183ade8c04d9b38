//! The file system interface: the operations that Quorate needs, and the durability guarantees that it relies on.
//!
//! All writes happen in a [`Worker`], which does synchronous I/O in steps and is called back when a step's I/O *has
//! completed*. In production a worker is a thread (no executor hop per call), and its I/O has completed when the calls
//! return. In the simulator a worker is a task: its step runs at once against a journal, then virtual time passes
//! operation by operation, and a kill or power loss truncates the journal between two operations.
//!
//! # Requirements for an implementation
//!
//! 1. A read sees every earlier write through any handle of the same process, synced or not. A read past the end is
//!    short, never padded and never an error. One system call may return fewer bytes than are available, or none:
//!    callers use [`File::read_at`], which does not mistake that for the end of the file.
//! 2. After [`File::sync`] returns `Ok`, the file's content and length at the time of the call survive power loss.
//!    After `Err`, the durability of writes since the last successful sync is unknown: the caller must not retry the
//!    sync and trust the result (Rebello et al., "Can Applications Recover from fsync Failures?", ATC 2020).
//! 3. A created, renamed or removed directory entry survives power loss only after [`Disk::sync_dir`] of its
//!    directory returns `Ok` (Pillai et al., "All File Systems Are Not Created Equal", OSDI 2014).
//! 4. [`Disk::rename`] is atomic: after a crash the target is the old file or the new one.
//! 5. Before a sync, any subset of the written 512-byte sectors may be on the medium, each old, new, or (the one in
//!    flight) torn. A sector that was synced and not written since keeps its content.

use std::fmt::Debug;
use std::io;
use std::path::Path;
use std::time::Duration;

use crate::probe;

/// [`File::read_at`] fails after this many consecutive empty reads before the end of the file.
const EMPTY_READS_MAX: u32 = 100;

/// A file that is open for reading and writing. Dropping it closes it and syncs nothing.
#[expect(clippy::len_without_is_empty, reason = "a file is no collection, and no caller needs is_empty")]
pub trait File: Debug + Send + Sync + 'static {
    /// Reads into `buf` from `offset` and returns the number of bytes read, which is short only at the end of the file.
    /// Do not override this method: it builds a complete read from the methods below.
    ///
    /// The end of the file is where a read returns nothing and the file's length agrees. Neither is enough alone:
    /// `preadv2` with `RWF_NOWAIT` returns 0 before the end on Linux 5.9 and 5.10 (readv(2), BUGS), and signals or
    /// network file systems cause short reads.
    ///
    /// # Errors
    /// Any OS error, or repeated empty reads before the end of the file.
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        let mut got = self.read_cached(offset, buf);
        let mut retries = 0;
        while got < buf.len() {
            let at = offset + got as u64;
            let why = match self.read_once(at, &mut buf[got..]) {
                Ok(0) if self.len()? <= at => break,
                Ok(0) => "nothing was read before the end of the file".to_owned(),
                Ok(n) => {
                    got += n;
                    retries = 0;
                    continue;
                }
                Err(e) if matches!(e.kind(), io::ErrorKind::Interrupted | io::ErrorKind::WouldBlock) => e.to_string(),
                Err(e) => return Err(e),
            };
            retries += 1;
            probe!("disk: a read that returned nothing is retried");
            if retries == EMPTY_READS_MAX {
                return Err(io::Error::other(format!("{retries} reads at offset {at} returned no data: {why}")));
            }
        }
        Ok(got)
    }

    /// Reads what is available without blocking: everything, a part, or nothing. A short read does not indicate the end
    /// of the file.
    fn read_cached(&self, offset: u64, buf: &mut [u8]) -> usize {
        let _ = (offset, buf);
        0
    }

    /// One blocking read, which may be short.
    ///
    /// # Errors
    /// Any OS error. Retry after `Interrupted` and `WouldBlock`.
    fn read_once(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize>;

    /// Starts readahead of this range, if supported. Returns whether the range was known to be uncached.
    fn prefetch(&self, offset: u64, len: u64) -> bool {
        let _ = (offset, len);
        false
    }

    /// Evicts this range from the cache, if supported, so that the next read goes to the disk. Dirty data is kept.
    fn drop_cached(&self, offset: u64, len: u64) {
        let _ = (offset, len);
    }

    /// Writes all of `data` at `offset`, extending the file with zeros if `offset` is past its end.
    ///
    /// # Errors
    /// Any OS error; an unknown part may have been written.
    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()>;

    /// The length in bytes.
    ///
    /// # Errors
    /// Any OS error.
    fn len(&self) -> io::Result<u64>;

    /// Truncates or extends the file; new bytes are zero.
    ///
    /// # Errors
    /// Any OS error.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Reserves space for the first `len` bytes, so that writing there cannot fail because the disk is full. Extends
    /// the file to `len` with zeros.
    ///
    /// # Errors
    /// `StorageFull`, or any other OS error.
    fn allocate(&self, len: u64) -> io::Result<()>;

    /// As [`allocate`](Self::allocate), but on a file system that cannot reserve space this only extends the file and
    /// writes nothing: see [`is_reserved`](Self::is_reserved).
    ///
    /// # Errors
    /// As [`allocate`](Self::allocate).
    fn reserve(&self, len: u64) -> io::Result<()> {
        self.allocate(len)
    }

    /// Whether space is reserved for the whole file.
    ///
    /// # Errors
    /// Any OS error.
    fn is_reserved(&self) -> io::Result<bool> {
        Ok(true)
    }

    /// Resets the file to `len` zero bytes with reserved space. Implementations keep the allocated space if they can:
    /// freeing and reallocating it is slow on many file systems.
    ///
    /// # Errors
    /// As [`allocate`](Self::allocate); the content is then unknown.
    fn clear(&self, len: u64) -> io::Result<()> {
        self.set_len(0)?;
        self.allocate(len)
    }

    /// Makes content and length durable (`fdatasync`; on macOS, `F_FULLFSYNC`).
    ///
    /// # Errors
    /// Final: see requirement 2 of the module.
    fn sync(&self) -> io::Result<()>;
}

/// Whether [`Disk::open`] expects the file to exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// The file must exist; read-only.
    Read,
    /// The file must exist; read-write.
    Existing,
    /// The file must not exist.
    CreateNew,
    /// The file is created if it does not exist.
    Create,
}

/// What [`Worker::work`] did.
#[derive(Debug)]
#[must_use]
pub enum Step<D> {
    /// I/O was issued; [`Worker::done`] gets the value once it has completed.
    Done(D),
    /// There is nothing to do until [`Wake::wake`] is called.
    Idle,
    /// The worker has finished: drop it.
    Stop,
}

/// A loop of synchronous I/O steps, which runs on a thread or in the simulator.
pub trait Worker: Send + 'static {
    /// What [`Worker::work`] passes to [`Worker::done`].
    type Done: Send + 'static;

    /// Does the I/O of one step, synchronously. It must not publish the outcome: [`Worker::done`] does.
    fn work(&mut self) -> Step<Self::Done>;

    /// Publishes the outcome of a step whose I/O has completed. Does no I/O.
    fn done(&mut self, done: Self::Done);
}

/// Wakes a worker that returned [`Step::Idle`]. A wakeup during a step is not lost.
pub trait Wake: Clone + Debug + Send + Sync + 'static {
    /// Makes the worker call [`Worker::work`] again.
    fn wake(&self);
}

/// A file system.
pub trait Disk: Clone + Debug + Send + Sync + 'static {
    /// An open file.
    type File: File;
    /// See [`Wake`].
    type Wake: Wake;
    /// Holds a directory's lock until dropped.
    type Lock: Debug + Send + Sync + 'static;

    /// Opens a file.
    ///
    /// # Errors
    /// `NotFound` or `AlreadyExists`, depending on `mode`, or any other OS error.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Self::File>;

    /// The names in a directory, sorted.
    ///
    /// # Errors
    /// `NotFound`, or any other OS error.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Creates a directory and its parents, unless it exists. Durable on return.
    ///
    /// # Errors
    /// Any OS error.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    /// `NotFound`, or any other OS error.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Renames a file within its directory. Replaces an existing file of the new name.
    ///
    /// # Errors
    /// Any OS error.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Makes a directory's entries durable.
    ///
    /// # Errors
    /// Final: see requirement 2 of the module.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Takes the exclusive lock of `dir`, which must exist.
    ///
    /// # Errors
    /// `WouldBlock` if another process holds it.
    fn lock(&self, dir: &Path) -> io::Result<Self::Lock>;

    /// Whether `dir` is still the directory that `lock` locked, and was not removed, moved or replaced. Otherwise open
    /// files can still be written and synced, but the next process does not find them.
    ///
    /// An implementation whose directories cannot vanish need not check.
    ///
    /// # Errors
    /// Any OS error; the result is then unknown.
    fn holds(&self, dir: &Path, lock: &Self::Lock) -> io::Result<bool> {
        let _ = (dir, lock);
        Ok(true)
    }

    /// Fences other processes that believe they hold this directory's lock, before this process writes there: see
    /// [`is_taken`](Self::is_taken). Read-only users do not call it.
    ///
    /// # Errors
    /// The directory cannot be read.
    fn take(&self, lock: &mut Self::Lock) -> io::Result<()> {
        let _ = lock;
        Ok(())
    }

    /// Whether another process has [taken](Self::take) `dir` since `lock`: a network file system can lose a lock.
    ///
    /// # Errors
    /// Any OS error; the result is then unknown.
    fn is_taken(&self, dir: &Path, lock: &Self::Lock) -> io::Result<bool> {
        let _ = (dir, lock);
        Ok(false)
    }

    /// The total size in bytes of the volume that holds `dir`; `None` if unknown or unlimited.
    fn volume_bytes(&self, dir: &Path) -> Option<u64> {
        let _ = dir;
        None
    }

    /// The bytes available to this process on the volume that holds `path`; `None` if unknown or unlimited.
    fn free_bytes(&self, path: &Path) -> Option<u64> {
        let _ = path;
        None
    }

    /// Blocks the calling worker, so that others get the disk and the CPU. It is a hint, and may return at once.
    fn throttle(&self, pause: Duration) {
        let _ = pause;
    }

    /// Starts a worker. It runs until [`Step::Stop`], or until the process ends.
    fn start<W: Worker>(&self, name: &str, worker: W) -> Self::Wake;
}

/// Reads a whole file.
///
/// # Errors
/// As [`Disk::open`] and [`File::read_at`].
pub fn read_file<D: Disk>(disk: &D, path: &Path) -> io::Result<Vec<u8>> {
    let file = disk.open(path, OpenMode::Read)?;
    let len = usize::try_from(file.len()?).map_err(io::Error::other)?;
    let mut buf = vec![0; len];
    let got = file.read_at(0, &mut buf)?;
    buf.truncate(got);
    Ok(buf)
}

/// Replaces `path` atomically and durably: writes and syncs a temporary file, renames it, and syncs the directory.
///
/// # Errors
/// The first I/O error. `path` is then either the complete old file or the complete new one.
pub fn replace_file<D: Disk>(disk: &D, path: &Path, content: &[u8]) -> io::Result<()> {
    let temporary = path.with_added_extension("new");
    write_file(disk, &temporary, content)?;
    disk.rename(&temporary, path)?;
    disk.sync_dir(path.parent().unwrap_or(Path::new(".")))
}

/// Creates or overwrites a file, and syncs its content but not its name. An error or a crash may leave a part of it.
#[doc(hidden)]
pub fn write_file<D: Disk>(disk: &D, path: &Path, content: &[u8]) -> io::Result<()> {
    let file = disk.open(path, OpenMode::Create)?;
    file.set_len(0)?;
    file.write_at(0, content)?;
    file.sync()
}

/// Whether an operation failed for lack of space.
#[doc(hidden)]
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests;
