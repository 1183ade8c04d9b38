//! Backups taken under load. At the end each is restored, and must equal the state at its revision.

use std::path::PathBuf;
use std::time::Instant;

use e2e::{Node, TestDir, output, quorate, run_cli, start_node};

use super::client::Client;
use super::history::Operation;

/// A backup, and when the backup command ran.
#[derive(Debug)]
pub struct Backup {
    file: PathBuf,
    started: u64,
    ended: u64,
}

impl Backup {
    /// Takes a backup through a node. Returns `None` on failure, as when the cluster has no quorum.
    pub fn take(node: &Node, file: PathBuf, clock: Instant) -> Option<Self> {
        let now = || u64::try_from(clock.elapsed().as_nanos()).ok();
        let started = now()?;
        let (code, ..) = run_cli(node, &format!("backup {}", file.display()));
        (code == 0).then_some(Self { file, started, ended: now()? })
    }

    /// Restores the backup on a new node and lists all keys. The reads are recorded with the times of the backup.
    pub fn restore_and_read(&self, directory: &TestDir, client: impl Fn(&[u16]) -> Client) -> Vec<Operation> {
        let mut node = Node::new("restored", directory);
        let mut restore = quorate();
        restore.arg("restore").arg(&self.file).arg("--data-dir").arg(&node.data_dir);
        let restored = output(restore);
        assert!(restored.status.success(), "{restored:?}");
        start_node(&mut node, &[]);
        node.wait_ready();
        let mut client = client(&[node.api_port]);
        client.list(0, &Vec::new(), None, false);
        node.kill();
        std::fs::remove_dir_all(&node.data_dir).expect("it is not in use");
        let read = |operation| Operation { started: self.started, ended: self.ended, ..operation };
        client.history.into_iter().map(read).collect()
    }
}
