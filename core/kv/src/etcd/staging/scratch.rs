//! Temporary storage: in memory while it is small, and then in an unlinked file.
//!
//! It holds pairs: `key length u32 | value length u32 | key | value`, little-endian.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fmt, io};

use bytes::{Buf, BufMut, Bytes};
use quorate_core::disk::{Disk, File, OpenMode};

use crate::etcd::error::{EtcdError, EtcdResult};
use crate::tuning::STAGING;

const PAIR_HEADER_BYTES: usize = 8;

type CreateFile = dyn Fn() -> io::Result<Box<dyn File>> + Send + Sync;

/// Where a conversion keeps what does not fit into its memory.
#[derive(Clone)]
pub struct Scratch {
    create: Option<Arc<CreateFile>>,
    pub(super) memory_bytes: usize,
}

impl Scratch {
    /// Uses unlinked files in `dir`, which is created if necessary. `nonce` makes their names unique.
    pub fn in_directory(disk: impl Disk, dir: PathBuf, nonce: u64) -> Self {
        let next = AtomicU64::new(nonce);
        let create = move || {
            disk.create_dir_all(&dir)?;
            let path = dir.join(format!("quorate-{:016x}.tmp", next.fetch_add(1, Ordering::Relaxed)));
            let file = disk.open(&path, OpenMode::CreateNew)?;
            disk.remove(&path).map(|()| Box::new(file) as Box<dyn File>)
        };
        Self { create: Some(Arc::new(create)), memory_bytes: STAGING.memory_bytes.get() }
    }

    /// Uses only memory, which is then not bounded.
    pub fn in_memory() -> Self {
        Self { create: None, memory_bytes: STAGING.memory_bytes.get() }
    }

    /// Creates a file that disappears when it is closed.
    ///
    /// # Errors
    /// A disk error, or there is no directory.
    pub fn file(&self) -> io::Result<Box<dyn File>> {
        self.create.as_ref().ok_or(io::ErrorKind::Unsupported)?()
    }

    /// The same, with runs and buffers of another size.
    #[must_use]
    pub fn with_memory(self, memory_bytes: usize) -> Self {
        Self { memory_bytes, ..self }
    }
}

impl fmt::Debug for Scratch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scratch").field("memory_bytes", &self.memory_bytes).finish_non_exhaustive()
    }
}

/// An append-only sequence of pairs.
pub(super) struct Spool {
    scratch: Scratch,
    file: Option<Box<dyn File>>,
    /// The length of the file. The buffer follows it.
    written: u64,
    buffer: Vec<u8>,
}

impl Spool {
    pub(super) fn new(scratch: &Scratch) -> Self {
        Self { scratch: scratch.clone(), file: None, written: 0, buffer: Vec::new() }
    }

    pub(super) fn len(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    pub(super) fn push(&mut self, key: &[u8], value: &[u8]) -> EtcdResult<()> {
        self.buffer.put_u32_le(key.len() as u32);
        self.buffer.put_u32_le(value.len() as u32);
        self.buffer.put_slice(key);
        self.buffer.put_slice(value);
        let is_full = (self.file.is_some() && STAGING.write_bytes.is_reached_by(self.buffer.len()))
            || self.buffer.len() >= self.scratch.memory_bytes;
        if !is_full || self.scratch.create.is_none() {
            return Ok(());
        }
        let file = self.file.take().map_or_else(|| self.scratch.file(), Ok).map_err(EtcdError::Scratch)?;
        self.file.insert(file).write_at(self.written, &self.buffer).map_err(EtcdError::Scratch)?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        self.buffer.shrink_to(2 * STAGING.write_bytes.get());
        Ok(())
    }

    /// Appends the bytes from `at` to `end` to `to`.
    fn read(&self, at: u64, end: u64, to: &mut Vec<u8>) -> EtcdResult<()> {
        if let Some(file) = self.file.as_ref().filter(|_| at < self.written) {
            let start = to.len();
            let len = (end.min(self.written) - at) as usize;
            to.resize(start + len, 0);
            if file.read_at(at, &mut to[start..]).map_err(EtcdError::Scratch)? < len {
                return Err(EtcdError::Scratch(io::ErrorKind::UnexpectedEof.into()));
            }
        }
        let [at, end] = [at, end].map(|position| position.saturating_sub(self.written) as usize);
        to.extend_from_slice(&self.buffer[at..end]);
        Ok(())
    }
}

/// Reads the pairs in a part of a spool.
#[derive(Clone)]
pub(super) struct SpoolReader {
    at: u64,
    end: u64,
    unread: Bytes,
}

impl SpoolReader {
    pub(super) fn new(at: u64, end: u64) -> Self {
        Self { at, end, unread: Bytes::new() }
    }

    /// The next key, and the length of its value, which must be [taken](Self::take) next.
    pub(super) fn next_key(&mut self, spool: &Spool) -> EtcdResult<Option<(Bytes, usize)>> {
        if self.unread.is_empty() && self.at == self.end {
            return Ok(None);
        }
        let mut header = self.take(spool, PAIR_HEADER_BYTES)?;
        let key_len = header.get_u32_le() as usize;
        let value_len = header.get_u32_le() as usize;
        Ok(Some((self.take(spool, key_len)?, value_len)))
    }

    pub(super) fn take(&mut self, spool: &Spool, len: usize) -> EtcdResult<Bytes> {
        if let missing @ 1.. = len.saturating_sub(self.unread.len()) as u64 {
            if missing > self.end - self.at {
                return Err(EtcdError::Scratch(io::ErrorKind::InvalidData.into()));
            }
            let end = self.end.min(self.at + missing.max(STAGING.read_bytes.get()));
            let mut bytes = self.unread.to_vec();
            spool.read(self.at, end, &mut bytes)?;
            self.at = end;
            self.unread = bytes.into();
        }
        let taken = self.unread.split_to(len);
        if STAGING.read_bytes.is_exceeded_by(len as u64) {
            // The reader of each run must not retain a large value.
            self.unread = Bytes::copy_from_slice(&self.unread);
        }
        Ok(taken)
    }
}
