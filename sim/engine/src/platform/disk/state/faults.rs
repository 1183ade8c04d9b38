//! The faults of a disk.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use quorate_core::disk::Wake;

use super::super::medium::{FileChange, FileContent};
use super::super::points::{CRASH_POINTS, CrashPoint, DiskOperation, FileClass, OperationKind};
use super::super::{CorruptBytes, Corruption, DiskProfile};
use super::{DiskAction, DiskState, EntryChange, Inode, SimDir, split};

/// A fault that waits for an operation of some kind.
#[derive(Clone, Debug)]
pub struct Trap {
    /// The trap fires at the n-th matching operation, from 1.
    pub nth: u32,
    /// The trigger and the fault.
    pub kind: TrapKind,
}

/// What a [`Trap`] waits for and does.
#[derive(Clone, Debug)]
pub enum TrapKind {
    /// Nothing takes effect beyond this point: see [`Drive::cut`](super::super::Drive::cut).
    Cut(&'static CrashPoint),
    /// The write or sync fails.
    Fail {
        /// [`OperationKind::Write`] or [`OperationKind::Sync`].
        act: OperationKind,
        /// The file class; `None` for any file, and for directories.
        class: Option<FileClass>,
    },
    /// A sync leaves one block on the medium unchanged. If `elsewhere`, the new content goes to another offset of the
    /// same file.
    Lose {
        /// The file class.
        class: FileClass,
        /// Whether the block is misdirected rather than lost.
        elsewhere: bool,
    },
}

/// The crash point at which the journal is cut off.
#[derive(Clone, Debug)]
pub struct JournalCut {
    /// The time, in nanoseconds.
    pub at: u64,
    /// The crash point.
    pub point: &'static CrashPoint,
}

/// A write or sync that failed by injection.
#[derive(Clone, Debug)]
pub struct DiskFailure {
    /// The boot of the disk in which it failed.
    pub generation: u64,
    /// The operation that failed.
    pub act: OperationKind,
    /// The class of the file; a directory is [`FileClass::Other`].
    pub class: FileClass,
    /// The name under which the file was created; empty for a directory.
    pub path: PathBuf,
    /// Whether the process has reopened the file since.
    pub over: bool,
}

/// A snapshot of a volume, which may be restored to any disk.
#[derive(Debug)]
pub struct Snapshot(BTreeMap<PathBuf, Vec<SnapshotFile>>);

#[derive(Debug)]
struct SnapshotFile {
    name: String,
    label: String,
    class: FileClass,
    content: FileContent,
}

/// The size of the blocks that are misdirected or lost.
const BLOCK: u64 = 4096;

impl DiskState {
    /// Counts the operation for the matching traps. Removes and returns one that fires.
    fn trigger(&mut self, fits: impl Fn(&TrapKind) -> bool) -> Option<TrapKind> {
        let mut triggered = None;
        self.traps.retain_mut(|trap| {
            if triggered.is_some() || !fits(&trap.kind) {
                return true;
            }
            trap.nth = trap.nth.saturating_sub(1);
            if trap.nth == 0 {
                triggered = Some(trap.kind.clone());
            }
            trap.nth > 0
        });
        triggered
    }

    /// Checks whether a newly journaled operation reaches an armed crash point.
    pub(super) fn trigger_cut(
        &mut self,
        start: u64,
        due: u64,
        previous: Option<DiskOperation>,
        operation: DiskOperation,
    ) {
        if self.cut.is_some() {
            return;
        }
        let fits = |point: &CrashPoint| {
            if point.is_after() {
                point.matches(Some(operation), None)
            } else {
                point.matches(previous, Some(operation))
            }
        };
        if let Some(TrapKind::Cut(point)) = self.trigger(|kind| matches!(kind, TrapKind::Cut(point) if fits(point))) {
            let at = if point.is_after() { due } else { start };
            self.cut = Some(JournalCut { at, point });
            self.event(at, "disk cut", point.name, [0, 0], &[]);
            self.wake.wake();
        }
    }

    fn fails(&mut self, wanted: OperationKind, of: FileClass) -> bool {
        let fits = |kind: &TrapKind| match kind {
            TrapKind::Fail { act, class } => *act == wanted && class.is_none_or(|class| class == of),
            _ => false,
        };
        self.trigger(fits).is_some()
    }

    fn failed(&mut self, act: OperationKind, inode: Option<&Inode>) {
        let class = inode.map_or(FileClass::Other, |inode| inode.class);
        let path = inode.map(|inode| PathBuf::from(&inode.label)).unwrap_or_default();
        self.record_failure("disk failure", &path.to_string_lossy());
        self.failures.push(DiskFailure { generation: self.generation, act, class, path, over: false });
        self.wake.wake();
    }

    pub(super) fn write_fails(&mut self, inode: &Inode) -> bool {
        let counted = self.fail_writes > 0;
        self.fail_writes -= u32::from(counted);
        let fails = counted || self.fails(OperationKind::Write, inode.class);
        if fails {
            self.counters.failed_writes += 1;
            self.failed(OperationKind::Write, Some(inode));
        }
        fails
    }

    /// Whether an injected failure hits the sync of a file, or of a directory.
    pub(super) fn sync_fails(&mut self, inode: Option<&Arc<Inode>>) -> bool {
        let class = inode.map_or(FileClass::Other, |inode| inode.class);
        let counted = self.fail_syncs > 0;
        self.fail_syncs -= u32::from(counted);
        let fails = counted || self.fails(OperationKind::Sync, class);
        if fails {
            self.counters.failed_syncs += 1;
            self.failed(OperationKind::Sync, inode.map(|inode| &**inode));
            self.read_only |= inode.is_none();
        }
        fails
    }

    fn record_corruption(&mut self, inode: &Inode, what: &'static str, offset: u64, len: u64) {
        let path = PathBuf::from(&inode.label);
        self.corruptions.push(CorruptBytes { path, class: inode.class, file: inode.id, what, offset, len });
    }

    /// Performs a sync that reports success.
    pub(super) fn sync_content(&mut self, at: u64, inode: &Arc<Inode>) {
        let fits = |kind: &TrapKind| matches!(kind, TrapKind::Lose { class, .. } if *class == inode.class);
        if self.traps.is_empty() || !inode.content().has_unsynced_writes() {
            return inode.content().sync();
        }
        let Some(TrapKind::Lose { elsewhere, .. }) = self.trigger(fits) else {
            return inode.content().sync();
        };
        let Some((offset, block)) = inode.content().sync_but_one(&mut self.rng, BLOCK) else { return };
        self.counters.lost_writes += 1;
        self.record_corruption(inode, "lost write", offset, BLOCK);
        let mut landed = 0;
        if elsewhere {
            let blocks = inode.content().medium.len / BLOCK;
            let other = self.rng.below(blocks) * BLOCK;
            if other != offset && inode.content().overwrite(other, &block) {
                self.counters.misdirected_writes += 1;
                self.record_corruption(inode, "misdirected write", other, BLOCK);
                landed = other;
            }
        }
        self.event(at, "disk lost", &inode.label, [offset, landed], &[]);
        self.wake.wake();
    }

    /// Counts the crash points that a crash at this time matches.
    fn count_points(&mut self, now: u64) {
        let mut steps = BTreeSet::new();
        for op in self.pending.values() {
            if steps.insert(op.step) {
                for point in CRASH_POINTS.iter().filter(|p| !p.is_after() && p.matches(op.previous, Some(op.operation)))
                {
                    *self.counters.points.entry(point.name).or_default() += 1;
                }
            }
        }
        if let Some(cut) = self.cut.take().filter(|cut| cut.at <= now && cut.point.is_after()) {
            *self.counters.points.entry(cut.point.name).or_default() += 1;
        }
    }

    pub(in super::super) fn kill(&mut self, now: u64) {
        self.undo_pending(now);
        if self.read_only {
            // The file system has to be mounted again before the next process starts.
            self.lose_unsynced(now);
        }
    }

    fn undo_pending(&mut self, now: u64) {
        self.settle(now);
        self.count_points(now);
        let undone = self.pending.len() as u64;
        while let Some((_, op)) = self.pending.pop_last() {
            match op.action {
                DiskAction::Change { inode, undo, .. } => inode.content().undo(undo),
                DiskAction::Entry { dir, change } => change.undo(&mut self.dirs.entry(dir).or_default().cache),
                DiskAction::Sync { .. } | DiskAction::SyncDir { .. } => {}
            }
        }
        self.counters.undone += undone;
        self.active = None;
        self.locks.clear();
        self.generation += 1;
        self.event(now, "disk kill", "", [undone, self.generation], &[]);
    }

    pub(in super::super) fn power_loss(&mut self, now: u64) {
        self.settle(now);
        let cut = self.cut.as_ref().map_or(now, |cut| cut.at.min(now));
        let mut torn = Vec::new();
        for op in self.pending.values().filter(|op| op.start <= cut) {
            if let DiskAction::Change { inode, change: FileChange::Write { offset, data }, .. } = &op.action {
                let cut = self.rng.below(data.len() as u64 + 1) as usize;
                torn.push((inode.clone(), FileChange::Write { offset: *offset, data: data.slice(..cut) }));
            }
        }
        self.undo_pending(now);
        self.counters.torn_writes += torn.len() as u64;
        for (inode, change) in torn {
            inode.content().take_effect(change);
        }
        self.lose_unsynced(now);
    }

    /// An arbitrary part of what was not synced reaches the medium; the cache is lost.
    fn lose_unsynced(&mut self, now: u64) {
        let mut lost = 0;
        let mut entries = 0;
        for inode in self.inodes() {
            let before = (self.counters.sectors_lost, self.counters.sectors_kept);
            let mut content = inode.content();
            content.persist_partially(&mut self.rng, &mut self.counters);
            content.forget_cache();
            let numbers = [self.counters.sectors_lost - before.0, self.counters.sectors_kept - before.1];
            lost += numbers[0];
            if numbers != [0, 0] {
                self.event(now, "disk unsynced", &inode.label, numbers, &[]);
            }
        }
        for dir in self.dirs.values_mut() {
            let before = self.counters.entries_lost;
            dir.persist_partially(&mut self.rng, &mut self.counters);
            dir.cache = dir.durable.clone();
            entries += self.counters.entries_lost - before;
        }
        self.read_only = false;
        self.event(now, "disk power loss", "", [lost, entries], &[]);
    }

    /// All files that have a name, had one on the medium, or are about to.
    fn inodes(&self) -> Vec<Arc<Inode>> {
        let mut inodes = BTreeMap::new();
        for dir in self.dirs.values() {
            let unsynced = dir.unsynced.iter().map(EntryChange::inode);
            for inode in dir.cache.values().chain(dir.durable.values()).chain(unsynced) {
                inodes.insert(inode.id, inode.clone());
            }
        }
        inodes.into_values().collect()
    }

    pub(in super::super) fn wipe(&mut self, now: u64) {
        self.kill(now);
        self.dirs = BTreeMap::from([(PathBuf::from("/"), SimDir::default()), (PathBuf::new(), SimDir::default())]);
        self.event(now, "disk wipe", "", [0, 0], &[]);
    }

    /// The content of the medium, as it would be after a power loss that loses all that was not synced.
    pub(in super::super) fn snapshot(&mut self, now: u64) -> Snapshot {
        self.settle(now);
        let file = |(name, inode): (&String, &Arc<Inode>)| SnapshotFile {
            name: name.clone(),
            label: inode.label.clone(),
            class: inode.class,
            content: inode.content().durable(),
        };
        let dirs = self.dirs.iter().map(|(dir, entries)| (dir.clone(), entries.durable.iter().map(file).collect()));
        Snapshot(dirs.collect())
    }

    /// Replaces the disk with a fault-free one that has this content.
    pub(in super::super) fn exchange(&mut self, now: u64, snapshot: &Snapshot) {
        self.wipe(now);
        self.read_only = false;
        self.cut = None;
        for (dir, files) in &snapshot.0 {
            let mut entries = BTreeMap::new();
            for SnapshotFile { name, label, class, content } in files {
                let id = self.number();
                let content = Mutex::new(content.durable());
                let inode = Arc::new(Inode { id, label: label.clone(), class: *class, content });
                entries.insert(name.clone(), inode);
            }
            self.dirs.insert(dir.clone(), SimDir::new(entries));
        }
        let files = snapshot.0.values().map(|files| files.len() as u64).sum();
        self.event(now, "disk exchange", "", [files, 0], &[]);
    }

    pub(in super::super) fn set_profile(&mut self, now: u64, profile: DiskProfile) {
        self.settle(now);
        let before = std::mem::replace(&mut self.profile, profile).op_ns;
        let after = self.profile.op_ns;
        if after < before {
            // A stalled disk stays stalled.
            let from = now.max(self.stalled_until);
            let sooner = |at: u64| at.min(from) + at.saturating_sub(from) * after / before;
            for op in self.pending.values_mut() {
                op.start = sooner(op.start);
                op.due = sooner(op.due);
            }
            if let Some(cut) = &mut self.cut {
                cut.at = sooner(cut.at);
            }
        }
    }

    pub(in super::super) fn stall(&mut self, now: u64, duration: u64) {
        self.settle(now);
        // A stalled disk stays stalled until the later end: stalls do not add up.
        let longer = (now + duration).saturating_sub(self.stalled_until.max(now));
        for op in self.pending.values_mut() {
            op.due += longer;
            // Operations that have not started wait; the others only take longer.
            if op.start > now {
                op.start += longer;
            }
        }
        if let Some(cut) = self.cut.as_mut().filter(|cut| cut.at > now) {
            cut.at += longer;
        }
        self.stalled_until = self.stalled_until.max(now + duration);
        self.counters.stalls += 1;
        self.event(now, "disk stall", "", [duration, 0], &[]);
    }

    pub(in super::super) fn end_stall(&mut self, now: u64) {
        let rest = self.stalled_until.saturating_sub(now);
        let sooner = |at: u64| at.saturating_sub(rest).max(at.min(now));
        for op in self.pending.values_mut() {
            op.start = sooner(op.start);
            op.due = sooner(op.due);
        }
        if let Some(cut) = &mut self.cut {
            cut.at = sooner(cut.at);
        }
        self.stalled_until -= rest;
    }

    /// Corrupts bytes without the process noticing. Returns the changed offsets.
    pub(in super::super) fn corrupt(
        &mut self,
        now: u64,
        path: &Path,
        offset: u64,
        how: Corruption,
        seen: bool,
    ) -> Vec<u64> {
        let Ok(inode) = self.find(path) else { return Vec::new() };
        let changed = inode.content().corrupt(offset, how, seen, &mut self.rng);
        let (Some(first), Some(last)) = (changed.first(), changed.last()) else { return changed };
        self.counters.damaged_bytes += changed.len() as u64;
        let len = last + 1 - first;
        self.corruptions.push(CorruptBytes {
            path: path.to_owned(),
            class: inode.class,
            file: inode.id,
            what: how.name(),
            offset: *first,
            len,
        });
        self.event(now, "disk corruption", &path.to_string_lossy(), [*first, len], how.name().as_bytes());
        changed
    }

    pub(in super::super) fn lose_from(&mut self, now: u64, path: &Path, offset: u64, keeps_len: bool) {
        let inode = self.find(path).expect("the file exists");
        let mut content = inode.content();
        let len = content.cache.len;
        content.change(FileChange::SetLen(offset.min(len)));
        if keeps_len {
            content.change(FileChange::SetLen(len));
        }
        content.sync();
        drop(content);
        self.event(now, "disk corruption", &path.to_string_lossy(), [offset, len.saturating_sub(offset)], b"lost");
    }

    pub(in super::super) fn lose_file(&mut self, now: u64, path: &Path) {
        let inode = self.find(path).expect("the file exists");
        let len = inode.content().cache.len;
        let (dir, name) = split(path).expect("the file exists");
        let dir = self.dirs.get_mut(dir).expect("the file exists");
        dir.change(EntryChange::Remove { name, inode });
        dir.sync();
        self.event(now, "disk corruption", &path.to_string_lossy(), [0, len], b"lost");
    }

    /// How much of `len` bytes one read returns.
    pub(in super::super) fn short_read(&mut self, len: usize) -> usize {
        if len == 0 || !self.reads.chance(self.profile.short_reads_per_mille) {
            return len;
        }
        let returned = if self.reads.chance(500) { 0 } else { self.reads.below(len as u64) as usize };
        match returned {
            0 => self.counters.empty_reads += 1,
            _ => self.counters.short_reads += 1,
        }
        returned
    }

    /// Whether a read that returns nothing reports that a signal interrupted it.
    pub(in super::super) fn interrupts(&mut self) -> bool {
        self.reads.chance(500)
    }

    /// Drops the clean pages of one file, if no operation on it is in progress.
    pub(in super::super) fn drop_cached(&self, inode: &Arc<Inode>) {
        if !self.pending.values().filter_map(|op| op.action.inode()).any(|busy| busy.id == inode.id) {
            inode.content().evict();
        }
    }

    /// Drops all clean pages from the cache, as a kernel does when it needs memory.
    pub(in super::super) fn evict(&mut self, now: u64) {
        let busy: BTreeSet<u64> =
            self.pending.values().filter_map(|op| op.action.inode()).map(|inode| inode.id).collect();
        for inode in self.inodes() {
            if !busy.contains(&inode.id) {
                inode.content().evict();
            }
        }
        self.event(now, "disk evict", "", [0, 0], &[]);
    }
}
