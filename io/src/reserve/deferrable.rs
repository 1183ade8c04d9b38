//! A file whose writes can wait until there is space.

use std::io;

use quorate_core::disk::File;

use super::Reserve;
use crate::platform::DynFile;

/// A file that never consumes the reserve. On a volume that reserves nothing, a write fails if it would leave less free
/// space than the remaining reserve.
#[derive(Debug)]
pub(crate) struct DeferrableFile {
    file: DynFile,
    reserve: Option<Reserve>,
}

impl DeferrableFile {
    pub(crate) fn new(file: DynFile, reserve: Option<Reserve>) -> Self {
        Self { file, reserve }
    }
}

impl File for DeferrableFile {
    fn read_cached(&self, offset: u64, buf: &mut [u8]) -> usize {
        self.file.read_cached(offset, buf)
    }

    fn read_once(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.file.read_once(offset, buf)
    }

    fn prefetch(&self, offset: u64, len: u64) -> bool {
        self.file.prefetch(offset, len)
    }

    fn drop_cached(&self, offset: u64, len: u64) {
        self.file.drop_cached(offset, len);
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        if self.reserve.as_ref().is_some_and(|reserve| !reserve.has_space_for(data.len() as u64)) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.file.write_at(offset, data)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.file.allocate(len)
    }

    fn reserve(&self, len: u64) -> io::Result<()> {
        self.file.reserve(len)
    }

    fn is_reserved(&self) -> io::Result<bool> {
        self.file.is_reserved()
    }

    fn clear(&self, len: u64) -> io::Result<()> {
        self.file.clear(len)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::disk::{Disk, OpenMode};

    use super::*;
    use crate::platform::DynDisk;
    use crate::tokio::RealDisk;

    #[test]
    fn deferrable_write_cannot_take_space_released_from_the_reserve() {
        let dir = tempfile::tempdir().unwrap();
        let reserve = Reserve::open(&DynDisk::new(RealDisk), dir.path(), 1 << 20, 0).unwrap();
        let file = DeferrableFile::new(
            DynDisk::new(RealDisk).open(&dir.path().join("file"), OpenMode::Create).unwrap(),
            Some(reserve.clone()),
        );
        let write = || file.write_at(0, b"x").map_err(|error| error.kind());
        let mut attempts = Vec::new();
        let operation = || {
            attempts.push(write());
            if attempts.len() < 2 { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
        };
        reserve.spend(operation).unwrap();
        assert_eq!(attempts, [Ok(()), Err(io::ErrorKind::StorageFull)]);
        assert_eq!(write(), Ok(()));
    }
}
