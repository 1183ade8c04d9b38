//! The store's directory: its file names, and which files are current.
//!
//! ```text
//! CURRENT            the current generation; replaced atomically
//! store-<n>.db       a generation's index; unless CURRENT names it, it is under construction or a leftover
//! values-<n>-<m>     a value file created by generation <n>; live while the current index references it
//! damaged-<n>        describes the corruption that was found in generation <n> at run time
//! ```

use std::io;
use std::path::{Path, PathBuf};

use quorate_core::disk::Disk;
use quorate_core::store_file::{StoreFileError, decode_current, encode_current};
use quorate_core::store_index::FileId;

use super::thresholds::Thresholds;
use super::{Result, StoreError};
use crate::disk::jobs::Jobs;
use crate::disk::reread::read_decoded;
use crate::platform::DynDisk;
use crate::reserve::{Reserve, replace_file_reserved};

pub(super) const FIRST_GENERATION: u64 = 1;
pub(super) const CURRENT: &str = "CURRENT";

/// A store's directory and the disk worker that writes to it.
#[derive(Clone, Debug)]
pub struct StoreDirectory {
    /// Runs all jobs that write to the directory.
    pub jobs: Jobs,
    /// The path, which is created if it is missing.
    pub dir: PathBuf,
    /// Reserved space for writes that must succeed on a full disk.
    pub reserve: Option<Reserve>,
    /// redb's cache in bytes.
    pub cache_bytes: usize,
    /// See [`Thresholds`].
    pub thresholds: Thresholds,
}

impl StoreDirectory {
    /// Runs `job` with this directory on its worker.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&DynDisk, &Self) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let dir = self.clone();
        self.jobs.run(move |disk| job(disk, &dir)).await?
    }

    pub(crate) fn mark_full(&self) {
        if let Some(reserve) = &self.reserve {
            reserve.mark_full();
        }
    }

    /// Releases some reserved space for a commit, which lets the log shrink. Returns whether any was available.
    pub(crate) async fn borrow_reserve(&self) -> Result<bool> {
        let Some(reserve) = self.reserve.clone() else { return Ok(false) };
        let lent = self.jobs.run(move |_| reserve.lend()).await?;
        lent.map_err(|error| StoreError::io(&self.dir, error))
    }

    /// Marks the disk as full if the error is ENOSPC.
    pub(crate) fn mark_if_full(&self, error: &StoreError) {
        if error.is_full() {
            self.mark_full();
        }
    }

    fn replace(&self, disk: &DynDisk, path: &Path, content: &[u8]) -> Result<()> {
        replace_file_reserved(disk, self.reserve.as_ref(), path, content).map_err(|e| StoreError::io(path, e))
    }

    /// Makes `generation` the current one, atomically and durably.
    pub(super) fn switch(&self, disk: &DynDisk, generation: u64) -> Result<()> {
        disk.sync_dir(&self.dir).map_err(|e| StoreError::io(&self.dir, e))?;
        self.replace(disk, &self.dir.join(CURRENT), &encode_current(generation))
    }

    pub(super) fn path(&self, generation: u64) -> PathBuf {
        self.dir.join(store_name(generation))
    }

    pub(super) fn list(&self, disk: &DynDisk) -> Result<Vec<String>> {
        disk.list(&self.dir).map_err(|e| StoreError::io(&self.dir, e))
    }

    /// The generation in `CURRENT`, if `names` includes that file.
    pub(super) fn read_current(&self, disk: &DynDisk, names: &[String]) -> Result<Option<u64>> {
        if !names.iter().any(|name| name == CURRENT) {
            return Ok(None);
        }
        let path = self.dir.join(CURRENT);
        let decoded = read_decoded(disk, &path, decode_current).map_err(|e| StoreError::io(&path, e))?;
        decoded.map(Some).map_err(|e| decode_error(&path, e))
    }

    /// Durably marks a generation as corrupt, so that the next start fails with `what`.
    pub(super) fn mark_corrupt(&self, disk: &DynDisk, generation: u64, what: &str) -> Result<()> {
        self.replace(disk, &self.dir.join(marker_name(generation)), what.as_bytes())
    }
}

/// The name of a generation's index file.
pub fn store_name(generation: u64) -> String {
    format!("store-{generation}.db")
}

pub(super) fn marker_name(generation: u64) -> String {
    format!("damaged-{generation}")
}

/// The generation in the name of an index or of a marker.
pub(super) fn generation_of(name: &str) -> Option<u64> {
    let number = match name.strip_prefix("store-") {
        Some(rest) => rest.strip_suffix(".db")?,
        None => name.strip_prefix("damaged-")?,
    };
    number.parse().ok()
}

/// An unused generation number, for a store that replaces a corrupt one.
pub(crate) fn next_generation(disk: &DynDisk, store_dir: &StoreDirectory) -> Result<u64> {
    let names = store_dir.list(disk)?;
    // `CURRENT` itself may be corrupt; then the file names decide.
    let current = store_dir.read_current(disk, &names).ok().flatten();
    let used = names.iter().filter_map(|name| generation_of(name).or_else(|| creator_of(name))).chain(current);
    Ok(used.max().map_or(FIRST_GENERATION, |n| n.saturating_add(1)))
}

/// The generation that created a value file.
fn creator_of(name: &str) -> Option<u64> {
    FileId::parse(name).map(FileId::generation)
}

/// Removes the files of all generations except `keep`: they are corrupt, and their space is needed.
pub(crate) fn remove_others(disk: &DynDisk, store_dir: &StoreDirectory, keep: u64) -> Result<()> {
    let names = store_dir.list(disk)?;
    let is_other = |name: &&String| match creator_of(name) {
        Some(generation) => generation != keep,
        None => name.starts_with("store-") && **name != store_name(keep),
    };
    for name in names.iter().filter(is_other) {
        let path = store_dir.dir.join(name);
        disk.remove(&path).map_err(|e| StoreError::io(&path, e))?;
    }
    Ok(())
}

/// Removes the value files of a rebuild that a crash has interrupted. If `CURRENT` is corrupt, they are not known.
pub(crate) fn remove_unfinished(disk: &DynDisk, store_dir: &StoreDirectory) -> Result<()> {
    let names = store_dir.list(disk)?;
    let Ok(Some(current)) = store_dir.read_current(disk, &names) else { return Ok(()) };
    for name in names.iter().filter(|name| creator_of(name).is_some_and(|generation| generation > current)) {
        remove_if_exists(disk, &store_dir.dir.join(name))?;
    }
    Ok(())
}

/// Removes the corruption marker of the current generation, so that it opens again.
pub(crate) fn remove_marker(disk: &DynDisk, store_dir: &StoreDirectory) -> Result<()> {
    let Some(current) = store_dir.read_current(disk, &store_dir.list(disk)?)? else { return Ok(()) };
    remove_if_exists(disk, &store_dir.dir.join(marker_name(current)))
}

pub(super) fn decode_error(path: &Path, error: StoreFileError) -> StoreError {
    match error {
        StoreFileError::UnknownVersion(version) => {
            StoreError::UnknownVersion { file: path.to_owned(), version: version.into() }
        }
        StoreFileError::Damaged => StoreError::corrupt(path, error.to_string()),
    }
}

/// Removes a file that may not exist.
pub(super) fn remove_if_exists(disk: &DynDisk, path: &Path) -> Result<()> {
    match disk.remove(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(StoreError::io(path, e)),
        _ => Ok(()),
    }
}

/// Whether a store creates files of this name.
pub(crate) fn is_store_file(name: &str) -> bool {
    name.starts_with(CURRENT) || generation_of(name).is_some() || FileId::parse(name).is_some()
}
