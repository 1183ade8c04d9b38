//! A cluster in which each node speaks a different dialect, while nodes are killed.

use std::process::Command;
use std::time::Duration;

use e2e::{Cluster, Node, Signal, free_port, pause, quorate};
use quorate_check::history::Operation;

use super::dialect_client::{self, DIALECTS, HRAFTD, RAFTEXAMPLE};
use super::{SharedHistory, check_linearizability, read_everything, seeded, with_clients};

const TIME: Duration = Duration::from_secs(8);

/// The command that runs a member with the flags of another system.
fn command(cluster: &Cluster, index: usize, port: u16) -> Command {
    let node = &cluster.nodes[index];
    let peers = |text: fn(&Node) -> String| cluster.nodes.iter().map(text).collect::<Vec<_>>().join(",");
    let mut command = quorate();
    command.args(["--dialect", DIALECTS[index], "--api-addr", &format!("127.0.0.1:{}", node.api_port)]);
    command.current_dir(cluster.directory().path());
    match index {
        RAFTEXAMPLE => {
            let peers = peers(|node| format!("http://127.0.0.1:{}", node.peer_port));
            command.args(["--id", "1", "--cluster", &peers, "--port", &port.to_string()]);
        }
        HRAFTD => {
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
    let mut cluster = Cluster::new("chaos-dialects", 3);
    // raftexample's data directory.
    cluster.nodes[0].data_dir = cluster.directory().path().join("raftexample-1");
    for index in 0..3 {
        cluster.start(index);
    }
    for node in &mut cluster.nodes {
        node.wait_ready();
    }
    let dialect_ports: Vec<u16> = (0..3).map(|_| free_port()).collect();
    for (index, port) in dialect_ports.iter().enumerate() {
        cluster.nodes[index].stop(Signal::TERM);
        let command = command(&cluster, index, *port);
        cluster.nodes[index].start(command);
    }
    for node in &mut cluster.nodes {
        node.wait_ready();
    }

    let record = SharedHistory::new();
    let client = |number, random| dialect_client::run(&record, number, &dialect_ports, random);
    with_clients(&record, &client, &mut seeded(), |random| {
        while record.continues(TIME) {
            pause(Duration::from_millis(random.number() % 1000));
            let killed = if random.one_in(4) { vec![0, 1, 2] } else { vec![random.below(3)] };
            for index in &killed {
                cluster.nodes[*index].kill();
            }
            pause(Duration::from_millis(random.number() % 500));
            for index in killed {
                let command = command(&cluster, index, dialect_ports[index]);
                cluster.nodes[index].start(command);
            }
            for node in &mut cluster.nodes {
                node.wait_ready();
            }
        }
    });
    read_everything(&record, &cluster.nodes);
    let history = record.finish();
    check_linearizability(&history, cluster.directory());

    // Each write that took effect did so once, so the final revision is their number.
    let count = |is: fn(&Operation) -> bool| history.iter().filter(|operation| is(operation)).count() as u64;
    let acknowledged = count(|operation| operation.written_revision().is_some());
    let unknown = count(Operation::is_unknown_write);
    let revision = cluster.list(0).revision;
    println!("{acknowledged} acknowledged and {unknown} unknown writes, revision {revision}");
    assert!((acknowledged..=acknowledged + unknown).contains(&revision));
    assert!(revision > 100, "the run is vacuous");
}
