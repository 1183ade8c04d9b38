//! Removes files that are out of use, in slices. Freeing a gigabyte takes seconds on a volume that is mounted with `discard`, and a commit cannot
//! interrupt a job of the store's worker.

use std::path::Path;

use quorate_core::disk::{Disk, File, OpenMode};
use quorate_core::store_file::BLOCK_BYTES;

use super::directory::StoreDirectory;
use crate::jobs::{Jobs, Priority};

/// A slice is this many times [`Thresholds::step_bytes`](super::Thresholds::step_bytes).
const SLICE_STEPS: u64 = 16;

/// See the module.
pub(super) struct FileRemover<D: Disk> {
    /// Has a low priority: a rewrite can free most files at once, so commits go first.
    pub(super) jobs: Jobs<D>,
    slice_bytes: u64,
}

impl<D: Disk> FileRemover<D> {
    pub(super) fn new(store_dir: &StoreDirectory<D>) -> Self {
        let slice_bytes = store_dir.thresholds.step_bytes.max(BLOCK_BYTES as u64).saturating_mul(SLICE_STEPS);
        Self { jobs: store_dir.jobs.with_priority(Priority::Low), slice_bytes }
    }

    /// Queues the jobs that truncate and remove a file of `len` bytes. Each frees less than two slices. If they fail, the file is a leftover,
    /// which the next start removes.
    pub(super) fn remove(&self, path: &Path, len: u64) {
        for slices in (1..len / self.slice_bytes).rev() {
            let (path, len) = (path.to_owned(), slices * self.slice_bytes);
            self.jobs.post(move |disk| _ = disk.open(&path, OpenMode::Existing).and_then(|file| file.set_len(len)));
        }
        let path = path.to_owned();
        self.jobs.post(move |disk| _ = disk.remove(&path));
    }
}
