//! Writes while the leader dies or hangs, with default settings. Clients of the other nodes see only higher latency.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use e2e::{Cluster, Signal, Throttle, kv};

const ROUNDS: usize = 6;
/// The number of clients per follower.
const CLIENTS: usize = 4;

/// Writes one key in a loop. Returns the number of writes.
fn write(port: u16, key: &str, stop: &AtomicBool, throttle: &Throttle) -> u64 {
    let mut client = kv::Client::new(port, Duration::from_secs(10));
    let mut writes = 0;
    while !stop.load(Ordering::Relaxed) {
        throttle.pace();
        writes += 1;
        let put = client.put(key, &writes.to_string()).done();
        let put = put.unwrap_or_else(|why| panic!("write {writes} of {key} through a healthy node: {why}"));
        assert_eq!(put.version, writes, "each write of {key} is applied once");
    }
    writes
}

#[test]
fn every_write_through_another_node_succeeds_once_when_the_leader_dies_or_hangs() {
    let mut cluster = Cluster::started("failover-writes", 3);
    let throttle = &Throttle::default();
    for round in 0..ROUNDS {
        let leader = cluster.wait_leader();
        let stop = AtomicBool::new(false);
        let hangs = round % 2 == 0;
        let others = cluster.nodes.iter().enumerate().filter(|(index, _)| *index != leader);
        let ports: Vec<u16> = others.map(|(_, node)| node.api_port).collect();
        let writes: u64 = thread::scope(|scope| {
            let clients = ports.iter().flat_map(|port| (0..CLIENTS).map(move |client| (*port, client)));
            let clients = clients.map(|(port, client)| {
                let key = format!("{round}-{port}-{client}");
                let stop = &stop;
                scope.spawn(move || write(port, &key, stop, throttle))
            });
            let clients: Vec<_> = clients.collect();
            throttle.under_full_load(|| {
                if hangs {
                    cluster.nodes[leader].process().signal(Signal::STOP);
                } else {
                    cluster.nodes[leader].kill();
                }
            });
            // Longer than an election takes.
            e2e::pause(Duration::from_millis(1500));
            stop.store(true, Ordering::Relaxed);
            clients.into_iter().map(|client| client.join().expect("all its writes succeed")).sum()
        });
        println!("{writes} writes while {} {}", cluster.nodes[leader].name, if hangs { "hung" } else { "died" });
        if hangs { cluster.nodes[leader].process().signal(Signal::CONT) } else { cluster.start(leader) }
    }
}
