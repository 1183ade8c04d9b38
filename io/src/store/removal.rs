//! Removes obsolete files in slices, within the budget for background work. On a volume mounted with `discard`, freeing
//! a gigabyte occupies the device for seconds, and a sync of the log waits for every discard before it. Nor can a
//! commit preempt a job of the store's worker.

use std::path::Path;

use quorate_core::disk::{Disk, File, OpenMode};
use quorate_core::store_file::BLOCK_BYTES;

use super::directory::StoreDirectory;
use crate::disk::jobs::{Jobs, Priority};
use crate::tuning::storage::STORE_FILES;

pub(super) struct FileRemover {
    /// Low priority: a rewrite can free most files at once, and commits must not wait for that.
    pub(super) jobs: Jobs,
    slice_bytes: u64,
}

impl FileRemover {
    pub(super) fn new(store_dir: &StoreDirectory) -> Self {
        let step_bytes = store_dir.thresholds.step_bytes.max(BLOCK_BYTES as u64);
        let slice_bytes = step_bytes.saturating_mul(STORE_FILES.removal_steps.get());
        Self { jobs: store_dir.jobs.with_priority(Priority::Low), slice_bytes }
    }

    /// Queues jobs that truncate and remove a file of `len` bytes, each freeing less than two slices. If they fail, the
    /// next start removes the file.
    pub(super) fn remove(&self, path: &Path, len: u64) {
        let whole_slices = len / self.slice_bytes;
        STORE_FILES.removal_steps.record(whole_slices > 1);
        for slices in (1..whole_slices).rev() {
            let path = path.to_owned();
            let len = slices * self.slice_bytes;
            self.jobs.post_background(move |disk| {
                _ = disk.open(&path, OpenMode::Existing).and_then(|file| file.set_len(len));
            });
        }
        let path = path.to_owned();
        self.jobs.post_background(move |disk| _ = disk.remove(&path));
    }
}
