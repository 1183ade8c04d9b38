//! Nodes that have lost their data directories, and start with `replace_lost_member`.

use std::path::Path;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::{ClusterId, Consistency, Node, NodeConfig, exit_code};
use tempfile::TempDir;

use crate::common::{Pairs, TestNode, addrs, config, run, until, voters, wait_for_voters, with};

fn replacing(n: usize, addrs: &[String], dir: &Path) -> NodeConfig {
    with(config(n, addrs, dir), |config| {
        config.replace_lost_member = true;
        config.bootstrap_grace = Duration::from_millis(100);
    })
}

async fn start_three(addrs: &[String], dir: &Path) -> Vec<TestNode> {
    let mut nodes = Vec::new();
    for n in 0..3 {
        nodes.push(Node::start(replacing(n, addrs, dir), Pairs).await.unwrap());
    }
    wait_for_voters(&Vec::from_iter(&nodes)).await;
    nodes
}

async fn lose_volume(node: &TestNode, dir: &Path) {
    node.stop().await.unwrap();
    std::fs::remove_dir_all(dir.join(node.name())).unwrap();
}

#[test]
fn each_node_in_turn_replaces_its_lost_member() {
    run(async {
        let dir = TempDir::new().unwrap();
        let addrs = addrs(3);
        let mut nodes = start_three(&addrs, dir.path()).await;
        for n in 0..3 {
            nodes[n].write(format!("key{n}value").into()).await.unwrap();
            lose_volume(&nodes[n], dir.path()).await;
            nodes[n] = Node::start(replacing(n, &addrs, dir.path()), Pairs).await.unwrap();
            nodes[n].ready().await.unwrap();
            assert!(voters(&nodes[n]).contains(&nodes[n].node_id()), "it is not ready before it votes");
            wait_for_voters(&Vec::from_iter(&nodes)).await;
        }
        let view = nodes[0].read(Consistency::Linearizable).await.unwrap();
        assert!((0..3).all(|n| view.get(format!("key{n}")).unwrap().is_some()));
        for node in nodes {
            node.stop().await.unwrap();
        }
    });
}

#[test]
fn a_node_with_another_address_or_without_the_token_replaces_nobody() {
    run(async {
        let dir = TempDir::new().unwrap();
        let addrs = addrs(4);
        let nodes = start_three(&addrs[..3], dir.path()).await;
        let before = voters(&nodes[0]);
        lose_volume(&nodes[2], dir.path()).await;
        let joining = |addr: &str, token: &str| {
            let mut config = NodeConfig::durable("n2", dir.path().join(token)).listen(addr).join(&addrs[..2]);
            config.replace_lost_member = true;
            token.clone_into(&mut config.initial_cluster.token);
            config
        };
        let elsewhere = Node::start(joining(&addrs[3], "test"), Pairs).await.unwrap();
        let error = elsewhere.stopped().await.unwrap_err();
        assert!(
            error.exit_code() == exit_code::NOT_A_MEMBER && error.to_string().contains("another address"),
            "{error}"
        );
        let tokenless = Node::start(joining(&addrs[2], quorate_core::bootstrap::DEFAULT_TOKEN), Pairs).await.unwrap();
        let error = tokenless.stopped().await.unwrap_err();
        assert!(error.to_string().contains("initial cluster token"), "{error}");
        assert_eq!((voters(&nodes[0]), nodes[0].membership().members.len()), (before, 3));
        for node in nodes.iter().chain([&elsewhere, &tokenless]) {
            let _ = node.stop().await;
        }
    });
}

#[test]
fn two_lost_volumes_form_no_cluster_while_the_survivor_is_down() {
    run(async {
        let dir = TempDir::new().unwrap();
        let addrs = addrs(3);
        let mut nodes = start_three(&addrs, dir.path()).await;
        nodes[0].write("key0value".into()).await.unwrap();
        nodes[2].read(Consistency::Linearizable).await.unwrap();
        nodes[2].stop().await.unwrap();
        for node in &nodes[..2] {
            lose_volume(node, dir.path()).await;
        }
        for (n, node) in nodes.iter_mut().enumerate().take(2) {
            *node = Node::start(replacing(n, &addrs, dir.path()), Pairs).await.unwrap();
        }
        // Twenty times the grace period, after which they would bootstrap without the setting.
        Runtime::sleep(Duration::from_secs(2)).await;
        assert!(nodes[..2].iter().all(|node| node.cluster_id() == ClusterId::NONE));
        nodes[2] = Node::start(replacing(2, &addrs, dir.path()), Pairs).await.unwrap();
        let waits = |node: &TestNode| node.health().ready.is_err_and(|why| why.contains("waits to be admitted"));
        until("they wait for a quorum that cannot come", async || nodes[..2].iter().all(waits)).await;
        assert!(nodes[2].read(Consistency::Stale).await.unwrap().get("key0").unwrap().is_some());
        for node in nodes {
            node.stop().await.unwrap();
        }
    });
}

/// The list cannot tell this node that others have joined since.
#[test]
fn a_first_node_whose_list_names_only_itself_starts_no_second_cluster() {
    run(async {
        let dir = TempDir::new().unwrap();
        let addrs = addrs(3);
        let first = || replacing(0, &addrs[..1], dir.path());
        let mut nodes = vec![Node::start(first(), Pairs).await.unwrap()];
        nodes[0].ready().await.unwrap();
        for n in 1..3 {
            let joining = with(replacing(n, &addrs, dir.path()), |config| config.initial_cluster.members.clear());
            nodes.push(Node::start(joining.join(&addrs[..1]), Pairs).await.unwrap());
        }
        wait_for_voters(&Vec::from_iter(&nodes)).await;
        nodes[0].write("key0value".into()).await.unwrap();
        lose_volume(&nodes[0], dir.path()).await;
        nodes[0] = Node::start(first(), Pairs).await.unwrap();
        nodes[0].ready().await.unwrap();
        assert_eq!(nodes[0].cluster_id(), nodes[1].cluster_id());
        assert!(nodes[0].read(Consistency::Linearizable).await.unwrap().get("key0").unwrap().is_some());
        for node in nodes {
            node.stop().await.unwrap();
        }
    });
}
