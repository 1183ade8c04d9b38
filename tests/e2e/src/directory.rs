//! A temporary directory for one test.

use std::fs;
use std::path::Path;
use std::thread;

use tempfile::TempDir;

use crate::binary::target_dir;

/// A new directory under the target directory. Removed on drop, unless the test is failing.
#[derive(Debug)]
pub struct TestDir(TempDir);

impl TestDir {
    /// Creates an empty directory.
    pub fn new(test: &str) -> Self {
        let parent = target_dir().join("tmp").join("e2e");
        fs::create_dir_all(&parent).expect("the target directory is writable");
        Self(TempDir::with_prefix_in(format!("{test}-"), parent).expect("the target directory is writable"))
    }

    /// The absolute path.
    pub fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for TestDir {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0.disable_cleanup(true);
            eprintln!("left for inspection: {}", self.path().display());
        }
    }
}
