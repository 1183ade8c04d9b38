//! A backup under load counts as a linearizable list of all keys, whose result is known when it is restored.

use std::path::PathBuf;
use std::process::Output;

use e2e::{Node, output, quorate, run_cli, start_node};
use quorate_check::history::{Consistency, Operation};

use super::{SharedHistory, execute, list_all};

/// A backup, and when the backup command ran.
pub struct Backup {
    file: PathBuf,
    invoke_ns: u64,
    complete_ns: u64,
}

impl Backup {
    /// Takes a backup through a node. This fails if the cluster has no quorum.
    pub fn take(node: &Node, file: PathBuf, record: &SharedHistory) -> Result<Self, String> {
        let invoke_ns = record.now_ns();
        let (code, stdout, stderr) = run_cli(node, &format!("backup {}", file.display()));
        if code != 0 {
            return Err(stderr);
        }
        assert!(stdout.contains(" keys, "), "{stdout}");
        Ok(Self { file, invoke_ns, complete_ns: record.now_ns() })
    }

    /// Restores the backup to a new node, starts the node, and lists all keys.
    pub fn restore_and_list(&self, node: &mut Node) -> Operation {
        let made = self.restore(node);
        assert!(made.status.success() && made.stdout.starts_with(b"restored "), "{made:?}");
        let again = self.restore(node);
        assert!(!again.status.success() && String::from_utf8_lossy(&again.stderr).contains("not empty"), "{again:?}");
        start_node(node, &[]);
        node.wait_ready();
        let op = list_all(Consistency::Linearizable);
        let outcome = execute(&mut node.client(), &op);
        assert!(outcome.revision().is_some(), "the restored node does not respond");
        Operation { client: u64::MAX, invoke_ns: self.invoke_ns, complete_ns: Some(self.complete_ns), op, outcome }
    }

    fn restore(&self, node: &Node) -> Output {
        let mut command = quorate();
        command.arg("restore").arg(&self.file).args(["--name", &node.name]);
        command.args(["--peer-url", &format!("127.0.0.1:{}", node.peer_port), "--data-dir"]).arg(&node.data_dir);
        output(command)
    }
}
