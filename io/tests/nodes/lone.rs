//! A node that is given no address, of its own or of a peer, opens no port.

use std::net::TcpStream;

use quorate::{NewMember, Node, NodeConfig};
use tempfile::TempDir;

use crate::common::{Pairs, run, until};

async fn start(config: NodeConfig) -> Node {
    let node = Node::start(config, Pairs).await.unwrap();
    node.ready().await.unwrap();
    node
}

fn recorded_addrs(node: &Node) -> Vec<String> {
    let own = node.cluster().nodes.into_iter().find(|known| known.member.name == node.name());
    own.unwrap().member.peer_addrs
}

#[test]
fn lone_node_opens_no_port_and_says_how_to_get_members() {
    run(async {
        let node = start(NodeConfig::in_memory("n1")).await;
        assert_eq!(node.peer_addr(), "");
        assert!(recorded_addrs(&node).is_empty());

        let mut waiting = NodeConfig::in_memory("n2");
        waiting.initial_state = quorate::InitialState::Existing;
        let waiting = Node::start(waiting, Pairs).await.unwrap();
        let member = NewMember { name: "n2".to_owned(), peer_addrs: vec![waiting.peer_addr()], learner: false };
        let error = node.add_member(member).await.unwrap_err().to_string();
        assert!(error.contains("NodeConfig::listen"), "{error}");
    });
}

#[test]
fn lone_node_grows_into_a_cluster_and_listens_while_it_has_peers() {
    run(async {
        let dir = TempDir::new().unwrap();
        let lone = || NodeConfig::durable("n1", dir.path().join("n1"));
        start(lone()).await.stop().await.unwrap();

        let first = start(lone().listen("127.0.0.1:0")).await;
        until("its address is recorded", async || recorded_addrs(&first) == [first.peer_addr()]).await;
        let second = start(NodeConfig::in_memory("n2").join([first.peer_addr()])).await;
        until("both vote", async || first.cluster().nodes.iter().filter(|node| node.voter).count() == 2).await;
        first.stop().await.unwrap();

        let first = start(lone()).await;
        assert!(TcpStream::connect(first.peer_addr()).is_ok());
        first.remove_member("n2", false).await.unwrap();
        drop(second);
        first.stop().await.unwrap();

        let first = start(lone()).await;
        assert_eq!(first.peer_addr(), "");
        until("its old address is forgotten", async || recorded_addrs(&first).is_empty()).await;
    });
}
