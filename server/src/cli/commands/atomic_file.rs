//! Atomic file creation: a file appears under its name only when it is complete and durable.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

/// A temporary file that [`AtomicFile::commit`] renames into place. Dropping it earlier removes it.
pub(super) struct AtomicFile {
    pub(super) file: File,
    partial: PathBuf,
    name: PathBuf,
}

impl AtomicFile {
    pub(super) fn create(name: &Path) -> io::Result<Self> {
        if name.exists() {
            return Err(io::Error::other("the file exists already; remove it, or choose another name"));
        }
        Self::temp_for(name)
    }

    /// Replaces the file, if any, and keeps its owner. For a symbolic link, replaces the target.
    pub(super) fn replacing(name: &Path) -> io::Result<Self> {
        let Ok(old) = name.metadata() else { return Self::temp_for(name) };
        if !old.is_file() {
            return Err(io::Error::other("this is not a regular file; choose another name"));
        }
        let new = Self::temp_for(&name.canonicalize()?)?;
        // Only root can change the owner.
        let _ = fchown(&new.file, Some(old.uid()), Some(old.gid()));
        Ok(new)
    }

    pub(super) fn commit(self) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.partial, &self.name)?;
        let dir = self.name.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
        File::open(dir)?.sync_all()
    }

    fn temp_for(name: &Path) -> io::Result<Self> {
        let mut partial = name.as_os_str().to_owned();
        // The name must be unique: two backups may be written to the same path concurrently.
        partial.push(format!(".{:016x}.part", rand::random::<u64>()));
        // A backup holds all client data, so only the owner may read it.
        let file = OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&partial)?;
        Ok(Self { file, partial: partial.into(), name: name.to_owned() })
    }
}

impl Drop for AtomicFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.partial);
    }
}
