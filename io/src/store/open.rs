//! Opens a store's directory (crash recovery), and verifies its integrity.

use std::io;
use std::ops::Bound::Unbounded;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_core::disk::{Disk, OpenMode, read_file};
use quorate_core::probe;
use quorate_core::snapshot::Manifest;
use quorate_core::state_keys::is_machine_key;
use quorate_core::store_file::decode_current;
use quorate_core::store_index::FileId;

use super::builder::GenerationBuilder;
use super::directory::{
    CURRENT, FIRST_GENERATION, StoreDirectory, decode_error, generation_of, marker_name, remove_if_exists, store_name,
};
use super::index::IndexView;
use super::redb::{IndexFile, RedbResultExt, StoreFile, open_blocks, open_database, start_redb, with_writes};
use super::values::ValueFile;
use super::{Result, StoreError};
use crate::disk::reread::drop_cached;
use crate::platform::DynDisk;

const INSPECT_CACHE_BYTES: usize = 16 << 20;

/// Opens the current generation, or creates the first. Removes the leftovers of interrupted commits, transfers and
/// rewrites.
pub(crate) fn open(disk: &DynDisk, store_dir: &StoreDirectory) -> Result<IndexView> {
    let dir = &store_dir.dir;
    disk.create_dir_all(dir).map_err(|e| StoreError::io(dir, e))?;
    let current = store_dir.read_current(disk, &store_dir.list(disk)?)?;
    match current {
        // `CURRENT` may not be durable if an earlier process failed to sync it.
        Some(generation) => store_dir.switch(disk, generation)?,
        None => disk.sync_dir(dir).map_err(|e| StoreError::io(dir, e))?,
    }
    let names = store_dir.list(disk)?;
    for name in &names {
        let path = dir.join(name);
        let is_current = generation_of(name).is_none_or(|n| current == Some(n)) && !name.ends_with(".new");
        if name.starts_with("store-") && current.is_none() && *name != store_name(FIRST_GENERATION) {
            return Err(StoreError::corrupt(&path, format!("{CURRENT}, which names the current index, is missing")));
        }
        if !is_current {
            probe!("store: a start removes what an interrupted change left");
            disk.remove(&path).map_err(|e| StoreError::io(&path, e))?;
        } else if name.starts_with("damaged-") {
            probe!("store: a start finds the marker of a corruption");
            let what = read_file(disk, &path).map_err(|e| StoreError::io(&path, e))?;
            let what = format!("detected at run time: {}", String::from_utf8_lossy(&what));
            return Err(StoreError::corrupt(&dir.join(store_name(current.unwrap_or_default())), what));
        }
    }
    let view = match current {
        Some(generation) => open_existing(disk, store_dir, generation)?,
        None => {
            let builder = GenerationBuilder::start(disk, store_dir, FIRST_GENERATION, None)?;
            builder.finish(&Manifest::default())?.install(disk, store_dir)?
        }
    };
    for name in names.iter().filter(|name| FileId::parse(name).is_some_and(|id| !view.refers_to(id))) {
        probe!("value files: a start removes an unreferenced file");
        remove_if_exists(disk, &dir.join(name))?;
    }
    Ok(view)
}

fn open_existing(disk: &DynDisk, store_dir: &StoreDirectory, generation: u64) -> Result<IndexView> {
    let path = store_dir.path(generation);
    let blocks = open_blocks(disk, &path, generation, OpenMode::Existing, store_dir.reserve.clone())?;
    let synced = match &store_dir.reserve {
        Some(reserve) => reserve.spend_unguarded(|| blocks.resync_header()),
        None => blocks.resync_header(),
    };
    synced.map_err(|e| StoreError::io(&path, e))?;
    blocks.enable_spill();
    let file = Arc::new(open_database(store_dir, blocks)?);
    IndexView::load(file, |id| Ok(ValueFile::open(disk, &store_dir.dir, id)?.removed_by(store_dir)))
}

/// What [`inspect`] found.
pub(crate) struct StoreInspection {
    pub(crate) path: PathBuf,
    pub(crate) manifest: Manifest,
    pub(crate) pairs: u64,
    /// How many rows have a corrupt value, and the error of the first.
    pub(crate) corrupt_values: u64,
    pub(crate) first_corruption: Option<StoreError>,
}

/// Verifies every live block and value of the store in `dir`; `None` if there is no store. Read-only: redb's writes
/// stay in memory.
pub(crate) fn inspect(disk: &DynDisk, dir: &Path) -> Result<Option<StoreInspection>> {
    let current = dir.join(CURRENT);
    let bytes = match read_file(disk, &current) {
        Ok(bytes) => bytes,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(StoreError::io(&current, e)),
    };
    let generation = decode_current(&bytes).map_err(|e| decode_error(&current, e))?;
    let path = dir.join(store_name(generation));
    match read_file(disk, &dir.join(marker_name(generation))) {
        Ok(what) => return Err(StoreError::corrupt(&path, String::from_utf8_lossy(&what))),
        Err(e) if e.kind() == io::ErrorKind::NotFound => {}
        Err(e) => return Err(StoreError::io(&path, e)),
    }
    check(disk, dir, generation).map(Some)
}

/// How much of a store is readable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreCondition {
    Intact,
    /// The index is intact, so a node can run with this store.
    CorruptValues,
    Corrupt,
}

/// Rereads all live data from the disk after [`open`] reported corruption. If it is intact, removes the corruption
/// marker, so that the next open succeeds.
pub(crate) fn recheck(disk: &DynDisk, store_dir: &StoreDirectory) -> Result<StoreCondition> {
    let names = store_dir.list(disk)?;
    let Ok(Some(generation)) = store_dir.read_current(disk, &names) else { return Ok(StoreCondition::Corrupt) };
    let mut files = names.iter().filter(|name| **name == store_name(generation) || FileId::parse(name).is_some());
    // An unreadable file counts as corrupt.
    if files.any(|name| drop_cached(disk, &store_dir.dir.join(name)).is_err()) {
        return Ok(StoreCondition::Corrupt);
    }
    match check(disk, &store_dir.dir, generation) {
        Err(_) => Ok(StoreCondition::Corrupt),
        Ok(found) if found.corrupt_values > 0 => Ok(StoreCondition::CorruptValues),
        Ok(_) => {
            remove_if_exists(disk, &store_dir.dir.join(marker_name(generation)))?;
            Ok(StoreCondition::Intact)
        }
    }
}

fn check(disk: &DynDisk, dir: &Path, generation: u64) -> Result<StoreInspection> {
    let path = dir.join(store_name(generation));
    let blocks = open_blocks(disk, &path, generation, OpenMode::Read, None)?;
    let backing = StoreFile { path: path.clone(), blocks: Arc::new(blocks) };
    backing.blocks.keep_in_memory();
    let mut database = start_redb(&backing, INSPECT_CACHE_BYTES)?;
    // Reads only the pages of the newest commit: in other blocks, a torn write after a power loss is not corruption.
    // redb may repair its free-space records in memory, which does not affect the key-value pairs.
    with_writes(&backing, || database.check_integrity().at(&backing))?;
    let file = Arc::new(IndexFile::read_only(backing, generation, database));
    let view = IndexView::load(file, |id| ValueFile::open(disk, dir, id))?;
    view.verify()?;
    let mut found = StoreInspection {
        path,
        manifest: view.manifest().clone(),
        pairs: 0,
        corrupt_values: 0,
        first_corruption: None,
    };
    for pair in view.rows(Unbounded, Unbounded)? {
        let (key, row) = pair?;
        match row.read() {
            Ok(_) => {}
            Err(error) if error.is_bad_data() => {
                found.corrupt_values += 1;
                found.first_corruption.get_or_insert(error);
            }
            Err(error) => return Err(error),
        }
        found.pairs += u64::from(is_machine_key(&key));
    }
    Ok(found)
}
