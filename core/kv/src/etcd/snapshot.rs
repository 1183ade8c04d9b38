//! An etcd snapshot: a bbolt file, followed by its SHA-256. A copy of `member/snap/db` has no hash.

use std::sync::Arc;

use quorate_core::NodeId;
use quorate_core::disk::File;

use super::bolt::{self, BoltReader};
use super::convert::{Conversion, Revisions, Summary};
use super::error::{EtcdResult, corrupt};
use super::extras::Header;
use super::sha256::Sha256;
use super::staging::{Scratch, StagedState};
use crate::tuning::ETCD_FILES;

const HASH_BYTES: usize = 32;
/// The length of a database is a multiple of this, which tells whether a hash follows.
const BLOCK_BYTES: u64 = 512;

/// Whether a file that starts with these bytes, at least 20, is an etcd snapshot or database.
pub fn is_etcd_snapshot(start: &[u8]) -> bool {
    bolt::has_magic(start)
}

/// Checks the hash at the end of a snapshot, as its bytes pass.
#[derive(Default)]
pub struct SnapshotHash {
    hash: Sha256,
    /// The last bytes, which may be the hash.
    tail: Vec<u8>,
    len: u64,
}

impl SnapshotHash {
    /// Reads a whole file, and returns whether it has a hash.
    ///
    /// # Errors
    /// The file cannot be read, is incomplete, or does not match its hash.
    pub fn check(file: &dyn File) -> EtcdResult<bool> {
        let mut hash = Self::default();
        let mut buffer = vec![0; ETCD_FILES.snapshot_read_bytes.get()];
        while let read @ 1.. = file.read_at(hash.len, &mut buffer)? {
            ETCD_FILES.snapshot_read_bytes.record(read == buffer.len());
            hash.push(&buffer[..read]);
        }
        hash.finish()
    }

    /// Adds the next bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        self.len += bytes.len() as u64;
        let (passed, last) = bytes.split_at(bytes.len().saturating_sub(HASH_BYTES));
        let leaving = (self.tail.len() + last.len()).saturating_sub(HASH_BYTES);
        self.hash.update(self.tail.drain(..leaving).as_slice());
        self.hash.update(passed);
        self.tail.extend_from_slice(last);
    }

    /// Returns whether the file has a hash.
    ///
    /// # Errors
    /// The file is incomplete, or does not match its hash.
    pub fn finish(&self) -> EtcdResult<bool> {
        match (self.len % BLOCK_BYTES) as usize {
            0 => Ok(false),
            HASH_BYTES if self.hash.clone().finish() == self.tail => Ok(true),
            HASH_BYTES => Err(corrupt("the file is corrupt or incomplete: it does not match the SHA-256 at its end")),
            _ => Err(corrupt(format_args!("the file is incomplete: no etcd snapshot has {} bytes", self.len))),
        }
    }
}

/// An open snapshot.
#[derive(Debug)]
pub struct EtcdSnapshot {
    db: BoltReader,
    has_hash: bool,
}

impl EtcdSnapshot {
    /// Reads the whole file once.
    ///
    /// # Errors
    /// The file cannot be read, or is not a complete snapshot.
    pub fn open(file: Arc<dyn File>) -> EtcdResult<Self> {
        SnapshotHash::check(&*file)?;
        Self::open_unchecked(file)
    }

    /// For a caller that [checks the hash](SnapshotHash::check) meanwhile, and discards all results if that fails.
    ///
    /// # Errors
    /// The file cannot be read, or is not a database.
    pub fn open_unchecked(file: Arc<dyn File>) -> EtcdResult<Self> {
        let len = file.len()?;
        let has_hash = len % BLOCK_BYTES == HASH_BYTES as u64;
        Ok(Self { db: BoltReader::open(file, len)?, has_hash })
    }

    /// Without a hash, the file is a copy of a member's database. It may lack writes that were only in the WAL.
    pub fn has_hash(&self) -> bool {
        self.has_hash
    }

    /// The members of the cluster that wrote the snapshot, and whether it had keys. There are no members unless Quorate
    /// has recorded them.
    ///
    /// # Errors
    /// The file cannot be read, or is corrupt.
    pub fn origin(&self) -> EtcdResult<(Vec<NodeId>, bool)> {
        let header = Header::stored(&self.db)?.unwrap_or_default();
        Ok((header.node_ids.into_iter().map(NodeId).collect(), header.has_keys))
    }

    /// Converts the snapshot. The users' token secrets are derived from `secret`, which must be random.
    ///
    /// # Errors
    /// See [`EtcdError`](super::EtcdError).
    pub fn convert(
        &self,
        revisions: Revisions,
        secret: [u8; 32],
        scratch: &Scratch,
    ) -> EtcdResult<(StagedState, Summary)> {
        Conversion::run(&self.db, revisions, secret, scratch)
    }
}
