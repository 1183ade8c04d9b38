//! Clients that never stop sending, never read, or stay connected forever, and cross-origin requests from web pages.
//! The node continues to serve, within its memory limit.

use std::io::{BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use e2e::http::{self, Client, Response};
use e2e::{Cluster, DEADLINE, Node, TestDir, eventually, free_port, pause, run_cli, start_node};

const TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of a probe in our Kubernetes manifests.
const PROBE: Duration = Duration::from_secs(3);
const MIB: usize = 1 << 20;
const LIMIT_MIB: u64 = 256;

fn connect(port: u16) -> TcpStream {
    http::connect(http::localhost(port), TIMEOUT).expect("it listens")
}

fn document(bytes: usize) -> Vec<u8> {
    format!("\"{}\"", "x".repeat(bytes - 2)).into_bytes()
}

#[track_caller]
fn assert_live(port: u16, timeout: Duration) {
    let response = Client::new(port, timeout).get("/livez").expect("the probe does not time out");
    assert_eq!((response.status, response.text()), (200, "ok"));
}

/// Many clients send `bytes` to a node that holds large values, and then stall. Returns the node's extra memory in MiB.
/// Meanwhile it must respond to probes within `probe`, and stay within its memory limit.
fn memory_cost_mib(test: &str, clients: usize, probe: Duration, bytes: &[u8]) -> u64 {
    let mut cluster = Cluster::with_memory_limit(test, LIMIT_MIB);
    let port = cluster.nodes[0].api_port;
    let mut good = Client::new(port, TIMEOUT);
    for key in 0..5 {
        assert_eq!(good.send("PUT", &format!("/kv/big/{key}"), Some(&document(MIB))).expect("a response").status, 200);
    }
    let before = cluster.nodes[0].process().peak_mib();
    let mut sockets = Vec::new();
    for number in 0..clients {
        let mut client = connect(port);
        client.set_write_timeout(Some(Duration::from_millis(10))).expect("it is a socket");
        // The node may not read the request while it waits for memory.
        let _ = client.write_all(bytes);
        sockets.push(client);
        if number % 10 == 0 {
            assert_live(port, probe);
        }
    }
    let mut peak = before;
    // Wait until the node has read the requests.
    for _ in 0..30 {
        assert_live(port, probe);
        cluster.put(0, "small", "1");
        assert_eq!(good.get("/kv/small").expect("a response").status, 200);
        pause(Duration::from_secs(1));
        match cluster.nodes[0].process().peak_mib() {
            higher if higher > peak => peak = higher,
            _ => break,
        }
    }
    assert!(peak < LIMIT_MIB, "{peak} MiB");
    let cost = peak - before;
    println!("{clients} clients cost {cost} MiB");
    cost
}

#[test]
fn tiny_chunks_do_not_amplify_memory_use() {
    let head = b"PUT /kv/x HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n".as_slice();
    let cost = memory_cost_mib("hostile-chunks", 5, PROBE, &[head, &b"1\r\n1\r\n".repeat(400_000)].concat());
    assert!(cost < 50, "{cost} MiB");
}

#[test]
fn stalled_uploads_stay_within_the_memory_limit() {
    let head = format!("PUT /kv/x HTTP/1.1\r\nHost: localhost\r\nContent-Length: {MIB}\r\n\r\n").into_bytes();
    let cost = memory_cost_mib("hostile-uploads", 250, PROBE, &[head, vec![b'1'; MIB - 1]].concat());
    assert!(cost < 130, "{cost} MiB");
}

#[test]
fn unread_listings_stay_within_the_memory_limit() {
    // The probes share the CPU with the listings. The timeout still expires before those are disconnected, after 30 s.
    let cost =
        memory_cost_mib("hostile-listings", 200, TIMEOUT, b"GET /kv?prefix=big/ HTTP/1.1\r\nHost: localhost\r\n\r\n");
    assert!(cost < 130, "{cost} MiB");
}

#[test]
fn probe_succeeds_when_idle_connections_reach_the_limit() {
    let mut cluster = Cluster::new("hostile-idle", 1);
    cluster.start_with_fd_limit(0, 1024);
    cluster.nodes[0].wait_ready();
    let port = cluster.nodes[0].api_port;
    let sockets: Vec<TcpStream> = (0..700).map_while(|_| http::connect(http::localhost(port), TIMEOUT).ok()).collect();
    assert!(sockets.len() > 530, "{} connections", sockets.len());
    for _ in 0..20 {
        assert_live(port, PROBE);
    }
    cluster.put(0, "a", "1");
}

#[test]
fn sender_of_an_oversized_body_receives_413() {
    let cluster = Cluster::started("hostile-large", 1);
    let port = cluster.nodes[0].api_port;
    for bytes in [2 * MIB, 20 * MIB, 20 * MIB, 50 * MIB] {
        let mut stream = connect(port);
        // Like ordinary clients, send everything before reading the response.
        stream.write_all(&http::request("PUT", "/kv/a", Some(&document(bytes)))).expect("the node drains the body");
        let response = Response::read(&mut BufReader::new(stream)).expect("a response");
        assert_eq!((response.status, response.problem().as_deref()), (413, Some("too-large")), "{bytes} bytes");
        assert_eq!(response.header("connection"), Some("close"));
    }
    let mut stream = connect(port);
    let head = "PUT /kv/a HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: 20971520\r\n\r\n";
    stream.write_all(head.as_bytes()).expect("it is connected");
    let response = Response::read(&mut BufReader::new(stream)).expect("a response");
    assert_eq!(response.status, 413, "and not 100 before");
    assert_eq!(cluster.list(0).revision, 0);
}

/// While a snapshot is read, the store retains its old state in addition to all new writes.
#[test]
fn unread_backup_stream_is_disconnected() {
    let cluster = Cluster::started("hostile-backup", 1);
    let port = cluster.nodes[0].api_port;
    let mut good = Client::new(port, TIMEOUT);
    for key in 0..32 {
        assert_eq!(good.send("PUT", &format!("/kv/{key}"), Some(&document(MIB))).expect("a response").status, 200);
    }
    let started = Instant::now();
    let mut stream = connect(port);
    stream.write_all(&http::request("GET", "/cluster/snapshot", None)).expect("it is connected");
    stream.read_exact(&mut [0; 15]).expect("the stream starts");
    let error = eventually("the end of the connection", 3 * DEADLINE, || {
        stream.take_error().expect("a socket").ok_or_else(|| "it is still open".to_owned())
    });
    assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    assert!(
        started.elapsed() > Duration::from_secs(20),
        "a slow client was disconnected too early: {:?}",
        started.elapsed()
    );
    assert_live(port, PROBE);
}

#[test]
fn cross_origin_browser_requests_are_rejected() {
    let mut cluster = Cluster::new("hostile-pages", 1);
    cluster.flags = vec!["--allowed-hosts".to_owned(), "kv.example.com,admin.example.com".to_owned()];
    cluster.start(0);
    cluster.wait_leader();
    let port = cluster.nodes[0].api_port;
    let send = |method: &str, target: &str, headers: &[(&str, &str)]| {
        let body = (method != "GET").then_some(&b"{}"[..]);
        Client::new(port, TIMEOUT).send_with(method, target, headers, body).expect("a response")
    };
    let agent = ("User-Agent", "Mozilla/5.0 (X11; Linux x86_64)");
    for (method, target, headers) in [
        ("POST", "/cluster/leader", &[("Host", "localhost"), ("Origin", "http://evil.example")]),
        ("DELETE", "/cluster/nodes/n1?force=true", &[("Host", "127.0.0.1"), ("Origin", "http://evil.example")]),
        ("PUT", "/kv/a", &[("Host", "evil.example"), ("Origin", "http://evil.example")]),
        ("PUT", "/kv/a", &[("Host", "localhost"), ("Sec-Fetch-Site", "cross-site")]),
    ] {
        let rejected = send(method, target, headers);
        assert_eq!((rejected.status, rejected.problem().as_deref()), (403, Some("forbidden")), "{method} {headers:?}");
        assert_eq!(rejected.json()["outcome"], "not-applied");
        assert!(rejected.text().contains("--allowed-hosts"), "{}", rejected.text());
    }
    let rebound = send("GET", "/kv", &[("Host", "evil.example"), agent]);
    assert_eq!((rebound.status, rebound.header("cache-control")), (403, Some("no-store")));
    assert_eq!(cluster.list(0).revision, 0);
    for headers in [
        &[("Host", "kv.example.com"), agent][..],
        &[("Host", "localhost"), ("Origin", "https://admin.example.com")],
        &[("Host", "kv.example.com")],
    ] {
        assert_eq!(send("PUT", "/kv/a", headers).status, 200, "{headers:?}");
    }
}

/// The status of a `GET` with this `Host` and no browser headers.
fn status_at(port: u16, host: &str, target: &str) -> u16 {
    let headers = [("Host", host), ("User-Agent", "x")];
    Client::new(port, TIMEOUT).send_with("GET", target, &headers, None).expect("a response").status
}

#[test]
fn loopback_rejects_a_foreign_host_while_authentication_is_off() {
    let mut cluster = Cluster::new("hostile-hosts", 1);
    let metrics_port = free_port();
    let password = cluster.directory().path().join("password");
    std::fs::write(&password, "a long secret\n").expect("the directory is writable");
    cluster.flags = vec![
        "--advertise-client-url=http://n1.invalid:80".to_owned(),
        format!("--metrics-addr=127.0.0.1:{metrics_port}"),
    ];
    cluster.start(0);
    cluster.wait_leader();
    let port = cluster.nodes[0].api_port;
    for target in ["/kv", "/cluster/snapshot", "/metrics"] {
        assert_eq!(status_at(port, "rebound.example", target), 403, "{target}");
    }
    assert_eq!([status_at(port, "n1.invalid", "/kv"), status_at(port, "rebound.example", "/livez")], [200, 200]);

    let auth = |words: &str| {
        let (code, _, stderr) = run_cli(&cluster.nodes[0], &format!("auth {words} {}", password.display()));
        assert_eq!(code, 0, "{stderr}");
    };
    auth("enable --password-file");
    assert_eq!(status_at(port, "rebound.example", "/kv"), 401);
    assert_eq!(status_at(metrics_port, "rebound.example", "/metrics"), 403);
    auth("disable --user root --password-file");
    assert_eq!(status_at(port, "rebound.example", "/kv"), 403);
}

#[test]
fn uninitialized_node_serves_no_backup() {
    let directory = TestDir::new("hostile-nobody");
    let mut node = Node::new("n1", &directory);
    start_node(&mut node, &["--initial-cluster-state", "existing"]);
    eventually("it listens", DEADLINE, || http::get(node.api_port, "/livez"));
    let file = directory.path().join("of-nothing.backup");
    let (code, stdout, stderr) = run_cli(&node, &format!("backup --stale {}", file.display()));
    assert_eq!((code, stdout.as_str()), (1, ""), "{stderr}");
    assert!(!file.exists(), "{stderr}");
}
