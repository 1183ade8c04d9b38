//! The disk's system calls that only Linux has. `portable.rs` has the same items for other systems.

use std::fs::File;
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;

use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate};
use rustix::io::{Errno, ReadWriteFlags, preadv2};

/// The errors of a directory that does not support syncing.
pub(super) const SYNC_UNSUPPORTED: &[Errno] = &[Errno::INVAL, Errno::NOTSUP, Errno::NOSYS];
/// The nice value of a thread with a low priority.
const NICE: i32 = 5;
/// The largest folio. The page cache drops a folio only as a whole.
const FOLIO_BYTES: u64 = 2 << 20;

pub(super) fn read_cached(file: &File, offset: u64, buf: &mut [u8]) -> usize {
    // Treat any error as a cache miss: the blocking read reports real errors.
    preadv2(file, &mut [IoSliceMut::new(buf)], offset, ReadWriteFlags::NOWAIT).unwrap_or(0)
}

pub(super) fn prefetch(file: &File, offset: u64, len: u64) -> bool {
    // A file system that does not support `NOWAIT` returns another error.
    let is_missing = preadv2(file, &mut [IoSliceMut::new(&mut [0])], offset + len / 2, ReadWriteFlags::NOWAIT);
    is_missing == Err(Errno::AGAIN) && fadvise(file, offset, NonZeroU64::new(len), Advice::WillNeed).is_ok()
}

pub(super) fn drop_cached(file: &File, offset: u64, len: u64) {
    let begin = offset - offset % FOLIO_BYTES;
    let end = offset.saturating_add(len).checked_next_multiple_of(FOLIO_BYTES);
    // No length means up to the end of the file. Dirty pages stay, and an error is harmless.
    let _ = fadvise(file, begin, end.and_then(|end| NonZeroU64::new(end - begin)), Advice::DontNeed);
}

/// Allocates the first `len` bytes without writing them; `None` if the file system cannot.
pub(super) fn preallocate(file: &File, len: u64) -> Option<io::Result<()>> {
    if_supported(fallocate(file, FallocateFlags::empty(), 0, len))
}

/// Allocates and zeroes the first `len` bytes without writing them; `None` if the file system cannot.
pub(super) fn zero_range(file: &File, len: u64) -> Option<io::Result<()>> {
    if_supported(fallocate(file, FallocateFlags::ZERO_RANGE, 0, len))
}

pub(super) fn lower_thread_priority() {
    // On Linux this affects only the calling thread. If it is denied, the thread keeps the normal priority.
    let _ = rustix::process::setpriority_process(None, NICE);
}

fn if_supported(done: Result<(), Errno>) -> Option<io::Result<()>> {
    (done != Err(Errno::OPNOTSUPP)).then(|| Ok(done?))
}
