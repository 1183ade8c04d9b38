//! For tests: the real disk with an artificial capacity, and a platform that uses it.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, PoisonError};

use quorate_core::disk::{Disk, File, OpenMode, Worker};

use crate::platform::Platform;
use crate::sync::lock;
use crate::tokio::{RealDisk, RealFile, TcpNet};

#[derive(Debug)]
struct SmallDiskState {
    capacity: u64,
    /// The space that each file occupies, whether written or reserved.
    files: BTreeMap<PathBuf, u64>,
    /// With copy-on-write: the written length of each file.
    written: Option<BTreeMap<PathBuf, u64>>,
    /// Files occupy only the space that is written.
    reserves_nothing: bool,
    /// Syncs fail for lack of space, as on file systems that detect it only at write-back.
    sync_fails: bool,
    /// Syncs block.
    hangs: bool,
    /// There is no space for an index beside another one.
    fits_one_store: bool,
}

/// Accounts for the files directly in a data directory. The store's files are exempt: it has its own tests.
#[derive(Clone, Debug)]
pub struct SmallDisk(Arc<Mutex<SmallDiskState>>, Arc<Condvar>);

#[derive(Debug)]
pub struct SmallFile {
    file: RealFile,
    path: PathBuf,
    disk: SmallDisk,
}

impl SmallDisk {
    pub fn new(capacity: u64) -> Self {
        let state = SmallDiskState {
            capacity,
            files: BTreeMap::new(),
            written: None,
            reserves_nothing: false,
            sync_fails: false,
            hangs: false,
            fits_one_store: false,
        };
        Self(Arc::new(Mutex::new(state)), Arc::default())
    }

    /// Simulates another process that takes or frees space. The capacity may be below the usage.
    pub fn set_capacity(&self, capacity: u64) {
        lock(&self.0).capacity = capacity;
    }

    /// From now on, overwriting data needs its space a second time until the new copy is written.
    pub fn copy_on_write(&self) {
        lock(&self.0).written = Some(BTreeMap::new());
    }

    /// From now on, reserving space has no effect, as on ZFS. Call this before the first file is created.
    pub fn reserve_nothing(&self) {
        lock(&self.0).reserves_nothing = true;
    }

    pub fn fit_one_store(&self) {
        lock(&self.0).fits_one_store = true;
    }

    fn is_second_index(path: &Path) -> bool {
        let is_index = |path: &Path| path.extension().is_some_and(|end| end == "db");
        let siblings = || path.parent().and_then(|dir| RealDisk.list(dir).ok()).unwrap_or_default();
        is_index(path) && !path.exists() && siblings().iter().any(|name| is_index(Path::new(name)))
    }

    fn reserves(&self) -> bool {
        !lock(&self.0).reserves_nothing
    }

    fn copy(&self, path: &Path, offset: u64, len: u64) -> io::Result<()> {
        let mut state = lock(&self.0);
        let free = state.capacity.saturating_sub(state.files.values().sum());
        let Some(written) = state.written.as_mut().map(|files| files.entry(path.to_owned()).or_default()) else {
            return Ok(());
        };
        if offset < *written && len > free {
            return Err(io::ErrorKind::StorageFull.into());
        }
        *written = offset.saturating_add(len).max(*written);
        Ok(())
    }

    /// Leaves no space at all.
    pub fn fill(&self) {
        self.leave_free(0);
    }

    /// Simulates other processes that take all space except `bytes`.
    pub fn leave_free(&self, bytes: u64) {
        let mut state = lock(&self.0);
        state.capacity = state.files.values().sum::<u64>() + bytes;
    }

    /// How much space is left.
    pub fn available_bytes(&self) -> u64 {
        let state = lock(&self.0);
        state.capacity.saturating_sub(state.files.values().sum())
    }

    pub fn fail_syncs(&self) {
        lock(&self.0).sync_fails = true;
    }

    /// Blocks or unblocks syncs.
    pub fn hang(&self, hangs: bool) {
        lock(&self.0).hangs = hangs;
        self.1.notify_all();
    }

    /// The number of files, workers and other handles to this disk, excluding this one.
    pub fn handle_count(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }

    pub fn len_of(&self, name: &str) -> u64 {
        let state = lock(&self.0);
        state.files.iter().filter(|(path, _)| path.ends_with(name)).map(|(_, len)| len).sum()
    }

    fn used_bytes(&self, path: &Path) -> u64 {
        lock(&self.0).files.get(path).copied().unwrap_or(0)
    }

    fn resize(&self, path: &Path, len: u64) -> io::Result<()> {
        if path.components().any(|part| part.as_os_str() == "store") {
            return Ok(());
        }
        let mut state = lock(&self.0);
        let before = state.files.get(path).copied().unwrap_or(0);
        let total: u64 = state.files.values().sum();
        if len > before && total - before + len > state.capacity {
            return Err(io::ErrorKind::StorageFull.into());
        }
        state.files.insert(path.to_owned(), len);
        Ok(())
    }
}

impl SmallFile {
    fn grow(&self, len: u64) -> io::Result<()> {
        let now = if self.disk.reserves() { self.file.len()? } else { self.disk.used_bytes(&self.path) };
        if len > now { self.disk.resize(&self.path, len) } else { Ok(()) }
    }
}

impl File for SmallFile {
    fn read_once(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.file.read_once(offset, buf)
    }
    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.grow(offset + data.len() as u64)?;
        self.disk.copy(&self.path, offset, data.len() as u64)?;
        self.file.write_at(offset, data)
    }
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        let taken = if self.disk.reserves() { len } else { len.min(self.disk.used_bytes(&self.path)) };
        self.disk.resize(&self.path, taken)?;
        self.file.set_len(len)
    }
    fn allocate(&self, len: u64) -> io::Result<()> {
        let now = self.file.len()?;
        if !self.disk.reserves() {
            return self.file.set_len(now.max(len));
        }
        if let Err(error) = self.grow(len) {
            // Like ext4: a failed allocation keeps the space that was free, and the caller must release it.
            let free = self.disk.available_bytes();
            self.disk.resize(&self.path, now + free)?;
            self.file.set_len(now + free)?;
            return Err(error);
        }
        self.file.set_len(now.max(len))
    }
    fn is_reserved(&self) -> io::Result<bool> {
        Ok(self.disk.reserves())
    }
    fn sync(&self) -> io::Result<()> {
        let hung = lock(&self.disk.0);
        let state = self.disk.1.wait_while(hung, |state| state.hangs).unwrap_or_else(PoisonError::into_inner);
        if state.sync_fails { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }
}

impl Disk for SmallDisk {
    type File = SmallFile;
    type Wake = <RealDisk as Disk>::Wake;
    type Lock = <RealDisk as Disk>::Lock;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<SmallFile> {
        if lock(&self.0).fits_one_store && Self::is_second_index(path) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(SmallFile { file: RealDisk.open(path, mode)?, path: path.to_owned(), disk: self.clone() })
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealDisk.list(dir)
    }
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        RealDisk.create_dir_all(dir)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)?;
        lock(&self.0).files.remove(path);
        Ok(())
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)?;
        let mut state = lock(&self.0);
        if let Some(len) = state.files.remove(from) {
            state.files.insert(to.to_owned(), len);
        }
        Ok(())
    }
    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }
    fn lock(&self, dir: &Path) -> io::Result<Self::Lock> {
        RealDisk.lock(dir)
    }
    fn free_bytes(&self, _: &Path) -> Option<u64> {
        Some(self.available_bytes())
    }
    fn start<W: Worker>(&self, name: &str, worker: W) -> Self::Wake {
        RealDisk.start(name, worker)
    }
}

#[derive(Clone, Debug)]
pub struct SmallPlatform {
    disk: SmallDisk,
    net: TcpNet,
}

impl SmallPlatform {
    pub fn new(disk: &SmallDisk) -> Self {
        Self { disk: disk.clone(), net: TcpNet::default() }
    }
}

impl Platform for SmallPlatform {
    type Disk = SmallDisk;
    type Net = TcpNet;

    fn disk(&self) -> &SmallDisk {
        &self.disk
    }
    fn net(&self) -> &TcpNet {
        &self.net
    }
}
