//! The cluster's secret, and who may join.

use std::fs;
use std::path::Path;

use quorate::{ClusterId, LogId, NewMember, Node, NodeConfig, NodeId, PeerMode};
use quorate_core::bootstrap::DEFAULT_TOKEN;
use tempfile::TempDir;
use tokio::net::TcpStream;

use super::{cluster, fails_with, hello, send_hello, start, stop, token};
use crate::common::{addrs, config, run, until};

async fn until_enforced(nodes: &[Node]) {
    until("all enforce the secret", async || nodes.iter().all(Node::has_enforced_secret)).await;
}

/// Waits until the node has been refused, and checks that it has got nothing.
async fn assert_refused(node: &Node, why: &str) {
    until("the node is refused", async || node.health().ready.is_err_and(|text| text.contains(why))).await;
    assert_eq!((node.cluster_id(), node.has_enforced_secret()), (ClusterId::NONE, false));
}

fn joiner(name: &str, of: &NodeConfig, addr: &str) -> NodeConfig {
    let mut config = NodeConfig::in_memory(name).join([addr]);
    config.initial_cluster.token.clone_from(&of.initial_cluster.token);
    config
}

fn secret_file(config: &NodeConfig) -> std::path::PathBuf {
    let quorate::Storage::Dir(dir) = &config.storage else { panic!("it is durable") };
    Path::new(dir).join("secret")
}

#[test]
fn a_member_needs_the_secret_and_can_get_it_back_from_another() {
    run(async {
        let dir = TempDir::new().unwrap();
        let addrs = addrs(3);
        let configs: Vec<_> = (0..3).map(|n| config(n, &addrs, dir.path())).collect();
        let mut nodes = cluster(configs.clone()).await;
        until_enforced(&nodes).await;
        let claim = hello(nodes[2].cluster_id(), nodes[2].node_id(), "n2");
        let claimed = send_hello(TcpStream::connect(&addrs[0]).await.unwrap(), &claim).await.unwrap();
        fails_with(claimed, &["does not prove the cluster's secret"]);

        nodes.pop().unwrap().stop().await.unwrap();
        fs::remove_file(secret_file(&configs[2])).unwrap();
        let without = start(configs[2].clone()).await;
        let is_told = |node: &Node| node.cluster().unreachable.values().any(|why| why.contains("copy that file"));
        until("both sides know why", async || is_told(&without) && is_told(&nodes[0])).await;
        without.stop().await.unwrap();

        fs::copy(secret_file(&configs[0]), secret_file(&configs[2])).unwrap();
        nodes.extend(cluster([configs[2].clone()]).await);
        stop(nodes).await;
    });
}

#[test]
fn a_single_node_accepts_no_member_before_it_has_a_secret() {
    run(async {
        let addr = &addrs(1)[0];
        let mut config = NodeConfig::in_memory("n1").bootstrap([("n1", addr)]);
        // At this level it never gets one.
        config.feature_level = 4;
        let nodes = cluster([config]).await;
        let mut claim = hello(nodes[0].cluster_id(), NodeId(7), "n2");
        claim.membership = Some(LogId::new(1_000, 1_000_000));
        fails_with(send_hello(TcpStream::connect(addr).await.unwrap(), &claim).await.unwrap(), &["no other member"]);
        stop(nodes).await;
    });
}

#[test]
fn a_token_keeps_strangers_out_in_every_mode() {
    run(async {
        for mode in [PeerMode::Accept, PeerMode::Prefer] {
            let addr = &addrs(1)[0];
            let first = NodeConfig::in_memory("n1").bootstrap([("n1", addr)]).peer_token(token(0)).peer_mode(mode);
            let mut nodes = cluster([first.clone()]).await;
            let without = joiner("without", &first, addr);
            let wrong = joiner("wrong", &first, addr).peer_token(token(1)).peer_mode(PeerMode::Accept);
            for stranger in [without, wrong] {
                let stranger = start(stranger).await;
                assert_refused(&stranger, "the cluster has a peer token").await;
                stranger.stop().await.unwrap();
            }
            let with_token = joiner("n2", &first, addr).peer_token(token(0)).peer_mode(PeerMode::Accept);
            nodes.extend(cluster([with_token]).await);
            stop(nodes).await;
        }
    });
}

#[test]
fn a_token_is_rotated_while_the_port_requires_one() {
    run(async {
        let dir = TempDir::new().unwrap();
        let addrs = addrs(2);
        let config = |n| config(n, &addrs, dir.path());
        let mut nodes = cluster((0..2).map(|n| config(n).peer_token(token(0)))).await;
        for tokens in [token(0).accepting(token(1)), token(1).accepting(token(0)), token(1)] {
            for n in 0..2 {
                nodes[n].stop().await.unwrap();
                nodes[n] = start(config(n).peer_token(tokens.clone())).await;
                nodes[n].ready().await.unwrap();
                let plain = send_hello(TcpStream::connect(&addrs[n]).await.unwrap(), &super::joiner_hello()).await;
                fails_with(plain.unwrap(), &["requires the peer token"]);
            }
        }
        let with_old = start(joiner("old", &config(0), &addrs[0]).peer_token(token(0))).await;
        assert_refused(&with_old, "different peer tokens").await;
        nodes.push(with_old);
        stop(nodes).await;
    });
}

#[test]
fn a_late_initial_member_joins_once_without_a_credential() {
    run(async {
        let dir = TempDir::new().unwrap();
        let addrs = addrs(3);
        let closed = |n, dir: &Path| {
            let mut config = config(n, &addrs, dir);
            config.requires_credential = true;
            config.bootstrap_grace = std::time::Duration::from_millis(200);
            config
        };
        let nodes = cluster((0..2).map(|n| closed(n, dir.path()))).await;
        until_enforced(&nodes).await;
        let late = closed(2, dir.path());
        let elsewhere = start(joiner(&late.name, &late, &addrs[0])).await;
        assert_refused(&elsewhere, "requires authentication").await;
        elsewhere.stop().await.unwrap();

        let joined = cluster([late.clone()]).await.remove(0);
        nodes[0].remove_member(&late.name, false).await.unwrap();
        joined.stopped().await.unwrap_err();
        joined.stop().await.unwrap_err();
        stop(nodes).await;
        let mut nodes = cluster((0..2).map(|n| closed(n, dir.path()))).await;
        let again = start(closed(2, &dir.path().join("wiped"))).await;
        assert_refused(&again, "quorate member add").await;

        let new = NewMember { name: late.name, peer_addrs: vec![addrs[2].clone()], learner: false };
        nodes[0].add_member(new).await.unwrap();
        again.ready().await.unwrap();
        nodes.push(again);
        stop(nodes).await;
    });
}

#[test]
fn a_node_without_the_cluster_token_joins_only_if_it_is_added() {
    run(async {
        let addrs = addrs(2);
        let mut first = NodeConfig::in_memory("n1").bootstrap([("n1", &addrs[0])]);
        "production".clone_into(&mut first.initial_cluster.token);
        let mut nodes = cluster([first.clone()]).await;
        let mut waiting = NodeConfig::in_memory("n2").listen(&addrs[1]);
        waiting.initial_state = quorate::InitialState::Existing;
        nodes.push(start(waiting).await);
        let new = NewMember { name: "n2".to_owned(), peer_addrs: vec![addrs[1].clone()], learner: false };
        nodes[0].add_member(new).await.unwrap();
        nodes[1].ready().await.unwrap();

        // The second leader has learned the token from the first.
        for leader in ["n1", "n2"] {
            nodes[0].transfer_leadership(Some(leader)).await.unwrap();
            let stranger = start(NodeConfig::in_memory("n3").join([&addrs[0]])).await;
            fails_with(stranger.stopped().await, &[DEFAULT_TOKEN, "production"]);
        }
        nodes.extend(cluster([joiner("n3", &first, &addrs[0])]).await);
        stop(nodes).await;
    });
}

#[test]
fn a_member_with_a_stray_cluster_token_does_not_change_who_can_join() {
    run(async {
        let addrs = addrs(2);
        let first = NodeConfig::in_memory("n1").bootstrap([("n1", &addrs[0])]);
        let dir = tempfile::TempDir::new().unwrap();
        let mut second = NodeConfig::durable("n2", dir.path()).listen(&addrs[1]).join([&addrs[0]]);
        let mut nodes = cluster([first.clone()]).await;
        nodes.extend(cluster([second.clone()]).await);
        nodes.pop().unwrap().stop().await.unwrap();
        "staging".clone_into(&mut second.initial_cluster.token);
        nodes.extend(cluster([second]).await);

        nodes[0].transfer_leadership(Some("n2")).await.unwrap();
        nodes.extend(cluster([joiner("n3", &first, &addrs[0])]).await);
        stop(nodes).await;
    });
}
