//! The simulated disk: a page cache, a durable medium, and operations that take time.
//!
//! ```text
//!   Worker::work()           executed          in effect            durable
//!   ───────────────▶ journal ────────▶ virtual ─────────▶ unsynced ─────────▶ medium
//!     all at once,            time passes      any part of it      sync takes
//!     reads see it            op by op         may be lost         effect
//!                     ◀── kill undoes ──▶      ◀── power loss ──▶
//! ```
//!
//! A worker's step runs synchronously. Each operation is visible at once, and is journaled with its undo data and the
//! simulated time at which it takes effect. No task needs to be awake at those times: operations are settled in time
//! order when the step ends or a kill interrupts it.

pub mod medium;
mod points;
mod state;

use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use quorate_core::disk::{Disk, File, OpenMode, Step, Wake, Worker};

use self::medium::FileChange;
pub use self::points::{CRASH_POINTS, CrashPoint, FileClass, OperationKind};
pub use self::state::{DiskFailure, Snapshot, Trap, TrapKind};
use self::state::{DiskState, Inode};
use super::clock::Sleep;
use super::threads;
use super::time::{global_now, nanos};
use crate::trace::Trace;

/// How often a worker whose disk is slow checks whether the disk has become faster.
const POLL_INTERVAL_NS: u64 = 100_000_000;

/// A disk's speed and capacity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskProfile {
    /// The minimum latency of any operation, in nanoseconds.
    pub op_ns: u64,
    /// The additional time of a write, in nanoseconds per KiB.
    pub write_ns_per_kib: u64,
    /// The minimum latency of a sync, in nanoseconds.
    pub sync_ns_min: u64,
    /// The maximum latency of a sync, in nanoseconds; most are near the minimum.
    pub sync_ns_max: u64,
    /// The additional time of a sync for each KiB that it has to write, in nanoseconds.
    pub flush_ns_per_kib: u64,
    /// This many bytes of each sync take no additional time: the disk's own cache takes them at once.
    pub cached_bytes: u64,
    /// The share of syncs that stall.
    pub stall_per_mille: u32,
    /// The maximum duration of such a stall, in nanoseconds.
    pub stall_ns_max: u64,
    /// The share of reads that are short, empty, or interrupted by a signal.
    pub short_reads_per_mille: u32,
    /// Space in bytes; `None` is no limit.
    pub capacity_bytes: Option<u64>,
}

impl Default for DiskProfile {
    /// A good SSD: syncs of 50 µs to 2 ms, one in 200 stalls for up to 50 ms.
    fn default() -> Self {
        Self {
            op_ns: 2_000,
            write_ns_per_kib: 60,
            sync_ns_min: 50_000,
            sync_ns_max: 2_000_000,
            flush_ns_per_kib: 500,
            cached_bytes: 0,
            stall_per_mille: 5,
            stall_ns_max: 50_000_000,
            short_reads_per_mille: 0,
            capacity_bytes: None,
        }
    }
}

/// Counts what happened to a disk, mostly faults. A fault that had no effect is not counted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskCounters {
    /// Writes and length changes that took effect.
    pub writes: u64,
    /// Syncs of files and directories that took effect.
    pub syncs: u64,
    /// Operations that a kill undid.
    pub undone: u64,
    /// Unsynced changes of a sector that a power loss or a failed sync kept.
    pub sectors_kept: u64,
    /// Unsynced changes of a sector that a power loss or a failed sync lost.
    pub sectors_lost: u64,
    /// Writes in flight that a power loss tore.
    pub torn_writes: u64,
    /// Directory changes that a power loss or a failed sync lost.
    pub entries_lost: u64,
    /// Syncs that failed by injection.
    pub failed_syncs: u64,
    /// Writes that failed by injection.
    pub failed_writes: u64,
    /// Operations that failed because the disk was full.
    pub refused_for_space: u64,
    /// Reads that returned only a part of the available bytes.
    pub short_reads: u64,
    /// Reads that returned nothing although bytes were available.
    pub empty_reads: u64,
    /// Syncs that stalled, and injected stalls.
    pub stalls: u64,
    /// Bytes that were corrupted.
    pub damaged_bytes: u64,
    /// Synced writes of which one block never reached the medium.
    pub lost_writes: u64,
    /// Lost writes whose block overwrote another.
    pub misdirected_writes: u64,
    /// How often a kill or a power loss happened at each of [`CRASH_POINTS`].
    pub points: BTreeMap<&'static str, u64>,
}

/// How a corruption changes bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Corruption {
    /// Flips this bit of one byte.
    Flip(u32),
    /// Zeroes this many bytes.
    Zero(u64),
    /// Replaces this many bytes by arbitrary ones.
    Noise(u64),
    /// Replaces a block by the block of the same file that begins at this offset.
    Copy(u64),
}

impl Corruption {
    fn len(self) -> u64 {
        match self {
            Self::Flip(_) => 1,
            Self::Zero(len) | Self::Noise(len) => len,
            Self::Copy(_) => 4096,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Flip(_) => "flipped bit",
            Self::Zero(_) => "zeroed bytes",
            Self::Noise(_) => "garbled bytes",
            Self::Copy(_) => "another block",
        }
    }
}

/// A corrupted range of a file: on the medium, and possibly in the cache.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CorruptBytes {
    /// The name under which the file was created or corrupted.
    pub path: PathBuf,
    /// The class of that name.
    pub class: FileClass,
    /// The file's inode number.
    pub file: u64,
    /// The kind of corruption.
    pub what: &'static str,
    /// The offset of the first corrupt byte.
    pub offset: u64,
    /// The distance from the first corrupt byte to the end of the last.
    pub len: u64,
}

/// A disk as hardware: it survives processes, and faults are injected here. Clones share the state.
#[derive(Clone)]
pub struct Drive(Arc<Mutex<DiskState>>);

impl fmt::Debug for Drive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Drive(n{})", self.lock().node)
    }
}

impl Drive {
    /// An empty disk of machine `node`. Its random stream is derived from (`seed`, `node`).
    pub fn new(node: u32, seed: u64, profile: DiskProfile, trace: Trace) -> Self {
        Self(Arc::new(Mutex::new(DiskState::new(node, seed, profile, trace))))
    }

    fn lock(&self) -> MutexGuard<'_, DiskState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reseeds the disk's randomness: see [`World::fork_random`](super::World::fork_random).
    pub(super) fn fork_random(&self, number: u64) {
        self.lock().fork_random(number);
    }

    /// A handle for a starting process. Kills the previous process, if it still runs.
    pub fn boot(&self) -> SimDisk {
        let mut state = self.lock();
        state.kill(global_now());
        SimDisk { drive: self.clone(), generation: state.generation }
    }

    /// Kills the process: operations that have not taken effect are undone, its handles return errors and its locks are
    /// released. What took effect stays in the cache, synced or not.
    pub fn kill(&self) {
        self.lock().kill(global_now());
    }

    /// Kills the process and cuts the power: an arbitrary part of what was not synced is lost.
    pub fn power_loss(&self) {
        self.lock().power_loss(global_now());
    }

    /// Kills the process and empties the disk.
    pub fn wipe(&self) {
        self.lock().wipe(global_now());
    }

    /// The present content of the medium, whether a process runs or not.
    pub fn snapshot(&self) -> Snapshot {
        self.lock().snapshot(global_now())
    }

    /// Kills the process and replaces the disk by one with this content.
    pub fn exchange(&self, snapshot: &Snapshot) {
        self.lock().exchange(global_now(), snapshot);
    }

    /// From now on, nothing takes effect for this long.
    pub fn stall(&self, duration: Duration) {
        self.lock().stall(global_now(), nanos(duration));
    }

    /// Ends a stall now.
    pub(crate) fn end_stall(&self) {
        self.lock().end_stall(global_now());
    }

    /// For the next `duration`, adds `longer` to every sync of a file or directory of this class.
    pub fn slow_syncs(&self, class: FileClass, longer: Duration, duration: Duration) {
        self.lock().slow_syncs = Some((class, nanos(longer), global_now() + nanos(duration)));
    }

    /// Makes the named worker's next step last until `duration` has passed.
    pub fn hold_up(&self, worker: &'static str, duration: Duration) {
        self.lock().delayed = Some((worker, global_now() + nanos(duration)));
    }

    /// Sets the speed and capacity. Operations in flight continue at the new speed if it is higher.
    pub fn set_profile(&self, profile: DiskProfile) {
        self.lock().set_profile(global_now(), profile);
    }

    /// Makes an overwrite need as much space as a new write, whatever was reserved, as on btrfs and ZFS.
    pub fn copy_on_write(&self) {
        self.lock().copies_on_write = true;
    }

    /// Makes reservations ineffective, as on ZFS: a write to reserved space can find the disk full.
    pub fn reserve_nothing(&self) {
        self.lock().reserves_nothing = true;
    }

    /// Whether reservations are ineffective.
    pub fn reserves_nothing(&self) -> bool {
        self.lock().reserves_nothing
    }

    /// The next `count` syncs fail: an arbitrary part of what each should have written reaches the medium, and
    /// the rest counts as clean in the cache and is never written.
    pub fn fail_syncs(&self, count: u32) {
        self.lock().fail_syncs = count;
    }

    /// The next `count` writes fail, after an arbitrary prefix of their bytes.
    pub fn fail_writes(&self, count: u32) {
        self.lock().fail_writes = count;
    }

    /// Sets a trap, in addition to the present ones.
    pub fn set_trap(&self, trap: Trap) {
        self.lock().traps.push(trap);
    }

    /// Removes all traps and pending failures.
    pub fn disarm(&self) {
        let mut state = self.lock();
        state.traps.clear();
        state.fail_syncs = 0;
        state.fail_writes = 0;
    }

    /// After a [`TrapKind::Cut`] has fired: the time from which nothing takes effect, in nanoseconds, and the crash
    /// point. The caller must kill the process or cut the power at that time.
    pub fn cut(&self) -> Option<(u64, &'static CrashPoint)> {
        self.lock().cut.as_ref().map(|cut| (cut.at, cut.point))
    }

    /// Sets the [`SimWake`] that is signalled when a trap fires.
    pub fn set_wake(&self, wake: SimWake) {
        self.lock().wake = wake;
    }

    /// The injected failures since the process was started.
    pub fn failures(&self) -> Vec<DiskFailure> {
        let state = self.lock();
        state.failures.iter().filter(|failure| failure.generation == state.generation).cloned().collect()
    }

    /// Records that the process has opened all files of a class again.
    pub fn reopened(&self, class: FileClass) {
        for failure in self.lock().failures.iter_mut().filter(|failure| failure.class == class) {
            failure.over = true;
        }
    }

    /// All corruption ever injected.
    pub fn corruptions(&self) -> Vec<CorruptBytes> {
        self.lock().corruptions.clone()
    }

    /// Whether a lost write is armed and has not happened yet.
    pub fn awaits_loss(&self) -> bool {
        self.lock().traps.iter().any(|trap| matches!(trap.kind, TrapKind::Lose { .. }))
    }

    /// Whether a corrupted file is still linked, in the cache or on the medium.
    pub fn has_file(&self, file: u64) -> bool {
        self.lock().has_file(file)
    }

    /// Changes a file's bytes from `offset` on the medium, and in the cache, too, if `seen`. Returns the changed
    /// offsets. Skips bytes that are dirty in the cache, and those past the end.
    pub fn corrupt(&self, path: &Path, offset: u64, how: Corruption, seen: bool) -> Vec<u64> {
        self.lock().corrupt(global_now(), path, offset, how, seen)
    }

    /// Durably truncates a file at `offset`, or zeroes it from there if it `keeps_len`. No process may be running.
    pub(crate) fn lose_from(&self, path: &Path, offset: u64, keeps_len: bool) {
        self.lock().lose_from(global_now(), path, offset, keeps_len);
    }

    /// Durably removes a file. No process may be running.
    pub(crate) fn lose_file(&self, path: &Path) {
        self.lock().lose_file(global_now(), path);
    }

    /// Drops clean pages from the cache.
    pub fn evict(&self) {
        self.lock().evict(global_now());
    }

    /// Bytes of disk space in use.
    pub fn used_bytes(&self) -> u64 {
        self.lock().space_of_others(None)
    }

    /// A file's content as a process would read it, for oracles.
    pub fn content(&self, path: &Path) -> Option<Vec<u8>> {
        let inode = self.lock().find(path).ok()?;
        let cache = &inode.content().cache;
        Some(cache.first(cache.len))
    }

    /// Whether a path names the same file before and after a power loss.
    pub fn is_name_durable(&self, path: &Path) -> bool {
        let state = self.lock();
        let Ok(seen) = state.find(path) else { return false };
        state.durable_files().iter().any(|(name, file)| name == path && Arc::ptr_eq(file, &seen))
    }

    /// The files that survive any power loss, and their content then, without the zeros after the last written page.
    /// While operations are in flight this differs from what a process sees.
    pub fn durable(&self) -> Vec<(PathBuf, Vec<u8>)> {
        self.durable_where(|_| true)
    }

    /// The files of a class among those of [`Drive::durable`].
    pub fn durable_of(&self, class: FileClass) -> Vec<(PathBuf, Vec<u8>)> {
        self.durable_where(|path| FileClass::of(path) == class)
    }

    fn durable_where(&self, wanted: impl Fn(&Path) -> bool) -> Vec<(PathBuf, Vec<u8>)> {
        let read = |(path, inode): (PathBuf, Arc<Inode>)| {
            let medium = &inode.content().medium;
            (path, medium.first(medium.written_len()))
        };
        let mut files = self.lock().durable_files();
        files.retain(|(path, _)| wanted(path));
        files.into_iter().map(read).collect()
    }

    /// The paths of all files, sorted.
    pub fn files(&self) -> Vec<PathBuf> {
        self.lock().files()
    }

    /// The counters so far.
    pub fn counters(&self) -> DiskCounters {
        self.lock().counters.clone()
    }
}

/// One process's handle to a [`Drive`]. After a kill every clone of it does nothing and returns errors.
///
/// Everything that changes the disk must happen inside a [`Worker`] step, which gives it a time and an undo: outside a
/// step it panics. Closing a file that was removed is such a change. [`Disk::create_dir_all`] is an exception: it is
/// durable at once.
#[derive(Clone)]
pub struct SimDisk {
    drive: Drive,
    generation: u64,
}

impl fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SimDisk({:?}, boot {})", self.drive, self.generation)
    }
}

impl SimDisk {
    fn live(&self) -> io::Result<MutexGuard<'_, DiskState>> {
        let state = self.drive.lock();
        if state.generation != self.generation {
            return Err(io::Error::other("the process that opened this disk was killed"));
        }
        Ok(state)
    }

    fn settle(&self, step: u64) -> Option<u64> {
        self.drive.lock().settle_step(global_now(), step)
    }

    /// Runs a worker: each step executes at once, and completes when the time of its operations has passed.
    async fn drive<W: Worker>(self, name: String, wake: SimWake, mut worker: W) {
        loop {
            let Ok(step) = self.live().map(|mut state| state.begin_step(global_now())) else { return };
            let (outcome, ends_at) = threads::run_dedicated(|| worker.work());
            self.drive.lock().end_step();
            while let Some(due) = self.settle(step) {
                // The disk may become faster meanwhile.
                Sleep::until_global(due.min(global_now() + POLL_INTERVAL_NS)).await;
            }
            if let Some(ends_at) = ends_at {
                Sleep::until_global(ends_at).await;
            }
            let delayed = self.drive.lock().delayed.filter(|(worker, until)| *worker == name && *until > global_now());
            if let (Step::Done(_), Some((_, until))) = (&outcome, delayed) {
                Sleep::until_global(until).await;
            }
            if self.live().is_err() {
                return;
            }
            match outcome {
                Step::Done(done) => threads::run_publishing(&name, || worker.done(done)),
                Step::Idle => wake.wait().await,
                Step::Stop => break,
            }
        }
        // A worker is dropped on its own thread, so it may close files.
        self.drive.lock().begin_step(global_now());
        drop(worker);
        self.drive.lock().end_step();
    }
}

/// See [`Wake`].
#[derive(Clone, Debug, Default)]
pub struct SimWake(Arc<Mutex<WakeState>>);

#[derive(Debug, Default)]
struct WakeState {
    woken: bool,
    worker: Option<Waker>,
}

impl SimWake {
    /// Waits until another task calls [`Wake::wake`]; ready at once if one has since the last wait.
    pub(crate) async fn wait(&self) {
        poll_fn(|cx| {
            let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            if std::mem::take(&mut state.woken) {
                return Poll::Ready(());
            }
            state.worker = Some(cx.waker().clone());
            Poll::Pending
        })
        .await
    }
}

impl Wake for SimWake {
    fn wake(&self) {
        let worker = {
            let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            state.woken = true;
            state.worker.take()
        };
        if let Some(worker) = worker {
            worker.wake();
        }
    }
}

/// Holds a directory's lock until dropped, or until its process is killed.
#[derive(Debug)]
pub struct SimLock {
    disk: SimDisk,
    dir: PathBuf,
}

impl Drop for SimLock {
    fn drop(&mut self) {
        if let Ok(mut state) = self.disk.live() {
            state.locks.remove(&self.dir);
        }
    }
}

impl Disk for SimDisk {
    type File = SimFile;
    type Wake = SimWake;
    type Lock = SimLock;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<SimFile> {
        let mut state = self.live()?;
        let inode = match (state.find(path), mode) {
            (Ok(_), OpenMode::CreateNew) => return Err(io::ErrorKind::AlreadyExists.into()),
            (Ok(inode), _) => inode,
            (Err(error), OpenMode::Read | OpenMode::Existing) => return Err(error),
            (Err(_), OpenMode::CreateNew | OpenMode::Create) => state.create(path)?,
        };
        drop(state);
        Ok(SimFile { disk: self.clone(), inode, writable: mode != OpenMode::Read })
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.live()?.list(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.live()?.create_dir_all(dir);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.live()?.remove(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.live()?.rename(from, to)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.live()?.sync_dir(dir)
    }

    fn lock(&self, dir: &Path) -> io::Result<SimLock> {
        let mut state = self.live()?;
        state.list(dir)?;
        if !state.locks.insert(dir.to_owned()) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        drop(state);
        Ok(SimLock { disk: self.clone(), dir: dir.to_owned() })
    }

    fn holds(&self, dir: &Path, lock: &SimLock) -> io::Result<bool> {
        Ok(lock.dir == dir && self.live()?.list(dir).is_ok())
    }

    fn free_bytes(&self, _: &Path) -> Option<u64> {
        let state = self.live().ok()?;
        Some(state.profile.capacity_bytes?.saturating_sub(state.space_of_others(None)))
    }

    fn start<W: Worker>(&self, name: &str, worker: W) -> SimWake {
        let wake = SimWake::default();
        madsim::task::spawn(self.clone().drive(name.to_owned(), wake.clone(), worker));
        wake
    }
}

/// An open file of a [`SimDisk`].
#[derive(Debug)]
pub struct SimFile {
    disk: SimDisk,
    inode: Arc<Inode>,
    writable: bool,
}

impl SimFile {
    fn change(&self, change: FileChange, reserve: u64) -> io::Result<()> {
        if !self.writable {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        self.disk.live()?.change(&self.inode, change, reserve)
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        if let Ok(state) = self.disk.live()
            && !std::thread::panicking()
        {
            state.check_close(&self.inode);
        }
    }
}

impl File for SimFile {
    fn read_cached(&self, offset: u64, buf: &mut [u8]) -> usize {
        let Ok(mut state) = self.disk.live() else { return 0 };
        let len = self.inode.content().cache.read(offset, buf);
        state.short_read(len)
    }

    fn read_once(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        let mut state = self.disk.live()?;
        let len = self.inode.content().cache.read(offset, buf);
        match state.short_read(len) {
            0 if len > 0 && state.interrupts() => Err(io::ErrorKind::Interrupted.into()),
            len => Ok(len),
        }
    }

    fn drop_cached(&self, _: u64, _: u64) {
        if let Ok(state) = self.disk.live() {
            state.drop_cached(&self.inode);
        }
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.change(FileChange::Write { offset, data: Bytes::copy_from_slice(data) }, 0)
    }

    fn len(&self) -> io::Result<u64> {
        let _live = self.disk.live()?;
        Ok(self.inode.content().cache.len)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.change(FileChange::SetLen(len), 0)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let now = self.len()?;
        let reserves = self.is_reserved()?;
        self.change(FileChange::SetLen(now.max(len)), if reserves { len } else { 0 })
    }

    fn is_reserved(&self) -> io::Result<bool> {
        Ok(!self.disk.live()?.reserves_nothing)
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.live()?.sync(&self.inode)
    }
}
