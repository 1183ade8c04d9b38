//! A bucket in a directory: an object is a file, and the slashes in its name are subdirectories.

mod listing;
mod writer;

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use self::writer::{FileWriter, remove_stale_files, sync_parent};
use super::blocking::{BlockingBucket, ObjectWriter};
use super::cancellation::Cancellation;
use crate::platform::bucket::ListingPage;
use crate::sync::lock;

/// Each page reads whole directories, so small pages would make a listing quadratic. A full page takes about 130 MB.
const PAGE_OBJECTS: usize = 1_000_000;
/// How often `put` looks for the temporary files of processes that crashed.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(3600);

pub(super) struct DirectoryBucket {
    root: PathBuf,
    last_cleanup: Mutex<Option<Instant>>,
}

impl DirectoryBucket {
    pub(super) fn new(root: PathBuf) -> Self {
        Self { root, last_cleanup: Mutex::new(None) }
    }

    fn clean_up_if_due(&self) {
        let mut last_cleanup = lock(&self.last_cleanup);
        if last_cleanup.is_some_and(|last| last.elapsed() < CLEANUP_INTERVAL) {
            return;
        }
        *last_cleanup = Some(Instant::now());
        drop(last_cleanup);
        remove_stale_files(&self.root);
    }
}

impl BlockingBucket for DirectoryBucket {
    fn put<'a>(&'a self, name: &str, _: &'a Cancellation) -> io::Result<Box<dyn ObjectWriter + 'a>> {
        self.clean_up_if_due();
        Ok(Box::new(FileWriter::create(&self.root, name)?))
    }

    fn get<'a>(&'a self, name: &str, _: &'a Cancellation) -> io::Result<Box<dyn Read + 'a>> {
        Ok(Box::new(File::open(self.root.join(name))?))
    }

    fn list(&self, prefix: &str, after: &str, cancellation: &Cancellation) -> io::Result<ListingPage> {
        listing::list(&self.root, prefix, after, PAGE_OBJECTS, cancellation)
    }

    fn delete(&self, name: &str, _: &Cancellation) -> io::Result<()> {
        let path = self.root.join(name);
        match fs::remove_file(&path) {
            // Retention relies on the order of its deletions, also after a power loss.
            Ok(()) => sync_parent(&path),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }
}
