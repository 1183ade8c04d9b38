//! The state of a disk: directories, and the journal of operations that have not taken effect.

mod faults;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::medium::{self, Directory, FileChange, FileContent, Undo};
use super::points::{DiskOperation, FileClass, OperationKind};
use super::{CorruptBytes, DiskCounters, DiskProfile, SimWake};
use crate::SplitMix;
use crate::trace::{Event, Trace};

use faults::JournalCut;
pub use faults::{DiskFailure, Snapshot, Trap, TrapKind};

/// A file, independent of its name. It lives as long as an entry, an operation or an open file refers to it.
#[derive(Debug)]
pub(super) struct Inode {
    id: u64,
    /// The path it was created under.
    label: String,
    /// The class of that path.
    class: FileClass,
    content: Mutex<FileContent>,
}

impl Inode {
    pub(super) fn content(&self) -> MutexGuard<'_, FileContent> {
        self.content.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

type SimDir = Directory<Arc<Inode>>;
type EntryChange = medium::EntryChange<Arc<Inode>>;

impl EntryChange {
    fn operation_kind(&self) -> OperationKind {
        match self {
            Self::Create { .. } => OperationKind::Create,
            Self::Remove { .. } => OperationKind::Remove,
            Self::Rename { .. } => OperationKind::Rename,
        }
    }

    fn kind(&self) -> &'static str {
        match self {
            Self::Create { .. } => "disk create",
            Self::Remove { .. } => "disk remove",
            Self::Rename { .. } => "disk rename",
        }
    }
}

/// An operation that was executed and has not taken effect yet.
#[derive(Debug)]
struct PendingOp {
    step: u64,
    start: u64,
    due: u64,
    operation: DiskOperation,
    /// The operation before it in the same step.
    previous: Option<DiskOperation>,
    action: DiskAction,
}

#[derive(Debug)]
enum DiskAction {
    Change { inode: Arc<Inode>, change: FileChange, undo: Undo },
    Sync { inode: Arc<Inode>, fails: bool },
    Entry { dir: PathBuf, change: EntryChange },
    SyncDir { dir: PathBuf, fails: bool },
}

impl DiskAction {
    fn inode(&self) -> Option<&Arc<Inode>> {
        match self {
            Self::Change { inode, .. } | Self::Sync { inode, .. } => Some(inode),
            Self::Entry { .. } | Self::SyncDir { .. } => None,
        }
    }

    fn operation(&self) -> DiskOperation {
        let (act, class) = match self {
            Self::Change { inode, change: FileChange::Write { offset, .. }, .. } => {
                (OperationKind::Write, inode.class.at(*offset))
            }
            Self::Change { inode, .. } => (OperationKind::SetLen, inode.class),
            Self::Sync { inode, .. } => (OperationKind::Sync, inode.class),
            Self::Entry { change, .. } => (change.operation_kind(), change.inode().class),
            Self::SyncDir { .. } => (OperationKind::SyncDir, FileClass::Other),
        };
        DiskOperation { act, class }
    }
}

/// The step that a worker is executing.
#[derive(Debug)]
struct ActiveStep {
    step: u64,
    /// When the next operation starts.
    cursor: u64,
    unsynced_bytes: u64,
    /// Files that it has synced: that sync waited for what earlier steps had written to them.
    synced: BTreeSet<u64>,
    previous: Option<DiskOperation>,
}

#[derive(Debug)]
pub(super) struct DiskState {
    pub(super) node: u32,
    /// The number of the process that runs, or ran last. Handles of other processes return errors.
    pub(super) generation: u64,
    pub(super) profile: DiskProfile,
    pub(super) copies_on_write: bool,
    pub(super) reserves_nothing: bool,
    pub(super) counters: DiskCounters,
    pub(super) locks: BTreeSet<PathBuf>,
    pub(super) fail_syncs: u32,
    pub(super) fail_writes: u32,
    pub(super) traps: Vec<Trap>,
    /// Syncs of this class take longer: the class, by how much, and until when, in nanoseconds.
    pub(super) slow_syncs: Option<(FileClass, u64, u64)>,
    /// The worker of this name does not finish a step before this time, in nanoseconds.
    pub(super) delayed: Option<(&'static str, u64)>,
    /// Nothing takes effect after this: the process or the power is about to end.
    pub(super) cut: Option<JournalCut>,
    pub(super) failures: Vec<DiskFailure>,
    pub(super) corruptions: Vec<CorruptBytes>,
    /// Signalled when the nemesis must poll this disk.
    pub(super) wake: SimWake,
    /// A directory sync has failed, and with it the file system's journal: nothing can be written until a remount.
    read_only: bool,
    trace: Trace,
    rng: SplitMix,
    /// Decides how much reads return. It has its own stream, so that the number of reads changes nothing else.
    reads: SplitMix,
    dirs: BTreeMap<PathBuf, SimDir>,
    /// By sequence number, in the order of execution.
    pending: BTreeMap<u64, PendingOp>,
    /// The last number given to an operation, a step or a file.
    last_number: u64,
    active: Option<ActiveStep>,
    stalled_until: u64,
}

/// How long a step waits after a crash point; its process has ended by then.
const AFTER_CUT_NS: u64 = 1_000_000_000;

fn eio() -> io::Error {
    io::Error::from_raw_os_error(5)
}

fn split(path: &Path) -> io::Result<(&Path, String)> {
    let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
    Ok((path.parent().unwrap_or(Path::new("")), name.to_string_lossy().into_owned()))
}

impl DiskState {
    pub(super) fn new(node: u32, seed: u64, profile: DiskProfile, trace: Trace) -> Self {
        Self {
            node,
            generation: 0,
            profile,
            copies_on_write: false,
            reserves_nothing: false,
            counters: DiskCounters::default(),
            locks: BTreeSet::new(),
            fail_syncs: 0,
            fail_writes: 0,
            traps: Vec::new(),
            slow_syncs: None,
            delayed: None,
            cut: None,
            failures: Vec::new(),
            corruptions: Vec::new(),
            wake: SimWake::default(),
            read_only: false,
            trace,
            rng: SplitMix::labelled(seed, &format!("disk {node}")),
            reads: SplitMix::labelled(seed, &format!("reads {node}")),
            dirs: BTreeMap::from([(PathBuf::from("/"), SimDir::default()), (PathBuf::new(), SimDir::default())]),
            pending: BTreeMap::new(),
            last_number: 0,
            active: None,
            stalled_until: 0,
        }
    }

    pub(super) fn fork_random(&mut self, number: u64) {
        self.rng.fork(number);
        self.reads.fork(number);
    }

    fn number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn event(&self, at: u64, kind: &'static str, subject: &str, numbers: [u64; 2], payload: &[u8]) {
        self.trace.event(Event { at, node: self.node, kind, subject, numbers, payload });
    }

    /// Records that the operation that the step executes now fails.
    fn record_failure(&self, kind: &'static str, subject: &str) {
        let at = self.active.as_ref().map_or(0, |active| active.cursor);
        self.event(at, kind, subject, [0, 0], &[]);
    }

    // Steps

    pub(super) fn begin_step(&mut self, now: u64) -> u64 {
        let step = self.number();
        let cursor = now.max(self.stalled_until);
        self.active = Some(ActiveStep { step, cursor, unsynced_bytes: 0, synced: BTreeSet::new(), previous: None });
        step
    }

    pub(super) fn end_step(&mut self) {
        self.active = None;
    }

    /// Settles what is due. Returns when the last operation of `step` will be due, if it is not yet.
    pub(super) fn settle_step(&mut self, now: u64, step: u64) -> Option<u64> {
        self.settle(now);
        let due = self.pending.values().filter(|op| op.step == step).map(|op| op.due).max();
        match &self.cut {
            // The process never learns the outcome of the step.
            Some(cut) if cut.at <= now => Some(now + AFTER_CUT_NS),
            _ => due,
        }
    }

    /// Records an executed operation in the journal.
    fn record(&mut self, duration: u64, action: DiskAction) {
        let number = self.number();
        let active = self.active.as_mut().expect("checked before the operation was executed");
        let start = active.cursor;
        active.cursor += duration;
        let due = active.cursor;
        let operation = action.operation();
        let previous = active.previous.replace(operation);
        self.pending.insert(number, PendingOp { step: active.step, start, due, operation, previous, action });
        self.trigger_cut(start, due, previous, operation);
    }

    fn check_in_step(&self, what: &str, path: &str) {
        assert!(self.active.is_some(), "harness bug: {what} of {path} on n{} outside a disk worker's step", self.node);
    }

    fn settle(&mut self, now: u64) {
        let now = self.cut.as_ref().map_or(now, |cut| cut.at.min(now));
        let due = self.pending.iter().filter(|(_, op)| op.due <= now);
        let mut due: Vec<_> = due.map(|(number, op)| (op.due, *number)).collect();
        due.sort_unstable();
        for (_, number) in due {
            let op = self.pending.remove(&number).expect("the operation is pending");
            self.take_effect(op);
        }
    }

    fn take_effect(&mut self, op: PendingOp) {
        let at = op.due;
        match op.action {
            DiskAction::Change { inode, change, .. } => {
                match &change {
                    FileChange::Write { offset, data } => {
                        self.event(at, "disk write", &inode.label, [*offset, data.len() as u64], data);
                    }
                    FileChange::SetLen(len) => self.event(at, "disk length", &inode.label, [*len, 0], &[]),
                }
                self.counters.writes += 1;
                inode.content().take_effect(change);
            }
            DiskAction::Sync { inode, fails } => {
                self.event(at, "disk sync", &inode.label, [u64::from(!fails), op.start], &[]);
                if fails {
                    inode.content().persist_partially(&mut self.rng, &mut self.counters);
                } else {
                    self.counters.syncs += 1;
                    self.sync_content(at, &inode);
                }
            }
            DiskAction::Entry { dir, change } => {
                let [from, to] = change.names();
                self.event(at, change.kind(), from, [change.inode().id, 0], to.as_bytes());
                self.dirs.entry(dir).or_default().unsynced.push(change);
            }
            DiskAction::SyncDir { dir, fails } => {
                self.event(at, "disk sync", &dir.to_string_lossy(), [u64::from(!fails), op.start], &[]);
                let dir = self.dirs.entry(dir).or_default();
                if fails {
                    dir.persist_partially(&mut self.rng, &mut self.counters);
                } else {
                    self.counters.syncs += 1;
                    dir.sync();
                }
            }
        }
    }

    // Operations of a process

    pub(super) fn find(&self, path: &Path) -> io::Result<Arc<Inode>> {
        let (dir, name) = split(path)?;
        let dir = self.dirs.get(dir).ok_or(io::ErrorKind::NotFound)?;
        dir.cache.get(&name).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    pub(super) fn durable_files(&self) -> Vec<(PathBuf, Arc<Inode>)> {
        let dirs = self.dirs.iter();
        dirs.flat_map(|(dir, e)| e.durable.iter().map(|(name, inode)| (dir.join(name), inode.clone()))).collect()
    }

    pub(super) fn has_file(&self, id: u64) -> bool {
        self.dirs.values().any(|dir| dir.cache.values().chain(dir.durable.values()).any(|inode| inode.id == id))
    }

    /// Checks the close of a file. Closing an unlinked file frees its space, which takes tens of milliseconds on a real
    /// disk: no task may wait for that, nor any thread that holds a lock which tasks take.
    pub(super) fn check_close(&self, inode: &Inode) {
        if !self.dirs.values().any(|dir| dir.cache.values().any(|named| named.id == inode.id)) {
            self.check_in_step("closing", &inode.label);
        }
    }

    pub(super) fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let entries = self.dirs.get(dir).ok_or(io::ErrorKind::NotFound)?;
        let subdirs = self.dirs.keys().filter(|path| path.parent() == Some(dir)).filter_map(|path| path.file_name());
        let mut names: BTreeSet<String> = subdirs.map(|name| name.to_string_lossy().into_owned()).collect();
        names.extend(entries.cache.keys().cloned());
        Ok(names.into_iter().collect())
    }

    pub(super) fn files(&self) -> Vec<PathBuf> {
        self.dirs.iter().flat_map(|(dir, entries)| entries.cache.keys().map(|name| dir.join(name))).collect()
    }

    pub(super) fn create_dir_all(&mut self, dir: &Path) {
        for dir in dir.ancestors() {
            self.dirs.entry(dir.to_owned()).or_default();
        }
    }

    /// Makes a directory change visible and records it in the journal.
    fn change_entry(&mut self, dir: &Path, change: EntryChange) {
        let entries = self.dirs.get_mut(dir).expect("the caller has found the directory");
        change.apply(&mut entries.cache);
        let duration = self.rng.skewed(self.profile.op_ns, self.profile.op_ns * 4);
        self.record(duration, DiskAction::Entry { dir: dir.to_owned(), change });
    }

    pub(super) fn create(&mut self, path: &Path) -> io::Result<Arc<Inode>> {
        let (dir, name) = split(path)?;
        if !self.dirs.contains_key(dir) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let label = path.to_string_lossy().into_owned();
        self.check_in_step("create", &label);
        self.check_writable()?;
        let inode = Arc::new(Inode { id: self.number(), label, class: FileClass::of(path), content: Mutex::default() });
        self.change_entry(dir, EntryChange::Create { name, inode: inode.clone() });
        Ok(inode)
    }

    pub(super) fn remove(&mut self, path: &Path) -> io::Result<()> {
        self.check_in_step("remove", &path.to_string_lossy());
        self.check_writable()?;
        let inode = self.find(path)?;
        let (dir, name) = split(path)?;
        self.change_entry(dir, EntryChange::Remove { name, inode });
        Ok(())
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        self.check_in_step("rename", &from.to_string_lossy());
        self.check_writable()?;
        let inode = self.find(from)?;
        let replaced = self.find(to).ok();
        let (dir, from) = split(from)?;
        let (to_dir, to) = split(to)?;
        if dir != to_dir {
            return Err(io::ErrorKind::CrossesDevices.into());
        }
        if from != to {
            self.change_entry(dir, EntryChange::Rename { from, to, inode, replaced });
        }
        Ok(())
    }

    pub(super) fn change(&mut self, inode: &Arc<Inode>, change: FileChange, reserve: u64) -> io::Result<()> {
        self.check_in_step("write", &inode.label);
        self.check_writable()?;
        let mut change = change;
        let mut result = Ok(());
        if let Some(capacity) = self.profile.capacity_bytes
            && let needed = self.space_after(inode, &change, reserve)
            && needed > capacity
            && needed > self.space_of_others(None)
        {
            self.counters.refused_for_space += 1;
            self.record_failure("disk full", &inode.label);
            return Err(io::ErrorKind::StorageFull.into());
        }
        let mut bytes = 0;
        if let FileChange::Write { data, .. } = &mut change {
            if self.write_fails(inode) {
                data.truncate(self.rng.below(data.len() as u64 + 1) as usize);
                result = Err(eio());
            }
            bytes = data.len() as u64;
        }
        let undo = {
            let mut content = inode.content();
            content.reserve(reserve);
            content.execute(&change)
        };
        if let Some(active) = &mut self.active {
            active.unsynced_bytes += bytes;
        }
        let base = self.profile.op_ns + bytes * self.profile.write_ns_per_kib / 1024;
        let duration = self.rng.skewed(base, base * 4);
        self.record(duration, DiskAction::Change { inode: inode.clone(), change, undo });
        result
    }

    fn space_after(&self, inode: &Arc<Inode>, change: &FileChange, reserve: u64) -> u64 {
        let content = inode.content();
        // The old copy is freed once the new one is written.
        let copies = if self.copies_on_write { content.overwritten_by(change) } else { 0 };
        let own = content.space_after(Some(change)).max(reserve) + copies;
        drop(content);
        self.space_of_others(Some(inode)) + own
    }

    /// Bytes of disk space that all files except one take.
    pub(super) fn space_of_others(&self, but: Option<&Arc<Inode>>) -> u64 {
        let files = self.dirs.values().flat_map(|dir| dir.cache.values());
        let files = files.filter(|file| but.is_none_or(|but| but.id != file.id));
        files.map(|file| file.content().space_after(None)).sum()
    }

    fn check_writable(&self) -> io::Result<()> {
        // EROFS.
        if self.read_only { Err(io::Error::from_raw_os_error(30)) } else { Ok(()) }
    }

    fn sync_duration(&mut self, bytes: u64) -> u64 {
        let profile = &self.profile;
        let mut duration = self.rng.skewed(profile.sync_ns_min, profile.sync_ns_max);
        duration += bytes.saturating_sub(profile.cached_bytes) * profile.flush_ns_per_kib / 1024;
        if self.rng.chance(profile.stall_per_mille) {
            self.counters.stalls += 1;
            duration += self.rng.below(profile.stall_ns_max + 1);
        }
        duration
    }

    /// The additional time of a sync of this class, in nanoseconds.
    fn slow_sync_delay(&self, class: FileClass) -> u64 {
        match (self.slow_syncs, &self.active) {
            (Some((slow_class, longer, until)), Some(active)) if slow_class == class => {
                longer.min(until.saturating_sub(active.cursor))
            }
            _ => 0,
        }
    }

    pub(super) fn sync(&mut self, inode: &Arc<Inode>) -> io::Result<()> {
        self.check_in_step("sync", &inode.label);
        self.check_writable()?;
        let fails = self.sync_fails(Some(inode));
        let unsynced = self.active.as_mut().map_or(0, |active| {
            let before = if active.synced.insert(inode.id) { inode.content().unsynced_bytes() as u64 } else { 0 };
            before + std::mem::take(&mut active.unsynced_bytes)
        });
        let duration = self.sync_duration(unsynced) + self.slow_sync_delay(inode.class);
        self.record(duration, DiskAction::Sync { inode: inode.clone(), fails });
        if fails { Err(eio()) } else { Ok(()) }
    }

    pub(super) fn sync_dir(&mut self, dir: &Path) -> io::Result<()> {
        self.check_in_step("sync", &dir.to_string_lossy());
        if !self.dirs.contains_key(dir) {
            return Err(io::ErrorKind::NotFound.into());
        }
        self.check_writable()?;
        let fails = self.sync_fails(None);
        let duration = self.sync_duration(0) + self.slow_sync_delay(FileClass::Other);
        self.record(duration, DiskAction::SyncDir { dir: dir.to_owned(), fails });
        if fails { Err(eio()) } else { Ok(()) }
    }
}
