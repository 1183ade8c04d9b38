//! Reads a file that has bad sectors.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_core::disk::File;
use quorate_core::log::format::BLOCK_BYTES;

use crate::store::error::EIO;

/// A read-only file in which an unreadable block reads as invalid bytes, so that it counts as any other corruption.
#[derive(Debug)]
pub(super) struct TolerantFile<F> {
    file: F,
    bad_end: AtomicU64,
}

impl<F: File> TolerantFile<F> {
    pub(super) fn new(file: F) -> Self {
        Self { file, bad_end: AtomicU64::new(0) }
    }

    /// The end of the last block that a read has found unreadable; 0 if there is none.
    pub(super) fn bad_end(&self) -> u64 {
        self.bad_end.load(Ordering::Relaxed)
    }
}

fn is_bad_sector(read: &io::Result<usize>) -> bool {
    read.as_ref().is_err_and(|error| error.raw_os_error() == Some(EIO))
}

fn read_only() -> io::Result<()> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl<F: File> File for TolerantFile<F> {
    fn read_once(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        let whole = self.file.read_once(offset, buf);
        if !is_bad_sector(&whole) {
            return whole;
        }
        // The bad sector may be in a later block. The caller continues after a short read.
        let len = buf.len().min((BLOCK_BYTES - offset % BLOCK_BYTES) as usize);
        let first = self.file.read_once(offset, &mut buf[..len]);
        if !is_bad_sector(&first) {
            return first;
        }
        // Zeros would pass for space that was never written.
        buf[..len].fill(0xff);
        self.bad_end.fetch_max(offset + len as u64, Ordering::Relaxed);
        Ok(len)
    }

    fn drop_cached(&self, offset: u64, len: u64) {
        self.file.drop_cached(offset, len);
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn write_at(&self, _: u64, _: &[u8]) -> io::Result<()> {
        read_only()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        read_only()
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        read_only()
    }

    fn sync(&self) -> io::Result<()> {
        read_only()
    }
}
