//! The data of a removed member, in the etcd dialect.
//!
//! Tools such as Talos remove a member, stop it, and delete `member/`. They then take the machine to be wiped, and may
//! never start the node again. So a removed member moves its data into `member/` when it stops, where etcd has it. A
//! start moves it back.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use quorate::inside::tokio::RealDisk;
use quorate::inside::{DynDisk, discard_data_on, has_data, is_node_file};
use quorate_core::disk::Disk;
use quorate_kv::etcd::{EtcdDirectory, MemberChange, is_migration_file};

use crate::migration::peer_addresses;

const MEMBER: &str = "member";
const STOWED: &str = "member/removed";
/// Has the files during a move in either direction, so that deleting `member/` takes all of them or none.
const MOVING: &str = "removed.partial";
/// These hold no data, and a start creates them again.
const DISPOSABLE: [&str; 2] = ["reserve", "lock"];

/// Keeps an earlier process from moving the data away while this one starts.
pub(super) struct StartGuard {
    _member: Option<File>,
}

impl StartGuard {
    /// Waits for a move that is in progress.
    pub(super) fn new(dir: &Path) -> Self {
        Self { _member: File::open(dir.join(MEMBER)).ok().filter(|member| member.lock_shared().is_ok()) }
    }
}

/// The directory that has the files of the stopped node whose data directory is `dir`.
pub fn node_files_in(dir: &Path) -> PathBuf {
    let stowed = dir.join(STOWED);
    if stowed.is_dir() && has_data(dir).is_ok_and(|has_data| !has_data) { stowed } else { dir.to_owned() }
}

/// Whether a file of the data directory belongs to the member, and not to the directory.
fn is_member_file(name: &str) -> bool {
    is_node_file(name) || is_migration_file(name) || name == peer_addresses::FILE_NAME
}

/// Makes the data of a removed member, which has stopped, share the fate of `member/`.
pub(super) fn stow(dir: &Path) -> io::Result<()> {
    let _lock = RealDisk.lock(dir)?;
    match EtcdDirectory::new(RealDisk, dir, None).member_change()? {
        None => {}
        Some(MemberChange::Deleted) => return delete_locked(dir),
        // The next start acts on the replacement.
        Some(_) => return Ok(()),
    }
    if dir.join("store").is_symlink() {
        return Err(io::Error::other("store is a link, and deleting member/ would not delete its target"));
    }
    let member = File::open(dir.join(MEMBER))?;
    if let Err(TryLockError::WouldBlock) = member.try_lock() {
        // The process that is starting will learn of the removal, too.
        return Ok(());
    }
    if let Err(error) = move_in(dir) {
        return move_back(dir).and(Err(error));
    }
    tracing::info!("the data of this removed member is now in {}", dir.join(STOWED).display());
    remove_disposable(dir)
}

/// Undoes [`stow`], or what a crash has left of it or of this function.
pub(super) fn unstow(dir: &Path) -> io::Result<()> {
    let is_stowed = || node_files_in(dir) != dir;
    if !is_stowed() && !dir.join(MOVING).is_dir() {
        return Ok(());
    }
    let _lock = RealDisk.lock(dir)?;
    if is_stowed() {
        fs::rename(dir.join(STOWED), dir.join(MOVING))?;
        RealDisk.sync_dir(dir)?;
        RealDisk.sync_dir(&dir.join(MEMBER))?;
    }
    move_back(dir)
}

/// Deletes the data of a removed member whose `member/` was deleted.
pub(super) fn delete(dir: &Path) -> io::Result<()> {
    let _lock = RealDisk.lock(dir)?;
    delete_locked(dir)
}

fn delete_locked(dir: &Path) -> io::Result<()> {
    // The stamp outlasts the data, so that a start never serves what a crash has left.
    discard_data_on(&DynDisk::new(RealDisk), dir)?;
    for name in RealDisk.list(dir)?.iter().filter(|name| is_member_file(name)) {
        let path = dir.join(name);
        // A link to the store's own volume stays for the next member.
        if !path.is_dir() {
            fs::remove_file(path)?;
        } else if !path.is_symlink() {
            fs::remove_dir(path)?;
        }
    }
    tracing::info!("this member was removed and its member/ was deleted, so its data in {} is deleted", dir.display());
    remove_disposable(dir)
}

fn move_in(dir: &Path) -> io::Result<()> {
    let moving = dir.join(MOVING);
    RealDisk.create_dir_all(&moving)?;
    move_files(dir, &moving)?;
    fs::rename(moving, dir.join(STOWED))?;
    RealDisk.sync_dir(&dir.join(MEMBER))
}

fn move_back(dir: &Path) -> io::Result<()> {
    let moving = dir.join(MOVING);
    if moving.is_dir() {
        move_files(&moving, dir)?;
        remove_disposable(&moving)?;
        // Any other file was put there by someone else, and stays.
        drop(fs::remove_dir(moving));
    }
    RealDisk.sync_dir(dir)
}

/// Durably moves the member's files to another directory.
pub(super) fn move_files(from: &Path, to: &Path) -> io::Result<()> {
    for name in RealDisk.list(from)?.iter().filter(|name| is_member_file(name)) {
        fs::rename(from.join(name), to.join(name))?;
    }
    RealDisk.sync_dir(to)?;
    RealDisk.sync_dir(from)
}

fn remove_disposable(dir: &Path) -> io::Result<()> {
    for name in RealDisk.list(dir)?.iter().filter(|name| DISPOSABLE.contains(&name.as_str())) {
        fs::remove_file(dir.join(name))?;
    }
    RealDisk.sync_dir(dir)
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    const RUNNING: [&str; 6] = ["bootstrap", "identity", "lock", "member", "member-stamp", "notes"];

    fn stopped_member() -> TempDir {
        let dir = TempDir::new().unwrap();
        for file in ["bootstrap", "identity", "notes"] {
            fs::write(dir.path().join(file), file).unwrap();
        }
        EtcdDirectory::new(RealDisk, dir.path(), None).mark(1).unwrap();
        dir
    }

    #[test]
    fn a_start_undoes_a_complete_or_an_interrupted_move() {
        let dir = stopped_member();
        let dir = dir.path();
        stow(dir).unwrap();
        assert_eq!(RealDisk.list(dir).unwrap(), ["member", "notes"]);
        unstow(dir).unwrap();
        assert_eq!(RealDisk.list(dir).unwrap(), RUNNING);

        fs::create_dir(dir.join(MOVING)).unwrap();
        fs::rename(dir.join("identity"), dir.join(MOVING).join("identity")).unwrap();
        unstow(dir).unwrap();
        assert_eq!(RealDisk.list(dir).unwrap(), RUNNING);
    }

    #[test]
    fn the_data_stays_for_a_process_that_is_starting() {
        let dir = stopped_member();
        let _starting = StartGuard::new(dir.path());
        stow(dir.path()).unwrap();
        assert_eq!(RealDisk.list(dir.path()).unwrap(), RUNNING);
    }

    #[test]
    fn a_linked_store_is_not_moved_but_emptied() {
        let dir = stopped_member();
        let volume = TempDir::new().unwrap();
        fs::write(volume.path().join("keys"), "").unwrap();
        std::os::unix::fs::symlink(volume.path(), dir.path().join("store")).unwrap();
        assert!(stow(dir.path()).is_err());
        fs::remove_dir_all(dir.path().join(MEMBER)).unwrap();
        delete(dir.path()).unwrap();
        assert_eq!(RealDisk.list(dir.path()).unwrap(), ["notes", "store"]);
        assert!(RealDisk.list(volume.path()).unwrap().is_empty());
    }

    #[test]
    fn the_data_is_deleted_if_the_member_directory_is_gone_before_the_stop() {
        let dir = stopped_member();
        fs::remove_dir_all(dir.path().join(MEMBER)).unwrap();
        stow(dir.path()).unwrap();
        assert_eq!(RealDisk.list(dir.path()).unwrap(), ["notes"]);
    }
}
