//! Continuous backup of a library's own state machine, to a directory.

use std::assert_matches;
use std::path::Path;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use quorate::archive::{Archive, ArchiveError, Target, VerifyScope};
use quorate::{BackupConfig, Bytes, Consistency, Context, Node, NodeConfig, StateMachine, StateMut, StateRef};
use quorate_core::Authentication;
use tempfile::TempDir;

use crate::common::{Pairs, addrs, config, run, until};

/// Stores the values that [`Pairs`] does, but responds differently.
struct OtherResponses;

impl StateMachine for OtherResponses {
    fn apply(&self, context: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        Pairs.apply(context, command, state);
        "changed".into()
    }
}

/// [`Pairs`] whose authentication is enabled once the key `auth` exists.
struct WithUsers;

impl StateMachine for WithUsers {
    fn apply(&self, context: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        Pairs.apply(context, command, state)
    }

    fn authentication(&self) -> Option<&'static dyn Authentication> {
        Some(&WithUsers)
    }
}

impl Authentication for WithUsers {
    fn is_enabled(&self, state: &dyn StateRef) -> bool {
        state.get(b"auth").is_some()
    }

    fn is_enabled_by_row(&self, row: &[u8], _: &Bytes) -> bool {
        row == b"auth"
    }

    fn is_enabled_by_command(&self, command: &Bytes) -> bool {
        command.starts_with(b"auth")
    }

    fn enabling_row(&self, _: &dyn StateRef) -> (Bytes, Bytes) {
        ("auth".into(), "restored".into())
    }
}

fn url(dir: &Path) -> String {
    format!("file://{}/archive", dir.display())
}

/// Only the first write and a stop cause an upload.
fn archiving(dir: &Path, name: &str) -> NodeConfig {
    let mut backup = BackupConfig::unencrypted(url(dir));
    backup.interval = Duration::from_secs(3_600);
    config(0, &addrs(1), &dir.join(name)).backup_to(backup)
}

async fn start(config: &NodeConfig) -> Node {
    let node = Node::start(config.clone(), Pairs).await.unwrap();
    until("a base", async || node.backup_status().unwrap().newest_base.is_some()).await;
    node
}

#[test]
fn own_state_machine_is_restored_to_a_log_index_with_higher_fences() {
    run(async {
        let dir = TempDir::new().unwrap();
        let node = start(&archiving(dir.path(), "original")).await;
        let mut indexes = Vec::new();
        for value in ["key:1", "key:2", "key:3"] {
            indexes.push(node.write(value.into()).await.unwrap().log_id.index);
        }
        let mut token = node.while_leader(async |fence| fence.token).await.unwrap();
        node.stop().await.unwrap();

        let archive = Archive::open(&url(dir.path())).unwrap();
        let scratch = dir.path().join("scratch");
        let error = archive.verify(OtherResponses, VerifyScope::All, &scratch).await.unwrap_err();
        assert_matches!(error, ArchiveError::Diverged { .. });
        let tolerant = archive.clone().ignore_digests();
        tolerant.verify(OtherResponses, VerifyScope::All, &dir.path().join("other")).await.unwrap();
        let error = archive.replay(Pairs, Target::Newest, dir.path()).await.unwrap_err();
        assert!(error.to_string().contains("not empty"), "{error}");

        // The first restored cluster archives nothing, so only the record of its restore tells of its tokens.
        for (target, value) in [(Target::Newest, "3"), (Target::Revision(indexes[1]), "2")] {
            let config = config(0, &addrs(1), &dir.path().join(value));
            let restored = archive.restore(&config, Pairs, target).await.unwrap();
            assert!(restored.unrecorded.is_none() && restored.restored.pairs == 1, "{restored:?}");
            let node = Node::start(config, Pairs).await.unwrap();
            let view = node.read(Consistency::Linearizable).await.unwrap();
            assert_eq!(view.get("key:").unwrap().unwrap(), value);
            let next = node.while_leader(async |fence| fence.token).await.unwrap();
            assert!(next >> 48 > token >> 48, "{next:x} after {token:x}");
            token = next;
            node.stop().await.unwrap();
        }
    });
}

#[test]
fn a_restore_keeps_authentication_that_was_enabled_after_its_target() {
    run(async {
        for (later, allows_open, is_enabled) in [("auth", false, true), ("auth", true, false), ("key:", false, false)] {
            let dir = TempDir::new().unwrap();
            let node = start(&archiving(dir.path(), "original")).await;
            let target = Target::Revision(node.write("key:1".into()).await.unwrap().log_id.index);
            node.write(later.into()).await.unwrap();
            node.stop().await.unwrap();

            let mut archive = Archive::open(&url(dir.path())).unwrap();
            if allows_open {
                archive = archive.allow_open();
            }
            let config = config(0, &addrs(1), &dir.path().join("restored"));
            assert_eq!(archive.restore(&config, WithUsers, target).await.unwrap().enabled_authentication, is_enabled);
            let node = Node::start(config, WithUsers).await.unwrap();
            let view = node.read(Consistency::Linearizable).await.unwrap();
            assert_eq!(view.get("key:").unwrap().unwrap(), "1");
            assert_eq!(view.get("auth").unwrap().is_some(), is_enabled, "{later} {allows_open}");
            node.stop().await.unwrap();
        }
    });
}

#[test]
fn a_copy_beside_the_latest_timeline_does_not_hide_its_authentication() {
    run(async {
        let dir = TempDir::new().unwrap();
        let node = start(&archiving(dir.path(), "original")).await;
        let target = Target::Revision(node.write("key:0".into()).await.unwrap().log_id.index);
        node.write("key:1".into()).await.unwrap();
        node.stop().await.unwrap();

        // Both clusters start from one backup, so neither timeline replaces the other.
        let archive = Archive::open(&url(dir.path())).unwrap();
        let replayed = archive.replay(Pairs, Target::Newest, &dir.path().join("scratch")).await.unwrap();
        let backup: Vec<_> = replayed.into_backup().await.unwrap().pieces.try_collect().await.unwrap();
        for (name, command) in [("production", "auth"), ("copy", "key:2")] {
            let config = archiving(dir.path(), name);
            quorate::restore(&config, stream::iter(backup.clone()).map(Ok)).await.unwrap();
            let node = start(&config).await;
            node.write(command.into()).await.unwrap();
            node.stop().await.unwrap();
        }
        let config = config(0, &addrs(1), &dir.path().join("restored"));
        assert!(archive.restore(&config, WithUsers, target).await.unwrap().enabled_authentication);
    });
}

/// An operator waits for a lag of zero before stopping a cluster.
#[test]
fn lag_counts_a_write_as_soon_as_it_is_acknowledged() {
    run(async {
        let dir = TempDir::new().unwrap();
        let node = start(&archiving(dir.path(), "node")).await;
        let lag = || node.backup_status().unwrap().lag;
        until("all is archived", async || lag().is_zero()).await;
        node.write("key:1".into()).await.unwrap();
        assert!(!lag().is_zero());
        node.stop().await.unwrap();
    });
}

/// As after a volume snapshot: the cluster keeps its id, and writes other entries at the same indexes.
#[test]
fn rolled_back_disk_starts_a_new_timeline() {
    run(async {
        let dir = TempDir::new().unwrap();
        let config = archiving(dir.path(), "node");
        start(&config).await.stop().await.unwrap();
        let copy = |from: &str, to: &str| {
            let status = std::process::Command::new("cp").args(["-r", from, to]).current_dir(dir.path()).status();
            assert!(status.unwrap().success());
        };
        copy("node", "snapshot");
        for value in ["key:lost", "key:kept"] {
            std::fs::remove_dir_all(dir.path().join("node")).unwrap();
            copy("snapshot", "node");
            let node = start(&config).await;
            node.write(value.into()).await.unwrap();
            node.stop().await.unwrap();
        }
        let archive = Archive::open(&url(dir.path())).unwrap();
        let mut values = Vec::new();
        for timeline in archive.list().await.unwrap() {
            let scratch = dir.path().join(timeline.id.to_string());
            let replayed = archive.clone().timeline(timeline.id).replay(Pairs, Target::Newest, &scratch).await.unwrap();
            values.push(replayed.query(|state| state.get(b"key:")).unwrap().unwrap());
        }
        assert_eq!(values, ["lost", "kept"]);
    });
}
