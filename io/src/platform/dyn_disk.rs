//! Any [`Disk`] behind one type, at one virtual call for each operation.

// A provided method that is not forwarded would ignore the disk's own implementation.
#![deny(clippy::missing_trait_methods)]

use std::any::Any;
use std::fmt::Debug;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::disk::{Disk, File, OpenMode, Step, Wake, Worker};

/// Any disk. Cheap to clone.
#[derive(Clone, Debug)]
pub struct DynDisk(Arc<dyn ErasedDisk>);

/// An open file of a [`DynDisk`].
#[derive(Debug)]
pub struct DynFile(Box<dyn File>);

/// The lock of a directory of a [`DynDisk`].
#[derive(Debug)]
pub struct DynLock(Box<dyn Any + Send + Sync>);

/// Wakes a worker of a [`DynDisk`].
#[derive(Clone, Debug)]
pub struct DynWake(Arc<dyn ErasedWake>);

impl DynDisk {
    /// Erases the type of `disk`.
    pub fn new(disk: impl Disk) -> Self {
        Self(Arc::new(disk))
    }
}

impl Disk for DynDisk {
    type File = DynFile;
    type Wake = DynWake;
    type Lock = DynLock;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<DynFile> {
        self.0.open(path, mode)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.0.list(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.0.create_dir_all(dir)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.remove(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.sync_dir(dir)
    }

    fn lock(&self, dir: &Path) -> io::Result<DynLock> {
        self.0.lock(dir)
    }

    fn holds(&self, dir: &Path, lock: &DynLock) -> io::Result<bool> {
        self.0.holds(dir, lock)
    }

    fn take(&self, lock: &mut DynLock) -> io::Result<()> {
        self.0.take(lock)
    }

    fn is_taken(&self, dir: &Path, lock: &DynLock) -> io::Result<bool> {
        self.0.is_taken(dir, lock)
    }

    fn volume_bytes(&self, dir: &Path) -> Option<u64> {
        self.0.volume_bytes(dir)
    }

    fn free_bytes(&self, path: &Path) -> Option<u64> {
        self.0.free_bytes(path)
    }

    fn throttle(&self, pause: Duration) {
        self.0.throttle(pause);
    }

    fn start<W: Worker>(&self, name: &str, worker: W) -> DynWake {
        self.0.start(name, DynWorker(Box::new(PendingStep { outcome: None, worker })))
    }
}

impl File for DynFile {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(offset, buf)
    }

    fn read_cached(&self, offset: u64, buf: &mut [u8]) -> usize {
        self.0.read_cached(offset, buf)
    }

    fn read_once(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.0.read_once(offset, buf)
    }

    fn prefetch(&self, offset: u64, len: u64) -> bool {
        self.0.prefetch(offset, len)
    }

    fn drop_cached(&self, offset: u64, len: u64) {
        self.0.drop_cached(offset, len);
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write_at(offset, data)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.0.allocate(len)
    }

    fn reserve(&self, len: u64) -> io::Result<()> {
        self.0.reserve(len)
    }

    fn is_reserved(&self) -> io::Result<bool> {
        self.0.is_reserved()
    }

    fn clear(&self, len: u64) -> io::Result<()> {
        self.0.clear(len)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync()
    }
}

impl DynLock {
    fn downcast_ref<L: 'static>(&self) -> &L {
        self.0.downcast_ref().expect("a lock is used with the disk that has issued it")
    }

    fn downcast_mut<L: 'static>(&mut self) -> &mut L {
        self.0.downcast_mut().expect("a lock is used with the disk that has issued it")
    }
}

impl Wake for DynWake {
    fn wake(&self) {
        self.0.wake();
    }
}

/// [`Disk`] in a form that can be a trait object.
trait ErasedDisk: Debug + Send + Sync {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<DynFile>;
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;
    fn remove(&self, path: &Path) -> io::Result<()>;
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    fn lock(&self, dir: &Path) -> io::Result<DynLock>;
    fn holds(&self, dir: &Path, lock: &DynLock) -> io::Result<bool>;
    fn take(&self, lock: &mut DynLock) -> io::Result<()>;
    fn is_taken(&self, dir: &Path, lock: &DynLock) -> io::Result<bool>;
    fn volume_bytes(&self, dir: &Path) -> Option<u64>;
    fn free_bytes(&self, path: &Path) -> Option<u64>;
    fn throttle(&self, pause: Duration);
    fn start(&self, name: &str, worker: DynWorker) -> DynWake;
}

impl<D: Disk> ErasedDisk for D {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<DynFile> {
        Ok(DynFile(Box::new(Disk::open(self, path, mode)?)))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        Disk::list(self, dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        Disk::create_dir_all(self, dir)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        Disk::remove(self, path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        Disk::rename(self, from, to)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        Disk::sync_dir(self, dir)
    }

    fn lock(&self, dir: &Path) -> io::Result<DynLock> {
        Ok(DynLock(Box::new(Disk::lock(self, dir)?)))
    }

    fn holds(&self, dir: &Path, lock: &DynLock) -> io::Result<bool> {
        Disk::holds(self, dir, lock.downcast_ref())
    }

    fn take(&self, lock: &mut DynLock) -> io::Result<()> {
        Disk::take(self, lock.downcast_mut())
    }

    fn is_taken(&self, dir: &Path, lock: &DynLock) -> io::Result<bool> {
        Disk::is_taken(self, dir, lock.downcast_ref())
    }

    fn volume_bytes(&self, dir: &Path) -> Option<u64> {
        Disk::volume_bytes(self, dir)
    }

    fn free_bytes(&self, path: &Path) -> Option<u64> {
        Disk::free_bytes(self, path)
    }

    fn throttle(&self, pause: Duration) {
        Disk::throttle(self, pause);
    }

    fn start(&self, name: &str, worker: DynWorker) -> DynWake {
        DynWake(Arc::new(Disk::start(self, name, worker)))
    }
}

trait ErasedWake: Debug + Send + Sync {
    fn wake(&self);
}

impl<W: Wake> ErasedWake for W {
    fn wake(&self) {
        Wake::wake(self);
    }
}

struct DynWorker(Box<dyn Worker<Done = ()>>);

impl Worker for DynWorker {
    type Done = ();

    fn work(&mut self) -> Step<()> {
        self.0.work()
    }

    fn done(&mut self, (): ()) {
        self.0.done(());
    }
}

/// Keeps the outcome of a step until its I/O has completed, so that the disk need not know the outcome's type.
struct PendingStep<W: Worker> {
    outcome: Option<W::Done>,
    worker: W,
}

impl<W: Worker> Worker for PendingStep<W> {
    type Done = ();

    fn work(&mut self) -> Step<()> {
        assert!(self.outcome.is_none(), "a step begins before the previous one is done");
        match self.worker.work() {
            Step::Done(outcome) => {
                self.outcome = Some(outcome);
                Step::Done(())
            }
            Step::Idle => Step::Idle,
            Step::Stop => Step::Stop,
        }
    }

    fn done(&mut self, (): ()) {
        let outcome = self.outcome.take().expect("only a step that has issued I/O is done");
        self.worker.done(outcome);
    }
}
