//! Building a new generation: from a snapshot, from a backup, or by a rewrite of the current one.

use std::sync::Arc;

use bytes::Bytes;
use quorate_core::Layout;
use quorate_core::disk::{Disk, OpenMode};
use quorate_core::snapshot::Manifest;
use quorate_core::state_keys::shown;
use quorate_core::store_index::FileId;

use super::blocks::Blocks;
use super::directory::{StoreDirectory, remove_if_there};
use super::index::{IndexRow, IndexView, Summary};
use super::redb::{OpenFile, open_database};
use super::tail::Splitter;
use super::transaction::Transaction;
use super::values::Appender;
use super::{FORMAT_2, StoreError};
use crate::reserve::PatientFile;

/// What [`Building::begin`] takes for the state with this manifest: the layout, unless some member's program reads only format 1.
pub(crate) fn layout_for(manifest: &Manifest, layout: Layout) -> Option<Layout> {
    (manifest.membership.membership.feature_level() >= FORMAT_2).then_some(layout)
}

/// A generation that is being filled, in one transaction. Dropping it removes its files. A full disk is an error here, without harm to the
/// current store. After an error it must be dropped.
pub(crate) struct Building<D: Disk> {
    // Before the file, which it writes to.
    transaction: Transaction,
    file: OpenFile,
    home: StoreDirectory<D>,
    /// `None` in format 1.
    splitter: Option<Splitter>,
    appender: Appender,
}

impl<D: Disk> Building<D> {
    /// Makes the index of `generation`, which must be new, or out of use. With the state machine's layout it has format 2, otherwise format 1.
    pub(crate) fn begin(
        disk: &D,
        home: &StoreDirectory<D>,
        generation: u64,
        layout: Option<Layout>,
    ) -> Result<Self, StoreError> {
        let path = home.path(generation);
        remove_if_there(disk, &path)?;
        let made = Self::make(disk, home, generation, layout);
        if let Err(error) = &made {
            home.note_full(error);
            let _ = disk.remove(&path);
        }
        made
    }

    fn make(disk: &D, home: &StoreDirectory<D>, generation: u64, layout: Option<Layout>) -> Result<Self, StoreError> {
        let path = home.path(generation);
        let file = disk.open(&path, OpenMode::CreateNew).map_err(|e| StoreError::io(&path, e))?;
        let file = PatientFile::<D>::new(file, home.reserve.clone());
        let file = open_database(home, generation, Blocks::create(Box::new(file), generation))?;
        file.set_doomed(true);
        let writing = file.place.blocks.writing();
        let summary = layout.map(|_| Summary::default());
        let transaction = Transaction::begin(&file, summary.as_ref(), home.thresholds.bucket_rows)?;
        drop(writing);
        let splitter = layout.map(|layout| Splitter { layout, tail_bytes_min: home.thresholds.tail_bytes_min });
        let appender = Appender::new(FileId::first_of(generation));
        Ok(Self { transaction, file, home: home.clone(), splitter, appender })
    }

    /// Adds whole values.
    pub(crate) fn add(&mut self, disk: &D, pairs: Vec<(Bytes, Bytes)>) -> Result<(), StoreError> {
        self.change(disk, pairs.into_iter().map(|(key, value)| (key, Some(value.into()))).collect())
    }

    /// Sets keys, and removes those without a row. A row with a tail keeps it; any other may be split. The keys must be in ascending order.
    pub(super) fn change(&mut self, disk: &D, mut rows: Vec<(Bytes, Option<IndexRow>)>) -> Result<(), StoreError> {
        let value_bytes = self.transaction.value_bytes();
        for (key, row) in &mut rows {
            if let (Some(splitter), Some(IndexRow { head, tail: tail @ None })) = (&self.splitter, &mut *row)
                && let Some(bytes) = splitter.split(shown(key).as_deref(), head)
            {
                *tail = Some(self.appender.append(disk, &self.home, value_bytes, (&bytes, crc32c::crc32c(&bytes)))?);
            }
        }
        let _writing = self.file.place.blocks.writing();
        self.transaction.change(&self.file, rows.iter().map(|(key, row)| (&key[..], row.as_ref())))
    }

    /// Makes the files durable. Their names become so when it is installed.
    pub(crate) fn finish(self, manifest: &Manifest) -> Result<Built, StoreError> {
        let Self { file, transaction, mut appender, .. } = self;
        appender.finish()?;
        let writing = file.place.blocks.writing();
        let summary = transaction.commit(&file, manifest)?;
        drop(writing);
        Ok(Built { file, manifest: manifest.clone(), summary, next_file: appender.next_file(), is_fresh: true })
    }
}

/// A complete and durable generation that is not the current one yet. Dropping it removes its files.
pub(crate) struct Built {
    file: OpenFile,
    manifest: Manifest,
    summary: Option<Summary>,
    /// No value file of its generation has had this number or a later one.
    pub(super) next_file: FileId,
    /// See [`IndexView::is_fresh`].
    pub(super) is_fresh: bool,
}

impl Built {
    /// The manifest of its state.
    pub(crate) fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Makes it the current generation. If that fails, it is unknown until the next start which one is current.
    pub(crate) fn install<D: Disk>(self, disk: &D, home: &StoreDirectory<D>) -> Result<IndexView, StoreError> {
        let Self { file, manifest, summary, is_fresh, .. } = self;
        file.set_doomed(false);
        summary.iter().flat_map(|summary| summary.files.values()).for_each(|used| used.file.set_doomed(false));
        if let Err(error) = home.switch(disk, file.generation) {
            file.place.blocks.fence();
            return Err(error);
        }
        file.place.blocks.let_spill();
        let mut view = IndexView::new(Arc::new(file), manifest, summary)?;
        view.is_fresh = is_fresh;
        Ok(view)
    }
}
