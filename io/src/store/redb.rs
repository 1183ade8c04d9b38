//! The file of one generation's index: a redb database in checksummed blocks (see `blocks`), behind the disk seam.
//!
//! ```text
//! table state    the rows. In format 1 a row is the value; in format 2 see quorate_core::store_index
//! table counts   format 2: the least key of each bucket, and the number of its rows (see `counts`)
//! table meta     "format"      u16, little-endian
//!                "generation"  u64, little-endian: the one in the file's name
//!                "manifest"    D and the membership there (quorate_core::snapshot::Manifest)
//!                "usage"       format 2: the value files (quorate_core::store_index::Usage)
//! ```
//!
//! Everything that takes a `Disk` or a write transaction runs inside a worker's step. Commits are two-phase, so that redb never falls back from
//! the newest commit to the one before it, and carry redb's allocator state (quick repair), so that opening after a crash reads a few pages
//! and not all of them.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ::redb::{Database, Durability, TableDefinition, WriteTransaction};
use quorate_core::disk::{Disk, OpenMode};
use quorate_core::store_file::StoreFileError;

use super::StoreError;
use super::blocks::{Backend, Blocks, OpenBlocksError};
use super::directory::{CURRENT, StoreDirectory, bytes_error};
use super::removal::Remover;
use crate::reserve::{PatientFile, Reserve};

pub(super) const STATE: TableDefinition<'static, &[u8], &[u8]> = TableDefinition::new("state");
pub(super) const COUNTS: TableDefinition<'static, &[u8], u64> = TableDefinition::new("counts");
pub(super) const META: TableDefinition<'static, &str, &[u8]> = TableDefinition::new("meta");

/// Names the file in redb's errors.
pub(super) trait At<T> {
    fn at(self, place: &StoreFile) -> Result<T, StoreError>;
}

impl<T, E: Into<::redb::Error>> At<T> for Result<T, E> {
    fn at(self, place: &StoreFile) -> Result<T, StoreError> {
        let path = &place.path;
        self.map_err(|error| {
            // After the first error redb only reports that there was an earlier one.
            if let Some(what) = place.blocks.damage() {
                return StoreError::damaged(path, what);
            }
            match error.into() {
                ::redb::Error::Io(e)
                    if matches!(e.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof) =>
                {
                    StoreError::damaged(path, e.to_string())
                }
                ::redb::Error::Io(e) => StoreError::io(path, e),
                ::redb::Error::PreviousIo => {
                    StoreError::io(path, io::Error::other("an earlier operation on it failed"))
                }
                other => StoreError::damaged(path, other.to_string()),
            }
        })
    }
}

/// A store file and the blocks under its database.
#[derive(Clone)]
pub(super) struct StoreFile {
    pub(super) path: PathBuf,
    pub(super) blocks: Arc<Blocks>,
}

/// A database inside a closing job. If that job is never run, the database must not write as it goes.
struct Closing {
    database: Option<Database>,
    blocks: Arc<Blocks>,
}

impl Drop for Closing {
    fn drop(&mut self) {
        self.blocks.fence();
        self.database = None;
    }
}

/// An open store file, shared by the views into it. Dropping redb's handle writes to the file, so the last view leaves that
/// to the disk worker.
pub(super) struct OpenFile {
    pub(super) place: StoreFile,
    pub(super) generation: u64,
    database: Option<Database>,
    /// The file is durably out of use: it may be removed.
    doomed: AtomicBool,
    /// Hands the database to the disk worker; the flag says whether to remove the file.
    close: Box<dyn Fn(Closing, bool) + Send + Sync>,
}

impl OpenFile {
    /// A database that is only read. It is dropped behind the fence.
    pub(super) fn read_only(place: StoreFile, generation: u64, database: Database) -> Self {
        let close = Box::new(|closing: Closing, _| drop(closing));
        Self { place, generation, database: Some(database), doomed: AtomicBool::new(false), close }
    }

    /// Says whether the file is removed once nothing uses it.
    pub(super) fn set_doomed(&self, doomed: bool) {
        self.doomed.store(doomed, Ordering::Release);
    }

    pub(super) fn database(&self) -> &Database {
        self.database.as_ref().expect("taken by drop only")
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        let closing = Closing { database: self.database.take(), blocks: self.place.blocks.clone() };
        (self.close)(closing, self.doomed.load(Ordering::Acquire));
    }
}

/// Starts redb on blocks; writes, because redb does.
pub(super) fn start_redb(place: &StoreFile, cache_bytes: usize) -> Result<Database, StoreError> {
    let _writing = place.blocks.writing();
    // redb answers most damage by an error, but some by a panic.
    let started = catch_unwind(AssertUnwindSafe(|| {
        let builder = &mut Database::builder();
        builder.set_cache_size(cache_bytes).create_with_backend(Backend(place.blocks.clone())).at(place)
    }));
    started.unwrap_or_else(|_| Err(StoreError::damaged(&place.path, "redb cannot read it")))
}

/// A database that is closed by the disk worker.
pub(super) fn open_database<D: Disk>(
    home: &StoreDirectory<D>,
    generation: u64,
    blocks: Blocks,
) -> Result<OpenFile, StoreError> {
    let place = StoreFile { path: home.path(generation), blocks: Arc::new(blocks) };
    let database = start_redb(&place, home.cache_bytes)?;
    let (remover, path) = (Remover::new(home), place.path.clone());
    let close = Box::new(move |mut closing: Closing, remove: bool| {
        let len = closing.blocks.written_bytes();
        remover.jobs.post(move |_| {
            if remove {
                closing.blocks.fence();
            }
            let _writing = closing.blocks.writing();
            drop(closing.database.take());
        });
        if remove {
            remover.remove(&path, len);
        }
    });
    Ok(OpenFile { place, generation, database: Some(database), doomed: AtomicBool::new(false), close })
}

pub(super) fn open_blocks<D: Disk>(
    disk: &D,
    path: &Path,
    generation: u64,
    mode: OpenMode,
    reserve: Option<Reserve<D>>,
) -> Result<Blocks, StoreError> {
    let file = match disk.open(path, mode) {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => {
            return Err(StoreError::damaged(path, format!("{CURRENT} names it, and it is missing")));
        }
        Err(e) => return Err(StoreError::io(path, e)),
    };
    Blocks::open(Box::new(PatientFile::<D>::new(file, reserve)), generation).map_err(|error| match error {
        OpenBlocksError::Io(e) => StoreError::io(path, e),
        OpenBlocksError::Header(StoreFileError::Damaged) => {
            StoreError::damaged(path, "the header at offset 0: neither copy is whole")
        }
        OpenBlocksError::Header(error) => bytes_error(path, error),
    })
}

pub(super) fn begin_write(file: &OpenFile) -> Result<WriteTransaction, StoreError> {
    let mut write = file.database().begin_write().at(&file.place)?;
    write.set_durability(Durability::Immediate).at(&file.place)?;
    write.set_two_phase_commit(true);
    write.set_quick_repair(true);
    Ok(write)
}
