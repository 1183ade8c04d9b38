//! A file system in memory, without workers. Its only fault is a lack of space.
#![allow(clippy::disallowed_types, reason = "the Disk seam needs shared files")]

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use quorate_core::disk::{Disk, File, OpenMode, Wake, Worker};

#[derive(Clone, Debug, Default)]
pub struct MemoryFile(Arc<Mutex<Vec<u8>>>);

#[derive(Clone, Debug, Default)]
pub struct MemoryDisk {
    files: Arc<Mutex<BTreeMap<PathBuf, MemoryFile>>>,
    is_full: bool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no test has panicked")
}

impl MemoryFile {
    pub fn new(content: Vec<u8>) -> Self {
        Self(Arc::new(Mutex::new(content)))
    }
}

impl MemoryDisk {
    /// Adds files below `/data`.
    pub fn with(self, files: Vec<(String, Vec<u8>)>) -> Self {
        let files = files.into_iter().map(|(name, content)| (Path::new("/data").join(name), MemoryFile::new(content)));
        lock(&self.files).extend(files);
        self
    }

    /// The same files, without the space to create another.
    pub fn full(&self) -> Self {
        Self { is_full: true, ..self.clone() }
    }
}

impl File for MemoryFile {
    fn read_once(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        io::Read::read(&mut lock(&self.0).get(offset as usize..).unwrap_or_default(), buf)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.allocate(offset + data.len() as u64)?;
        lock(&self.0)[offset as usize..][..data.len()].copy_from_slice(data);
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(lock(&self.0).len() as u64)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        lock(&self.0).resize(len as usize, 0);
        Ok(())
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.set_len(len.max(self.len()?))
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

impl Wake for MemoryDisk {
    fn wake(&self) {}
}

impl Disk for MemoryDisk {
    type File = MemoryFile;
    type Wake = Self;
    type Lock = ();

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<MemoryFile> {
        match mode {
            OpenMode::Read | OpenMode::Existing => {
                lock(&self.files).get(path).cloned().ok_or(io::ErrorKind::NotFound.into())
            }
            OpenMode::Create | OpenMode::CreateNew if self.is_full => Err(io::ErrorKind::StorageFull.into()),
            OpenMode::Create | OpenMode::CreateNew => Ok(lock(&self.files).entry(path.to_owned()).or_default().clone()),
        }
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let name = |path: &PathBuf| Some(path.file_name().filter(|_| path.parent() == Some(dir))?.to_str()?.to_owned());
        Ok(lock(&self.files).keys().filter_map(name).collect())
    }

    fn create_dir_all(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        lock(&self.files).remove(path).map(drop).ok_or(io::ErrorKind::NotFound.into())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let file = self.open(from, OpenMode::Read)?;
        lock(&self.files).insert(to.to_owned(), file);
        self.remove(from)
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn lock(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn start<W: Worker>(&self, name: &str, _: W) -> Self {
        panic!("this disk cannot run the worker {name}")
    }
}
