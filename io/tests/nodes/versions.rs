//! Rolling upgrades that change what `apply` does.

use std::path::Path;

use quorate::typed::{Cell, Node, State, StateMachine};
use quorate::{Context, StartError, StoreError};
use tempfile::TempDir;

use crate::common::{addrs, config, run, until};

const SUM: Cell<u64> = Cell::new("sum");

/// A step counts once, and twice from version 1 on. `Unversioned` changes the behaviour without a new version.
#[derive(Clone, Copy, PartialEq)]
enum Binary {
    Old,
    New,
    Unversioned,
}

impl StateMachine for Binary {
    type Command = u64;
    type Response = u64;

    fn apply(&self, context: &Context, step: u64, state: &mut State<'_>) -> u64 {
        let is_new = context.version >= 1 || *self == Self::Unversioned;
        SUM.update(state, |sum| sum.unwrap_or(0) + if is_new { 2 * step } else { step })
    }

    fn version(&self) -> u32 {
        u32::from(*self == Self::New)
    }
}

async fn start(n: usize, addrs: &[String], dir: &Path, binary: Binary) -> Result<Node<Binary>, StartError> {
    Node::start(config(n, addrs, dir), binary).await
}

async fn start_three(addrs: &[String], dir: &Path) -> Vec<Node<Binary>> {
    let mut nodes = Vec::new();
    for n in 0..3 {
        nodes.push(start(n, addrs, dir, Binary::Old).await.unwrap());
    }
    for node in &nodes {
        node.ready().await.unwrap();
    }
    nodes
}

/// Restarts a node with another binary.
async fn replace(nodes: &mut Vec<Node<Binary>>, n: usize, addrs: &[String], dir: &Path, binary: Binary) {
    nodes.remove(n).stop().await.unwrap();
    let node = start(n, addrs, dir, binary).await.unwrap();
    // The unversioned binary may never become ready: it diverges with the first entry that it applies.
    if binary != Binary::Unversioned {
        node.ready().await.unwrap();
    }
    nodes.insert(n, node);
}

async fn sums(nodes: &[Node<Binary>]) -> Vec<Option<u64>> {
    let mut sums = Vec::new();
    for node in nodes {
        sums.push(node.read(|state| SUM.get(state)).await.unwrap());
    }
    sums
}

#[test]
fn a_new_version_takes_effect_everywhere_at_once_and_permanently() {
    run(async {
        let dir = TempDir::new().unwrap();
        let addrs = addrs(3);
        let mut nodes = start_three(&addrs, dir.path()).await;
        for n in 0..3 {
            assert_eq!(nodes[2].write(&100).await.unwrap(), 100 * (n as u64 + 1), "not all have the new binary");
            replace(&mut nodes, n, &addrs, dir.path(), Binary::New).await;
        }
        for node in &nodes {
            until("the new version", async || node.machine_version() == 1).await;
        }
        assert_eq!(nodes[0].write(&100).await.unwrap(), 500);
        // A replay uses the version that was active originally. Without its store, a node replays the whole log.
        for n in 0..3 {
            nodes.remove(n).stop().await.unwrap();
            std::fs::remove_dir_all(dir.path().join(format!("n{n}/store"))).unwrap();
            nodes.insert(n, start(n, &addrs, dir.path(), Binary::New).await.unwrap());
            nodes[n].ready().await.unwrap();
        }
        assert_eq!(sums(&nodes).await, [Some(500); 3]);
        assert!(nodes.iter().all(|node| node.cluster().differ.is_empty()));

        nodes.remove(1).stop().await.unwrap();
        let rejected = start(1, &addrs, dir.path(), Binary::Old).await.map(drop).unwrap_err();
        let is_old = |error: &StartError| error.to_string().contains("start this node with a newer binary");
        assert!(is_old(&rejected) && !matches!(rejected, StartError::Store(StoreError::Damaged { .. })), "{rejected}");
        let again = start(1, &addrs, dir.path(), Binary::New).await.unwrap();
        assert_eq!(again.write(&1).await.unwrap(), 502);
    });
}

#[test]
fn replica_divergence_is_detected_and_reported() {
    run(async {
        let dir = TempDir::new().unwrap();
        let addrs = addrs(3);
        let mut nodes = start_three(&addrs, dir.path()).await;
        nodes[0].write(&100).await.unwrap();
        replace(&mut nodes, 1, &addrs, dir.path(), Binary::Unversioned).await;
        let diverged = nodes[1].node_id();
        nodes[0].write(&100).await.unwrap();
        for node in [&nodes[0], &nodes[2]] {
            until("the divergence is reported", async || node.cluster().differ.contains(&diverged)).await;
            assert_eq!(node.cluster().differ.len(), 1);
            assert!(node.health().ready.is_ok(), "{:?}", node.health());
        }
        until("it is not ready", async || nodes[1].health().ready.is_err_and(|why| why.contains("differs"))).await;
    });
}
