//! Writes a file atomically and durably.
//!
//! All temporary files are in the root. So finding stale ones needs no walk through the large subdirectories.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, lchown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::tokio::bucket::blocking::ObjectWriter;

const TEMPORARY_PREFIX: &str = ".quorate-upload-";
/// A temporary file that was not modified for this long has no writer.
const STALE_AFTER: Duration = Duration::from_secs(24 * 3600);
/// One sync of gigabytes would delay the syncs of a Raft log on the same disk.
const UNSYNCED_BYTES_MAX: usize = 8 << 20;

pub(super) struct FileWriter<'a> {
    root: &'a Path,
    target: PathBuf,
    temporary: PathBuf,
    file: File,
    unsynced_bytes: usize,
}

impl<'a> FileWriter<'a> {
    pub(super) fn create(root: &'a Path, name: &str) -> io::Result<Self> {
        let missing = Vec::from_iter(root.ancestors().take_while(|directory| !directory.exists()));
        create_directories(root)?;
        for directory in missing {
            sync_parent(directory)?;
        }
        // Several nodes may share the directory.
        let temporary = root.join(format!("{TEMPORARY_PREFIX}{:032x}", rand::random::<u128>()));
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
        Ok(Self { root, target: root.join(name), temporary, file, unsynced_bytes: 0 })
    }
}

impl Write for FileWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced_bytes >= UNSYNCED_BYTES_MAX {
            self.file.sync_data()?;
            self.unsynced_bytes = 0;
        }
        let count = self.file.write(bytes)?;
        self.unsynced_bytes += count;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl ObjectWriter for FileWriter<'_> {
    fn commit(self: Box<Self>) -> io::Result<()> {
        self.file.sync_all()?;
        let directory = self.target.parent().expect("an object is below the root");
        let missing = Vec::from_iter(directory.ancestors().take_while(|directory| !directory.exists()));
        create_directories(directory)?;
        let owner = self.root.metadata()?;
        for directory in missing {
            // After a restore by root, the archive's owner must still be able to list it. Only root can do this.
            let _ = lchown(directory, Some(owner.uid()), Some(owner.gid()));
        }
        fs::rename(&self.temporary, &self.target)?;
        // Every level is synced, because another writer may have created a directory and not yet synced its parent.
        for path in self.target.ancestors().take_while(|path| *path != self.root) {
            sync_parent(path)?;
        }
        Ok(())
    }
}

impl Drop for FileWriter<'_> {
    fn drop(&mut self) {
        // After a commit the file is gone. After any other failure, `remove_stale_files` tries again.
        let _ = fs::remove_file(&self.temporary);
    }
}

/// Makes the creation or removal of `path` durable.
pub(super) fn sync_parent(path: &Path) -> io::Result<()> {
    let Some(parent) = path.parent() else { return Ok(()) };
    match File::open(parent)?.sync_all() {
        // Some network file systems cannot sync a directory.
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => Ok(()),
        result => result,
    }
}

/// Removes the temporary files of writers that crashed. A failure only wastes space, so it is ignored.
pub(super) fn remove_stale_files(root: &Path) {
    let Ok(entries) = fs::read_dir(root) else { return };
    for entry in entries.map_while(Result::ok) {
        if !entry.file_name().to_string_lossy().starts_with(TEMPORARY_PREFIX) {
            continue;
        }
        let Ok(modified) = entry.metadata().and_then(|metadata| metadata.modified()) else { continue };
        if modified.elapsed().is_ok_and(|age| age > STALE_AFTER) {
            let _ = fs::remove_file(entry.path());
        }
    }
}

fn create_directories(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}
