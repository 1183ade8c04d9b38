//! Backups that are made while the clients work. In the end each is restored, and has to be the state at its revision.

use std::path::PathBuf;
use std::time::Instant;

use e2e::{Directory, Node, ask, output, quorate, start_alone};

use super::client::Client;
use super::history::Operation;

/// A backup, and when the command ran.
#[derive(Debug)]
pub struct Backup {
    file: PathBuf,
    begun: u64,
    ended: u64,
}

impl Backup {
    /// Makes a backup through a node. `None` if that fails, as it may while the cluster has no quorum.
    pub fn make(node: &Node, file: PathBuf, clock: Instant) -> Option<Self> {
        let now = || u64::try_from(clock.elapsed().as_nanos()).ok();
        let begun = now()?;
        let (code, ..) = ask(node, &format!("backup {}", file.display()));
        (code == 0).then_some(Self { file, begun, ended: now()? })
    }

    /// Restores it on a new node, and reads everything there. The answers count as given while the backup was made.
    pub fn read(&self, directory: &Directory, client: impl Fn(&[u16]) -> Client) -> Vec<Operation> {
        let mut node = Node::new("restored", directory);
        let mut restore = quorate();
        restore.arg("restore").arg(&self.file).arg("--data-dir").arg(&node.data_dir);
        let restored = output(restore);
        assert!(restored.status.success(), "{restored:?}");
        start_alone(&mut node, &[]);
        node.wait_ready();
        let mut client = client(&[node.api_port]);
        client.list(0, &Vec::new(), None, false);
        node.kill();
        std::fs::remove_dir_all(&node.data_dir).expect("nobody uses it");
        let read = |operation| Operation { begun: self.begun, ended: self.ended, ..operation };
        client.history.into_iter().map(read).collect()
    }
}
