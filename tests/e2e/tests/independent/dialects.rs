//! A cluster in which each node speaks a different dialect, while nodes are killed.

use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use e2e::{Cluster, Node, Signal, free_port, pause, quorate};

use super::check::check;
use super::client::Client;
use super::dialect_client::{DIALECTS, DialectClient};
use super::http::Connection;
use super::random::{self, Rng};
use super::seed;

const CLIENTS: u64 = 8;
const TIME: Duration = Duration::from_secs(8);

/// The command that runs a member with the flags of another system.
fn command(cluster: &Cluster, index: usize, port: u16) -> Command {
    let node = &cluster.nodes[index];
    let peers = |text: fn(&Node) -> String| cluster.nodes.iter().map(text).collect::<Vec<_>>().join(",");
    let mut command = quorate();
    command.args(["--dialect", DIALECTS[index], "--api-addr", &format!("127.0.0.1:{}", node.api_port)]);
    command.current_dir(cluster.directory().path());
    match index {
        0 => {
            let peers = peers(|node| format!("http://127.0.0.1:{}", node.peer_port));
            command.args(["--id", "1", "--cluster", &peers, "--port", &port.to_string()]);
        }
        1 => {
            command.args(["-id", &node.name, "-haddr", &format!("127.0.0.1:{port}")]);
            command.args(["-raddr", &format!("127.0.0.1:{}", node.peer_port)]).arg(&node.data_dir);
        }
        _ => {
            command.env("PEERS", peers(|node| format!("{}@127.0.0.1:{}", node.name, node.peer_port)));
            command.env("NODE_ID", &node.name).env("STATE_DIR", &node.data_dir);
            command.env("HTTP_ADDR", "127.0.0.1").env("HTTP_PORT", port.to_string());
            command.env("RAFT_ADDR", "127.0.0.1").env("RAFT_PORT", node.peer_port.to_string());
        }
    }
    command
}

#[test]
fn dialect_responses_are_consistent_while_nodes_are_killed() {
    let seed = seed();
    let mut cluster = Cluster::new("independent-dialects", 3);
    // raftexample's data directory.
    cluster.nodes[0].data_dir = cluster.directory().path().join("raftexample-1");
    (0..3).for_each(|index| cluster.start(index));
    cluster.nodes.iter_mut().for_each(Node::wait_ready);
    let dialect_ports: Vec<u16> = (0..3).map(|_| free_port()).collect();
    for (index, port) in dialect_ports.iter().enumerate() {
        cluster.nodes[index].stop(Signal::TERM);
        let command = command(&cluster, index, *port);
        cluster.nodes[index].start(command);
    }
    cluster.nodes.iter_mut().for_each(Node::wait_ready);

    let ports: Vec<u16> = cluster.nodes.iter().map(|node| node.api_port).collect();
    let clock = Instant::now();
    // `POST` sends its keys in JSON, so they must be UTF-8.
    let keys: Vec<_> = random::keys().into_iter().filter(|key| std::str::from_utf8(key).is_ok()).collect();
    let client = |number: u64| DialectClient {
        name: number.to_string(),
        clock,
        rng: Rng::new(seed, number),
        keys: keys.clone(),
        dialects: dialect_ports.iter().copied().map(Connection::new).collect(),
        nodes: ports.iter().copied().map(Connection::new).collect(),
        history: Vec::new(),
    };
    let mut history: Vec<_> = thread::scope(|scope| {
        let clients: Vec<_> = (1..=CLIENTS)
            .map(|number| {
                let mut client = client(number);
                scope.spawn(move || {
                    while clock.elapsed() < TIME {
                        client.step();
                    }
                    client.history
                })
            })
            .collect();
        let mut rng = Rng::new(seed, 0);
        while clock.elapsed() < TIME {
            pause(Duration::from_millis(rng.below(1000)));
            let killed = if rng.one_in(4) { vec![0, 1, 2] } else { vec![*rng.pick(&[0, 1, 2])] };
            killed.iter().for_each(|index| cluster.nodes[*index].kill());
            pause(Duration::from_millis(rng.below(500)));
            for index in killed {
                let command = command(&cluster, index, dialect_ports[index]);
                cluster.nodes[index].start(command);
            }
            cluster.nodes.iter_mut().for_each(Node::wait_ready);
        }
        clients.into_iter().flat_map(|client| client.join().expect("it does not panic")).collect()
    });
    let mut last = Client::new("last".to_owned(), clock, Rng::new(seed, CLIENTS + 1), keys.clone(), &ports);
    (0..3).for_each(|node| last.list(node, &Vec::new(), None, false));
    assert_eq!(last.history.iter().filter(|one| one.view.is_some()).count(), 3, "every node is ready");
    history.extend(last.history);
    let summary = check(&history).unwrap_or_else(|violation| panic!("INDEPENDENT_SEED={seed}: {violation}"));
    println!("{} requests: {summary:?}", history.len());
    assert!(summary.revisions > 100, "{summary:?}");
}
