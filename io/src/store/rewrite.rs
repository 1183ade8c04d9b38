//! Rewrites a store online (compaction): into format 2, into a smaller index, and out of value files that are mostly
//! garbage.
//!
//! Rows are copied in key order into a new generation, in steps. Commits continue between the steps and are replayed on
//! the part already copied, so the finished copy equals the newest commit and replaces it atomically. Until then
//! nothing references the copy, and a crash or an error discards it.
//!
//! Several rows may share a tail. The index does not say which, so a rewrite remembers where it has copied the longest
//! tails.
//!
//! A corrupt tail without a good copy stays where it is, and keeps its file.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use bytes::Bytes;
use quorate_core::probe;
use quorate_core::store_index::FileId;

use super::builder::GenerationBuilder;
use super::gc::GcPlan;
use super::index::{IndexRow, IndexView};
use super::layer::{MemLayer, ROW_BYTES};
use super::tail::ReadHooks;
use super::tail_origin::TailOrigin;
use super::values::ValuePointer;
use super::{Result, StoreError};
use crate::platform::DynDisk;
use crate::tuning::storage::STORE_GC;

/// Why a rewrite failed.
#[derive(Debug)]
pub(super) enum RewriteError {
    /// The current generation cannot be read: the store has failed.
    Source(StoreError),
    /// The copy cannot be written; the store is unaffected.
    Copy(StoreError),
}

type RowChange = (Bytes, Option<IndexRow>);

/// Identifies a tail. Ordered by length first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TailId {
    len: u32,
    file: FileId,
    offset: u32,
}

/// A rewrite in progress.
pub(super) struct Rewrite {
    pub(super) copy: GenerationBuilder,
    pub(super) plan: GcPlan,
    /// Whether a commit has been replayed, which may have created more garbage.
    pub(super) has_replayed: bool,
    /// The last key copied.
    last: Option<Bytes>,
    step_bytes: u64,
    /// The bytes that commits added to the index since the last step. The next step copies that much more, so that the
    /// rewrite ends. Their tails are in no victim, and are excluded because commits wait for that step.
    added_bytes: u64,
    /// The copies of the longest tails that were moved out of victims.
    moved: BTreeMap<TailId, ValuePointer>,
    hooks: ReadHooks,
}

impl Rewrite {
    pub(super) fn new(copy: GenerationBuilder, plan: GcPlan, step_bytes: u64, hooks: ReadHooks) -> Self {
        Self { copy, plan, has_replayed: false, last: None, step_bytes, added_bytes: 0, moved: BTreeMap::new(), hooks }
    }

    /// Copies the next rows of the newest commit. Returns whether the copy is complete.
    pub(super) fn step(&mut self, disk: &DynDisk, newest: &IndexView) -> Result<bool, RewriteError> {
        for _ in 0..=std::mem::take(&mut self.added_bytes).div_ceil(self.step_bytes) {
            if self.copy_next(disk, newest)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn copy_next(&mut self, disk: &DynDisk, newest: &IndexView) -> Result<bool, RewriteError> {
        let from = self.last.clone();
        let mut source =
            newest.rows(from.as_deref().map_or(Unbounded, Excluded), Unbounded).map_err(RewriteError::Source)?;
        let changes = source.by_ref().map(|pair| pair.map(|(key, row)| (key, Some(row))));
        let (rows, is_complete) = self.take_step(disk, changes)?;
        self.last = rows.last().map(|(key, _)| key.clone()).or(from);
        self.copy.change(disk, rows).and_then(|()| self.copy.checkpoint_if_due()).map_err(RewriteError::Copy)?;
        Ok(is_complete)
    }

    /// Replays the newest commit, which wrote `layer`, on the copy.
    pub(super) fn replay(&mut self, disk: &DynDisk, newest: &IndexView, layer: &MemLayer) -> Result<(), RewriteError> {
        let added = layer.iter().filter_map(|(key, value)| Some(key.len() + value?.head().len()));
        self.added_bytes += added.map(|bytes| ROW_BYTES + bytes as u64).sum::<u64>();
        self.has_replayed = true;
        let Some(last) = self.last.clone() else { return Ok(()) };
        probe!("rewrite: a commit is replayed on the partial copy");
        let copied = layer.iter().map(|(key, _)| key).take_while(|key| **key <= last[..]);
        let mut changes = copied.map(|key| Ok((Bytes::copy_from_slice(key), newest.get(key)?)));
        loop {
            let (rows, is_complete) = self.take_step(disk, changes.by_ref())?;
            self.copy.change(disk, rows).map_err(RewriteError::Copy)?;
            if is_complete {
                return Ok(());
            }
        }
    }

    /// Takes one step's changes, and moves their tails out of victims. Also returns whether no changes remain.
    fn take_step(
        &mut self,
        disk: &DynDisk,
        changes: impl Iterator<Item = Result<RowChange>>,
    ) -> Result<(Vec<RowChange>, bool), RewriteError> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        for change in changes {
            let (key, row) = change.map_err(RewriteError::Source)?;
            bytes += ROW_BYTES + (key.len() + row.as_ref().map_or(0, |row| row.head.len())) as u64;
            if let Some(tail) = row.as_ref().and_then(|row| self.tail_in_victim(row)) {
                bytes += u64::from(tail.extent.len);
            }
            rows.push((key, row));
            if bytes >= self.step_bytes {
                probe!("rewrite: a step ends at step_bytes");
                break;
            }
        }
        ValuePointer::prefetch_all(rows.iter().filter_map(|(_, row)| self.tail_in_victim(row.as_ref()?)));
        for (key, row) in &mut rows {
            if let Some(row) = row
                && let Some(tail) = self.tail_in_victim(row)
            {
                row.tail = Some(self.move_tail(disk, tail, || TailOrigin::new(key, &row.head))?);
            }
        }
        probe!("rewrite: the last rows fit into step_bytes", (1..self.step_bytes).contains(&bytes));
        Ok((rows, bytes < self.step_bytes))
    }

    /// Returns the copy of a tail, or the tail itself if it is corrupt.
    fn move_tail(
        &mut self,
        disk: &DynDisk,
        tail: &ValuePointer,
        origin: impl FnOnce() -> TailOrigin,
    ) -> Result<ValuePointer, RewriteError> {
        let id = TailId { len: tail.extent.len, file: tail.extent.file, offset: tail.extent.offset };
        if let Some(copy) = self.moved.get(&id) {
            probe!("rewrite: a row shares a moved tail");
            return Ok(copy.clone());
        }
        let bytes = match self.hooks.read_tail(tail, origin) {
            Err(StoreError::CorruptValue(_)) => {
                probe!("rewrite: a corrupt tail stays in its file");
                return Ok(tail.clone());
            }
            read => read.map_err(RewriteError::Source)?,
        };
        let copy = self.copy.append_tail(disk, &bytes, tail.extent.crc).map_err(RewriteError::Copy)?;
        self.moved.insert(id, copy.clone());
        if STORE_GC.moved_tails_max.is_exceeded_by(self.moved.len()) {
            self.moved.pop_first();
        }
        Ok(copy)
    }

    fn tail_in_victim<'a>(&self, row: &'a IndexRow) -> Option<&'a ValuePointer> {
        row.tail.as_ref().filter(|tail| self.plan.victims.contains_key(&tail.extent.file))
    }
}
