//! File permissions of a data directory.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::process::Command;

use quorate::Node;
use tempfile::TempDir;

use crate::common::{Pairs, addrs, config, run, snapshot_and_purge};
use crate::logged;

/// Set in the child process that has the umask.
const IN_CHILD: &str = "QUORATE_TEST_UMASK";

/// Returns how many files there are.
fn check_modes(path: &Path) -> usize {
    let found = fs::metadata(path).unwrap();
    assert_eq!(found.mode() & 0o777, if found.is_dir() { 0o700 } else { 0o600 }, "{}", path.display());
    if found.is_dir() { fs::read_dir(path).unwrap().map(|entry| check_modes(&entry.unwrap().path())).sum() } else { 1 }
}

/// The umask is process-wide, so the test runs itself in child processes.
#[test]
fn files_are_owner_only_under_any_umask() {
    if let Some(dir) = std::env::var_os(IN_CHILD) {
        return run(async {
            let node = Node::start(config(0, &addrs(1), Path::new(&dir)), Pairs).await.unwrap();
            node.write("key value".into()).await.unwrap();
            snapshot_and_purge(&node, false).await;
            node.stop().await.unwrap();
        });
    }
    let dir = TempDir::new().unwrap();
    for umask in ["000", "277"] {
        let script = format!("umask {umask}; exec \"$0\" --exact file_modes::files_are_owner_only_under_any_umask");
        let mut child = Command::new("sh");
        child.args(["-c", &script]).arg(std::env::current_exe().unwrap()).env(IN_CHILD, dir.path().join(umask));
        let output = child.output().unwrap();
        assert!(output.status.success(), "{output:?}");
        assert!(check_modes(&dir.path().join(umask)) >= 4);
    }
}

#[test]
fn world_readable_directory_is_used_with_a_warning() {
    logged::capture();
    run(async {
        // The first mode is what Kubernetes sets for a group.
        for (mode, warnings) in [(0o2770, 0), (0o755, 1)] {
            let dir = TempDir::new().unwrap();
            let data = dir.path().join("n0");
            fs::create_dir(&data).unwrap();
            fs::set_permissions(&data, fs::Permissions::from_mode(mode)).unwrap();
            Node::start(config(0, &addrs(1), dir.path()), Pairs).await.unwrap().stop().await.unwrap();
            assert_eq!(logged::in_this_test(&format!("chmod 700 {}", data.display())).len(), warnings);
            assert_eq!(fs::metadata(&data).unwrap().mode() & 0o777, mode & 0o777);
        }
    });
}
