//! Diagnostics on real nodes: slow requests, the busiest clients, and the writer of a key.

use std::io::{BufReader, Write};
use std::process::Command;
use std::time::Duration;

use e2e::http2::{self, field};
use e2e::{Cluster, DEADLINE, Node, Signal, can_trace, cli_ok, eventually, http, pause, quorate, run_cli};
use serde_json::{Value, json};

/// Longer than the slow-request threshold.
const STALL: Duration = Duration::from_millis(700);
/// Timeouts that avoid elections on a busy machine.
const LONG_TIMEOUTS: [&str; 2] = ["--election-timeout-min-ms=1500", "--election-timeout-max-ms=2250"];

fn send(node: &Node, method: &str, target: &str, body: &str) -> Value {
    let response = http::Client::new(node.api_port, DEADLINE).send(method, target, Some(body.as_bytes()));
    let response = response.expect("the node responds");
    assert_eq!(response.status, 200, "{target}: {}", response.text());
    response.json()
}

/// Polls a route below `/cluster` until the response lists `missing` missing members.
fn fanout(node: &Node, route: &str, missing: usize) -> Value {
    eventually(route, DEADLINE, || {
        let response = http::get(node.api_port, &format!("/cluster/{route}"))?.json();
        if response["missing"].as_array().map(Vec::len) == Some(missing) {
            Ok(response)
        } else {
            Err(response.to_string())
        }
    })
}

/// Waits for a slow request whose name or key is `request` and whose longest phase is `part`.
fn wait_slow(node: &Node, request: &str, part: &str) -> Value {
    eventually(&format!("{request} was slow by {part}"), DEADLINE, || {
        let all = http::get(node.api_port, "/cluster/slow")?.json();
        let is_match =
            |slow: &&Value| (slow["request"] == request || slow["key"] == request) && slow["parts"][0]["name"] == part;
        all["requests"].as_array().and_then(|all| all.iter().find(is_match)).cloned().ok_or_else(|| all.to_string())
    })
}

/// Three nodes, and their indexes with the leader first.
fn three_nodes(test: &str) -> (Cluster, [usize; 3]) {
    let mut cluster = Cluster::new(test, 3);
    cluster.flags = LONG_TIMEOUTS.map(String::from).into();
    for index in 0..3 {
        cluster.start(index);
    }
    let leader = cluster.wait_leader();
    (cluster, [0, 1, 2].map(|after| (leader + after) % 3))
}

#[test]
fn any_node_reports_writers_and_the_busiest_clients() {
    let (mut cluster, [first, second, third]) = three_nodes("diagnostics-who");
    let [a, b, c] = [first, second, third].map(|index| &cluster.nodes[index]);
    let mut busy = http::Client::new(b.api_port, DEADLINE);
    for _ in 0..100 {
        let put = busy.put_with("/kv/rest", ("User-Agent", "loud\t\u{9b}"), b"1").expect("the node responds");
        assert_eq!(put.status, 200);
    }
    // Both are no-ops, and both responses carry the revision of the last write.
    send(a, "DELETE", "/kv/none", "");
    send(a, "POST", "/v3/kv/deleterange", r#"{"key": "bm9uZQ=="}"#);
    assert!(http2::Client::connect(c.api_port, 1 << 16).call("KV/Put", &field(1, b"grpc")) > 0);
    // The keys "gone" and "ends".
    for (lease, ttl, key) in [(1, 600, "Z29uZQ=="), (2, 2, "ZW5kcw==")] {
        send(a, "POST", "/v3/lease/grant", &json!({ "ID": lease, "TTL": ttl }).to_string());
        send(a, "POST", "/v3/kv/put", &json!({ "key": key, "lease": lease }).to_string());
    }
    send(c, "POST", "/v3/lease/revoke", r#"{"ID": 1}"#);

    let rest = fanout(a, "writers?key=rest", 0)["writers"][0].take();
    assert_eq!((&rest["node"], &rest["agent"]), (&json!(b.name), &json!("loud%09%C2%9B")), "{rest}");
    assert!(rest["client"].as_str().is_some_and(|client| client.starts_with("127.0.0.1:")), "{rest}");
    assert_eq!(fanout(b, "writers?key=grpc", 0)["writers"][0]["node"], c.name);
    let gone = fanout(b, "writers?key=gone", 0);
    assert!(gone["deleted"] == true && gone["writers"][0]["revoked"] == "0000000000000001", "{gone}");
    let clients = fanout(c, "clients", 0);
    let all = clients["clients"].as_array().expect("a list");
    assert!(all.iter().rev().map(|client| client["requests_per_second"].as_f64()).is_sorted(), "{clients}");
    // On a busy machine, the polling for a leader ranks higher.
    let listed = all.iter().find(|client| client["agent"] == rest["agent"]).expect("it is listed");
    assert!(listed["node"] == b.name && listed["connections"] == 1, "{clients}");
    assert_eq!(listed["requests_per_second"], listed["writes_per_second"]);
    assert!(listed["bytes_per_second"].as_f64() > listed["requests_per_second"].as_f64().map(|rate| 100.0 * rate));
    eventually("the lease has expired", DEADLINE, || {
        let ends = fanout(b, "writers?key=ends", 0);
        (ends["unknown"][0]["why"] == "the lease 0000000000000002 has expired").then_some(()).ok_or(ends.to_string())
    });

    let who = cli_ok(c, "who rest");
    assert!(who.starts_with("rest was written at revision ") && who.contains("loud%09%C2%9B"), "{who}");
    assert!(cli_ok(c, "who ends").ends_with("by an unknown client: the lease 0000000000000002 has expired\n"));
    assert!(cli_ok(c, "clients -o raw").contains("\tloud%09%C2%9B\n"));
    let usage = cli_ok(c, "usage");
    assert!(usage.starts_with("PREFIX") && usage.contains("(keys without a further /)  2 "), "{usage}");

    let name = b.name.clone();
    cluster.nodes[second].kill();
    let why = |cluster: &Cluster, missing| {
        fanout(&cluster.nodes[first], "writers?key=rest", missing)["unknown"][0]["why"].take()
    };
    assert_eq!(why(&cluster, 1), format!("it came through a node that does not respond ({name})"));
    cluster.start(second);
    assert_eq!(why(&cluster, 0), format!("it came through a node that has started since ({name})"));
}

#[test]
fn slow_request_reports_its_longest_phase() {
    let (mut cluster, [leader, second, third]) = three_nodes("diagnostics-slow");
    cluster.put(leader, "a", "1");
    let port = cluster.nodes[leader].api_port;
    let mut grpc = http2::Client::connect(port, 1 << 16);
    assert!(grpc.call("KV/Put", &field(1, b"a")) > 0);
    let watch = grpc.start_call("Watch/Watch", &field(1, &field(1, b"a")));

    let mut socket = http::connect(http::localhost(port), DEADLINE).expect("it listens");
    let put = http::request("PUT", "/kv/late", Some(b"12"));
    socket.write_all(&put[..put.len() - 1]).expect("it reads");
    pause(STALL);
    socket.write_all(b"2").expect("it reads");
    assert_eq!(http::Response::read(&mut BufReader::new(&socket)).expect("the node responds").status, 200);
    wait_slow(&cluster.nodes[second], "PUT /kv/late", "body");

    for index in [second, third] {
        cluster.nodes[index].process().signal(Signal::STOP);
    }
    let put = grpc.start_call("KV/Put", &field(1, b"left"));
    grpc.finish(put);
    socket.write_all(&http::request("GET", "/kv/a", None)).expect("it reads");
    pause(STALL);
    for call in [put, watch] {
        grpc.cancel(call);
    }
    let left = wait_slow(&cluster.nodes[leader], "left", "quorum");
    assert!(left["request"] == "POST /etcdserverpb.KV/Put" && left["abandoned"] == true, "{left}");
    for index in [second, third] {
        cluster.nodes[index].process().signal(Signal::CONT);
    }
    wait_slow(&cluster.nodes[third], "GET /kv/a", "read_index");

    let first = leader;
    let leader = cluster.wait_leader();
    let (_, text, _) = run_cli(&cluster.nodes[first], "slow --limit 100");
    assert!(
        text.contains("KV/Put, key left\n") && text.contains("client gave up") && !text.contains("Watch"),
        "{text}"
    );
    cluster.nodes[leader].process().signal(Signal::STOP);
    cluster.put((leader + 1) % 3, "elected", "1");
    let other = &cluster.nodes[(leader + 2) % 3];
    assert_eq!(wait_slow(other, "PUT /kv/elected", "leader")["node"], cluster.nodes[(leader + 1) % 3].name);
    assert_eq!(fanout(other, "slow", 1)["missing"][0], cluster.nodes[leader].name);
}

#[test]
fn slow_disk_is_reported_for_direct_and_forwarded_writes() {
    if !can_trace() {
        return;
    }
    let mut cluster = Cluster::new("diagnostics-disk", 3);
    cluster.flags = LONG_TIMEOUTS.iter().chain(&["--slow-request-ms=100"]).map(|flag| (*flag).to_owned()).collect();
    for index in 0..3 {
        let mut command = Command::new("strace");
        command.args(["-D", "-f", "-qq", "-o", "/dev/null", "-e", "trace=fdatasync", "-e"]);
        command.arg("inject=fdatasync:delay_exit=150000").arg(quorate().get_program());
        cluster.add_flags(&mut command, index);
        cluster.nodes[index].start(command);
    }
    let leader = cluster.wait_leader();
    eventually("the leader's log names its disk", DEADLINE, || {
        cluster.put(leader, "a", "1");
        let log = cluster.nodes[leader].process().log();
        let is_match = |line: &str| line.contains("for the disk to sync the log") && line.contains("PUT /kv/a");
        log.lines().any(is_match).then_some(()).ok_or_else(|| log.clone())
    });
    eventually("the leader reports the phases of a forwarded write", DEADLINE, || {
        cluster.put((leader + 1) % 3, "b", "1");
        let newest = fanout(&cluster.nodes[(leader + 2) % 3], "slow", 0)["requests"][0].take();
        let is_match = newest["request"] == "PUT /kv/b"
            && newest["why"].to_string().contains("at the leader")
            && newest["at_leader"]["parts"][0]["name"] == "log_sync";
        is_match.then_some(()).ok_or_else(|| newest.to_string())
    });
}

#[test]
fn log_level_changes_at_runtime() {
    let mut cluster = Cluster::started("diagnostics-level", 1);
    assert_eq!(cli_ok(&cluster.nodes[0], "log-level debug"), "n1 logs at the level debug; it was info\n");
    cluster.put(0, "a", "1");
    send(&cluster.nodes[0], "PUT", "/cluster/log-level", r#"{"level": "WARN"}"#);
    assert_eq!(cli_ok(&cluster.nodes[0], "log-level -o raw"), "warn\n");
    cluster.nodes[0].stop(Signal::TERM);
    let log = std::fs::read_to_string(&cluster.nodes[0].log).expect("it has a log");
    let (before, after) = log.rsplit_once("changed the log level").expect("the change is logged");
    assert!(before.contains("\"DEBUG\"") && !after.contains("\"stopped\""), "{log}");
}
