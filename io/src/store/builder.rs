//! Builds a new generation from a snapshot, from a backup, or by rewriting the current one.

use std::sync::Arc;

use ::redb::ReadableDatabase;
use bytes::Bytes;
use quorate_core::Layout;
use quorate_core::disk::{Disk, OpenMode};
use quorate_core::snapshot::Manifest;
use quorate_core::state_keys::machine_key;
use quorate_core::store_index::FileId;

use super::blocks::BlockFile;
use super::directory::{StoreDirectory, remove_if_exists};
use super::index::{IndexRow, IndexSummary, IndexView};
use super::redb::{IndexFile, RedbResultExt, open_database};
use super::tail::split_tail;
use super::transaction::IndexTxn;
use super::values::{ValueAppender, ValuePointer};
use super::{FORMAT_2, Result, StoreError};
use crate::platform::DynDisk;
use crate::reserve::DeferrableFile;
use crate::tuning::storage::STORE_FILES;

/// The `layout` argument of [`GenerationBuilder::start`]: `None` while some member's binary reads only format 1.
pub(crate) fn layout_for(manifest: &Manifest, layout: Layout) -> Option<Layout> {
    (manifest.membership.membership.feature_level() >= FORMAT_2).then_some(layout)
}

/// A generation under construction. Dropping it removes its files; after an error it must be dropped. A full disk is an
/// error here, but does not affect the current store.
pub(crate) struct GenerationBuilder {
    // Must be dropped before `file`, which it writes to. `None` after an error.
    transaction: Option<IndexTxn>,
    /// The size of all changed rows.
    row_bytes: u64,
    /// [`Self::work_bytes`] at the start of the transaction.
    checkpoint_bytes: u64,
    file: IndexFile,
    store_dir: StoreDirectory,
    /// `None` in format 1.
    layout: Option<Layout>,
    appender: ValueAppender,
}

impl GenerationBuilder {
    /// Creates the index of a new or unused `generation`: in format 2 with a `layout`, otherwise in format 1.
    pub(crate) fn start(
        disk: &DynDisk,
        store_dir: &StoreDirectory,
        generation: u64,
        layout: Option<Layout>,
    ) -> Result<Self> {
        let path = store_dir.path(generation);
        remove_if_exists(disk, &path)?;
        let made = Self::make(disk, store_dir, generation, layout);
        if let Err(error) = &made {
            store_dir.mark_if_full(error);
            let _ = disk.remove(&path);
        }
        made
    }

    fn make(disk: &DynDisk, store_dir: &StoreDirectory, generation: u64, layout: Option<Layout>) -> Result<Self> {
        let path = store_dir.path(generation);
        let file = disk.open(&path, OpenMode::CreateNew).map_err(|e| StoreError::io(&path, e))?;
        let file = DeferrableFile::new(file, store_dir.reserve.clone());
        let blocks = BlockFile::create(Box::new(file), generation);
        blocks.defer_syncs();
        let file = open_database(store_dir, blocks)?;
        file.set_obsolete(true);
        let writing = file.backing.blocks.write_guard();
        let summary = layout.map(|_| IndexSummary::default());
        let transaction = IndexTxn::begin(&file, summary.as_ref(), store_dir.thresholds.bucket_rows)?;
        drop(writing);
        let appender = ValueAppender::new(FileId::first_of(generation));
        Ok(Self {
            transaction: Some(transaction),
            row_bytes: 0,
            checkpoint_bytes: 0,
            file,
            store_dir: store_dir.clone(),
            layout,
            appender,
        })
    }

    /// Adds whole values.
    pub(crate) fn add(&mut self, disk: &DynDisk, pairs: Vec<(Bytes, Bytes)>) -> Result<()> {
        self.change(disk, pairs.into_iter().map(|(key, value)| (key, Some(value.into()))).collect())?;
        self.checkpoint_if_due()
    }

    /// Writes rows in ascending key order; `None` deletes. A row keeps its tail if it has one, or else may be split.
    pub(super) fn change(&mut self, disk: &DynDisk, mut rows: Vec<(Bytes, Option<IndexRow>)>) -> Result<()> {
        let transaction = self.transaction.as_mut().ok_or(StoreError::Stopped)?;
        let store_dir = &self.store_dir;
        let value_bytes = transaction.value_bytes();
        for (key, row) in &mut rows {
            if let (Some(layout), Some(IndexRow { head, tail: tail @ None })) = (&self.layout, &mut *row)
                && let Some(bytes) = split_tail(layout, &store_dir.thresholds, machine_key(key).as_deref(), head)
            {
                *tail = Some(self.appender.append(disk, store_dir, value_bytes, (&bytes, crc32c::crc32c(&bytes)))?);
            }
            self.row_bytes += (key.len() + row.as_ref().map_or(0, |row| row.head.len())) as u64;
        }
        let _writing = self.file.backing.blocks.write_guard();
        transaction.change(&self.file, rows.iter().map(|(key, row)| (&key[..], row.as_ref().map(IndexRow::as_ref))))
    }

    /// Writes a tail, for rows of a later [`change`](Self::change).
    pub(super) fn append_tail(&mut self, disk: &DynDisk, bytes: &[u8], crc: u32) -> Result<ValuePointer> {
        let value_bytes = self.transaction.as_ref().ok_or(StoreError::Stopped)?.value_bytes();
        self.appender.append(disk, &self.store_dir, value_bytes, (bytes, crc))
    }

    /// Commits once enough changes have accumulated, so that no commit takes long.
    pub(super) fn checkpoint_if_due(&mut self) -> Result<()> {
        let steps = &STORE_FILES.checkpoint_steps;
        let bytes = self.work_bytes() - self.checkpoint_bytes;
        if steps.record(bytes / steps.get() >= self.store_dir.thresholds.step_bytes) {
            let _writing = self.file.backing.blocks.write_guard();
            self.transaction = self.transaction.take().map(|it| it.checkpoint(&self.file)).transpose()?;
            self.checkpoint_bytes = self.work_bytes();
        }
        Ok(())
    }

    fn work_bytes(&self) -> u64 {
        self.row_bytes + self.file.backing.blocks.output_bytes()
    }

    /// Makes the files durable. Their directory entries become durable at the install.
    pub(crate) fn finish(self, manifest: &Manifest) -> Result<BuiltGeneration> {
        let Self { file, transaction, mut appender, .. } = self;
        appender.finish()?;
        // Without a reader, redb would free pages in a second, non-durable commit: see `StoreWriter::write_rows`.
        let reader = file.database().begin_read().at(&file.backing)?;
        let writing = file.backing.blocks.write_guard();
        let summary = transaction.ok_or(StoreError::Stopped)?.commit(&file, manifest)?;
        file.backing.blocks.sync_deferred().map_err(|e| StoreError::io(&file.backing.path, e))?;
        drop((writing, reader));
        let manifest = manifest.clone();
        let next_file = appender.next_file();
        Ok(BuiltGeneration { file, manifest, summary, next_file, is_fresh: true })
    }
}

/// A complete, durable generation that is not current yet. Dropping it removes its files.
pub(crate) struct BuiltGeneration {
    file: IndexFile,
    manifest: Manifest,
    summary: Option<IndexSummary>,
    /// The first unused value file id of this generation.
    pub(super) next_file: FileId,
    /// See [`IndexView::is_fresh`].
    pub(super) is_fresh: bool,
}

impl BuiltGeneration {
    pub(crate) fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Makes this the current generation. After an error, only the next start can tell which one is current.
    pub(crate) fn install(self, disk: &DynDisk, store_dir: &StoreDirectory) -> Result<IndexView> {
        let Self { file, manifest, summary, is_fresh, .. } = self;
        file.set_obsolete(false);
        for used in summary.iter().flat_map(|summary| summary.files.values()) {
            used.file.set_obsolete(false);
        }
        if let Err(error) = store_dir.switch(disk, file.generation) {
            file.backing.blocks.fence();
            return Err(error);
        }
        file.backing.blocks.enable_spill();
        let mut view = IndexView::new(Arc::new(file), manifest, summary)?;
        view.is_fresh = is_fresh;
        Ok(view)
    }
}
