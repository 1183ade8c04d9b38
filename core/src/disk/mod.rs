//! The disk interface: what Quorate asks of a file system, and what it may rely on.
//!
//! Everything that writes happens inside a [`Worker`]: a piece of code that does synchronous I/O in steps, and is called
//! again when a step's I/O *has taken place*. In production a worker is a thread of its own (no executor hop per call), and its
//! I/O has taken place when the calls return. In the simulator a worker is a task: its step runs at once against a
//! journal, then virtual time passes operation by operation, and a kill or a power loss meanwhile cuts the journal
//! between two operations. Both drive the same code.
//!
//! # Duties of a binding
//!
//! 1. A read sees every earlier write through any handle of the same process, synced or not. A read past the end is
//!    short, never padded and never an error. One system call may read less than there is, or nothing: callers use
//!    [`File::read_at`], which does not take that for the end of the file.
//! 2. After [`File::sync`] returns `Ok`, the file's content and length at the time of the call survive power loss.
//!    After it returns `Err`, it can never be known whether a write since the last good sync is durable: the caller must not
//!    sync again and trust the result (Rebello et al., "Can Applications Recover from fsync Failures?", ATC 2020).
//! 3. A created, renamed or removed directory entry survives power loss only after [`Disk::sync_dir`] of its
//!    directory returns `Ok` (Pillai et al., "All File Systems Are Not Created Equal", OSDI 2014).
//! 4. [`Disk::rename`] is atomic: after a crash the target is the old file or the new one.
//! 5. Before a sync, any subset of the written 512-byte sectors may be on the medium, each old, new, or (the one in
//!    flight) torn. A sector that was synced and not written since keeps its content.

use std::fmt::Debug;
use std::io;
use std::path::Path;
use std::time::Duration;

/// How many reads in a row may read nothing before the end of the file, until [`File::read_at`] fails.
const EMPTY_READS_MAX: u32 = 100;

/// A file that is open for reading and writing. Dropping it closes it and syncs nothing.
#[expect(clippy::len_without_is_empty, reason = "a file is no collection, and no caller needs is_empty")]
pub trait File: Debug + Send + Sync + 'static {
    /// Reads into `buf` from `offset`; returns how many bytes were read, which is less than `buf` holds only at the end of
    /// the file. A binding does not override this: it makes a whole read of the calls below.
    ///
    /// The end of the file is where a read returns nothing, and the file's length says the same. Neither is enough
    /// alone: `preadv2` with `RWF_NOWAIT` returns 0 before the end on Linux 5.9 and 5.10 (readv(2), BUGS), a signal or a
    /// network file system makes reads short.
    ///
    /// # Errors
    /// Whatever the operating system says; also if reads return nothing, again and again, before the end of the file.
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        let mut got = self.read_cached(offset, buf);
        let mut retries = 0;
        while got < buf.len() {
            let at = offset + got as u64;
            let why = match self.read_once(at, &mut buf[got..]) {
                Ok(0) if self.len()? <= at => break,
                Ok(0) => "nothing was read before the end of the file".to_owned(),
                Ok(n) => {
                    (got, retries) = (got + n, 0);
                    continue;
                }
                Err(e) if matches!(e.kind(), io::ErrorKind::Interrupted | io::ErrorKind::WouldBlock) => e.to_string(),
                Err(e) => return Err(e),
            };
            retries += 1;
            if retries == EMPTY_READS_MAX {
                return Err(io::Error::other(format!("{retries} reads at offset {at} returned no data: {why}")));
            }
        }
        Ok(got)
    }

    /// Reads what is available without waiting for the disk: all that was asked for, a part, or nothing. A short read says
    /// nothing about the rest, not even whether there is more.
    fn read_cached(&self, offset: u64, buf: &mut [u8]) -> usize {
        let _ = (offset, buf);
        0
    }

    /// One read, which waits for the disk. It may return less than there is.
    ///
    /// # Errors
    /// Whatever the operating system says. `Interrupted` and `WouldBlock` mean that it is to be called again.
    fn read_once(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize>;

    /// Begins to read these bytes into a cache, if the system can do that. Returns whether they were known not to be there.
    fn prefetch(&self, offset: u64, len: u64) -> bool {
        let _ = (offset, len);
        false
    }

    /// Makes the next read of these bytes come from the disk and not from a cache, if the system can do that. What was
    /// written and is not yet on the disk is kept.
    fn drop_cached(&self, offset: u64, len: u64) {
        let _ = (offset, len);
    }

    /// Writes all of `data` at `offset`, extending the file with zeros if `offset` is past its end.
    ///
    /// # Errors
    /// Whatever the operating system says; an unknown part may have been written.
    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()>;

    /// The length in bytes.
    ///
    /// # Errors
    /// Whatever the operating system says.
    fn len(&self) -> io::Result<u64>;

    /// Cuts or extends the file; new bytes are zero.
    ///
    /// # Errors
    /// Whatever the operating system says.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Reserves space for the first `len` bytes, so that writing there cannot fail because the disk is full. Extends the
    /// file to `len` with zeros.
    ///
    /// # Errors
    /// `StorageFull`, or whatever the operating system says.
    fn allocate(&self, len: u64) -> io::Result<()>;

    /// As [`allocate`](Self::allocate), but on a file system that cannot reserve space this only extends the file, and writes nothing:
    /// see [`is_reserved`](Self::is_reserved).
    ///
    /// # Errors
    /// As [`allocate`](Self::allocate).
    fn reserve(&self, len: u64) -> io::Result<()> {
        self.allocate(len)
    }

    /// Whether the disk has set aside space for all bytes of the file.
    ///
    /// # Errors
    /// Whatever the operating system says.
    fn is_reserved(&self) -> io::Result<bool> {
        Ok(true)
    }

    /// Turns the file into one of `len` bytes, all zeros, with space reserved for them. A binding keeps the space that the
    /// file has, if it can: to free it and allocate it again is slow on many file systems.
    ///
    /// # Errors
    /// As [`allocate`](Self::allocate); what the file holds is then unknown.
    fn clear(&self, len: u64) -> io::Result<()> {
        self.set_len(0)?;
        self.allocate(len)
    }

    /// Makes content and length durable (`fdatasync`).
    ///
    /// # Errors
    /// See duty 2 of the module: the error is final.
    fn sync(&self) -> io::Result<()>;
}

/// How [`Disk::open`] treats a file that exists or does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// It must exist; opened for reading only.
    Read,
    /// It must exist; opened for reading and writing.
    Existing,
    /// It must not exist.
    CreateNew,
    /// It is created if it does not exist.
    Create,
}

/// What [`Worker::work`] did.
#[derive(Debug)]
#[must_use]
pub enum Step<D> {
    /// I/O was done; [`Worker::done`] gets the value once that I/O has taken place.
    Done(D),
    /// There is nothing to do until [`Wake::wake`] is called.
    Idle,
    /// The worker has finished: drop it.
    Stop,
}

/// Code that does I/O in steps. See the module.
pub trait Worker: Send + 'static {
    /// What [`Worker::work`] passes to [`Worker::done`].
    type Done: Send + 'static;

    /// Does the I/O of one step, synchronously. It must not publish the outcome: [`Worker::done`] does.
    fn work(&mut self) -> Step<Self::Done>;

    /// The I/O of the step has taken place: publish its outcome. Does no I/O.
    fn done(&mut self, done: Self::Done);
}

/// Wakes a worker that returned [`Step::Idle`]. A wake while the worker works is not lost.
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
    /// `NotFound` or `AlreadyExists`, depending on `mode`, or whatever the operating system says.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Self::File>;

    /// The names in a directory, sorted.
    ///
    /// # Errors
    /// `NotFound`, or whatever the operating system says.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Creates a directory and its parents; no error if it is there. Durable on return.
    ///
    /// # Errors
    /// Whatever the operating system says.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    /// `NotFound`, or whatever the operating system says.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Renames a file within its directory. Replaces an existing file of the new name.
    ///
    /// # Errors
    /// Whatever the operating system says.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Makes a directory's entries durable.
    ///
    /// # Errors
    /// See duty 2 of the module: the error is final.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Takes the exclusive lock of `dir`, which must exist.
    ///
    /// # Errors
    /// `WouldBlock` if another process holds it.
    fn lock(&self, dir: &Path) -> io::Result<Self::Lock>;

    /// Whether `dir` is still the directory that was locked by `lock`. It is not if it was removed, moved away, or replaced by
    /// another one. Open files can still be written and synced then, but the next process does not find them.
    ///
    /// A binding whose directories cannot vanish need not check.
    ///
    /// # Errors
    /// Whatever the operating system says; the answer is then unknown.
    fn holds(&self, dir: &Path, lock: &Self::Lock) -> io::Result<bool> {
        let _ = (dir, lock);
        Ok(true)
    }

    /// Tells processes that believe to hold the lock of the same directory that this one is about to write there: see
    /// [`is_taken`](Self::is_taken). Who only reads does not call it, and changes nothing.
    ///
    /// # Errors
    /// The directory cannot be read.
    fn take(&self, lock: &mut Self::Lock) -> io::Result<()> {
        let _ = lock;
        Ok(())
    }

    /// Whether another process has [taken](Self::take) `dir` since `lock` was taken: on a network file system a lock can be lost.
    ///
    /// # Errors
    /// Whatever the operating system says; the answer is then unknown.
    fn is_taken(&self, dir: &Path, lock: &Self::Lock) -> io::Result<bool> {
        let _ = (dir, lock);
        Ok(false)
    }

    /// The size of the volume that holds `dir`, in bytes, used and free; `None` if it is unknown or unlimited.
    fn volume_bytes(&self, dir: &Path) -> Option<u64> {
        let _ = dir;
        None
    }

    /// How many bytes this process can still write on the volume that holds `path`; `None` if it is unknown or unlimited.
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

/// Replaces `path` by a file of this content, atomically and durably: a temporary file beside it is written, synced,
/// renamed over it, and the directory synced.
///
/// # Errors
/// The first one that occurs. `path` is then still the whole old file, or already the whole new one.
pub fn replace_file<D: Disk>(disk: &D, path: &Path, content: &[u8]) -> io::Result<()> {
    let temporary = path.with_added_extension("new");
    let file = disk.open(&temporary, OpenMode::Create)?;
    file.set_len(0)?;
    file.write_at(0, content)?;
    file.sync()?;
    drop(file);
    disk.rename(&temporary, path)?;
    disk.sync_dir(path.parent().unwrap_or(Path::new(".")))
}

#[cfg(test)]
mod tests;
