//! Nodes on real disks whose values are corrupted. They keep running, and repair them from their peers.

use std::assert_matches;
use std::ops::Bound::{Included, Unbounded};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{Either, select};
use quorate::{Consistency, Context, Node, ReadError, Reason, StateMachine, StateMut, WriteError};
use tempfile::TempDir;

use crate::common::{TestNode, addrs, config, run, snapshot_and_purge, until, with};
use crate::rebuild::corrupt_store;

/// A command is an operation and a key, of one byte each: `P`ut the rest, `G`et, `D`elete, or `M`ove to the key `m`.
/// `L` responds with the last key up to that one.
struct Values;

impl StateMachine for Values {
    fn apply(&self, _: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        let key = command.slice(1..2);
        match command[0] {
            b'P' => state.put(key, command.slice(2..)),
            b'G' => return state.get(&key).unwrap_or_default(),
            b'L' => return state.last_key(Unbounded, Included(&key)).unwrap_or_default(),
            b'M' => {
                let value = state.get_value(&key).unwrap_or_default();
                state.put_value("m".into(), value.prefixed(b"moved:"));
                state.delete(&key);
            }
            _ => state.delete(&key),
        }
        Bytes::new()
    }

    fn layout(&self) -> quorate::Layout {
        quorate::Layout::default().with_heads(|key, _| if key == b"m" { 14 } else { 8 })
    }
}

/// The value of `c` needs several replies of a peer.
fn value(key: u8) -> Bytes {
    vec![key; if key == b'c' { 600_000 } else { 5_000 }].into()
}

struct Cluster {
    dir: TempDir,
    addrs: Vec<String>,
    nodes: Vec<TestNode>,
}

impl Cluster {
    /// The values of `a`, `b` and `c` are in value files, and no longer in the log.
    async fn start(size: usize) -> Self {
        let mut cluster = Self { dir: TempDir::new().unwrap(), addrs: addrs(size), nodes: Vec::new() };
        for n in 0..size {
            cluster.nodes.push(cluster.start_node(n).await);
        }
        for key in *b"abc" {
            cluster.write(0, &[&[b'P', key][..], &value(key)].concat()).await;
        }
        for node in &cluster.nodes {
            node.read(Consistency::Linearizable).await.unwrap();
            snapshot_and_purge(node, true).await;
            node.defragment().await.unwrap();
        }
        cluster
    }

    async fn start_node(&self, n: usize) -> TestNode {
        let config = with(config(n, &self.addrs, self.dir.path()), |config| config.scrub_bytes_per_second = 0);
        Node::start(config, Values).await.unwrap()
    }

    async fn write(&self, n: usize, command: &[u8]) -> Bytes {
        self.nodes[n].ready().await.unwrap();
        self.nodes[n].write(Bytes::copy_from_slice(command)).await.unwrap().response
    }

    fn corrupt(&self, n: usize, key: u8) {
        corrupt_file(&self.node_dir(n).join("store"), None, key);
    }

    fn node_dir(&self, n: usize) -> std::path::PathBuf {
        self.dir.path().join(format!("n{n}"))
    }

    async fn stop(&mut self) {
        for node in self.nodes.drain(..) {
            node.stop().await.unwrap();
        }
    }
}

/// The files of an idle node's store.
struct SavedStore {
    dir: std::path::PathBuf,
    files: Vec<(std::path::PathBuf, Vec<u8>)>,
}

impl SavedStore {
    fn read(node_dir: &Path) -> Self {
        let dir = node_dir.join("store");
        let paths = std::fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().path());
        let files = paths.map(|path| (path.clone(), std::fs::read(path).unwrap())).collect();
        Self { dir, files }
    }

    fn put_back(self) {
        std::fs::remove_dir_all(&self.dir).unwrap();
        std::fs::create_dir(&self.dir).unwrap();
        for (path, content) in self.files {
            std::fs::write(path, content).unwrap();
        }
    }
}

/// Flips a bit of the value of `key`, in a file with this extension.
fn corrupt_file(dir: &Path, extension: Option<&str>, key: u8) {
    let files = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    for path in files.filter(|path| path.extension().and_then(|end| end.to_str()) == extension) {
        if let Some(at) = std::fs::read(&path).unwrap().windows(1_000).position(|run| run == [key; 1_000]) {
            let file = std::fs::File::options().write(true).open(&path).unwrap();
            return file.write_all_at(&[key ^ 0x40], at as u64 + 500).unwrap();
        }
    }
    panic!("no file has the value");
}

async fn read(node: &TestNode, key: u8) -> Result<Option<Bytes>, ReadError> {
    let view = node.read(Consistency::Stale).await?;
    view.query_with_repair(|state| state.get(&[key])).await
}

async fn scrub(node: &TestNode) {
    node.start_scrub();
    until("the pass ends", async || !node.metrics().scrub.is_requested).await;
}

fn is_intact(dir: &Path) -> bool {
    quorate::inspect(dir, false).is_ok_and(|inspection| inspection.damage.is_none())
}

#[test]
fn every_node_repairs_its_values_from_the_only_good_copies() {
    run(async {
        let mut cluster = Cluster::start(3).await;
        for (n, keys) in [b"ab", b"bc", b"ca"].into_iter().enumerate() {
            for key in keys {
                cluster.corrupt(n, *key);
            }
            assert!(!is_intact(&cluster.node_dir(n)));
        }
        for node in &cluster.nodes {
            for key in *b"abc" {
                assert!(read(node, key).await.unwrap() == Some(value(key)));
            }
        }
        for (n, node) in cluster.nodes.iter().enumerate() {
            until("the copies are on disk", async || is_intact(&cluster.node_dir(n))).await;
            assert!(node.metrics().values_repaired >= 2);
        }
        cluster.stop().await;
    });
}

#[test]
fn apply_waits_for_a_good_copy_also_during_the_replay_of_a_start() {
    run(async {
        let mut cluster = Cluster::start(3).await;
        let stores = [0, 1, 2].map(|n| SavedStore::read(&cluster.node_dir(n)));
        cluster.corrupt(0, b'a');
        assert!(cluster.write(0, b"Ga").await == value(b'a'));
        until("the copy is on disk", async || is_intact(&cluster.node_dir(0))).await;
        cluster.write(0, b"Gb").await;
        cluster.write(0, b"Gc").await;
        for node in &cluster.nodes {
            node.read(Consistency::Linearizable).await.unwrap();
        }
        cluster.stop().await;
        // As after a crash, the stores lack these commands. No node can replay its log alone.
        for store in stores {
            store.put_back();
        }
        for (n, key) in b"abc".iter().enumerate() {
            cluster.corrupt(n, *key);
            cluster.nodes.push(cluster.start_node(n).await);
        }
        for n in 0..3 {
            assert!(cluster.write(n, b"Gb").await == value(b'b'));
            cluster.nodes[n].read(Consistency::Linearizable).await.unwrap();
            assert_eq!(cluster.nodes[n].metrics().values_repaired, 1);
        }
        cluster.stop().await;
    });
}

#[test]
fn a_value_is_found_after_the_peers_have_moved_it() {
    run(async {
        let mut cluster = Cluster::start(3).await;
        let before = cluster.nodes[0].read(Consistency::Linearizable).await.unwrap();
        cluster.write(0, b"Ma").await;
        for node in &cluster.nodes[1..] {
            node.read(Consistency::Linearizable).await.unwrap();
            snapshot_and_purge(node, false).await;
        }
        cluster.corrupt(0, b'a');
        before.wait_for_repair(before.get("a").unwrap_err()).await.unwrap();
        assert!(before.get("a").unwrap() == Some(value(b'a')));
        cluster.stop().await;
    });
}

#[test]
fn a_lost_value_fails_only_its_readers_until_it_is_deleted() {
    run(async {
        let mut cluster = Cluster::start(1).await;
        cluster.corrupt(0, b'b');
        let node = &cluster.nodes[0];
        let Err(ReadError(Reason::Corrupt(lost))) = read(node, b'b').await else { panic!("the value is corrupt") };
        assert_eq!(lost.name, "the value of key \"b\"");
        let backup_ends = async || {
            let mut parts = node.backup(Consistency::Linearizable).await.unwrap();
            std::iter::from_fn(|| parts.next_bytes().transpose()).all(|part| part.is_ok())
        };
        assert!(!backup_ends().await);
        node.defragment().await.unwrap();
        assert!(read(node, b'a').await.unwrap() == Some(value(b'a')));
        assert!(node.unrepaired_values()[0].is_lost && node.health().ready.is_ok());
        assert_eq!(cluster.write(0, b"Lb").await, "b");
        cluster.write(0, b"Db").await;
        assert!(backup_ends().await);
        until("the file is gone", async || is_intact(&cluster.node_dir(0))).await;
        cluster.stop().await;
    });
}

/// A rebuild from that log would fail, and the node would never start again.
#[test]
fn a_lost_value_does_not_stop_a_node_whose_whole_log_is_corrupt_too() {
    run(async {
        let mut cluster = Cluster { dir: TempDir::new().unwrap(), addrs: addrs(1), nodes: Vec::new() };
        cluster.nodes.push(cluster.start_node(0).await);
        for key in *b"abc" {
            cluster.write(0, &[&[b'P', key][..], &value(key)].concat()).await;
        }
        let node = &cluster.nodes[0];
        snapshot_and_purge(node, false).await;
        node.defragment().await.unwrap();
        cluster.corrupt(0, b'a');
        corrupt_file(&cluster.node_dir(0), Some("seg"), b'b');
        assert_matches!(read(node, b'a').await, Err(ReadError(Reason::Corrupt(_))));
        until("the segment is deleted", async || node.metrics().log_repairs == 1).await;
        assert!(cluster.write(0, b"Gb").await == value(b'b'));
        cluster.stop().await;
    });
}

#[test]
fn a_command_that_needs_a_lost_value_is_not_skipped() {
    run(async {
        let mut cluster = Cluster::start(1).await;
        cluster.corrupt(0, b'b');
        cluster.nodes[0].stop().await.unwrap();
        let impatient = |config: &mut quorate::NodeConfig| config.request_timeout = Duration::from_secs(1);
        let node = Node::start(with(config(0, &cluster.addrs, cluster.dir.path()), impatient), Values).await.unwrap();
        cluster.nodes[0] = node.clone();
        cluster.write(0, b"Pxy").await;
        assert_matches!(node.write("Gb".into()).await, Err(WriteError::Unknown(_)));
        until("the node is not ready", async || node.health().ready.is_err()).await;
        assert!(node.unrepaired_values()[0].blocks_apply && node.health().live.is_ok());
        assert_eq!(read(&node, b'x').await.unwrap(), Some("y".into()));
        cluster.stop().await;
    });
}

#[test]
fn the_scrubber_repairs_what_no_request_reads() {
    run(async {
        let mut cluster = Cluster::start(3).await;
        let node = &cluster.nodes[0];
        // The node has this small index in its cache, so the rewrite can replace it.
        assert!(read(node, b'a').await.unwrap().is_some());
        corrupt_store(cluster.dir.path(), 0);
        scrub(node).await;
        until("the index is rewritten", async || is_intact(&cluster.node_dir(0))).await;
        cluster.corrupt(0, b'a');
        cluster.corrupt(0, b'c');
        scrub(node).await;
        let is_pending = |metrics: quorate::Metrics| metrics.corrupt_values > 0 || metrics.is_repair_pending;
        until("the copies are on disk", async || !is_pending(node.metrics())).await;
        assert!(is_intact(&cluster.node_dir(0)));
        let metrics = node.metrics();
        assert_eq!((metrics.scrub.passes, metrics.values_repaired), (2, 2));
        cluster.stop().await;
    });
}

#[test]
fn the_scrubber_restores_deleted_files_of_a_single_node() {
    run(async {
        let mut cluster = Cluster::start(1).await;
        let node = &cluster.nodes[0];
        for prefix in ["values-", "store-", "CURRENT", "log-"] {
            let dirs = [cluster.node_dir(0), cluster.node_dir(0).join("store")];
            let files = dirs.iter().flat_map(|dir| std::fs::read_dir(dir).unwrap().map(Result::unwrap));
            for file in files.filter(|file| file.file_name().to_str().unwrap().starts_with(prefix)) {
                if file.path().extension().is_none_or(|end| end != "spare") {
                    // An obsolete file may have been removed meanwhile.
                    drop(std::fs::remove_file(file.path()));
                }
            }
            scrub(node).await;
            let is_pending = |metrics: quorate::Metrics| metrics.is_repair_pending || metrics.is_log_corrupt;
            until("the files are restored", async || !is_pending(node.metrics())).await;
        }
        cluster.stop().await;
        cluster.nodes.push(cluster.start_node(0).await);
        assert!(cluster.write(0, b"Gc").await == value(b'c'));
        cluster.stop().await;
    });
}

#[test]
fn the_scrubber_repairs_the_log_of_every_node_before_a_restart_needs_it() {
    run(async {
        let mut cluster = Cluster::start(3).await;
        cluster.write(0, &[&b"Pd"[..], &value(b'd')].concat()).await;
        for (n, node) in cluster.nodes.iter().enumerate() {
            node.read(Consistency::Linearizable).await.unwrap();
            until("the entry is durable", async || node.metrics().log_unflushed_bytes == 0).await;
            corrupt_file(&cluster.node_dir(n), Some("seg"), b'd');
            scrub(node).await;
            until("the segment is deleted", async || node.metrics().log_repairs == 1).await;
        }
        cluster.stop().await;
        for n in 0..3 {
            cluster.nodes.push(cluster.start_node(n).await);
        }
        for n in 0..3 {
            assert!(cluster.write(n, b"Gd").await == value(b'd'));
        }
        cluster.stop().await;
    });
}

#[test]
fn a_rebuild_keeps_the_old_store_while_no_peer_can_send_a_whole_snapshot() {
    run(async {
        let mut cluster = Cluster::start(3).await;
        cluster.nodes.pop().unwrap().stop().await.unwrap();
        cluster.corrupt(0, b'b');
        cluster.corrupt(1, b'b');
        corrupt_store(cluster.dir.path(), 2);
        let store = cluster.node_dir(2).join("store");
        let files = Vec::from_iter(std::fs::read_dir(store).unwrap().map(|entry| entry.unwrap().path()));
        {
            let rebuilding = std::pin::pin!(cluster.start_node(2));
            let has_failed = async || cluster.nodes.iter().any(|node| !node.unrepaired_values().is_empty());
            let sending_fails = std::pin::pin!(until("a peer meets the value", has_failed));
            assert!(matches!(select(rebuilding, sending_fails).await, Either::Right(_)));
            assert!(files.iter().all(|file| file.exists()), "they have the last copy of a value");
        }
        cluster.stop().await;
    });
}
