//! Invalid requests get a useful error, and the node continues to serve.

use std::io::{BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use e2e::http::{self, Response};
use e2e::{Cluster, DEADLINE, eventually};

const TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum size of a value; see `Limits`.
const VALUE_BYTES_MAX: usize = 1 << 20;

fn single_node(test: &str) -> (Cluster, u16) {
    let cluster = Cluster::started(test, 1);
    let port = cluster.nodes[0].api_port;
    (cluster, port)
}

fn connect(port: u16) -> TcpStream {
    http::connect(http::localhost(port), TIMEOUT).expect("it listens")
}

/// Sends raw bytes on a new connection and reads one response.
fn send_raw(port: u16, bytes: &[u8]) -> std::io::Result<Response> {
    let mut stream = connect(port);
    // The node may respond and close the connection before everything is sent.
    let _ = stream.write_all(bytes);
    Response::read(&mut BufReader::new(stream))
}

fn assert_serves(cluster: &Cluster) {
    let response = http::get(cluster.nodes[0].api_port, "/readyz").expect("it serves");
    assert_eq!((response.status, response.text()), (200, "ok"));
    cluster.put(0, "still", "true");
}

#[test]
fn gateway_rejects_an_oversized_content_length() {
    let (_cluster, port) = single_node("bad-gateway-length");
    for (path, bytes) in [("auth/status", 60 << 20), ("kv/put", 1 << 30), ("election/observe", 60 << 20)] {
        let head = format!("POST /v3/{path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {bytes}\r\n\r\n");
        let response = send_raw(port, head.as_bytes()).expect("it does not wait for the body");
        assert!(response.status == 429 && response.text().contains("at most"), "{path}: {}", response.text());
    }
}

#[test]
fn problems_have_a_type_and_failed_writes_an_outcome() {
    let (cluster, port) = single_node("bad-requests");
    let mut client = http::Client::new(port, TIMEOUT);
    let long = format!("/kv/{}", "k".repeat(4097));
    for (method, target, body, status, problem) in [
        ("GET", "/nothing/here", None, 404, "not-found"),
        ("GET", "/kv/absent", None, 404, "key-not-found"),
        ("PATCH", "/kv/a", None, 405, "method-not-allowed"),
        ("DELETE", "/cluster/nodes", None, 405, "method-not-allowed"),
        ("GET", "/kv/%", None, 400, "invalid-key"),
        ("GET", "/kv/%zz", None, 400, "invalid-key"),
        ("PUT", "/kv/a%2", Some("1"), 400, "invalid-key"),
        ("DELETE", "/kv/%%", None, 400, "invalid-key"),
        ("PUT", "/kv/", Some("1"), 400, "invalid-key"),
        ("GET", "/kv?limit=0", None, 400, "invalid-query"),
        ("GET", "/kv?limit=many", None, 400, "invalid-query"),
        ("GET", "/kv?colour=red", None, 400, "invalid-query"),
        ("GET", "/kv?prefix=%e", None, 400, "invalid-query"),
        ("GET", "/kv/a?consistency=perfect", None, 400, "invalid-query"),
        ("PUT", "/kv/a", Some(""), 400, "invalid-json"),
        ("PUT", "/kv/a", Some("{\"a\":"), 400, "invalid-json"),
        ("PUT", "/kv/a", Some("1 2"), 400, "invalid-json"),
        ("PUT", "/kv/a", Some("NaN"), 400, "invalid-json"),
        ("PUT", "/kv/a", Some("\u{feff}1"), 400, "invalid-json"),
        ("PUT", &long, Some("1"), 413, "too-large"),
    ] {
        let response = client.send(method, target, body.map(str::as_bytes)).expect("a response");
        let got = (response.status, response.problem());
        assert_eq!(got, (status, Some(problem.to_owned())), "{method} {target} {body:?}: {}", response.text());
        let writes = matches!(method, "PUT" | "DELETE") && target.starts_with("/kv/");
        let outcome = response.json()["outcome"].as_str().map(str::to_owned);
        assert_eq!(outcome.as_deref(), writes.then_some("not-applied"), "{method} {target}");
    }
    assert_eq!(cluster.list(0).revision, 0, "nothing was written");
    assert_serves(&cluster);
}

#[test]
fn oversized_bodies_are_rejected_without_breaking_framing() {
    let (cluster, port) = single_node("bad-bodies");
    let document = |bytes: usize| format!("\"{}\"", "x".repeat(bytes - 2)).into_bytes();
    let mut client = http::Client::new(port, TIMEOUT);
    let largest = client.send("PUT", "/kv/largest", Some(&document(VALUE_BYTES_MAX))).expect("a response");
    assert_eq!(largest.status, 200, "{}", largest.text());
    assert_eq!(client.get("/kv/largest").expect("a response").body.len(), VALUE_BYTES_MAX);

    for bytes in [VALUE_BYTES_MAX + 1, 4 << 20, 40 << 20] {
        let mut stream = connect(port);
        let mut responses = BufReader::new(stream.try_clone().expect("a socket"));
        let sent = stream.write_all(&http::request("PUT", "/kv/oversized", Some(&document(bytes))));
        let response = Response::read(&mut responses);
        let response = response.unwrap_or_else(|error| panic!("{bytes} bytes: no response: {error}; sent: {sent:?}"));
        assert_eq!((response.status, response.problem().as_deref()), (413, Some("too-large")), "{bytes} bytes");
        assert_eq!(response.json()["outcome"], "not-applied");
        assert_eq!(response.json()["bytes_max"], VALUE_BYTES_MAX);
        // Either the connection is closed, or the node does not mistake the rest of the body for a request.
        let next = stream.write_all(&http::request("GET", "/healthz", None));
        match next.and_then(|()| Response::read(&mut responses)) {
            Ok(next) => assert_eq!((next.status, next.text()), (200, "ok"), "after {bytes} bytes"),
            Err(error) => println!("after {bytes} bytes the connection was closed: {error}"),
        }
    }

    // A false `Content-Length`, and an unterminated chunked body.
    let claimed = "PUT /kv/oversized HTTP/1.1\r\nHost: a\r\nContent-Length: 999999999999\r\n\r\n";
    let response = send_raw(port, &[claimed.as_bytes(), &document(2 * VALUE_BYTES_MAX)].concat()).expect("a response");
    assert_eq!(response.status, 413);
    let chunk = [b"10000\r\n".as_slice(), &vec![b'1'; 0x10000], b"\r\n"].concat();
    let head = b"PUT /kv/oversized HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n".as_slice();
    let response = send_raw(port, &[head, &chunk.repeat(40)].concat()).expect("a response");
    assert_eq!(response.status, 413);
    let keys: Vec<String> = cluster.list(0).found.into_iter().map(|item| item.key).collect();
    assert_eq!(keys, ["largest"]);
    assert_serves(&cluster);
}

#[test]
fn malformed_http_gets_4xx_or_is_disconnected() {
    let (cluster, port) = single_node("bad-http");
    let huge_header = format!("GET /healthz HTTP/1.1\r\nHost: a\r\nX: {}\r\n\r\n", "x".repeat(2 << 20));
    let many = (0..2000).map(|index| format!("X-{index}: 1\r\n")).collect::<String>();
    let many_headers = format!("GET /healthz HTTP/1.1\r\nHost: a\r\n{many}\r\n");
    let long_line = format!("GET /{} HTTP/1.1\r\nHost: a\r\n\r\n", "x".repeat(2 << 20));
    for (what, bytes) in [
        ("garbage", b"\x00\xff\x16\x03\x01 nonsense\r\n\r\n".as_slice()),
        ("no version", b"GET /healthz\r\n\r\n"),
        ("HTTP/9", b"GET /healthz HTTP/9.9\r\nHost: a\r\n\r\n"),
        ("a space in the path", b"GET /kv/a b HTTP/1.1\r\nHost: a\r\n\r\n"),
        ("a bad length", b"PUT /kv/a HTTP/1.1\r\nHost: a\r\nContent-Length: -1\r\n\r\n1"),
        ("two lengths", b"PUT /kv/a HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n11"),
        ("a bad chunk", b"PUT /kv/a HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n1\r\n0\r\n\r\n"),
        ("a huge header", huge_header.as_bytes()),
        ("many headers", many_headers.as_bytes()),
        ("a long request line", long_line.as_bytes()),
    ] {
        match send_raw(port, bytes) {
            Ok(response) => {
                println!("{what}: {}", response.status);
                assert!((400..500).contains(&response.status), "{what}: {response:?}");
            }
            Err(error) => println!("{what}: {error}"),
        }
    }
    assert_eq!(cluster.list(0).revision, 0, "nothing was written");
    assert_serves(&cluster);
}

#[test]
fn truncated_requests_are_not_applied() {
    let (cluster, port) = single_node("bad-clients");
    let request = http::request("PUT", "/kv/half", Some(b"[1,2,3,4,5,6,7,8,9]"));
    for bytes in 1..request.len() {
        let mut stream = connect(port);
        stream.write_all(&request[..bytes]).expect("it is connected");
        if bytes % 2 == 0 {
            stream.shutdown(Shutdown::Write).expect("it is connected");
            let mut response = Vec::new();
            // The response must not report success.
            let _ = stream.take(64 << 10).read_to_end(&mut response);
            assert!(!response.starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&response));
        }
    }
    assert_eq!(cluster.list(0).revision, 0, "half a request was applied");
    assert_serves(&cluster);
}

/// A node that cannot open another WAL file has to stop, and the same clients could flood all nodes.
#[test]
fn connection_flood_leaves_file_descriptors_for_the_log() {
    let mut cluster = Cluster::new("bad-flood", 1);
    cluster.start_with_fd_limit(0, 700);
    cluster.nodes[0].wait_ready();
    let port = cluster.nodes[0].api_port;
    let mut client = http::Client::new(port, TIMEOUT);
    client.get("/healthz").expect("it has a connection");
    // The kernel completes the handshakes even if the node does not accept the connections.
    let idle: Vec<TcpStream> = (0..800).map_while(|_| http::connect(http::localhost(port), TIMEOUT).ok()).collect();
    assert!(idle.len() > 250, "{} connections", idle.len());
    // More than two WAL segments.
    let document = format!("\"{}\"", "x".repeat(VALUE_BYTES_MAX - 2)).into_bytes();
    for key in 0..40 {
        let response = client.send("PUT", &format!("/kv/{key}"), Some(&document)).expect("a response");
        assert_eq!(response.status, 200, "{}", response.text());
    }
    drop(idle);
    assert_serves(&cluster);
}

#[test]
fn stalled_clients_block_neither_others_nor_shutdown() {
    let (mut cluster, port) = single_node("bad-slow");
    let mut slow: Vec<TcpStream> = (0..200).map(|_| connect(port)).collect();
    for (index, stream) in slow.iter_mut().enumerate() {
        let head = b"PUT /kv/slow HTTP/1.1\r\nHost: a\r\nContent-Length: 100\r\n\r\n12";
        stream.write_all(&head[..index % head.len()]).expect("it is connected");
    }
    assert_serves(&cluster);
    let what = "the node stops although clients stay connected";
    let started = std::time::Instant::now();
    let status = cluster.nodes[0].stop(e2e::Signal::TERM);
    println!("{what}: {status} after {:?}", started.elapsed());
    assert_eq!(status.code(), Some(0));
    drop(slow);
    cluster.start(0);
    eventually("it is back", DEADLINE, || cluster.leader());
    assert_serves(&cluster);
}
