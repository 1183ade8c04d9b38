//! One node with default settings: it serves, keeps acknowledged writes, and shuts down gracefully.

use e2e::{Node, Signal, TestDir, eventually, free_port, http, output, quorate};
use serde_json::Value;

/// Runs `quorate` in its own directory. Only the ports are set, since the default ports may be in use.
fn start(directory: &TestDir) -> Node {
    let mut node = Node::new("default", directory);
    restart(&mut node, directory);
    node
}

fn restart(node: &mut Node, directory: &TestDir) {
    let mut command = quorate();
    command.current_dir(directory.path());
    command.args(["--api-addr", &format!("127.0.0.1:{}", node.api_port)]);
    command.args(["--peer-url", &format!("http://127.0.0.1:{}", node.peer_port)]);
    node.start(command);
    node.wait_ready();
}

/// Log lines of level ERROR, and output that is not a log line.
fn error_lines(log: &str) -> Vec<&str> {
    let level = |line: &str| Some(serde_json::from_str::<Value>(line).ok()?["level"].as_str()?.to_owned());
    log.lines().filter(|line| level(line).is_none_or(|level| level == "ERROR")).collect()
}

#[test]
fn defaults_serve_put_get_delete_and_list() {
    let directory = TestDir::new("single-defaults");
    let node = start(&directory);
    for path in ["/healthz", "/livez", "/readyz"] {
        let response = http::get(node.api_port, path).expect(path);
        assert_eq!((response.status, response.text()), (200, "ok"), "{path}");
    }
    assert!(directory.path().join("data").is_dir(), "the default data directory is ./data");
    let nodes = node.nodes().expect("the node responds");
    assert_eq!(nodes.nodes.len(), 1);
    let member = &nodes.nodes[0];
    assert_eq!((member.name.as_str(), member.status.as_str(), member.voter), ("default", "leader", true));
    assert_eq!((&member.id, Some(&member.id)), (&nodes.node_id, nodes.leader.as_ref()));

    let mut client = node.client();
    let done = |revision, create_revision, version| e2e::kv::Put { revision, create_revision, version };
    let exact = r#"{"big":9007199254740993,"twice":1,"twice":2.50}"#;
    assert_eq!(client.put("a", exact).done(), Ok(done(1, 1, 1)));
    assert_eq!(client.put("b/c", "[]").done(), Ok(done(2, 2, 1)));
    assert_eq!(client.put("b/c", "null").done(), Ok(done(3, 2, 2)));
    for stale in [false, true] {
        let read = client.get("a", stale).done().expect("the node responds");
        let item = read.found.expect("it is there");
        assert_eq!((read.revision, item.value.as_str(), item.mod_revision), (3, exact, 1));
    }
    let listed = client.list("", false).done().expect("the node responds");
    assert_eq!(listed.found.iter().map(|item| item.key.as_str()).collect::<Vec<_>>(), ["a", "b/c"]);
    assert_eq!(client.list("b", false).done().expect("the node responds").found.len(), 1);
    let deleted = client.delete("a").done().expect("the node responds");
    assert_eq!((deleted.revision, deleted.deleted), (4, true));
    let deleted = client.delete("a").done().expect("the node responds");
    assert_eq!((deleted.revision, deleted.deleted), (4, false));
    assert_eq!(client.get("a", false).done().expect("the node responds").found, None);
}

#[test]
fn acknowledged_writes_survive_kill_and_restart() {
    let directory = TestDir::new("single-restart");
    let mut node = start(&directory);
    let identity = node.nodes().expect("the node responds");
    let mut written = Vec::new();
    for round in 0..4 {
        let mut client = node.client();
        for index in 0..25 {
            let key = format!("{round}-{index:02}");
            let value = format!("\"{round}.{index}\"");
            let put = client.put(&key, &value).done().expect("a single node responds");
            assert_eq!(put.revision, written.len() as u64 + 1, "one revision for each write, over restarts too");
            written.push((key, value, put.revision));
        }
        if round % 2 == 0 {
            node.kill();
        } else {
            assert!(node.stop(Signal::TERM).success());
        }
        restart(&mut node, &directory);
        let again = node.nodes().expect("the node responds");
        assert_eq!((&again.cluster_id, &again.node_id), (&identity.cluster_id, &identity.node_id));
        let items = node.client().list("", false).done().expect("the node responds").found;
        let items: Vec<_> = items.into_iter().map(|item| (item.key, item.value, item.mod_revision)).collect();
        assert_eq!(items, written);
    }
}

#[test]
fn sigterm_and_sigint_exit_with_0_and_log_no_error() {
    for (name, signal) in [("SIGTERM", Signal::TERM), ("SIGINT", Signal::INT)] {
        let directory = TestDir::new("single-signal");
        let mut node = start(&directory);
        node.client().put("a", "1").done().expect("a single node responds");
        // An idle connection must not delay the shutdown.
        let _idle = http::connect(http::localhost(node.api_port), e2e::DEADLINE).expect("it listens");
        let started = std::time::Instant::now();
        let status = node.stop(signal);
        let took = started.elapsed();
        let log = std::fs::read_to_string(&node.log).expect("it has logged");
        assert_eq!(status.code(), Some(0), "{name}: {status}");
        assert_eq!(error_lines(&log), Vec::<&str>::new(), "{name}");
        assert!(log.contains(name), "the log names the signal");
        println!("{name}: exit 0 after {took:?}");
    }
}

#[test]
fn second_process_on_the_same_data_directory_is_rejected() {
    let directory = TestDir::new("single-locked");
    let node = start(&directory);
    node.client().put("a", "1").done().expect("a single node responds");
    let mut second = quorate();
    second.current_dir(directory.path()).args(["--api-addr", &format!("127.0.0.1:{}", free_port())]);
    second.args(["--peer-url", &format!("127.0.0.1:{}", free_port())]);
    let output = output(second);
    let stderr = String::from_utf8(output.stderr).expect("UTF-8");
    assert!(!output.status.success(), "{stderr}");
    let lines = error_lines(&stderr);
    assert_eq!(lines.len(), 1, "{stderr}");
    assert!(lines[0].contains("data") && lines[0].contains("another process"), "{}", lines[0]);
    let found = eventually("the first serves", e2e::DEADLINE, || node.client().get("a", false).done()).found;
    assert_eq!(found.expect("it is there").value, "1");
}

#[test]
fn bench_reports_its_operations() {
    let directory = TestDir::new("single-bench");
    let node = start(&directory);
    let bench = |flags: &str| {
        let mut command = quorate();
        command.args(["bench", "--api", &format!("127.0.0.1:{}", node.api_port)]).args(flags.split_whitespace());
        output(command)
    };
    let done = bench("--clients 3 --seconds 1 --warm-up 0 --reads 50 --keys 40 --value-bytes 100 --json");
    assert_eq!(done.status.code(), Some(0), "{}", String::from_utf8_lossy(&done.stderr));
    let rows: Value = serde_json::from_slice(&done.stdout).expect("JSON");
    let operations: Vec<_> = rows.as_array().expect("rows").iter().map(|row| row["operation"].as_str()).collect();
    assert_eq!(operations, [Some("put"), Some("get")]);
    let number = |row: usize, field: &str| rows[row][field].as_f64().expect("a number");
    for row in 0..2 {
        assert!(number(row, "succeeded") > 0.0 && number(row, "p50_ms") <= number(row, "p99_ms"), "{rows}");
        assert_eq!(number(row, "errors"), 0.0, "{rows}");
    }
    // Every put created a revision, including those that loaded the keys before the measurement.
    let listed = node.client().list("bench-", false).done().expect("the node responds");
    assert_eq!((listed.found.len(), listed.found[0].value.len()), (40, 100));
    assert!(listed.revision as f64 >= number(0, "succeeded") + 40.0, "{} {rows}", listed.revision);

    let table = bench("--clients 1 --seconds 1 --warm-up 0");
    let table = String::from_utf8(table.stdout).expect("text");
    assert!(table.starts_with("OPERATION") && table.lines().count() == 2, "{table}");

    let done = bench("--load kubernetes --clients 3 --seconds 2 --warm-up 0 --keys 1200 --compact-every 1 --json");
    let rows: Vec<Value> = serde_json::from_slice(&done.stdout).expect("JSON");
    let succeeded =
        |name: &str| rows.iter().find(|row| row["operation"] == name).and_then(|row| row["succeeded"].as_u64());
    assert!(succeeded("update") > Some(0) && succeeded("event") >= succeeded("update"), "{rows:?}");
    assert!(succeeded("list") > Some(0), "{rows:?}");
    let done = bench("--load kubernetes --clients 1 --seconds 1 --warm-up 0 --keys 1200 --range-stream --json");
    let rows: Vec<Value> = serde_json::from_slice(&done.stdout).expect("JSON");
    let lists = rows.iter().find(|row| row["operation"] == "list").expect("there was a list");
    assert_eq!(lists["succeeded"], 1, "{rows:?}");
    let history = e2e::http::get(node.api_port, "/cluster/history").expect("the node responds").json();
    assert_ne!(history["keep_bytes"], 1 << 30, "the limit follows from the volume");

    // Other keys sort before or after those of the benchmark.
    for key in ["/kv/app", "/kv/config"] {
        let mut client = e2e::http::Client::new(node.api_port, e2e::DEADLINE);
        assert_eq!(client.send_with("PUT", key, &[], Some(b"1")).expect("the node responds").status, 200);
        let refused = bench("--load kubernetes --seconds 1 --warm-up 0 --keys 1 --clients 1 --compact-every 1");
        let stderr = String::from_utf8_lossy(&refused.stderr);
        assert!(refused.status.code() == Some(1) && stderr.contains("would discard their history"), "{stderr}");
        assert_eq!(client.send_with("DELETE", key, &[], None).expect("the node responds").status, 200);
    }

    drop(node);
    let failed = quorate().args(["bench", "--api", &format!("127.0.0.1:{}", free_port())]).output().expect("it runs");
    let stderr = String::from_utf8_lossy(&failed.stderr).into_owned();
    assert_eq!(
        (failed.status.code(), stderr.contains("set --api"), stderr.lines().count()),
        (Some(1), true, 1),
        "{stderr}"
    );
}

#[test]
fn bench_runs_each_grpc_load_within_its_prefix() {
    let directory = TestDir::new("single-bench-grpc");
    let node = start(&directory);
    let run = |line: &str| {
        let mut command = quorate();
        command.args(line.split_whitespace()).args(["--api", &format!("127.0.0.1:{}", node.api_port)]);
        output(command)
    };
    assert!(run("put bench 1").status.success());
    let renamed = [("watchers", "watch"), ("leases", "keepalive")];
    for (load, operation) in ["put", "range", "txn", "watch", "keepalive"].map(|it| (it, it)).into_iter().chain(renamed)
    {
        let done = run(&format!("bench --load {load} --clients 2 --keys 2 --leases 99 --seconds 1 --warm-up 0 --json"));
        let stderr = String::from_utf8_lossy(&done.stderr);
        assert_eq!(done.status.code(), Some(0), "{load}: {stderr}");
        let [row]: [Value; 1] = serde_json::from_slice(&done.stdout).expect("one row");
        assert_eq!(row["operation"], operation);
        assert!(row["succeeded"].as_u64() > Some(0) && row["errors"] == 0, "{row} {stderr}");
    }
    let values = String::from_utf8(run("list -o raw").stdout).expect("text");
    let written = "x".repeat(256);
    assert_eq!(Vec::from_iter(values.lines()), ["1", &written, &written]);

    for flags in ["put --reads 50", "txn --rate 1", "put --compact-every 1", "put --range-stream", "leases --leases 1"]
    {
        assert_eq!(run(&format!("bench --load {flags}")).status.code(), Some(2), "{flags}");
    }
    assert_eq!(run("bench --load watchers --keys 1").status.code(), Some(2), "a client would have no key");
    assert_eq!(run("bench --leases 5").status.code(), Some(2), "the default workload would write keys");
}
