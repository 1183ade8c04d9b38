//! The clock and the disk of this machine.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::SystemTime;

use quorate::Storage;

use crate::service::{Host, Space};

/// The unit of a file's blocks, whatever the file system has.
const BLOCK_BYTES: u64 = 512;
/// The log and the store have a folder each. What is deeper is not the node's.
const DEPTH_MAX: u32 = 2;

/// The machine of a node that keeps its data there.
pub(super) struct ThisHost(pub(super) Storage);

impl Host for ThisHost {
    fn now_s(&self) -> u64 {
        SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
    }

    fn space(&self) -> Option<Space> {
        let Storage::Dir(dir) = &self.0 else { return None };
        // Some network file systems say that they have no blocks.
        let system = rustix::fs::statvfs(dir).ok().filter(|system| system.f_blocks > 0)?;
        Some(Space {
            free_bytes: system.f_bavail.saturating_mul(system.f_frsize),
            total_bytes: system.f_blocks.saturating_mul(system.f_frsize),
            data_bytes: taken_bytes(dir, DEPTH_MAX),
        })
    }
}

/// Files come and go meanwhile: one that cannot be read counts as nothing.
fn taken_bytes(dir: &Path, depth: u32) -> u64 {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let bytes = entries.map(|entry| match entry.metadata() {
        Ok(found) if found.is_dir() && depth > 0 => taken_bytes(&entry.path(), depth - 1),
        Ok(found) => found.blocks() * BLOCK_BYTES,
        Err(_) => 0,
    });
    bytes.sum()
}
