//! Detects the data directories of other systems. An empty store next to their files would look like total data loss.
//!
//! etcd's are [migrated](crate::migration).

use std::fs;
use std::path::Path;

use quorate::inside::has_data;
use quorate::{StartError, Storage};

const REWRITE_ADVICE: &str =
    "start with an empty directory, and write the keys again through the API (`quorate import` reads only etcd's data)";

/// Rejects a directory that holds only another system's data. An unreadable directory is reported later, at startup.
pub(super) fn check(storage: &Storage) -> Result<(), StartError> {
    let Storage::Dir(dir) = storage else { return Ok(()) };
    if has_data(dir).unwrap_or(true) {
        return Ok(());
    }
    if dir.join("snap/db").is_file() && dir.ends_with("member") {
        let why = "is a part of etcd's data directory; name the directory above it";
        return Err(StartError::Config(format!("{} {why}", dir.display())));
    }
    let system = if dir.join("raft.db").exists() {
        "hashicorp/raft, as hraftd and raftstarter write it (raft.db)"
    } else if !dir.join("member").is_dir() && (has_wal(dir) || has_wal(&dir.join("wal"))) {
        "etcd's Raft library, as raftexample writes it (*.wal)"
    } else {
        return Ok(());
    };
    Err(StartError::Config(format!(
        "{} has the data of {system}, which Quorate cannot run on. Nothing was changed. To migrate, {REWRITE_ADVICE}",
        dir.display()
    )))
}

fn has_wal(dir: &Path) -> bool {
    fs::read_dir(dir).into_iter().flatten().flatten().any(|entry| entry.path().extension() == Some("wal".as_ref()))
}
