//! Failover time: how long writes fail after the leader is killed, with default settings. It is less than an election
//! timeout, because the followers notice that their connections to the leader are refused.

use std::time::{Duration, Instant};

use e2e::{Cluster, kv};

/// The earliest election by timeout: the sum of the maximum and the minimum election timeout.
const LIMIT: Duration = Duration::from_millis(600);
const MEASUREMENTS: usize = 3;

/// The time from `kill -9` of the leader to the first write that another node acknowledges.
fn measure(cluster: &mut Cluster) -> Duration {
    let leader = cluster.wait_leader();
    // Connect in advance, as real clients do.
    let mut clients: Vec<kv::Client> = (0..cluster.nodes.len())
        .filter(|index| *index != leader)
        .map(|index| kv::Client::new(cluster.nodes[index].api_port, Duration::from_secs(5)))
        .collect();
    for client in &mut clients {
        client.put("failover", "0").done().expect("a healthy cluster");
    }
    cluster.nodes[leader].kill();
    let killed = Instant::now();
    let mut tries = 0;
    while killed.elapsed() < e2e::DEADLINE {
        for client in &mut clients {
            tries += 1;
            if client.put("failover", &tries.to_string()).done().is_ok() {
                let took = killed.elapsed();
                println!("a write succeeded {took:?} after the leader's death, at try {tries}");
                cluster.start(leader);
                return took;
            }
            e2e::pause(Duration::from_millis(5));
        }
    }
    panic!("no write succeeded within {:?}", e2e::DEADLINE);
}

#[test]
fn a_write_succeeds_before_an_election_timeout_has_passed() {
    let mut cluster = Cluster::started("failover-time", 3);
    let mut took: Vec<Duration> = (0..MEASUREMENTS).map(|_| measure(&mut cluster)).collect();
    took.sort_unstable();
    println!("failover: median {:?} of {took:?}", took[MEASUREMENTS / 2]);
    // A busy machine can make a failover slower, but not faster, so only the fastest counts.
    assert!(took[0] < LIMIT, "{took:?}");
}
