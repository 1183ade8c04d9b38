//! What real nodes say about slow requests, clients and writers.

use std::io::{BufReader, Write};
use std::process::Command;
use std::time::Duration;

use e2e::http2::{self, field};
use e2e::{Cluster, DEADLINE, Node, Signal, can_trace, eventually, http, pause, quorate};
use serde_json::{Value, json};

/// Longer than a slow request takes at least.
const STALL: Duration = Duration::from_millis(700);

fn send(node: &Node, method: &str, target: &str, body: &str) -> Value {
    let answer = http::Client::new(node.api_port, DEADLINE).send(method, target, Some(body.as_bytes()));
    let answer = answer.expect("it answers");
    assert_eq!(answer.status, 200, "{target}: {}", answer.text());
    answer.json()
}

/// The answer of a route below `/cluster`, once so many members are missing in it.
fn gathered(node: &Node, route: &str, missing: usize) -> Value {
    eventually(route, DEADLINE, || {
        let answer = http::get(node.api_port, &format!("/cluster/{route}"))?.json();
        if answer["missing"].as_array().map(Vec::len) == Some(missing) { Ok(answer) } else { Err(answer.to_string()) }
    })
}

/// Waits until a slow request is listed whose longest part is this one.
fn slow(node: &Node, request: &str, part: &str) -> Value {
    eventually(&format!("{request} was slow by {part}"), DEADLINE, || {
        let all = http::get(node.api_port, "/cluster/slow")?.json();
        let is_it = |slow: &&Value| slow["request"] == request && slow["parts"][0]["name"] == part;
        all["requests"].as_array().and_then(|all| all.iter().find(is_it)).cloned().ok_or_else(|| all.to_string())
    })
}

/// Three nodes that keep their leader on a busy machine, and their indexes with the leader first.
fn three(test: &str) -> (Cluster, [usize; 3]) {
    let mut cluster = Cluster::new(test, 3);
    cluster.flags = ["--election-timeout-min-ms=1500", "--election-timeout-max-ms=2250"].map(String::from).into();
    (0..3).for_each(|index| cluster.start(index));
    let leader = cluster.wait_leader();
    (cluster, [0, 1, 2].map(|after| (leader + after) % 3))
}

#[test]
fn any_node_says_who_wrote_and_who_is_loud() {
    let (mut cluster, [first, second, third]) = three("insight-who");
    let [a, b, c] = [first, second, third].map(|index| &cluster.nodes[index]);
    let mut loud = http::Client::new(b.api_port, DEADLINE);
    for _ in 0..100 {
        let put = loud.put_with("/kv/rest", ("User-Agent", "loud\t\u{9b}"), b"1").expect("it answers");
        assert_eq!(put.status, 200);
    }
    // Neither changes anything, and both are answered with the revision of the last write.
    send(a, "DELETE", "/kv/none", "");
    send(a, "POST", "/v3/kv/deleterange", r#"{"key": "bm9uZQ=="}"#);
    assert!(http2::Client::connect(c.api_port, 1 << 16).call("KV/Put", &field(1, b"grpc")) > 0);
    // The keys "gone" and "ends".
    for (lease, ttl, key) in [(1, 600, "Z29uZQ=="), (2, 2, "ZW5kcw==")] {
        send(a, "POST", "/v3/lease/grant", &json!({ "ID": lease, "TTL": ttl }).to_string());
        send(a, "POST", "/v3/kv/put", &json!({ "key": key, "lease": lease }).to_string());
    }
    send(c, "POST", "/v3/lease/revoke", r#"{"ID": 1}"#);

    let rest = gathered(a, "writers?key=rest", 0)["writers"][0].take();
    assert_eq!((&rest["node"], &rest["agent"]), (&json!(b.name), &json!("loud%09%C2%9B")), "{rest}");
    assert!(rest["client"].as_str().is_some_and(|client| client.starts_with("127.0.0.1:")), "{rest}");
    assert_eq!(gathered(b, "writers?key=grpc", 0)["writers"][0]["node"], c.name);
    let gone = gathered(b, "writers?key=gone", 0);
    assert!(gone["deleted"] == true && gone["writers"][0]["revoked"] == "0000000000000001", "{gone}");
    let clients = gathered(c, "clients", 0);
    let loudest = &clients["clients"][0];
    assert!(loudest["agent"] == rest["agent"] && loudest["node"] == b.name && loudest["connections"] == 1, "{clients}");
    assert_eq!(loudest["requests_per_second"], loudest["writes_per_second"]);
    assert!(loudest["bytes_per_second"].as_f64() > loudest["requests_per_second"].as_f64().map(|rate| 100.0 * rate));
    eventually("the lease has expired", DEADLINE, || {
        let ends = gathered(b, "writers?key=ends", 0);
        (ends["unknown"][0]["why"] == "the lease 0000000000000002 has expired").then_some(()).ok_or(ends.to_string())
    });

    let name = b.name.clone();
    cluster.nodes[second].kill();
    let why = |cluster: &Cluster, missing| {
        gathered(&cluster.nodes[first], "writers?key=rest", missing)["unknown"][0]["why"].take()
    };
    assert_eq!(why(&cluster, 1), format!("it came through a node that does not answer ({name})"));
    cluster.start(second);
    assert_eq!(why(&cluster, 0), format!("it came through a node that has started since ({name})"));
}

#[test]
fn a_slow_request_says_what_it_waited_for() {
    let (mut cluster, [leader, second, third]) = three("insight-slow");
    cluster.put(leader, "a", "1");
    let port = cluster.nodes[leader].api_port;
    let mut grpc = http2::Client::connect(port, 1 << 16);
    assert!(grpc.call("KV/Put", &field(1, b"a")) > 0);
    let watch = grpc.ask("Watch/Watch", &field(1, &field(1, b"a")));

    let (mut socket, put) =
        (http::connect(http::at(port), DEADLINE).expect("it listens"), http::request("PUT", "/kv/late", Some(b"12")));
    socket.write_all(&put[..put.len() - 1]).expect("it reads");
    pause(STALL);
    socket.write_all(b"2").expect("it reads");
    assert_eq!(http::Response::read(&mut BufReader::new(&socket)).expect("it answers").status, 200);
    slow(&cluster.nodes[second], "PUT /kv/late", "body");

    [second, third].into_iter().for_each(|index| cluster.nodes[index].process().signal(Signal::STOP));
    let put = grpc.ask("KV/Put", &field(1, b"left"));
    grpc.finish(put);
    socket.write_all(&http::request("GET", "/kv/a", None)).expect("it reads");
    pause(STALL);
    [put, watch].into_iter().for_each(|call| grpc.cancel(call));
    let left = slow(&cluster.nodes[leader], "POST /etcdserverpb.KV/Put", "quorum");
    assert!(left["key"] == "left" && left["abandoned"] == true, "{left}");
    [second, third].into_iter().for_each(|index| cluster.nodes[index].process().signal(Signal::CONT));
    slow(&cluster.nodes[third], "GET /kv/a", "read_index");

    let leader = cluster.wait_leader();
    assert!(!gathered(&cluster.nodes[leader], "slow", 0).to_string().contains("Watch"));
    cluster.nodes[leader].process().signal(Signal::STOP);
    cluster.put((leader + 1) % 3, "elected", "1");
    let other = &cluster.nodes[(leader + 2) % 3];
    assert_eq!(slow(other, "PUT /kv/elected", "leader")["node"], cluster.nodes[(leader + 1) % 3].name);
    assert_eq!(gathered(other, "slow", 1)["missing"][0], cluster.nodes[leader].name);
}

#[test]
fn a_slow_disk_is_named_in_the_log() {
    if !can_trace() {
        return;
    }
    let mut cluster = Cluster::new("insight-disk", 1);
    let mut command = Command::new("strace");
    command.args(["-D", "-f", "-qq", "-o", "/dev/null", "-e", "trace=fdatasync", "-e"]);
    command.arg("inject=fdatasync:delay_exit=200000").arg(quorate().get_program()).arg("--slow-request-ms=100");
    cluster.add_flags(&mut command, 0);
    cluster.nodes[0].start(command);
    cluster.nodes[0].wait_ready();
    eventually("the log names the disk", DEADLINE, || {
        cluster.put(0, "a", "1");
        let log = cluster.nodes[0].process().log();
        let is_it =
            |line: &str| line.contains("slow request") && line.contains("\"log_sync=") && line.contains("PUT /kv/a");
        log.lines().any(is_it).then_some(()).ok_or_else(|| log.clone())
    });
    slow(&cluster.nodes[0], "PUT /kv/a", "log_sync");
}

#[test]
fn the_level_of_the_log_changes_while_the_node_runs() {
    let mut cluster = Cluster::started("insight-level", 1);
    let debug = send(&cluster.nodes[0], "PUT", "/cluster/log-level", r#"{"level": "debug"}"#);
    assert_eq!(debug, json!({ "node": "n1", "level": "debug", "before": "info" }));
    cluster.put(0, "a", "1");
    send(&cluster.nodes[0], "PUT", "/cluster/log-level", r#"{"level": "WARN"}"#);
    assert_eq!(send(&cluster.nodes[0], "GET", "/cluster/log-level", "")["level"], "warn");
    cluster.nodes[0].stop(Signal::TERM);
    let log = std::fs::read_to_string(&cluster.nodes[0].log).expect("it has a log");
    let (before, after) = log.rsplit_once("the level of this log is changed").expect("it says so");
    assert!(before.contains("\"DEBUG\"") && !after.contains("\"stopped\""), "{log}");
}
