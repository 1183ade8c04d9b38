//! The index file of one generation: a redb database in checksummed blocks (see `blocks`), behind the disk seam.
//!
//! ```text
//! table state    the rows. In format 1 a row is the value; for format 2 see quorate_core::store_index
//! table counts   format 2: each bucket's lower bound and number of rows (see `counts`)
//! table meta     "format"      u16, little-endian
//!                "generation"  u64, little-endian: the same as in the file name
//!                "manifest"    D and the membership at D (quorate_core::snapshot::Manifest)
//!                "usage"       format 2: the value files (quorate_core::store_index::FileUsage)
//! ```
//!
//! Everything that takes a `Disk` or a write transaction runs inside a disk worker's step. Commits are two-phase, so
//! that redb never falls back to the previous commit. They include redb's allocator state (quick repair), so that crash
//! recovery reads only a few pages.

use std::io::{self, ErrorKind};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ::redb::{Database, Durability, TableDefinition, WriteTransaction};
use quorate_core::disk::{Disk, File, OpenMode};
use quorate_core::store_file::StoreFileError;

use super::blocks::{BlockFile, OpenBlocksError, RedbBackend};
use super::directory::{CURRENT, StoreDirectory, decode_error};
use super::removal::FileRemover;
use super::{Result, StoreError};
use crate::platform::DynDisk;
use crate::reserve::{DeferrableFile, Reserve};

pub(super) const STATE: TableDefinition<'static, &[u8], &[u8]> = TableDefinition::new("state");
pub(super) const COUNTS: TableDefinition<'static, &[u8], u64> = TableDefinition::new("counts");
pub(super) const META: TableDefinition<'static, &str, &[u8]> = TableDefinition::new("meta");

/// Converts redb's errors, adding the file name.
pub(super) trait RedbResultExt<T> {
    fn at(self, backing: &StoreFile) -> Result<T>;
}

impl<T, E: Into<::redb::Error>> RedbResultExt<T> for Result<T, E> {
    fn at(self, backing: &StoreFile) -> Result<T> {
        let path = &backing.path;
        self.map_err(|error| {
            // After the first error redb only reports that there was an earlier one.
            if let Some(what) = backing.blocks.corruption() {
                return StoreError::corrupt(path, what);
            }
            match error.into() {
                ::redb::Error::Io(e) if matches!(e.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof) => {
                    StoreError::corrupt(path, e.to_string())
                }
                ::redb::Error::Io(e) => StoreError::io(path, e),
                ::redb::Error::PreviousIo => {
                    StoreError::io(path, io::Error::other("an earlier operation on it failed"))
                }
                other => StoreError::corrupt(path, other.to_string()),
            }
        })
    }
}

/// The path and the blocks of an index file.
#[derive(Clone)]
pub(super) struct StoreFile {
    pub(super) path: PathBuf,
    pub(super) blocks: Arc<BlockFile>,
}

/// A database owned by a closing job. If the job never runs, dropping the database must not write.
struct ClosingDatabase {
    database: Option<Database>,
    blocks: Arc<BlockFile>,
}

impl Drop for ClosingDatabase {
    fn drop(&mut self) {
        self.blocks.fence();
        self.database = None;
    }
}

/// An open index file, shared by its views. Dropping redb's handle writes, so the last view leaves that to the disk
/// worker.
pub(super) struct IndexFile {
    pub(super) backing: StoreFile,
    pub(super) generation: u64,
    database: Option<Database>,
    /// The file is durably unreferenced, and may be removed.
    obsolete: AtomicBool,
    /// Hands the database to the disk worker; the flag says whether to remove the file.
    close: Box<dyn Fn(ClosingDatabase, bool) + Send + Sync>,
}

impl IndexFile {
    /// A read-only database. The file is fenced before the database is dropped.
    pub(super) fn read_only(backing: StoreFile, generation: u64, database: Database) -> Self {
        let close = Box::new(|closing: ClosingDatabase, _| drop(closing));
        Self { backing, generation, database: Some(database), obsolete: AtomicBool::new(false), close }
    }

    /// Sets whether the file is removed when it is dropped.
    pub(super) fn set_obsolete(&self, obsolete: bool) {
        self.obsolete.store(obsolete, Ordering::Release);
    }

    pub(super) fn database(&self) -> &Database {
        self.database.as_ref().expect("taken by drop only")
    }
}

impl Drop for IndexFile {
    fn drop(&mut self) {
        let closing = ClosingDatabase { database: self.database.take(), blocks: self.backing.blocks.clone() };
        (self.close)(closing, self.obsolete.load(Ordering::Acquire));
    }
}

/// Runs a redb operation that may write. redb reports most corruption as an error, but some as a panic.
pub(super) fn with_writes<T>(backing: &StoreFile, op: impl FnOnce() -> Result<T>) -> Result<T> {
    let _writing = backing.blocks.write_guard();
    let done = catch_unwind(AssertUnwindSafe(op));
    done.unwrap_or_else(|_| Err(StoreError::corrupt(&backing.path, "redb cannot read it")))
}

/// Opens redb on a block file. redb writes while it opens.
pub(super) fn start_redb(backing: &StoreFile, cache_bytes: usize) -> Result<Database> {
    let backend = RedbBackend(backing.blocks.clone());
    with_writes(backing, || Database::builder().set_cache_size(cache_bytes).create_with_backend(backend).at(backing))
}

/// Opens a database that the disk worker will close.
pub(super) fn open_database(store_dir: &StoreDirectory, blocks: BlockFile) -> Result<IndexFile> {
    let generation = blocks.generation;
    let backing = StoreFile { path: store_dir.path(generation), blocks: Arc::new(blocks) };
    let database = start_redb(&backing, store_dir.cache_bytes)?;
    let remover = FileRemover::new(store_dir);
    let path = backing.path.clone();
    let close = Box::new(move |mut closing: ClosingDatabase, remove: bool| {
        let len = closing.blocks.written_bytes();
        remover.jobs.post(move |_| {
            if remove {
                closing.blocks.fence();
            }
            let _writing = closing.blocks.write_guard();
            drop(closing.database.take());
        });
        if remove {
            remover.remove(&path, len);
        }
    });
    Ok(IndexFile { backing, generation, database: Some(database), obsolete: AtomicBool::new(false), close })
}

pub(super) fn open_blocks(
    disk: &DynDisk,
    path: &Path,
    generation: u64,
    mode: OpenMode,
    reserve: Option<Reserve>,
) -> Result<BlockFile> {
    read_blocks(Box::new(DeferrableFile::new(open_file(disk, path, mode)?, reserve)), path, generation)
}

pub(super) fn open_file(disk: &DynDisk, path: &Path, mode: OpenMode) -> Result<<DynDisk as Disk>::File> {
    disk.open(path, mode).map_err(|error| match error.kind() {
        ErrorKind::NotFound => StoreError::corrupt(path, format!("{CURRENT} names it, and it is missing")),
        _ => StoreError::io(path, error),
    })
}

pub(super) fn read_blocks(file: Box<dyn File>, path: &Path, generation: u64) -> Result<BlockFile> {
    BlockFile::open(file, generation).map_err(|error| match error {
        OpenBlocksError::Io(e) => StoreError::io(path, e),
        OpenBlocksError::Header(StoreFileError::Damaged) => {
            StoreError::corrupt(path, "the header at offset 0: neither copy is valid")
        }
        OpenBlocksError::Header(error) => decode_error(path, error),
    })
}

pub(super) fn begin_write(file: &IndexFile) -> Result<WriteTransaction> {
    let mut write = file.database().begin_write().at(&file.backing)?;
    write.set_durability(Durability::Immediate).at(&file.backing)?;
    write.set_two_phase_commit(true);
    write.set_quick_repair(true);
    Ok(write)
}
