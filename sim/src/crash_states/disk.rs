//! A disk without latency that records every state of its medium.
//!
//! A worker runs synchronously, inside the call that wakes it, so a script determines the order of everything. After
//! each operation the disk saves a [`PowerLossPoint`]: the medium with all unsynced changes, from which the legal
//! states after a power loss follow.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use quorate_core::disk::{Disk, File, OpenMode, Step, Wake, Worker};
use quorate_core::log::format::{BATCH_HEADER_BYTES, BatchKind, decode_batch_header, parse_segment_name};
use quorate_sim::platform::medium::FileChange;

use super::PlantedBug;
use super::medium::{CrashImage, CrashMedium};

fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A moment at which power may be lost.
#[derive(Clone, Debug)]
pub(crate) struct PowerLossPoint {
    /// The last operation.
    pub(crate) what: String,
    /// The disk at that moment.
    pub(crate) medium: CrashMedium,
    /// The number of script marks by then.
    pub(crate) marks: usize,
}

#[derive(Default)]
struct RecordingState {
    medium: CrashMedium,
    /// The number of the current process. Handles of earlier processes return errors.
    process: u64,
    /// The process dies after this many more operations.
    kill_after: Option<u64>,
    /// This many more syncs succeed, then one fails.
    fail_sync: Option<u64>,
    record: bool,
    points: Vec<PowerLossPoint>,
    marks: usize,
    operations: u64,
    locked: BTreeSet<PathBuf>,
    /// While this is set, woken workers are queued here until they are released.
    held: Option<Vec<Arc<dyn Runnable>>>,
}

type Hook = Arc<dyn Fn() + Send + Sync>;

struct SharedDisk {
    state: Mutex<RecordingState>,
    bug: Option<PlantedBug>,
    hook: Mutex<Option<Hook>>,
}

/// A process's handle on the disk.
#[derive(Clone)]
pub(crate) struct RecordingDisk {
    shared: Arc<SharedDisk>,
    process: u64,
}

impl fmt::Debug for RecordingDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RecordingDisk(process {})", self.process)
    }
}

impl RecordingDisk {
    pub(crate) fn new(image: &CrashImage, bug: Option<PlantedBug>) -> Self {
        let state = RecordingState { medium: CrashMedium::from_image(image), ..RecordingState::default() };
        Self { shared: Arc::new(SharedDisk { state: Mutex::new(state), bug, hook: Mutex::new(None) }), process: 0 }
    }

    fn lock(&self) -> MutexGuard<'_, RecordingState> {
        lock(&self.shared.state)
    }

    /// Kills the process and returns the disk for the next one. Unsynced writes stay in the page cache.
    pub(crate) fn kill(&self) -> Self {
        let mut state = self.lock();
        state.process += 1;
        state.kill_after = None;
        state.fail_sync = None;
        state.locked.clear();
        let held = state.held.take();
        let process = state.process;
        drop(state);
        drop(held);
        *lock(&self.shared.hook) = None;
        Self { shared: self.shared.clone(), process }
    }

    /// The disk for the next process, after a power loss that left `image`.
    pub(crate) fn power_loss(&self, image: &CrashImage) -> Self {
        let disk = self.kill();
        disk.lock().medium = CrashMedium::from_image(image);
        disk
    }

    /// Starts recording every state.
    pub(crate) fn record(&self) {
        let mut state = self.lock();
        state.record = true;
        state.point(|| "the beginning".to_owned());
    }

    /// Records a script mark: something was started or acknowledged.
    pub(crate) fn mark(&self, what: &str) {
        let mut state = self.lock();
        state.marks += 1;
        state.point(|| what.to_owned());
    }

    pub(crate) fn take_points(&self) -> Vec<PowerLossPoint> {
        std::mem::take(&mut self.lock().points)
    }

    pub(crate) fn medium(&self) -> CrashMedium {
        self.lock().medium.clone()
    }

    /// The number of mutating operations so far.
    pub(crate) fn operations(&self) -> u64 {
        self.lock().operations
    }

    /// The process dies after this many more operations.
    pub(crate) fn kill_after(&self, operations: u64) {
        self.lock().kill_after = Some(operations);
    }

    /// Lets this many more file or directory syncs succeed, then fails one. Its pages count as clean in
    /// the cache.
    pub(crate) fn fail_sync_after(&self, syncs: u64) {
        self.lock().fail_sync = Some(syncs);
    }

    /// Sets a hook that is called whenever a worker has published an outcome.
    pub(crate) fn set_hook(&self, hook: Hook) {
        *lock(&self.shared.hook) = Some(hook);
    }

    /// Holds back workers until `release`.
    pub(crate) fn hold(&self) {
        self.lock().held = Some(Vec::new());
    }

    /// Runs the held workers in reverse order: no worker may rely on another being faster.
    pub(crate) fn release(&self) {
        let held = self.lock().held.take();
        for worker in held.into_iter().flatten().rev() {
            worker.run();
        }
    }

    fn has_bug(&self, bug: PlantedBug) -> bool {
        self.shared.bug == Some(bug)
    }

    fn change<T>(
        &self,
        what: impl FnOnce() -> String,
        change: impl FnOnce(&mut RecordingState) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut state = self.lock();
        self.alive(&state)?;
        if let Some(left) = &mut state.kill_after {
            if *left == 0 {
                state.process += 1;
                return Err(dead());
            }
            *left -= 1;
        }
        let done = change(&mut state)?;
        state.operations += 1;
        state.point(what);
        Ok(done)
    }

    fn alive(&self, state: &RecordingState) -> io::Result<()> {
        if state.process == self.process { Ok(()) } else { Err(dead()) }
    }
}

fn dead() -> io::Error {
    io::Error::other("this process is dead")
}

fn not_found() -> io::Error {
    io::ErrorKind::NotFound.into()
}

impl RecordingState {
    fn sync_fails(&mut self) -> bool {
        let left = self.fail_sync;
        self.fail_sync = left.and_then(|left| left.checked_sub(1));
        left == Some(0)
    }

    fn point(&mut self, what: impl FnOnce() -> String) {
        if self.record {
            self.points.push(PowerLossPoint { what: what(), medium: self.medium.clone(), marks: self.marks });
        }
    }
}

fn parts(path: &Path) -> io::Result<(&Path, &str)> {
    match (path.parent(), path.file_name().and_then(|name| name.to_str())) {
        (Some(dir), Some(name)) => Ok((dir, name)),
        _ => Err(io::ErrorKind::InvalidInput.into()),
    }
}

fn name(path: &Path) -> &str {
    parts(path).map_or("", |(_, name)| name)
}

/// An open file.
#[derive(Debug)]
pub(crate) struct RecordingFile {
    disk: RecordingDisk,
    path: PathBuf,
    inode: usize,
    writable: bool,
}

impl RecordingFile {
    fn segment(&self) -> Option<u64> {
        parse_segment_name(name(&self.path))
    }

    fn change<T>(
        &self,
        what: impl FnOnce(&str) -> String,
        change: impl FnOnce(&mut RecordingState) -> io::Result<T>,
    ) -> io::Result<T> {
        if !self.writable {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        self.disk.change(|| what(name(&self.path)), change)
    }

    /// Whether a planted bug drops this write.
    fn drops_write(&self, state: &RecordingState, offset: u64, data: &[u8]) -> bool {
        let Some(segment) = self.segment().filter(|_| state.record) else { return false };
        if self.disk.has_bug(PlantedBug::SealsAreLost) && data.len() >= BATCH_HEADER_BYTES {
            let mut uuid = [0; 16];
            uuid.copy_from_slice(&data[8..24]);
            let header = decode_batch_header(u128::from_le_bytes(uuid), segment, offset, data);
            return header.is_ok_and(|header| header.kind == BatchKind::Seal && offset > 3 * 4096);
        }
        if self.disk.has_bug(PlantedBug::RewritesAreSkipped) {
            let mut there = vec![0; data.len()];
            let got = state.medium.content(self.inode).read(offset, &mut there);
            return got == data.len() && there == data;
        }
        false
    }
}

impl File for RecordingFile {
    fn read_once(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        let state = self.disk.lock();
        self.disk.alive(&state)?;
        Ok(state.medium.content(self.inode).read(offset, buf))
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let what = |name: &str| format!("{name}: write {} bytes at {offset}", data.len());
        self.change(what, |state| {
            if !self.drops_write(state, offset, data) {
                state.medium.change(self.inode, FileChange::Write { offset, data: Bytes::copy_from_slice(data) });
            }
            Ok(())
        })
    }

    fn len(&self) -> io::Result<u64> {
        let state = self.disk.lock();
        self.disk.alive(&state)?;
        Ok(state.medium.content(self.inode).len)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.change(
            |name| format!("{name}: set length {len}"),
            |state| {
                state.medium.change(self.inode, FileChange::SetLen(len));
                Ok(())
            },
        )
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.change(
            |name| format!("{name}: allocate {len}"),
            |state| {
                let len = state.medium.content(self.inode).len.max(len);
                state.medium.change(self.inode, FileChange::SetLen(len));
                Ok(())
            },
        )
    }

    fn sync(&self) -> io::Result<()> {
        let what = |name: &str| format!("{name}: sync");
        self.change(what, |state| {
            if state.sync_fails() {
                state.medium.sync_failed(self.inode);
                return Err(io::Error::other("the sync failed"));
            }
            let log = self.segment().is_some();
            match self.disk.shared.bug.filter(|_| state.record) {
                Some(PlantedBug::LogSyncIsNoop) if log => {}
                Some(PlantedBug::StoreSyncIsNoop) if !log => {}
                Some(PlantedBug::SyncSkipsSector) if log => state.medium.sync_all_but_one(self.inode),
                _ => state.medium.sync(self.inode),
            }
            Ok(())
        })
    }
}

impl Disk for RecordingDisk {
    type File = RecordingFile;
    type Wake = RunWorker;
    type Lock = ();

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<RecordingFile> {
        let (dir, name) = parts(path)?;
        let found = {
            let state = self.lock();
            self.alive(&state)?;
            state.medium.find(dir, name)
        };
        let inode = match (found, mode) {
            (Some(_), OpenMode::CreateNew) => return Err(io::ErrorKind::AlreadyExists.into()),
            (Some(inode), _) => inode,
            (None, OpenMode::Read | OpenMode::Existing) => return Err(io::ErrorKind::NotFound.into()),
            (None, _) => {
                self.change(|| format!("{name}: create"), |state| state.medium.create(dir, name).ok_or_else(not_found))?
            }
        };
        Ok(RecordingFile { disk: self.clone(), path: path.to_owned(), inode, writable: mode != OpenMode::Read })
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let state = self.lock();
        self.alive(&state)?;
        state.medium.list(dir).ok_or_else(not_found)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        if self.lock().medium.list(dir).is_some() {
            return Ok(());
        }
        self.change(
            || format!("{}: make directory", dir.display()),
            |state| {
                for dir in dir.ancestors().filter(|dir| dir.parent().is_some()) {
                    state.medium.make_dir(dir);
                }
                Ok(())
            },
        )
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let (dir, name) = parts(path)?;
        self.change(|| format!("{name}: remove"), |state| state.medium.remove(dir, name).ok_or_else(not_found))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (dir, from) = parts(from)?;
        let (_, to) = parts(to)?;
        self.change(
            || format!("{from}: rename to {to}"),
            |state| state.medium.rename(dir, from, to).ok_or_else(not_found),
        )
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.change(
            || format!("{}: sync directory", dir.display()),
            |state| {
                if state.sync_fails() {
                    state.medium.sync_dir_failed(dir);
                    return Err(io::Error::other("the sync of the directory failed"));
                }
                if state.record && self.has_bug(PlantedBug::DirSyncIsNoop) {
                    return Ok(());
                }
                state.medium.sync_dir(dir).ok_or_else(not_found)
            },
        )
    }

    fn lock(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.lock();
        self.alive(&state)?;
        if state.locked.insert(dir.to_owned()) { Ok(()) } else { Err(io::ErrorKind::WouldBlock.into()) }
    }

    fn start<W: Worker>(&self, _name: &str, worker: W) -> RunWorker {
        let runner =
            InlineWorker { worker: Mutex::new(Some(worker)), state: Mutex::new(RunState::Idle), disk: self.clone() };
        let waker = RunWorker(Arc::new(runner));
        waker.wake();
        waker
    }
}

trait Runnable: Send + Sync {
    fn run(self: Arc<Self>);
}

/// Wakes a worker by running it synchronously.
#[derive(Clone)]
pub(crate) struct RunWorker(Arc<dyn Runnable>);

impl fmt::Debug for RunWorker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RunWorker")
    }
}

impl Wake for RunWorker {
    fn wake(&self) {
        self.0.clone().run();
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RunState {
    Idle,
    Running,
    /// The worker woke itself while running.
    Rewoken,
}

struct InlineWorker<W> {
    worker: Mutex<Option<W>>,
    state: Mutex<RunState>,
    disk: RecordingDisk,
}

impl<W: Worker> InlineWorker<W> {
    fn work(&self) {
        let mut slot = lock(&self.worker);
        while let Some(worker) = slot.as_mut() {
            *lock(&self.state) = RunState::Running;
            match worker.work() {
                Step::Done(done) => {
                    worker.done(done);
                    let hook = lock(&self.disk.shared.hook).clone();
                    if let Some(hook) = hook {
                        hook();
                    }
                }
                Step::Idle if *lock(&self.state) == RunState::Rewoken => {}
                Step::Idle => return,
                Step::Stop => {
                    let gone = slot.take();
                    drop(slot);
                    drop(gone);
                    return;
                }
            }
        }
    }
}

impl<W: Worker> Runnable for InlineWorker<W> {
    fn run(self: Arc<Self>) {
        if let Some(held) = &mut self.disk.lock().held {
            held.push(self.clone());
            return;
        }
        {
            let mut state = lock(&self.state);
            if *state != RunState::Idle {
                *state = RunState::Rewoken;
                return;
            }
            *state = RunState::Running;
        }
        self.work();
        *lock(&self.state) = RunState::Idle;
    }
}
