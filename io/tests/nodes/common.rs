//! Nodes on real disks and sockets, in this process.

use std::collections::BTreeSet;
use std::future::Future;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;
use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::{Node, NodeConfig, StartError};
use quorate_core::bootstrap::InitialCluster;
use quorate_core::{Context, LogId, NodeId, StateMachine, StateMut};

pub use crate::ports::addrs;

pub type TestNode = Node;

pub const PAIRS: u32 = 600;

/// Every command is a key of four bytes and its value.
pub struct Pairs;

impl StateMachine for Pairs {
    fn apply(&self, _: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        state.put(command.slice(..4), command.slice(4..));
        Bytes::new()
    }
}

pub fn run(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        tokio::time::timeout(Duration::from_secs(120), test).await.expect("the test hangs");
    });
}

pub fn config(n: usize, addrs: &[String], dir: &Path) -> NodeConfig {
    let name = |n: usize| format!("n{n}");
    let mut config = NodeConfig::durable(name(n), dir.join(name(n))).listen(&addrs[n]);
    let members = addrs.iter().enumerate().map(|(n, addr)| (name(n), vec![addr.clone()])).collect();
    config.initial_cluster = InitialCluster { token: "test".to_owned(), members };
    config.reserve_bytes = 32 << 20;
    config.store.cache_bytes = 1 << 20;
    config
}

pub async fn start(n: usize, addrs: &[String], dir: &Path) -> Result<TestNode, StartError> {
    Node::start(config(n, addrs, dir), Pairs).await
}

pub fn with(mut config: NodeConfig, change: impl FnOnce(&mut NodeConfig)) -> NodeConfig {
    change(&mut config);
    config
}

pub async fn until(what: &str, mut done: impl AsyncFnMut() -> bool) {
    for _ in 0..600 {
        if done().await {
            return;
        }
        Runtime::sleep(Duration::from_millis(50)).await;
    }
    panic!("never: {what}");
}

pub fn voters(node: &TestNode) -> BTreeSet<NodeId> {
    node.cluster().nodes.iter().filter(|member| member.voter).map(|member| member.id).collect()
}

pub fn is_joint(node: &TestNode) -> bool {
    node.membership().is_joint()
}

/// Waits until every node is ready, and sees exactly these nodes as voters. A new voter is already listed during the
/// joint configuration, which also needs a quorum of the old voters.
pub async fn wait_for_voters(nodes: &[&TestNode]) {
    let expected: BTreeSet<_> = nodes.iter().map(|node| node.node_id()).collect();
    until("the voters", async || {
        nodes.iter().all(|node| voters(node) == expected && node.health().ready.is_ok() && !is_joint(node))
    })
    .await;
}

pub async fn write_all(node: &TestNode, tag: u8) {
    for n in 0..PAIRS {
        let mut command = n.to_be_bytes().to_vec();
        // More than fits into the cache.
        command.extend([tag.wrapping_add(n as u8); 5000]);
        node.write(command.into()).await.unwrap();
    }
}

/// Snapshots everything applied and, with `purge`, purges it from the log.
pub async fn snapshot_and_purge(node: &TestNode, purge: bool) -> LogId {
    let applied = node.store().applied().unwrap();
    node.raft().trigger().snapshot().await.unwrap();
    until("a snapshot", async || node.store().durable() >= Some(applied)).await;
    if purge {
        node.raft().trigger().purge_log(applied.index).await.unwrap();
        let purged = || node.raft().metrics().borrow_watched().purged.as_ref().map(|id| id.index);
        until("a purge", async || purged() >= Some(applied.index)).await;
    }
    applied
}
