//! `quorate backup --keep` removes a backup only if newer ones of the same cluster stand in for it.

use std::fs;
use std::path::PathBuf;

use e2e::{Cluster, Node, TestDir, cli_ok, start_node, wait_voters};
use serde_json::Value;

const FORMATS: [&str; 2] = ["quorate", "etcd"];

/// A directory of backups, of which two are kept.
struct Backups {
    dir: PathBuf,
    format: &'static str,
    days: u32,
}

impl Backups {
    fn new(directory: &TestDir, format: &'static str) -> Self {
        let dir = directory.path().join(format);
        fs::create_dir(&dir).expect("the directory is writable");
        Self { dir, format, days: 0 }
    }

    fn file(&self, day: u32) -> PathBuf {
        self.dir.join(format!("quorate-2001-01-{day:02}T000000Z.backup"))
    }

    /// Takes the backup of the next day, and returns the command's report.
    fn take(&mut self, node: &Node) -> Value {
        let command = format!("backup {} --keep 2 --format {} -o json", self.dir.display(), self.format);
        let report: Value = serde_json::from_str(&cli_ok(node, &command)).expect("JSON");
        self.days += 1;
        fs::rename(report["file"].as_str().expect("a path"), self.file(self.days)).expect("it was written");
        report
    }

    fn assert_days(&self, expected: &[u32]) {
        let days: Vec<_> = (1..=self.days).filter(|day| self.file(*day).exists()).collect();
        assert_eq!(days, expected, "format {}", self.format);
    }
}

#[test]
fn backups_of_another_cluster_replace_none() {
    let [first, second] = ["rotation-first", "rotation-second"].map(|test| Cluster::started(test, 1));
    first.put(0, "a", "1");
    let mut directories = FORMATS.map(|format| Backups::new(first.directory(), format));
    for backups in &mut directories {
        for node in [&first, &first, &second, &second, &second].map(|cluster| &cluster.nodes[0]) {
            backups.take(node);
        }
        backups.assert_days(&[1, 2, 4, 5]);
    }
    // Nor do they once that cluster has keys.
    second.put(0, "a", "1");
    for backups in &mut directories {
        backups.take(&second.nodes[0]);
        let report = backups.take(&second.nodes[0]);
        backups.assert_days(&[1, 2, 6, 7]);
        assert_eq!(report["kept"].as_array().map(Vec::len), Some(2), "{report}");
        backups.take(&first.nodes[0]);
        backups.assert_days(&[2, 6, 7, 8]);
    }
}

#[test]
fn backups_of_an_emptied_store_replace_none_that_has_keys() {
    let cluster = Cluster::started("rotation-emptied", 1);
    let node = &cluster.nodes[0];
    for format in FORMATS {
        let mut backups = Backups::new(cluster.directory(), format);
        cluster.put(0, "a", "1");
        backups.take(node);
        backups.take(node);
        cli_ok(node, "del a --prefix");
        for _ in 0..3 {
            backups.take(node);
        }
        backups.assert_days(&[1, 2, 4, 5]);
        cluster.put(0, "a", "1");
        backups.take(node);
        backups.assert_days(&[2, 5, 6]);
        backups.take(node);
        backups.assert_days(&[6, 7]);
    }
}

#[test]
fn rotation_continues_when_all_members_are_replaced_in_turn() {
    let directory = TestDir::new("rotation-members");
    let [mut old, mut new] = ["n1", "n2"].map(|name| Node::new(name, &directory));
    let mut directories = FORMATS.map(|format| Backups::new(&directory, format));
    let mut back_up = |node: &Node, days: &[u32]| {
        for backups in &mut directories {
            backups.take(node);
            backups.assert_days(days);
        }
    };
    start_node(&mut old, &[]);
    old.wait_ready();
    cli_ok(&old, "put a 1");
    back_up(&old, &[1]);
    start_node(&mut new, &["--join", &format!("127.0.0.1:{}", old.peer_port)]);
    new.wait_ready();
    wait_voters(&new, &["n1", "n2"]);
    back_up(&old, &[1, 2]);
    cli_ok(&new, "member remove n1");
    wait_voters(&new, &["n2"]);
    back_up(&new, &[2, 3]);
}
