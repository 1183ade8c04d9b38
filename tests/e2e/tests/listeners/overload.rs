//! A well-behaved client at one IP address is served during any flood from another. Each test prints the client's
//! latencies and the node's memory. The figures in the manual come from:
//!
//! ```text
//! E2E_QUORATE=$PWD/target/release/quorate cargo test --workspace --test e2e -- \
//!     listeners::overload --include-ignored --nocapture --test-threads 1
//! ```

use std::io::{BufReader, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use e2e::http::Response;
use e2e::{Cluster, DEADLINE, eventually, pause};
use rustls::ClientConfig;

use super::authority::TlsNode;
use super::client::{Stream, config, connect, document, send, session, tcp};

const MIB: usize = 1 << 20;
/// The last octets of the two source addresses.
const FLOOD: u8 = 1;
const GOOD: u8 = 2;
const ROUNDS: usize = 100;

/// A node, and how clients reach it.
struct Fixture {
    cluster: Cluster,
    port: u16,
    tls: Option<Arc<ClientConfig>>,
    before_mib: u64,
}

impl Fixture {
    fn plain_and_tls(test: &str) -> impl Iterator<Item = Self> {
        [false, true].into_iter().map(move |has_tls| Self::new(test, has_tls))
    }

    fn new(test: &str, has_tls: bool) -> Self {
        let (mut cluster, tls) = if has_tls {
            let TlsNode { cluster, authority, .. } = TlsNode::start(test, &["--memory-limit-mib", "1024"]);
            (cluster, Some(config(&authority.pem(), None)))
        } else {
            (Cluster::with_memory_limit(test, 1024), None)
        };
        let before_mib = cluster.nodes[0].process().peak_mib();
        Self { port: cluster.nodes[0].api_port, cluster, tls, before_mib }
    }

    fn connect(&self, host: u8) -> Box<dyn Stream> {
        connect(host, self.port, self.tls.as_ref()).expect("it listens")
    }

    /// Opens `count` connections, each of which sends `bytes` and then stalls.
    fn flood(&self, count: usize, bytes: &[u8]) -> Vec<Box<dyn Stream>> {
        let one = |_| {
            // The node may evict the connection at any time.
            let mut client = connect(FLOOD, self.port, self.tls.as_ref()).ok()?;
            let _ = client.write_all(bytes);
            Some(client)
        };
        (0..count).filter_map(one).collect()
    }

    /// The good client's latencies: a small write on a reused connection, and a 100 KiB write on a new connection.
    fn measure_good(&self, reused: &mut Box<dyn Stream>) -> [Vec<Duration>; 2] {
        let mut times = [Vec::new(), Vec::new()];
        let large = document(100 << 10);
        for _ in 0..ROUNDS {
            let started = Instant::now();
            assert_eq!(send(reused, "PUT", "/kv/small", Some(b"1")).expect("a response").status, 200);
            times[0].push(started.elapsed());
            let started = Instant::now();
            assert_eq!(
                send(&mut self.connect(GOOD), "PUT", "/kv/large", Some(&large)).expect("a response").status,
                200
            );
            times[1].push(started.elapsed());
        }
        times
    }

    /// Prints the results, and returns the growth of the node's memory in MiB.
    fn report(&mut self, load: &str, times: [Vec<Duration>; 2]) -> u64 {
        let [reused, new] = times.map(|mut times| {
            times.sort();
            format!("median {:.1?}, longest {:.1?}", times[times.len() / 2], times[times.len() - 1])
        });
        let peak = self.cluster.nodes[0].process().peak_mib();
        let tls = if self.tls.is_some() { "TLS" } else { "plain" };
        println!(
            "{load}, {tls}: small write {reused}; 100 KiB on a new connection {new}; memory {} to {peak} MiB",
            self.before_mib
        );
        peak - self.before_mib
    }
}

fn upload_head(bytes: usize) -> Vec<u8> {
    format!("PUT /kv/x HTTP/1.1\r\nHost: localhost\r\nContent-Length: {bytes}\r\n\r\n").into_bytes()
}

#[test]
#[ignore = "it only measures, for comparison"]
fn baseline_without_load() {
    for mut fixture in Fixture::plain_and_tls("overload-none") {
        let times = fixture.measure_good(&mut fixture.connect(GOOD));
        fixture.report("no load", times);
    }
}

#[test]
fn one_ip_exhausts_neither_memory_nor_connections() {
    let mut cluster = Cluster::new("overload-small", 1);
    cluster.flags = vec!["--memory-limit-mib".to_owned(), "256".to_owned()];
    // This yields a limit of 150 connections.
    cluster.start_with_fd_limit(0, 600);
    cluster.nodes[0].wait_ready();
    let fixture = Fixture { port: cluster.nodes[0].api_port, cluster, tls: None, before_mib: 0 };
    // These connections have been idle longest, and have sent no request.
    let mut modest: Vec<_> = (0..20).map(|_| fixture.connect(GOOD)).collect();
    let value = document(MIB);
    let upload = [upload_head(MIB), vec![b'1']].concat();
    let _uploads = fixture.flood(25, &upload);
    let waiting = || fixture.cluster.nodes[0].waiting_for_memory("requests");
    eventually("the flood has exhausted the memory for requests", DEADLINE, || {
        if waiting() > 0 { Ok(()) } else { Err("nobody waits".to_owned()) }
    });
    // The smaller write overtakes the queue. The other waits until stalled uploads are evicted.
    for (host, value) in [(GOOD, &document(100 << 10)), (FLOOD, &value)] {
        assert_eq!(send(&mut fixture.connect(host), "PUT", "/kv/a", Some(value)).expect("a response").status, 200);
    }
    let _flood = fixture.flood(400, &upload);
    modest.push(fixture.connect(GOOD));
    for client in &mut modest {
        assert_eq!(send(client, "GET", "/livez", None).expect("it is still connected").status, 200);
    }
}

#[test]
fn stalled_handshakes_do_not_block_other_ips() {
    let fixture = Fixture::new("overload-stalled", true);
    let stall = |_| tcp(FLOOD, fixture.port).and_then(|mut client| client.write_all(&[0x16, 3, 1]).map(|()| client));
    let flood: Vec<_> = (0..1100).map(stall).collect::<Result<_, _>>().expect("it listens");
    assert_eq!(send(&mut fixture.connect(GOOD), "GET", "/livez", None).expect("a response").status, 200);
    let mut first = &flood[0];
    first.set_nonblocking(true).expect("it is a socket");
    assert!(first.read(&mut [0]).is_err(), "the good client had to wait for a stalled handshake to time out");
}

#[test]
#[ignore = "it sends 2 GiB"]
fn memory_is_bounded_with_1000_stalled_uploads() {
    for mut fixture in Fixture::plain_and_tls("overload-uploads") {
        let mut reused = fixture.connect(GOOD);
        let _flood = fixture.flood(1000, &[upload_head(MIB), vec![b'1'; MIB - 1]].concat());
        let times = fixture.measure_good(&mut reused);
        assert!(fixture.report("1,000 stalled uploads of 1 MiB", times) < 400);
    }
}

#[test]
#[ignore = "it needs 11,000 open files, and makes as many handshakes"]
fn memory_is_bounded_with_10000_idle_connections() {
    for mut fixture in Fixture::plain_and_tls("overload-idle") {
        let mut reused = fixture.connect(GOOD);
        let probe = b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n";
        let mut flood = fixture.flood(5_100, probe);
        // On a slow host, all handshakes together take longer than a connection may be idle.
        assert_eq!(send(&mut reused, "GET", "/livez", None).expect("a response").status, 200);
        // Slightly more than the connection limit.
        flood.extend(fixture.flood(5_100, probe));
        assert!(flood.len() >= 10_000);
        let times = fixture.measure_good(&mut reused);
        assert!(fixture.report("10,000 idle connections", times) < 600);
    }
}

#[test]
#[ignore = "it keeps the processors busy for seconds"]
fn memory_is_bounded_in_a_handshake_flood() {
    let mut fixture = Fixture::new("overload-handshakes", true);
    let mut hello = Vec::new();
    let mut reused = fixture.connect(GOOD);
    let port = fixture.port;
    // The same ClientHello each time: it costs the flood nothing, and the node a signature.
    session(fixture.tls.as_ref().expect("it has TLS")).write_tls(&mut hello).expect("a Vec grows");
    let is_done = AtomicBool::new(false);
    let responded = AtomicU64::new(0);
    let started = Instant::now();
    let flood = || {
        while !is_done.load(Relaxed) && started.elapsed() < 2 * DEADLINE {
            let greet = |_| tcp(FLOOD, port).and_then(|mut client| client.write_all(&hello).map(|()| client)).ok();
            for mut client in (0..250).filter_map(greet).collect::<Vec<_>>() {
                responded.fetch_add(client.read(&mut [0]).unwrap_or(0) as u64, Relaxed);
            }
        }
    };
    let times = thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(flood);
        }
        pause(Duration::from_secs(1));
        let times = fixture.measure_good(&mut reused);
        is_done.store(true, Relaxed);
        times
    });
    let rate = responded.into_inner() as f64 / started.elapsed().as_secs_f64();
    assert!(rate > 0.0, "the node accepted no ClientHello, so there was no flood");
    assert!(fixture.report(&format!("1,000 handshakes at once, {rate:.0} a second"), times) < 200);
}

#[test]
#[ignore = "it sends 2 GiB"]
fn memory_is_bounded_with_a_1_gib_body() {
    for mut fixture in Fixture::plain_and_tls("overload-body") {
        let mut reused = fixture.connect(GOOD);
        let mut sender = fixture.connect(FLOOD);
        let times = thread::scope(|scope| {
            scope.spawn(move || {
                let piece = vec![b'1'; MIB];
                sender.write_all(&upload_head(1024 * MIB)).expect("it is connected");
                (0..1024).try_for_each(|_| sender.write_all(&piece)).expect("the node drains the body");
                assert_eq!(Response::read(&mut BufReader::new(sender)).expect("a response").status, 413);
            });
            fixture.measure_good(&mut reused)
        });
        assert!(fixture.report("a body of 1 GiB", times) < 100);
    }
}
