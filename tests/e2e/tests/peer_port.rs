//! Unknown clients at the peer port: whatever they send, the cluster continues to serve and accepts nothing from them.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use e2e::{Cluster, DEADLINE, Random, eventually, http};

const TIMEOUT: Duration = Duration::from_secs(20);

fn connect(port: u16) -> TcpStream {
    http::connect(http::localhost(port), TIMEOUT).expect("it listens")
}

/// Sends bytes, then reads until the node closes the connection. Returns the response.
fn send(port: u16, bytes: &[u8]) -> Vec<u8> {
    let mut stream = connect(port);
    // The node may close the connection before everything is sent.
    let _ = stream.write_all(bytes);
    let _ = stream.shutdown(std::net::Shutdown::Write);
    let mut response = Vec::new();
    match stream.take(1 << 20).read_to_end(&mut response) {
        Err(error) if matches!(error.kind(), std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut) => {
            panic!("after {TIMEOUT:?} the node still listens to {} bytes of garbage", bytes.len());
        }
        _ => response,
    }
}

/// The checksum of RFC 3720, appendix B.4, computed bit by bit to be independent of the code under test.
fn crc32c(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(!0, |crc, byte| {
        (0..8).fold(crc ^ u32::from(*byte), |crc, _| if crc & 1 == 1 { (crc >> 1) ^ 0x82f6_3b78 } else { crc >> 1 })
    })
}

/// A frame of the wire format: length, checksum, kind, message, 0, id, payload.
fn frame(kind: u8, what: u8, id: u64, payload: &[u8]) -> Vec<u8> {
    let mut checked = vec![kind, what, 0, 0];
    checked.extend(id.to_le_bytes());
    checked.extend(payload);
    let length = u32::try_from(checked.len() + 4).expect("small");
    [length.to_le_bytes().as_slice(), &crc32c(&checked).to_le_bytes(), &checked].concat()
}

fn assert_serves(cluster: &Cluster) {
    for index in cluster.running() {
        cluster.put(index, "still", &format!("{index}"));
    }
}

/// Checks that all nodes are still running, and prints a note if the term has changed.
fn assert_healthy(cluster: &mut Cluster, term: u64) {
    assert_serves(cluster);
    cluster.wait_leader();
    for node in &mut cluster.nodes {
        assert_eq!(node.process().exit_status(), None);
        let log = node.process().log();
        assert!(!log.contains("panicked"), "a task of {} panicked", node.name);
        let now = node.nodes().expect("the node responds").term;
        if now != term {
            println!("the term went from {term} to {now}: an election that a busy machine may cause");
        }
    }
}

fn started(test: &str) -> (Cluster, u64) {
    let cluster = Cluster::started(test, 3);
    let term = cluster.nodes[0].nodes().expect("the node responds").term;
    (cluster, term)
}

#[test]
fn cluster_survives_garbage_of_many_sizes() {
    let (mut cluster, term) = started("peer-garbage");
    let seed = Random::any_seed();
    println!("garbage from seed {seed}");
    let mut random = Random::new(seed);
    for size in [0, 1, 3, 4, 5, 8, 19, 20, 21, 100, 1 << 12, (1 << 16) + 1, 1 << 20, 20 << 20] {
        let garbage: Vec<u8> = (0..size).map(|_| random.number().to_le_bytes()[0]).collect();
        let port = cluster.nodes[random.below(3)].peer_port;
        send(port, &garbage);
        // Zeros encode a length of 0, and ones a length of 4 GiB.
        send(port, &vec![0; size]);
        send(port, &vec![0xff; size]);
    }
    assert_healthy(&mut cluster, term);
}

#[test]
fn http_at_the_peer_port_is_rejected() {
    let (mut cluster, term) = started("peer-http");
    for node in &cluster.nodes {
        let response = send(node.peer_port, &http::request("GET", "/cluster/nodes", None));
        assert!(!response.starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&response));
        send(node.peer_port, &http::request("PUT", "/kv/a", Some(b"1")));
    }
    assert_healthy(&mut cluster, term);
    assert!(cluster.list(0).found.iter().all(|item| item.key == "still"));
}

#[test]
fn cluster_survives_valid_frames_with_random_payloads() {
    let (mut cluster, term) = started("peer-frames");
    let seed = Random::any_seed();
    println!("frames from seed {seed}");
    let mut random = Random::new(seed);
    for kind in 0..=12 {
        for size in [0, 1, 7, 64, 1000, 4096, 100_000] {
            let payload: Vec<u8> = (0..size).map(|_| random.number().to_le_bytes()[0]).collect();
            let intact = frame(kind, random.number().to_le_bytes()[0], random.number(), &payload);
            let port = cluster.nodes[random.below(3)].peer_port;
            send(port, &intact);
            send(port, &intact.repeat(3));
            send(port, &intact[..random.below(intact.len())]);
            let mut corrupt = intact;
            let at = random.below(corrupt.len());
            corrupt[at] ^= 1 << random.below(8);
            send(port, &corrupt);
        }
    }
    assert_healthy(&mut cluster, term);
}

#[test]
fn stalled_handshakes_do_not_block_peers() {
    let (mut cluster, _) = started("peer-slow");
    let leader = cluster.wait_leader();
    let mut stalled = Vec::new();
    for node in &cluster.nodes {
        for index in 0..150 {
            let mut stream = connect(node.peer_port);
            let hello = frame(1, 0, 0, &[0; 40]);
            // Nothing, or a prefix of a possible handshake.
            let _ = stream.write_all(&hello[..index % hello.len()]);
            stalled.push(stream);
        }
    }
    assert_serves(&cluster);
    // A restarted node must complete its handshake while these connections are open.
    let follower = (leader + 1) % 3;
    cluster.nodes[follower].kill();
    cluster.start(follower);
    let port = cluster.nodes[leader].peer_port;
    for index in 0..150 {
        // Each connection that the node closes is replaced.
        if let Ok(stream) = http::connect(http::localhost(port), TIMEOUT) {
            let slot = index % stalled.len();
            stalled[slot] = stream;
        }
    }
    let came_back = std::time::Instant::now();
    cluster.wait_leader();
    println!("the restarted node was connected again after {:?}", came_back.elapsed());
    assert_serves(&cluster);
    let closed = |stream: &TcpStream| {
        stream.set_nonblocking(true).is_ok()
            && !matches!(stream.peek(&mut [0]), Err(error) if error.kind() == std::io::ErrorKind::WouldBlock)
    };
    eventually("the node closes all unknown connections in the end", DEADLINE, || {
        match stalled.iter().filter(|s| !closed(s)).count() {
            0 => Ok(()),
            open => Err(format!("{open} of {} are still connected", stalled.len())),
        }
    });
}
