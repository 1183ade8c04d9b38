//! Opening a store's directory, and checking all of it.

use std::io;
use std::ops::Bound::Unbounded;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ::redb::Database;
use quorate_core::disk::{Disk, OpenMode, read_file};
use quorate_core::snapshot::Manifest;
use quorate_core::state_keys::is_machines;
use quorate_core::store_file::decode_current;
use quorate_core::store_index::FileId;

use super::StoreError;
use super::building::Building;
use super::directory::{
    CURRENT, FIRST_GENERATION, StoreDirectory, bytes_error, generation_of, marker_name, read_current, remove_if_there,
    store_name,
};
use super::index::IndexView;
use super::redb::{At, OpenFile, StoreFile, open_blocks, open_database, start_redb};
use super::values::ValueFile;
use crate::reread::drop_cached;

const INSPECT_CACHE_BYTES: usize = 16 << 20;

/// Opens the current store file, or makes the first; removes what an interrupted commit, transfer or rewrite left.
pub(crate) fn open<D: Disk>(disk: &D, home: &StoreDirectory<D>) -> Result<IndexView, StoreError> {
    let dir = &home.dir;
    disk.create_dir_all(dir).map_err(|e| StoreError::io(dir, e))?;
    let names = disk.list(dir).map_err(|e| StoreError::io(dir, e))?;
    let current = read_current(disk, home, &names)?;
    match current {
        // `CURRENT` may not have reached the medium, if an earlier process failed to sync it.
        Some(generation) => home.switch(disk, generation)?,
        None => disk.sync_dir(dir).map_err(|e| StoreError::io(dir, e))?,
    }
    let names = disk.list(dir).map_err(|e| StoreError::io(dir, e))?;
    for name in &names {
        let path = dir.join(name);
        let counts = generation_of(name).is_none_or(|n| current == Some(n)) && !name.ends_with(".new");
        if name.starts_with("store-") && current.is_none() && *name != store_name(FIRST_GENERATION) {
            return Err(StoreError::damaged(&path, format!("{CURRENT}, which says whether it counts, is missing")));
        }
        if !counts {
            disk.remove(&path).map_err(|e| StoreError::io(&path, e))?;
        } else if name.starts_with("damaged-") {
            let what = read_file(disk, &path).map_err(|e| StoreError::io(&path, e))?;
            let what = format!("found while the node ran: {}", String::from_utf8_lossy(&what));
            return Err(StoreError::damaged(&dir.join(store_name(current.unwrap_or_default())), what));
        }
    }
    let view = match current {
        Some(generation) => open_existing(disk, home, generation)?,
        None => {
            let building = Building::begin(disk, home, FIRST_GENERATION, None)?;
            building.finish(&Manifest::default())?.install(disk, home)?
        }
    };
    for name in names.iter().filter(|name| FileId::parse(name).is_some_and(|id| !view.refers_to(id))) {
        remove_if_there(disk, &dir.join(name))?;
    }
    Ok(view)
}

fn open_existing<D: Disk>(disk: &D, home: &StoreDirectory<D>, generation: u64) -> Result<IndexView, StoreError> {
    let path = home.path(generation);
    let blocks = open_blocks(disk, &path, generation, OpenMode::Existing, home.reserve.clone())?;
    let settled = match &home.reserve {
        Some(reserve) => reserve.spend_unclaimed(|| blocks.settle_header()),
        None => blocks.settle_header(),
    };
    settled.map_err(|e| StoreError::io(&path, e))?;
    blocks.let_spill();
    let file = Arc::new(open_database(home, generation, blocks)?);
    IndexView::load(file, |id| Ok(ValueFile::open(disk, &home.dir, id)?.removed_by(home)))
}

/// What [`inspect`] found.
pub(crate) struct Inspected {
    pub(crate) path: PathBuf,
    pub(crate) manifest: Manifest,
    pub(crate) pairs: u64,
}

/// Reads the store of `dir` and checks every block and every value that counts, without writing: what redb writes stays in memory.
/// `None` if there is none yet.
pub(crate) fn inspect<D: Disk>(disk: &D, dir: &Path) -> Result<Option<Inspected>, StoreError> {
    let current = dir.join(CURRENT);
    let bytes = match read_file(disk, &current) {
        Ok(bytes) => bytes,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(StoreError::io(&current, e)),
    };
    let generation = decode_current(&bytes).map_err(|e| bytes_error(&current, e))?;
    let path = dir.join(store_name(generation));
    match read_file(disk, &dir.join(marker_name(generation))) {
        Ok(what) => return Err(StoreError::damaged(&path, String::from_utf8_lossy(&what))),
        Err(e) if e.kind() == io::ErrorKind::NotFound => {}
        Err(e) => return Err(StoreError::io(&path, e)),
    }
    check(disk, dir, generation).map(Some)
}

/// Looks again for damage that [`open`] has reported, in everything that counts, on the disk. If there is none, the mark is
/// removed, and the next open does not report it.
pub(crate) fn is_whole<D: Disk>(disk: &D, home: &StoreDirectory<D>) -> Result<bool, StoreError> {
    let names = disk.list(&home.dir).map_err(|e| StoreError::io(&home.dir, e))?;
    let Ok(Some(generation)) = read_current(disk, home, &names) else { return Ok(false) };
    let mut files = names.iter().filter(|name| **name == store_name(generation) || FileId::parse(name).is_some());
    // A file that cannot be read counts as damaged.
    if files.any(|name| drop_cached(disk, &home.dir.join(name)).is_err()) || check(disk, &home.dir, generation).is_err()
    {
        return Ok(false);
    }
    remove_if_there(disk, &home.dir.join(marker_name(generation))).map(|()| true)
}

fn check<D: Disk>(disk: &D, dir: &Path, generation: u64) -> Result<Inspected, StoreError> {
    let path = dir.join(store_name(generation));
    let blocks = open_blocks(disk, &path, generation, OpenMode::Read, None)?;
    let place = StoreFile { path: path.clone(), blocks: Arc::new(blocks) };
    place.blocks.keep_in_memory();
    let mut database = start_redb(&place, INSPECT_CACHE_BYTES)?;
    check_pages(&place, &mut database)?;
    let file = Arc::new(OpenFile::read_only(place, generation, database));
    let view = IndexView::load(file, |id| ValueFile::open(disk, dir, id))?;
    view.verify()?;
    let mut pairs = 0;
    for pair in view.rows(Unbounded, Unbounded)? {
        let (key, row) = pair?;
        row.read()?;
        pairs += u64::from(is_machines(&key));
    }
    Ok(Inspected { path, manifest: view.manifest().clone(), pairs })
}

/// Reads every page that the newest commit refers to. In any other block a power loss may have left half a write, or
/// a write without its checksum: that is no damage.
fn check_pages(place: &StoreFile, database: &mut Database) -> Result<(), StoreError> {
    let _writing = place.blocks.writing();
    let checked = catch_unwind(AssertUnwindSafe(|| database.check_integrity().at(place)));
    // redb may have repaired, in memory, its records of free space; the pairs do not depend on them.
    checked.unwrap_or_else(|_| Err(StoreError::damaged(&place.path, "redb cannot read it"))).map(drop)
}
