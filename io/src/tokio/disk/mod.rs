//! The disk seam over the operating system's files. Each worker is a thread.

#[cfg(all(target_os = "linux", not(quorate_portable)))]
mod linux;
#[cfg(any(not(target_os = "linux"), quorate_portable))]
mod portable;

use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate_core::disk::{Disk, File, OpenMode, Worker};
use rand::Rng;
use rustix::io::Errno;
use tokio::runtime::{Handle, RuntimeFlavor, worker_index};
use tokio::task::block_in_place;

#[cfg(all(target_os = "linux", not(quorate_portable)))]
use self::linux as os;
#[cfg(any(not(target_os = "linux"), quorate_portable))]
use self::portable as os;
use super::worker::{self, Unpark};
use crate::platform::Runtime;

/// The workers that writes wait for. A store commit keeps a core busy, so the other workers get only the CPU time that
/// requests leave, and at least a quarter of a core.
const URGENT: [&str; 2] = ["log", "apply"];
/// The lock file, for file systems that cannot lock a directory.
const LOCK: &str = "lock";
/// A data directory contains all client data, so only its owner may read it.
const FILE_MODE: u32 = 0o600;
const DIR_MODE: u32 = 0o700;

/// The unit in which stat(2) counts the space of a file, on every file system.
const STAT_BLOCK_BYTES: u64 = 512;

/// The operating system's files.
///
/// A read that must wait for the disk hands its thread's other tasks to another thread: a cold page must not delay
/// heartbeats, and a hung disk must not prevent a leadership transfer. This works on the workers of a multi-threaded
/// runtime; elsewhere, for example in a `LocalSet`, reads block the thread.
#[derive(Clone, Debug, Default)]
pub struct RealDisk;

/// An open file.
#[derive(Debug)]
pub struct RealFile(fs::File);

/// Held while this process uses a data directory.
///
/// A network file system can lose a lock when its server restarts or a lease expires. The kernel may not notify the
/// process, and still denies the lock to other local processes. So each owner writes a fencing token into the lock
/// file, and a process that finds another token there has lost its lock.
#[derive(Debug)]
pub struct RealLock {
    /// The directory itself: this lock survives the deletion of the lock file.
    dir: fs::File,
    /// Network file systems lock files only.
    file: fs::File,
    path: PathBuf,
    /// The lock file's content, once the directory is taken.
    token: Option<Vec<u8>>,
}

/// Writes a new token into a lock file and reads the file back. On a full or read-only disk, that returns the token of
/// an earlier process.
fn write_token(file: &fs::File, path: &Path) -> io::Result<Vec<u8>> {
    let mut rng = Runtime::thread_rng();
    // All tokens have the same length, so overwriting one needs no space on most file systems.
    let token = format!("{:016x}{:016x}\n", rng.next_u64(), rng.next_u64());
    let _ = file.write_all_at(token.as_bytes(), 0).and_then(|()| file.sync_data());
    fs::read(path)
}

/// Whether other threads can take over this thread's tasks. `block_in_place` panics on a thread that belongs to one
/// task or to a `LocalSet`; such a thread is not a runtime worker.
fn is_shared_worker() -> bool {
    let is_shared = |runtime: Handle| runtime.runtime_flavor() == RuntimeFlavor::MultiThread;
    worker_index().is_some() && Handle::try_current().is_ok_and(is_shared)
}

impl File for RealFile {
    fn read_cached(&self, offset: u64, buf: &mut [u8]) -> usize {
        if !is_shared_worker() {
            return 0;
        }
        os::read_cached(&self.0, offset, buf)
    }

    fn read_once(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        if is_shared_worker() { block_in_place(|| self.0.read_at(buf, offset)) } else { self.0.read_at(buf, offset) }
    }

    fn prefetch(&self, offset: u64, len: u64) -> bool {
        os::prefetch(&self.0, offset, len)
    }

    fn drop_cached(&self, offset: u64, len: u64) {
        os::drop_cached(&self.0, offset, len);
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write_all_at(data, offset)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        os::preallocate(&self.0, len).unwrap_or_else(|| {
            let zeros = vec![0; 1 << 20];
            let mut at = self.len()?;
            while at < len {
                let count = (len - at).min(zeros.len() as u64);
                self.write_at(at, &zeros[..count as usize])?;
                at += count;
            }
            Ok(())
        })
    }

    fn reserve(&self, len: u64) -> io::Result<()> {
        os::preallocate(&self.0, len).unwrap_or_else(|| self.set_len(self.len()?.max(len)))
    }

    fn is_reserved(&self) -> io::Result<bool> {
        // ZFS accepts `fallocate`, but creates a sparse file.
        let file = self.0.metadata()?;
        Ok(file.blocks().saturating_mul(STAT_BLOCK_BYTES) >= file.len())
    }

    fn clear(&self, len: u64) -> io::Result<()> {
        if self.len()? > len {
            self.set_len(len)?;
        }
        os::zero_range(&self.0, len).unwrap_or_else(|| {
            self.set_len(0)?;
            self.allocate(len)
        })
    }

    // Neither `O_DIRECT` nor `RWF_DSYNC` is faster than a write and this call: on ext4, all three take 120 to 141 µs,
    // and differ only by noise.
    //
    // On macOS, where `fsync` leaves the data in the drive's cache, `sync_data` and `sync_all` use `F_FULLFSYNC`. They
    // fail on a file system that lacks it, and do not fall back to the weaker call.
    fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }
}

/// Warns if all users can access a data directory. It is not changed, because it may be a mount or another user's.
/// Group permissions are left to the operator: Kubernetes grants them with `fsGroup`.
pub(crate) fn warn_if_accessible(dir: &Path) {
    const OF_OTHERS: u32 = 0o007;
    if let Some(mode) = fs::metadata(dir).ok().map(|found| found.mode() & 0o777).filter(|mode| mode & OF_OTHERS != 0) {
        let dir = dir.display();
        tracing::warn!(
            "other users of this machine have access to the data directory (mode {mode:04o}): chmod 700 {dir}"
        );
    }
}

/// Restores the owner's permissions that a umask has removed.
fn undo_umask(file: fs::File) -> fs::File {
    if file.metadata().is_ok_and(|found| found.mode() & FILE_MODE != FILE_MODE) {
        // Some file systems have no modes.
        let _ = file.set_permissions(fs::Permissions::from_mode(FILE_MODE));
    }
    file
}

/// Creates one directory, regardless of the umask.
fn make_dir(dir: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(DIR_MODE).create(dir)?;
    if fs::metadata(dir)?.mode() & DIR_MODE != DIR_MODE {
        // Some file systems have no modes.
        let _ = fs::set_permissions(dir, fs::Permissions::from_mode(DIR_MODE));
    }
    Ok(())
}

fn is_missing(path: &Path) -> bool {
    !path.as_os_str().is_empty() && fs::metadata(path).is_err_and(|e| e.kind() == io::ErrorKind::NotFound)
}

/// Whether the error means that the directory does not support syncing, rather than that a sync failed.
fn cannot_be_synced(error: &io::Error) -> bool {
    let not_writable = [Errno::ACCESS, Errno::PERM, Errno::ROFS];
    Errno::from_io_error(error).is_some_and(|e| not_writable.contains(&e) || os::SYNC_UNSUPPORTED.contains(&e))
}

impl Disk for RealDisk {
    type File = RealFile;
    type Wake = Unpark;
    type Lock = RealLock;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<RealFile> {
        let create = matches!(mode, OpenMode::Create);
        let create_new = matches!(mode, OpenMode::CreateNew);
        let mut options = fs::OpenOptions::new();
        options.read(true).write(!matches!(mode, OpenMode::Read)).create(create).create_new(create_new);
        let file = options.mode(FILE_MODE).open(path)?;
        Ok(RealFile(if create || create_new { undo_umask(file) } else { file }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            // Quorate creates only files with UTF-8 names.
            names.extend(entry?.file_name().into_string());
        }
        names.sort();
        Ok(names)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        let made: Vec<&Path> = dir.ancestors().take_while(|dir| is_missing(dir)).collect();
        made.iter().rev().try_for_each(|dir| make_dir(dir))?;
        // Fails if a file has this name.
        fs::DirBuilder::new().recursive(true).mode(DIR_MODE).create(dir)?;
        // Sync all ancestors: an earlier process may have been killed between creating one and syncing it.
        for dir in dir.ancestors().filter(|dir| !dir.as_os_str().is_empty()) {
            let parent = dir.parent().filter(|p| !p.as_os_str().is_empty()).unwrap_or(Path::new("."));
            match self.sync_dir(parent) {
                // A directory that this process created must be durable. An existing one may come from a killed node,
                // but not where directories cannot be created (a read-only file system, an automount, another user's
                // directory). There, no sync is missing.
                Err(e) if !made.contains(&dir) && cannot_be_synced(&e) => {}
                other => other?,
            }
        }
        Ok(())
    }

    // Not in slices: freeing a log segment 1 MiB at a time cuts the longest sync delay from 87 to 10 ms, but takes
    // twice as long overall, and raises the p99 write latency from 3.7 to 9.5 ms.
    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        fs::File::open(dir)?.sync_all()
    }

    fn lock(&self, dir: &Path) -> io::Result<RealLock> {
        let own = fs::File::open(dir)?;
        if let Err(fs::TryLockError::WouldBlock) = own.try_lock() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let path = dir.join(LOCK);
        let mut to_write = fs::OpenOptions::new();
        let file = match to_write.write(true).create(true).truncate(false).mode(FILE_MODE).open(&path) {
            // A process with only read access can still find out whether another one holds the lock.
            Err(e) if matches!(e.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem) => {
                fs::File::open(&path).map_err(|_| e)?
            }
            opened => undo_umask(opened?),
        };
        match file.try_lock() {
            Ok(()) => Ok(RealLock { dir: own, file, path, token: None }),
            Err(fs::TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(fs::TryLockError::Error(e)) => Err(e),
        }
    }

    fn holds(&self, dir: &Path, lock: &RealLock) -> io::Result<bool> {
        let held = lock.dir.metadata()?;
        match fs::metadata(dir) {
            Ok(found) => Ok((found.dev(), found.ino()) == (held.dev(), held.ino())),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(e) => Err(e),
        }
    }

    fn take(&self, lock: &mut RealLock) -> io::Result<()> {
        lock.token = Some(write_token(&lock.file, &lock.path)?);
        Ok(())
    }

    fn is_taken(&self, dir: &Path, lock: &RealLock) -> io::Result<bool> {
        // Reopened each time, so that a network file system revalidates the file with its server.
        match fs::read(dir.join(LOCK)) {
            Ok(found) => Ok(lock.token.as_ref().is_some_and(|token| *token != found)),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(e) => Err(e),
        }
    }

    fn volume_bytes(&self, dir: &Path) -> Option<u64> {
        let volume = rustix::fs::statvfs(dir).ok()?;
        Some(volume.f_blocks.saturating_mul(volume.f_frsize)).filter(|bytes| *bytes > 0)
    }

    fn free_bytes(&self, path: &Path) -> Option<u64> {
        let volume = rustix::fs::statvfs(path).ok()?;
        // A size of zero means unlimited or unknown.
        (volume.f_blocks > 0).then(|| volume.f_bavail.saturating_mul(volume.f_frsize))
    }

    fn throttle(&self, pause: Duration) {
        std::thread::sleep(pause);
    }

    fn start<W: Worker>(&self, name: &str, worker: W) -> Unpark {
        let urgent = URGENT.contains(&name);
        let prepare = move || {
            if !urgent {
                os::lower_thread_priority();
            }
        };
        worker::start(name, prepare, worker)
    }
}

#[cfg(test)]
mod tests;
