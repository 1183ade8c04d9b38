//! A file that appears under its name only when it is complete and durable.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

/// The file is removed when this is dropped before [`NewFile::complete`].
pub(super) struct NewFile {
    pub(super) file: File,
    partial: PathBuf,
    name: PathBuf,
}

impl NewFile {
    pub(super) fn create(name: &Path) -> io::Result<Self> {
        if name.exists() {
            return Err(io::Error::other("the file exists already; remove it, or choose another name"));
        }
        Self::beside(name)
    }

    /// A file that takes the place of this one, if there is one, with its owner. A link stays, and what it leads to is replaced.
    pub(super) fn replacing(name: &Path) -> io::Result<Self> {
        let Ok(old) = name.metadata() else { return Self::beside(name) };
        if !old.is_file() {
            return Err(io::Error::other("this is no regular file; choose another name"));
        }
        let new = Self::beside(&name.canonicalize()?)?;
        // Only root can give a file away.
        let _ = fchown(&new.file, Some(old.uid()), Some(old.gid()));
        Ok(new)
    }

    /// A file without a name, in the directory of this one. It is gone with the process, however that ends.
    pub(super) fn scratch(beside: &Path) -> io::Result<File> {
        Self::beside(beside)?.file.try_clone()
    }

    pub(super) fn complete(self) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.partial, &self.name)?;
        let dir = self.name.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
        File::open(dir)?.sync_all()
    }

    fn beside(name: &Path) -> io::Result<Self> {
        let mut partial = name.as_os_str().to_owned();
        // A name of its own: two backups may be written to the same file name at once.
        partial.push(format!(".{:016x}.part", rand::random::<u64>()));
        // A backup has all data of all clients, so that only this user may read it.
        let file = OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&partial)?;
        Ok(Self { file, partial: partial.into(), name: name.to_owned() })
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.partial);
    }
}
