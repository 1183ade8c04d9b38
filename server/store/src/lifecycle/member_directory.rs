//! Gives `member/` the meaning that it has for etcd's operators, in the etcd dialect.
//!
//! If they have deleted or replaced it, the node must not serve its former data. Where the intent is clear, it moves
//! that data into a directory `set-aside-N`. Otherwise it refuses to start. It deletes the data only if `member/` was
//! deleted and a peer confirms that the member was removed.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate::inside::tokio::RealDisk;
use quorate::inside::{has_data, was_removed};
use quorate::{InitialState, Node, NodeConfig, StartError, Storage};
use quorate_core::disk::Disk;
use quorate_kv::Kv;
use quorate_kv::etcd::{EtcdDirectory, MemberChange, is_migration_file};

use super::removed_member::{self, StartGuard};
use super::settings::Settings;
use crate::migration::await_admission;

const SET_ASIDE: &str = "set-aside";
/// Has the files until all are moved. A start that finds it completes the move.
const SETTING_ASIDE: &str = "set-aside.partial";
/// How long a start or a stop waits for the peers to say whether this member was removed.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(2);

/// How a node starts.
#[derive(PartialEq, Eq)]
enum Start {
    AsConfigured,
    /// The node has data, but `member/` was deleted.
    WithoutMemberDirectory,
}

/// Acts on a change of `member/`, before the node opens its data. The guard must be held until the node has started.
pub(super) async fn follow_change(settings: &mut Settings) -> Result<Option<StartGuard>, StartError> {
    let Storage::Dir(dir) = settings.node.storage.clone() else { return Ok(None) };
    let wal_dir = settings.migration.wal_dir.as_deref();
    let files = settings.has_etcd_marker.then(|| EtcdDirectory::new(RealDisk, &dir, wal_dir));
    let joins = settings.node.initial_state == InitialState::Existing && !settings.node.force_new_cluster;
    let prepared = blocking(&dir, move |dir| {
        let guard = StartGuard::new(dir);
        removed_member::unstow(dir).map_err(|error| start_error(dir, error))?;
        Ok((guard, examine(dir, files)?))
    });
    let (guard, start) = prepared.await?;
    if start == Start::WithoutMemberDirectory {
        give_up_data(&dir, &settings.node, joins).await?;
        if joins {
            await_admission(&mut settings.node);
        }
    }
    Ok(Some(guard))
}

/// The work may read all of etcd's database, and an application's tasks share the runtime.
async fn blocking<T: Send + 'static>(
    dir: &Path,
    work: impl FnOnce(&Path) -> Result<T, StartError> + Send + 'static,
) -> Result<T, StartError> {
    let own = dir.to_owned();
    let done = tokio::task::spawn_blocking(move || work(&own)).await;
    done.map_err(|error| start_error(dir, error.into()))?
}

/// Acts on a deleted `member/`.
async fn give_up_data(dir: &Path, config: &NodeConfig, joins: bool) -> Result<(), StartError> {
    let is_removed = match was_removed(config.clone(), Arc::new(Kv), REMOVAL_TIMEOUT).await {
        Ok(is_removed) => is_removed && !config.force_new_cluster,
        Err(error @ StartError::Locked(_)) => return Err(error),
        // The operator may have deleted member/ because the data is corrupt.
        Err(_) => false,
    };
    if is_removed {
        blocking(dir, |dir| removed_member::delete(dir).map_err(|error| start_error(dir, error))).await
    } else if joins {
        blocking(dir, |dir| set_aside(dir, "member/ was deleted, so this node waits for `etcdctl member add`")).await
    } else {
        let why = "member/ was deleted, but the data is in the directory above it. To start without data, empty that \
                   directory; to join a cluster again, add --initial-cluster-state existing";
        Err(refusal(dir, why))
    }
}

/// `files` is `None` outside of the etcd dialect.
fn examine(dir: &Path, files: Option<EtcdDirectory<RealDisk>>) -> Result<Start, StartError> {
    let failed = |error| StartError::Io { path: dir.to_owned(), error };
    if dir.join(SETTING_ASIDE).is_dir() {
        set_aside(dir, "an earlier start was interrupted while it gave up its data")?;
    }
    let Some(files) = files else { return Ok(Start::AsConfigured) };
    // An unreadable directory is reported when the node starts.
    let Ok(has_data) = has_data(dir) else { return Ok(Start::AsConfigured) };
    if !has_data {
        files.remove_stamp().map_err(failed)?;
        return Ok(Start::AsConfigured);
    }
    let why = match files.member_change().map_err(failed)? {
        None => return Ok(Start::AsConfigured),
        Some(MemberChange::Restored) => {
            set_aside(dir, "member/ was replaced by a restored one")?;
            return Ok(Start::AsConfigured);
        }
        Some(MemberChange::Deleted) => return Ok(Start::WithoutMemberDirectory),
        Some(MemberChange::Database) => {
            "member/ was replaced by files of etcd, which this node would ignore. To restore a snapshot, use \
             etcdutl; to migrate the files, move everything but member/ away"
        }
        Some(MemberChange::Copy) => {
            "member/ was replaced by a copy, which has no data: that is in the directory above member/. To go back, \
             use a copy of the whole data directory, or restore a snapshot"
        }
    };
    Err(refusal(dir, why))
}

fn refusal(dir: &Path, why: &str) -> StartError {
    let stamp = EtcdDirectory::new(RealDisk, dir, None).stamp_path();
    StartError::Config(format!(
        "{}: {why}. To ignore member/ and continue with the data that Quorate had, remove {}. Nothing was changed",
        dir.display(),
        stamp.display()
    ))
}

fn start_error(dir: &Path, error: io::Error) -> StartError {
    match error.kind() {
        io::ErrorKind::WouldBlock => StartError::Locked(dir.to_owned()),
        _ => StartError::Io { path: dir.to_owned(), error },
    }
}

/// Whether a node that is about to stop was removed.
pub(super) async fn is_removed(node: &Node) -> bool {
    quorate::inside::is_removed(node, REMOVAL_TIMEOUT).await
}

/// Moves the data of a removed member into `member/`, once the node has stopped.
pub(super) async fn stow(storage: &Storage) {
    let Storage::Dir(dir) = storage else { return };
    if let Err(error) = blocking(dir, |dir| removed_member::stow(dir).map_err(|error| start_error(dir, error))).await {
        tracing::warn!("the data of this removed member stays outside of member/: {error}");
    }
}

/// Renews `member/snap/db` and its stamp. The node itself does not need them.
pub(super) async fn mark(storage: &Storage) {
    write_marker(storage, |files| files.mark(rand::random())).await;
}

/// The same at a stop. If `member/` was changed while the node ran, the next start must still notice.
pub(super) async fn mark_if_unchanged(storage: &Storage) {
    write_marker(storage, |files| if files.member_change()?.is_none() { files.mark(rand::random()) } else { Ok(()) })
        .await;
}

async fn write_marker(storage: &Storage, write: fn(&EtcdDirectory<RealDisk>) -> io::Result<()>) {
    let Storage::Dir(dir) = storage else { return };
    let files = EtcdDirectory::new(RealDisk, dir, None);
    if let Ok(Err(error)) = tokio::task::spawn_blocking(move || write(&files)).await {
        tracing::warn!("cannot write the marker file member/snap/db in {}: {error}", dir.display());
    }
}

fn set_aside(dir: &Path, why: &str) -> Result<(), StartError> {
    let _lock = RealDisk.lock(dir).map_err(|error| start_error(dir, error))?;
    let moved = move_data(dir).map_err(|error| StartError::Io { path: dir.join(SETTING_ASIDE), error })?;
    tracing::warn!(
        "{why}. Its former data is now in {}, which is a data directory of its own; delete it once it is not needed",
        moved.display()
    );
    Ok(())
}

/// Returns the new place. It can be repeated after a crash.
fn move_data(dir: &Path) -> io::Result<PathBuf> {
    let partial = dir.join(SETTING_ASIDE);
    RealDisk.create_dir_all(&partial)?;
    let names = RealDisk.list(dir)?;
    removed_member::move_files(dir, &partial)?;
    // These describe a member/ that stays behind.
    for name in RealDisk.list(&partial)?.iter().filter(|name| is_migration_file(name)) {
        fs::remove_file(partial.join(name))?;
    }
    RealDisk.sync_dir(&partial)?;
    let mut unused = (1..=names.len()).map(|number| format!("{SET_ASIDE}-{number}"));
    let target = dir.join(unused.find(|name| !names.contains(name)).expect("one of the names is the partial one"));
    fs::rename(&partial, &target)?;
    RealDisk.sync_dir(dir)?;
    Ok(target)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_move_is_completed_and_other_files_stay() {
        let dir = tempfile::TempDir::new().unwrap();
        for subdirectory in ["store", "member", "set-aside-1", SETTING_ASIDE] {
            fs::create_dir(dir.path().join(subdirectory)).unwrap();
        }
        for file in ["bootstrap", "member-stamp", "peer-addresses", "notes", "set-aside.partial/identity"] {
            fs::write(dir.path().join(file), file).unwrap();
        }
        let moved = move_data(dir.path()).unwrap();
        assert_eq!(RealDisk.list(dir.path()).unwrap(), ["member", "notes", "set-aside-1", "set-aside-2"]);
        assert_eq!(RealDisk.list(&moved).unwrap(), ["bootstrap", "identity", "peer-addresses", "store"]);
    }
}
