//! All changes to a store on disk: commits, installs and rewrites. They run serially as jobs of the store's worker.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use quorate_core::disk::Disk;
use quorate_core::probe;
use quorate_core::snapshot::Manifest;
use quorate_core::state_keys::machine_key;
use quorate_core::store_index::FileId;
use quorate_core::{Layout, ValueTail};

use super::builder::{BuiltGeneration, GenerationBuilder};
use super::directory::StoreDirectory;
use super::gc::{self, GcMode, GcPlan};
use super::index::{IndexRowRef, IndexView};
use super::layers::FrozenLayer;
use super::memtable::RowValue;
use super::pacer::PacerSchedule;
use super::rewrite::{Rewrite, RewriteError};
use super::tail::{ReadHooks, StoreTail, split_tail};
use super::transaction::IndexTxn;
use super::values::{ValueAppender, ValueFile, ValuePointer};
use super::{Result, StoreError};
use crate::platform::DynDisk;

/// How a commit ended.
#[derive(Debug)]
pub(crate) enum CommitResult {
    /// The commit is durable; this is its view.
    Done(Arc<IndexView>),
    /// Another commit or an install came first.
    Superseded,
    /// The disk is full. Nothing changed; the same frozen layer must be retried later.
    Full,
}

/// What a rewrite step works towards.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RewriteGoal {
    /// Whether all members can read format 2.
    pub(crate) may_convert: bool,
    /// Requires a thorough rewrite or a snapshot of at least this generation. If `None`, rewrites only when due.
    pub(crate) defragment: Option<u64>,
}

/// How a step of a rewrite ended.
#[derive(Debug)]
pub(crate) enum RewriteResult {
    Stepped {
        /// Whether the goal is reached.
        is_done: bool,
        /// The [`FrozenLayer::epoch`] of `durable`.
        epoch: u64,
        /// The newest commit, in the current generation.
        durable: Arc<IndexView>,
    },
    /// The rewrite is discarded, and the store is as it was.
    Abandoned(StoreError),
}

/// A copy that can replace the current generation.
struct FinishedRewrite {
    built: BuiltGeneration,
    /// Whether it is a full defragmentation.
    is_thorough: bool,
    /// See [`GcPlan::victims`].
    victims: BTreeMap<FileId, u64>,
}

/// How a row of a layer is stored in the index.
enum StagedRow {
    Whole,
    Split {
        head_len: usize,
        tail: ValuePointer,
    },
    /// Format 1 has no tails.
    Joined(Bytes),
}

impl StagedRow {
    fn index_row<'a>(&'a self, value: RowValue<'a>) -> IndexRowRef<'a> {
        match self {
            Self::Whole => IndexRowRef { head: value.head(), tail: None },
            Self::Split { head_len, tail } => IndexRowRef { head: &value.head()[..*head_len], tail: Some(tail) },
            Self::Joined(head) => IndexRowRef { head, tail: None },
        }
    }
}

/// The single writer of a store's files.
///
/// A commit syncs its tails, then commits its rows, and releases the files in `retired` once the rows are durable. A
/// full disk can interrupt it between these steps, and the next attempt continues with the same frozen layer.
pub(crate) struct StoreWriter {
    store_dir: StoreDirectory,
    layout: Layout,
    hooks: ReadHooks,
    /// The next generation number. Numbers are never reused.
    next_generation: Arc<AtomicU64>,
    /// See [`FrozenLayer::epoch`].
    epoch: u64,
    /// The newest commit. It is durable unless the index has spilled.
    newest: Arc<IndexView>,
    /// Earlier commits of this generation that may still have readers.
    earlier: Vec<Weak<IndexView>>,
    appender: ValueAppender,
    /// The first rows of a commit that ran out of space for its remaining tails.
    staged: Vec<StagedRow>,
    /// Files that the newest commit no longer references. They are removed once it is durable.
    retired: Vec<Arc<ValueFile>>,
    rewrite: Option<Rewrite>,
    /// The last generation that was built without garbage.
    defragmented: u64,
    /// The budget with which a conversion ran out of space. Its needs are unknown, so it is retried only with more.
    failed_budget: Option<u64>,
}

impl StoreWriter {
    pub(crate) fn new(
        store_dir: StoreDirectory,
        layout: Layout,
        hooks: ReadHooks,
        next_generation: Arc<AtomicU64>,
        opened: Arc<IndexView>,
    ) -> Self {
        let epoch = opened.generation();
        let last_file = opened.files().map(|used| used.file.id()).filter(|id| id.generation() == epoch).max();
        let appender = ValueAppender::new(last_file.map_or(FileId::first_of(epoch), FileId::next));
        Self {
            store_dir,
            layout,
            hooks,
            next_generation,
            epoch,
            newest: opened,
            earlier: Vec::new(),
            appender,
            staged: Vec::new(),
            retired: Vec::new(),
            rewrite: None,
            defragmented: 0,
            failed_budget: None,
        }
    }

    /// Spreads a [`commit`](Self::commit) over time, unless the disk is full or being defragmented. Also returns how
    /// long it paused.
    pub(crate) fn commit_paced(
        &mut self,
        disk: &DynDisk,
        freeze: &FrozenLayer,
        schedule: PacerSchedule,
    ) -> Result<(CommitResult, Duration)> {
        let is_full = self.store_dir.reserve.as_ref().is_some_and(|reserve| reserve.is_full());
        if is_full || self.rewrite.as_ref().is_some_and(|rewrite| rewrite.plan.mode == GcMode::Thorough) {
            return Ok((self.commit(disk, freeze)?, Duration::ZERO));
        }
        let blocks = self.newest.file.backing.blocks.clone();
        let (committed, paused) = blocks.pacer.pace(schedule, || self.commit(disk, freeze));
        Ok((committed?, paused))
    }

    /// Writes a frozen layer and its manifest, durably.
    pub(crate) fn commit(&mut self, disk: &DynDisk, freeze: &FrozenLayer) -> Result<CommitResult> {
        let file = self.newest.file.clone();
        if freeze.epoch != self.epoch {
            return Ok(CommitResult::Superseded);
        }
        let _writing = file.backing.blocks.write_guard().ok_or(StoreError::Stopped)?;
        let committed = self.write(disk, freeze);
        match &committed {
            // The rewrite's space is needed, and it cannot replay a commit that is not durable.
            Ok(CommitResult::Full) => {
                probe!("rewrite: a commit on a full disk discards the copy", self.rewrite.is_some());
                self.rewrite = None;
            }
            // The content of the value files is unknown.
            Err(_) => self.close(),
            Ok(_) => {}
        }
        committed
    }

    fn write(&mut self, disk: &DynDisk, freeze: &FrozenLayer) -> Result<CommitResult> {
        // No commit may build on one that is not durable, including redb's own writes at open.
        if !self.flush()? {
            return Ok(CommitResult::Full);
        }
        let applied = self.newest.manifest().applied;
        if applied != freeze.to.applied {
            if applied != freeze.from {
                return Ok(CommitResult::Superseded);
            }
            assert!(applied < freeze.to.applied, "a commit advances the durable state");
            match self.write_tails(disk, freeze) {
                Err(error) if error.is_full() => return Ok(CommitResult::Full),
                written => written?,
            }
            self.write_rows(disk, freeze)?;
            if !self.flush()? {
                return Ok(CommitResult::Full);
            }
            let replayed = self.rewrite.as_mut().map(|rewrite| rewrite.replay(disk, &self.newest, &freeze.layer));
            if let Some(Err(error)) = replayed {
                let error = self.abandon(error)?;
                tracing::warn!(cause = %error.cause(), "the rewrite of the store failed and will be retried");
            }
        }
        Ok(CommitResult::Done(self.newest.clone()))
    }

    /// Makes a layer's tails durable and collects its rows in `staged`. Resumes after a full disk.
    fn write_tails(&mut self, disk: &DynDisk, freeze: &FrozenLayer) -> Result<()> {
        probe!("value files: a commit resumes its tails after a full disk", !self.staged.is_empty());
        let store_bytes = self.newest.file_bytes();
        for (key, change) in freeze.layer.iter().skip(self.staged.len()) {
            let row = change.map_or(Ok(StagedRow::Whole), |value| self.stage_row(disk, store_bytes, key, value))?;
            if let (Some(value), StagedRow::Split { head_len, .. }) = (change, self.staged.push_mut(row)) {
                let bytes = value.memory_bytes() - *head_len;
                self.newest.file.backing.blocks.pacer.charge(bytes as u64, || self.appender.sync())?;
            }
        }
        if self.appender.finish()? {
            disk.sync_dir(&self.store_dir.dir).map_err(|e| StoreError::io(&self.store_dir.dir, io::Error::other(e)))?;
        }
        Ok(())
    }

    /// Appends the tail of a value, unless a file of this store already holds it.
    fn stage_row(&mut self, disk: &DynDisk, store_bytes: u64, key: &[u8], value: RowValue<'_>) -> Result<StagedRow> {
        let store_dir = &self.store_dir;
        let is_split = self.newest.summary.is_some();
        let head = value.head();
        Ok(match value.tail() {
            Some(tail) if is_split => {
                let tail = match tail.stored().get().filter(|stored| self.has(stored)) {
                    Some(stored) => {
                        probe!("value files: a row shares a stored tail");
                        stored.clone()
                    }
                    None => self.append_tail(disk, store_bytes, tail)?,
                };
                StagedRow::Split { head_len: head.len(), tail }
            }
            Some(tail) => StagedRow::Joined([head, &tail.bytes()?].concat().into()),
            None if is_split && head.len() >= store_dir.thresholds.tail_bytes_min => {
                let (mut head, _) = value.to_value().into_parts();
                let Some(bytes) =
                    split_tail(&self.layout, &store_dir.thresholds, machine_key(key).as_deref(), &mut head)
                else {
                    return Ok(StagedRow::Whole);
                };
                let tail = self.appender.append(disk, store_dir, store_bytes, (&bytes, crc32c::crc32c(&bytes)))?;
                StagedRow::Split { head_len: head.len(), tail }
            }
            None => StagedRow::Whole,
        })
    }

    fn append_tail(&mut self, disk: &DynDisk, store_bytes: u64, tail: &StoreTail) -> Result<ValuePointer> {
        match (tail.bytes(), tail.stored().get()) {
            // It was corrupted after a rewrite had moved it. Its file exists as long as this tail does, so the commit
            // can refer to it again.
            (Err(StoreError::CorruptValue(_)), Some(stored)) => Ok(stored.clone()),
            (bytes, _) => {
                let stored = self.appender.append(disk, &self.store_dir, store_bytes, (&bytes?, tail.crc()))?;
                let _ = tail.stored().set(stored.clone());
                Ok(stored)
            }
        }
    }

    /// Whether the next commit may reference this tail. A rewrite may have dropped its file since the value was read.
    fn has(&self, tail: &ValuePointer) -> bool {
        let used = self.newest.summary.as_ref().and_then(|summary| summary.files.get(&tail.extent.file));
        used.is_some_and(|used| Arc::ptr_eq(&used.file, &tail.file)) || self.appender.has_created(&tail.file)
    }

    fn write_rows(&mut self, disk: &DynDisk, freeze: &FrozenLayer) -> Result<()> {
        assert_eq!(self.staged.len(), freeze.layer.rows.len(), "every row of the layer is staged once");
        assert!(self.appender.is_finished(), "a row references only durable tails");
        assert!(self.retired.is_empty(), "a commit builds only on a durable one");
        let old = self.newest.clone();
        let rows = std::mem::take(&mut self.staged);
        // No reader may end during the commit. redb would then free its pages in a second, non-durable commit, after
        // which readers use the write buffer and so wait for the next commit's pauses.
        let readers = Vec::from_iter(self.earlier.iter().filter_map(Weak::upgrade));
        self.earlier = readers.iter().chain([&old]).map(Arc::downgrade).collect();
        // From here on the index may reference these files, even after an error.
        for row in &rows {
            if let StagedRow::Split { tail, .. } = row {
                tail.file.set_obsolete(false);
            }
        }
        let rows = freeze.layer.iter().zip(&rows).map(|((key, value), row)| (key, value.map(|it| row.index_row(it))));
        let mut transaction = IndexTxn::begin(&old.file, old.summary.as_ref(), self.store_dir.thresholds.bucket_rows)?;
        transaction.change(&old.file, rows)?;
        let manifest = Manifest::from(&freeze.to);
        let summary = transaction.commit(&old.file, &manifest)?;
        let mut newest = IndexView::new(old.file.clone(), manifest, summary)?;
        newest.free_bytes = disk.free_bytes(&self.store_dir.dir).unwrap_or(u64::MAX);
        self.newest = Arc::new(newest);
        self.retire(&old);
        Ok(())
    }

    /// Records the files that only `old` references.
    fn retire(&mut self, old: &IndexView) {
        let unused = old.files().filter(|used| !self.newest.refers_to(used.file.id()));
        self.retired.extend(unused.map(|used| used.file.clone()));
        if self.appender.file().is_some_and(|file| !self.newest.refers_to(file)) {
            self.appender.close();
        }
    }

    /// Writes out the newest commit if it has spilled. Returns whether it is durable.
    fn flush(&mut self) -> Result<bool> {
        let backing = &self.newest.file.backing;
        if backing.blocks.is_spilled() {
            if !backing.blocks.flush().map_err(|e| StoreError::io(&backing.path, e))? {
                return Ok(false);
            }
            probe!("index: a spilled commit becomes durable");
            tracing::info!(file = %backing.path.display(), "disk space is free again: the store's commit is durable");
        }
        for file in self.retired.drain(..) {
            let is_used = self.newest.files().any(|used| Arc::ptr_eq(&used.file, &file));
            assert!(!is_used, "a value file is removed only after a commit that does not use it");
            file.set_obsolete(true);
        }
        Ok(true)
    }

    /// Replaces the state with a snapshot and returns its view, whose generation is the new [`FrozenLayer::epoch`].
    pub(crate) fn install(&mut self, disk: &DynDisk, built: BuiltGeneration) -> Result<Arc<IndexView>> {
        self.switch(disk, built)?;
        self.epoch = self.newest.generation();
        self.defragmented = self.defragmented.max(self.epoch);
        Ok(self.newest.clone())
    }

    /// Atomically switches to another generation.
    fn switch(&mut self, disk: &DynDisk, built: BuiltGeneration) -> Result<()> {
        let appender = ValueAppender::new(built.next_file);
        let installed = built.install(disk, &self.store_dir);
        // Even if the switch failed: the current generation is then unknown until the next start, so neither may
        // change.
        self.close();
        let old = std::mem::replace(&mut self.newest, Arc::new(installed?));
        old.file.set_obsolete(true);
        self.newest.file.backing.blocks.pacer.inherit(&old.file.backing.blocks.pacer);
        self.appender = appender;
        self.staged = Vec::new();
        self.earlier = Vec::new();
        self.retire(&old);
        self.flush().map(drop)
    }

    /// Runs one step of the rewrite in progress, or starts a rewrite if the goal needs one.
    pub(crate) fn rewrite(&mut self, disk: &DynDisk, goal: RewriteGoal) -> Result<RewriteResult> {
        let blocks = &self.newest.file.backing.blocks;
        if blocks.is_fenced() {
            return Err(StoreError::Stopped);
        }
        if blocks.is_spilled() || !self.staged.is_empty() {
            return Ok(RewriteResult::Abandoned(self.no_space()));
        }
        let built = match self.step(disk, goal) {
            Ok(built) => built,
            Err(error) => return self.abandon(error).map(RewriteResult::Abandoned),
        };
        if let Some(FinishedRewrite { built, is_thorough, victims }) = built {
            assert_eq!(built.manifest(), self.newest.manifest(), "a rewrite does not change the durable state");
            let before = self.newest.file_bytes();
            self.switch(disk, built)?;
            for used in self.newest.files() {
                if let Some(patches_added) = victims.get(&used.file.id()) {
                    used.file.patches.outlive_rewrite(*patches_added);
                }
            }
            if is_thorough {
                self.defragmented = self.defragmented.max(self.newest.generation());
            }
            tracing::info!(bytes_before = before, bytes = self.newest.file_bytes(), "rewrote the store");
        }
        let is_done = self.rewrite.is_none() && self.gc_mode_for(goal).is_none();
        Ok(RewriteResult::Stepped { is_done, epoch: self.epoch, durable: self.newest.clone() })
    }

    /// The rewrite that a goal needs, if any.
    fn gc_mode_for(&self, goal: RewriteGoal) -> Option<GcMode> {
        match goal.defragment {
            Some(generation) if self.defragmented < generation => Some(GcMode::Thorough),
            _ => gc::is_due(&self.newest, &self.store_dir.thresholds, goal.may_convert).then_some(GcMode::Economical),
        }
    }

    /// Returns the copy once it is complete.
    fn step(&mut self, disk: &DynDisk, goal: RewriteGoal) -> Result<Option<FinishedRewrite>, RewriteError> {
        let mut rewrite = match (self.rewrite.take(), self.gc_mode_for(goal)) {
            (Some(rewrite), _) => rewrite,
            (None, Some(mode)) => self.start_rewrite(disk, goal, mode).map_err(RewriteError::Copy)?,
            (None, None) => return Ok(None),
        };
        if let Err(error) = self.budget_bytes(disk) {
            self.failed_budget = Some(rewrite.plan.budget_bytes);
            return Err(RewriteError::Copy(error));
        }
        if !rewrite.step(disk, &self.newest)? {
            self.rewrite = Some(rewrite);
            return Ok(None);
        }
        let GcPlan { mode, is_complete, victims, .. } = rewrite.plan;
        let mut built = rewrite.copy.finish(self.newest.manifest()).map_err(RewriteError::Copy)?;
        built.is_fresh = is_complete && !rewrite.has_replayed;
        Ok(Some(FinishedRewrite { built, is_thorough: is_complete && mode == GcMode::Thorough, victims }))
    }

    fn start_rewrite(&mut self, disk: &DynDisk, goal: RewriteGoal, mode: GcMode) -> Result<Rewrite> {
        let thresholds = self.store_dir.thresholds;
        let budget = self.budget_bytes(disk)?;
        let is_format_1 = self.newest.summary.is_none();
        let is_futile = self.failed_budget.is_some_and(|failed| budget / 9 * 8 <= failed);
        let plan = GcPlan::new(&self.newest, &thresholds, mode, budget);
        let plan = plan.filter(|_| !(is_format_1 && is_futile && mode == GcMode::Economical));
        let plan = plan.ok_or_else(|| self.no_space())?;
        if self.appender.file().is_some_and(|file| plan.victims.contains_key(&file)) {
            self.appender.close();
        }
        let generation = self.next_generation.fetch_add(1, Ordering::Relaxed);
        let layout = (goal.may_convert || !is_format_1).then_some(self.layout);
        let copy = GenerationBuilder::start(disk, &self.store_dir, generation, layout)?;
        Ok(Rewrite::new(copy, plan, thresholds.step_bytes, self.hooks.clone()))
    }

    /// How much a rewrite may still write. It leaves space for the log, so that it does not fill the disk.
    fn budget_bytes(&self, disk: &DynDisk) -> Result<u64> {
        let reserved = self.store_dir.reserve.as_ref().map_or(0, |reserve| reserve.missing_bytes());
        let free = disk.free_bytes(&self.store_dir.dir).unwrap_or(u64::MAX);
        free.checked_sub(reserved + 2 * self.store_dir.thresholds.step_bytes).ok_or_else(|| self.no_space())
    }

    fn no_space(&self) -> StoreError {
        StoreError::io(&self.store_dir.dir, io::ErrorKind::StorageFull.into())
    }

    /// Discards the rewrite. Returns `Err` if the store itself could not be read.
    fn abandon(&mut self, error: RewriteError) -> Result<StoreError> {
        self.rewrite = None;
        match error {
            RewriteError::Source(error) => Err(error),
            RewriteError::Copy(error) => Ok(error),
        }
    }

    /// See [`BlockFile::scrub`](super::blocks::BlockFile::scrub). The first group includes the directory.
    pub(crate) fn scrub_index(&self, disk: &DynDisk, group: u64) -> Option<u64> {
        if group == 0
            && let Err(error) = self.newest.scrub_directory(disk, &self.store_dir)
        {
            tracing::warn!(cause = %error.cause(), "the scrubber cannot read the store's directory");
        }
        self.newest.file.backing.blocks.scrub(group)
    }

    /// Durably marks the store as corrupt.
    pub(crate) fn mark_corrupt(&self, disk: &DynDisk, what: &str) -> Result<()> {
        self.store_dir.mark_corrupt(disk, self.newest.generation(), what)
    }

    /// Fences the current generation.
    pub(crate) fn close(&mut self) {
        self.rewrite = None;
        self.newest.file.backing.blocks.fence();
    }
}
