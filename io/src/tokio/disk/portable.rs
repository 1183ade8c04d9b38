//! The items of `linux.rs` for other Unix systems, such as macOS. The disk then behaves as on a Linux file system that
//! supports none of those calls: it is as durable, but slower, and its reserve is sparse.
//!
//! `--cfg quorate_portable` selects this file on Linux, so that `.ci/run portable` can test it.

use std::fs::File;
use std::io;

use rustix::io::Errno;

/// The errors of a directory that does not support syncing. `ENOTSUP` and `EOPNOTSUPP` differ on macOS, whose full sync
/// is an ioctl (`ENOTTY`). Some systems sync only what is open for writing (`EBADF`).
pub(super) const SYNC_UNSUPPORTED: &[Errno] =
    &[Errno::INVAL, Errno::NOTSUP, Errno::NOSYS, Errno::OPNOTSUPP, Errno::NOTTY, Errno::BADF];

/// POSIX has no read that fails instead of waiting for the disk, so every read counts as one that may block.
pub(super) fn read_cached(_: &File, _offset: u64, _buf: &mut [u8]) -> usize {
    0
}

pub(super) fn prefetch(_: &File, _offset: u64, _len: u64) -> bool {
    false
}

/// macOS has no `posix_fadvise`. The retry of a corrupt read may therefore get the same bytes from the cache, and a
/// transient fault then counts as corruption on the disk.
pub(super) fn drop_cached(_: &File, _offset: u64, _len: u64) {}

/// macOS has no `posix_fallocate`. Its `F_PREALLOCATE` adds to the file's space at every call, and a copy-on-write file
/// system such as APFS needs new space for an overwrite anyway.
pub(super) fn preallocate(_: &File, _len: u64) -> Option<io::Result<()>> {
    None
}

pub(super) fn zero_range(_: &File, _len: u64) -> Option<io::Result<()>> {
    None
}

/// In POSIX a nice value belongs to the process, so `setpriority` would slow down the whole program.
pub(super) fn lower_thread_priority() {}

#[cfg(test)]
mod tests {
    use quorate_core::disk::{Disk, File, OpenMode};

    use crate::platform::DynDisk;
    use crate::reserve::{FILE_NAME, Reserve};
    use crate::tokio::RealDisk;

    #[test]
    fn sparse_reserve_detects_a_full_disk_and_segments_are_allocated() {
        let dir = tempfile::tempdir().unwrap();
        let reserve = Reserve::open(&DynDisk::new(RealDisk), dir.path(), 1 << 20, 0).unwrap();
        assert!(reserve.is_sparse() && !reserve.is_full());
        RealDisk.remove(&dir.path().join(FILE_NAME)).unwrap();
        let more_than_fits = RealDisk.volume_bytes(dir.path()).unwrap() + 1;
        assert!(Reserve::open(&DynDisk::new(RealDisk), dir.path(), more_than_fits, 0).unwrap().is_full());

        let segment = RealDisk.open(&dir.path().join("segment"), OpenMode::CreateNew).unwrap();
        segment.allocate(3 << 19).unwrap();
        assert!(segment.is_reserved().unwrap());
        segment.clear(5 << 19).unwrap();
        assert!(segment.is_reserved().unwrap());
    }
}
