//! Verifies a store's files on the disk itself, in steps: the page cache may hide their corruption for months.

use std::ops::Bound::{Excluded, Unbounded};

use bytes::Bytes;
use quorate_core::store_file::BLOCK_BYTES;
use quorate_core::store_index::Extent;

use super::Result;
use super::directory::{StoreDirectory, store_name};
use super::index::{IndexRow, IndexView};
use super::layer::ROW_BYTES;
use super::tail_origin::TailOrigin;
use super::view::StoreView;
use crate::platform::DynDisk;
use crate::tuning::storage::SCRUB;

/// The result of one step over the values.
pub(crate) struct ScrubbedValues {
    /// The last stored key that was verified; `None` if no row is left.
    pub(crate) last_key: Option<Bytes>,
    /// The size of the verified tails.
    pub(crate) bytes: u64,
    /// What the step has cost the disk, which reads whole blocks, and the CPU.
    pub(crate) cost_bytes: u64,
}

impl IndexView {
    /// Schedules a rewrite if a file of this commit has disappeared, or `CURRENT` does not name it. Open handles hide
    /// that until the next start, and they still have the data.
    pub(super) fn scrub_directory(&self, disk: &DynDisk, store_dir: &StoreDirectory) -> Result<()> {
        let names = store_dir.list(disk)?;
        let is_missing = |name: &String| {
            let is_missing = names.binary_search(name).is_err();
            if is_missing {
                tracing::warn!(file = name, "a file of the store was deleted: keep this node running to restore it");
            }
            is_missing
        };
        for used in self.files().filter(|used| is_missing(&used.file.id().name())) {
            used.file.patches.set_unlinked();
        }
        let current = match store_dir.read_current(disk, &names) {
            Err(error) if error.is_bad_data() => None,
            current => current?,
        };
        let is_current = current == Some(self.generation());
        if !is_current {
            tracing::warn!("the store's file CURRENT is missing or corrupt: keep this node running to restore it");
        }
        if is_missing(&store_name(self.generation())) || !is_current {
            self.file.backing.blocks.set_suspect();
        }
        Ok(())
    }
}

impl StoreView {
    /// Verifies the durable values after a stored key, and reports a corrupt one for repair, which ends the step.
    /// Blocks.
    ///
    /// # Errors
    /// The store has failed.
    pub(crate) fn scrub_values(&self, after: Option<&[u8]>) -> Result<ScrubbedValues> {
        let hooks = self.hooks();
        let mut step = ScrubbedValues { last_key: None, bytes: 0, cost_bytes: 0 };
        let mut rows = Vec::new();
        let mut planned_bytes = 0;
        for pair in self.base.rows(after.map_or(Unbounded, Excluded), Unbounded) {
            let (key, row) = pair.inspect_err(|error| hooks.record_error(error))?;
            planned_bytes += cost_bytes(&row);
            if SCRUB.step_bytes.is_reached_by(planned_bytes) {
                step.last_key = Some(key.clone());
            }
            rows.push((key, row));
            if step.last_key.is_some() {
                break;
            }
        }
        // Before any read: an eviction also takes the neighbouring values, which the kernel has just read ahead.
        for tail in rows.iter().filter_map(|(_, row)| row.tail.as_ref()) {
            tail.drop_cached();
        }
        for (key, row) in rows {
            step.cost_bytes += cost_bytes(&row);
            let Some(tail) = &row.tail else { continue };
            step.bytes += u64::from(tail.extent.len);
            if let Err(error) = hooks.read_tail(tail, || TailOrigin::new(&key, &row.head)) {
                hooks.record_error(&error);
                self.check_store()?;
                step.last_key = Some(key);
                break;
            }
        }
        Ok(step)
    }

    /// The locations of the values that a pass would verify, for the simulator. Reads the whole index.
    pub fn durable_extents(&self) -> Vec<Extent> {
        let rows = self.base.rows(Unbounded, Unbounded).map_while(Result::ok);
        rows.filter_map(|(_, row)| Some(row.tail?.extent)).collect()
    }
}

fn cost_bytes(row: &IndexRow) -> u64 {
    ROW_BYTES + row.tail.as_ref().map_or(0, |tail| u64::from(tail.extent.len).max(BLOCK_BYTES as u64))
}
