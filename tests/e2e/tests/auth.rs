//! Authentication on a real cluster: from the first request, at every node, without a quorum, and after the root
//! password is lost.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use e2e::http::{self, Response};
use e2e::{Cluster, DEADLINE, Node, Signal, cli_ok, eventually, quorate, run_cli, start_node};
use serde_json::{Value, json};

const FIRST: &str = "the first password";
const SECOND: &str = "the second password";

fn file(cluster: &Cluster, name: &str) -> PathBuf {
    cluster.directory().path().join(name)
}

fn start(cluster: &mut Cluster, index: usize, password: &str, flags: &[&str]) {
    let path = file(cluster, &format!("password-{index}"));
    // As an editor on Windows saves it.
    fs::write(&path, format!("\u{feff}{password}\r\n")).expect("it can be written");
    let mut command = cluster.command(index);
    command.arg("--root-password-file").arg(path).arg("--audit-log").arg(file(cluster, &format!("audit-{index}")));
    command.args(flags);
    cluster.nodes[index].start(command);
}

/// Retries while the node is unavailable.
fn send(cluster: &Cluster, index: usize, authorization: &str, request: &str, body: &str) -> Response {
    let (method, target) = request.split_once(' ').expect("a method and a target");
    let headers = [("authorization", authorization)];
    let body = (method != "GET").then_some(body.as_bytes());
    eventually(request, DEADLINE, || {
        match http::Client::new(cluster.nodes[index].api_port, DEADLINE).send_with(method, target, &headers, body) {
            Ok(response) if response.status < 500 => Ok(response),
            other => Err(format!("{other:?}")),
        }
    })
}

fn basic(password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("root:{password}")))
}

fn bearer(cluster: &Cluster, index: usize, password: &str) -> String {
    let response =
        send(cluster, index, "", "POST /auth/login", &json!({ "name": "root", "password": password }).to_string());
    format!("Bearer {}", response.json()["token"].as_str().unwrap_or_else(|| panic!("{}", response.text())))
}

#[test]
fn root_authenticates_at_bootstrap_without_quorum_and_after_a_reset() {
    let mut cluster = Cluster::new("users", 3);
    for index in 0..3 {
        start(&mut cluster, index, FIRST, &[]);
    }
    for index in 0..3 {
        assert_eq!(send(&cluster, index, "", "PUT /kv/a", "0").status, 401);
    }
    let token = bearer(&cluster, 0, FIRST);
    for index in 0..3 {
        assert_eq!(send(&cluster, index, &token, "PUT /kv/a", "1").status, 200);
    }

    for node in &mut cluster.nodes {
        node.kill();
    }
    start(&mut cluster, 0, SECOND, &[]);
    assert_eq!(send(&cluster, 0, &basic(FIRST), "GET /cluster/health", "").json()["verdict"], "down");
    assert_eq!(send(&cluster, 0, "", "GET /cluster/snapshot?consistency=stale", "").status, 401);
    start(&mut cluster, 1, SECOND, &[]);
    assert_eq!(
        send(&cluster, 1, &token, "GET /kv/a", "").text(),
        "1",
        "a restart changes no password, and ends no token"
    );

    start(&mut cluster, 2, SECOND, &["--reset-root-password"]);
    assert_eq!(send(&cluster, 2, &basic(SECOND), "GET /kv/a", "").text(), "1");
    for old in [token, basic(FIRST)] {
        assert_eq!(send(&cluster, 0, &old, "GET /kv/a", "").status, 401);
    }
}

/// Asserts that a node gives a client without credentials neither the value of `a`, nor a write.
#[track_caller]
fn assert_closed(cluster: &Cluster, index: usize) {
    for (method, target, body) in [
        ("GET", "/kv/a", None),
        ("GET", "/kv/a?consistency=stale", None),
        ("GET", "/cluster/snapshot?consistency=stale", None),
        ("PUT", "/kv/a", Some("2")),
        ("POST", "/v3/kv/range", Some(r#"{"key": "YQ==", "serializable": true}"#)),
        ("POST", "/v3/kv/put", Some(r#"{"key": "YQ==", "value": "Mg=="}"#)),
    ] {
        let mut client = http::Client::new(cluster.nodes[index].api_port, DEADLINE);
        let response = client.send(method, target, body.map(str::as_bytes)).expect("a response");
        let is_closed = ["unauthenticated", "user name is empty", "--root-password-file"];
        assert!(is_closed.iter().any(|part| response.text().contains(part)), "{target}: {}", response.text());
    }
}

#[test]
fn node_with_a_root_password_protects_a_cluster_that_has_had_users() {
    let mut cluster = Cluster::started("had-users", 1);
    assert_eq!(send(&cluster, 0, "", "PUT /kv/a", "1").status, 200);
    // Anybody could choose this password.
    let planted = json!({ "name": "root", "password": SECOND });
    assert_eq!(send(&cluster, 0, "", "POST /auth/users", &planted.to_string()).status, 201);
    cluster.nodes[0].kill();
    start(&mut cluster, 0, FIRST, &[]);
    cluster.nodes[0].wait_ready();
    assert_closed(&cluster, 0);
    assert_eq!(send(&cluster, 0, &basic(SECOND), "GET /kv/a", "").status, 401);
    assert_eq!(send(&cluster, 0, &basic(FIRST), "GET /kv/a", "").text(), "1");

    let disable = |cluster: &Cluster| send(cluster, 0, &basic(FIRST), "PUT /auth", r#"{"enabled": false}"#);
    let rejected = disable(&cluster);
    assert!(rejected.status == 409 && rejected.text().contains("--root-password-file"), "{}", rejected.text());
    assert_closed(&cluster, 0);

    cluster.nodes[0].kill();
    cluster.start(0);
    assert_eq!(disable(&cluster).status, 200);
    assert_eq!(send(&cluster, 0, "", "GET /kv/a", "").text(), "1");
}

#[test]
fn node_with_a_root_password_serves_nobody_while_another_has_disabled_authentication() {
    let mut cluster = Cluster::new("disabled-elsewhere", 2);
    cluster.start(0);
    start(&mut cluster, 1, FIRST, &[]);
    let token = bearer_once_enabled(&cluster);
    assert_eq!(send(&cluster, 1, &token, "PUT /kv/a", "1").status, 200);
    let set_enabled = |cluster: &Cluster, enabled: bool| {
        assert_eq!(send(cluster, 0, &token, "PUT /auth", &json!({ "enabled": enabled }).to_string()).status, 200);
    };

    set_enabled(&cluster, false);
    assert_closed(&cluster, 1);
    let port = cluster.nodes[1].api_port;
    let headers = [("authorization", token.as_str())];
    let read = http::Client::new(port, DEADLINE).send_with("GET", "/kv/a", &headers, None).expect("a response");
    assert!(read.status == 503 && read.text().contains("quorate auth enable"), "{}", read.text());
    assert_eq!(http::get(port, "/readyz").expect("a response").status, 503);
    assert_eq!(send(&cluster, 0, "", "GET /kv/a", "").text(), "1");

    set_enabled(&cluster, true);
    assert_eq!(send(&cluster, 1, &token, "GET /kv/a", "").text(), "1");

    // A restart with the flag enables it again.
    assert!(cluster.nodes[1].stop(Signal::TERM).success());
    cluster.start(1);
    set_enabled(&cluster, false);
    cluster.nodes[1].kill();
    start(&mut cluster, 1, FIRST, &[]);
    assert_eq!(send(&cluster, 1, &bearer_once_enabled(&cluster), "GET /kv/a", "").text(), "1");
    assert_closed(&cluster, 0);
}

fn bearer_once_enabled(cluster: &Cluster) -> String {
    eventually("authentication is enabled", DEADLINE, || {
        let status = send(cluster, 0, "", "GET /auth", "").json();
        if status["enabled"] == true { Ok(()) } else { Err(status.to_string()) }
    });
    bearer(cluster, 0, FIRST)
}

#[test]
fn root_password_file_that_ends_in_a_space_sets_no_password_and_stops_no_cluster() {
    const SPACED: &str = "a password ";
    let mut cluster = Cluster::new("root-password-space", 1);
    start(&mut cluster, 0, SPACED, &[]);
    eventually("the node says why it serves no clients", DEADLINE, || {
        let log = cluster.nodes[0].process().log();
        if log.contains("ends in a space") { Ok(()) } else { Err(log) }
    });
    assert_eq!(http::get(cluster.nodes[0].api_port, "/readyz").expect("a response").status, 503);
    cluster.nodes[0].kill();

    start(&mut cluster, 0, FIRST, &[]);
    let change = json!({ "password": SPACED }).to_string();
    assert_eq!(send(&cluster, 0, &basic(FIRST), "PUT /auth/users/root/password", &change).status, 204);
    cluster.nodes[0].kill();
    start(&mut cluster, 0, SPACED, &[]);
    assert_eq!(send(&cluster, 0, &basic(SPACED), "PUT /kv/a", "1").status, 200);
    cluster.nodes[0].kill();

    start(&mut cluster, 0, "another ", &["--reset-root-password"]);
    assert_eq!(cluster.nodes[0].process().wait().code(), Some(2));
    assert!(cluster.nodes[0].process().log().contains("ends in a space"));
}

#[test]
fn a_forgotten_reset_flag_does_not_undo_a_later_password() {
    let mut cluster = Cluster::new("reset-once", 1);
    let restart = |cluster: &mut Cluster, password, flags: &[&str]| {
        assert!(cluster.nodes[0].stop(Signal::TERM).success());
        start(cluster, 0, password, flags);
    };
    let accepts = |cluster: &Cluster, password| send(cluster, 0, &basic(password), "GET /kv", "").status == 200;
    let change = |cluster: &Cluster, from, to| {
        let body = json!({ "password": to }).to_string();
        assert_eq!(send(cluster, 0, &basic(from), "PUT /auth/users/root/password", &body).status, 204);
    };
    start(&mut cluster, 0, FIRST, &[]);
    assert!(accepts(&cluster, FIRST));
    restart(&mut cluster, SECOND, &["--reset-root-password"]);
    change(&cluster, SECOND, FIRST);
    restart(&mut cluster, SECOND, &["--reset-root-password"]);
    assert!(accepts(&cluster, FIRST) && !accepts(&cluster, SECOND));

    // A start without the flag allows the next reset.
    restart(&mut cluster, SECOND, &[]);
    assert!(accepts(&cluster, FIRST));
    restart(&mut cluster, SECOND, &["--reset-root-password"]);
    assert!(accepts(&cluster, SECOND) && !accepts(&cluster, FIRST));
}

#[test]
fn a_node_that_has_lost_its_volume_does_not_reset_the_password() {
    let mut cluster = Cluster::new("reset-wiped", 3);
    let token = file(&cluster, "peer-token");
    fs::write(&token, "the token that admits a new member").expect("it can be written");
    cluster.flags.push(format!("--peer-token-file={}", token.display()));
    for index in 0..3 {
        start(&mut cluster, index, FIRST, &[]);
    }
    for index in 0..3 {
        assert_eq!(send(&cluster, index, &basic(FIRST), "PUT /kv/a", "1").status, 200);
    }
    cluster.nodes[2].kill();
    fs::remove_dir_all(&cluster.nodes[2].data_dir).expect("it can be removed");
    assert!(send(&cluster, 0, &basic(FIRST), "DELETE /cluster/nodes/n3", "").status < 300);
    // Without a quorum, its first start ends before it has joined.
    cluster.nodes[1].kill();
    start(&mut cluster, 2, SECOND, &["--reset-root-password"]);
    eventually("the new node runs", DEADLINE, || http::get(cluster.nodes[2].api_port, "/livez"));
    cluster.nodes[2].kill();
    start(&mut cluster, 1, FIRST, &[]);
    start(&mut cluster, 2, SECOND, &["--reset-root-password"]);
    cluster.nodes[2].wait_ready();
    assert_eq!(send(&cluster, 2, &basic(FIRST), "GET /kv/a", "").status, 200);
}

#[test]
fn a_jwt_expires_although_it_is_used_and_a_simple_token_does_not() {
    let mut cluster = Cluster::new("token-ttl", 2);
    let password = file(&cluster, "password");
    fs::write(&password, FIRST).expect("it can be written");
    for (node, flag) in cluster.nodes.iter_mut().zip(["--auth-token-ttl=3", "--auth-token=jwt,ttl=3s"]) {
        let mut command = quorate();
        command.args(["--dialect=etcd", flag, "--heartbeat-interval=20", "--election-timeout=200"]);
        command.arg("--data-dir").arg(&node.data_dir).arg("--root-password-file").arg(&password);
        command.arg(format!("--listen-client-urls=http://127.0.0.1:{}", node.api_port));
        command.arg("--listen-peer-urls=http://127.0.0.1:0");
        node.start(command);
    }
    for node in &mut cluster.nodes {
        node.wait_ready();
    }
    // The simple token is the older one.
    let tokens = [0, 1].map(|index| bearer(&cluster, index, FIRST));
    let status = |index: usize| send(&cluster, index, &tokens[index], "GET /kv", "").status;
    assert_eq!([status(0), status(1)], [200, 200]);
    eventually("the JWT expires", DEADLINE, || {
        let has_expired = status(1) == 401;
        assert_eq!(status(0), 200);
        has_expired.then_some(()).ok_or_else(String::new)
    });
}

#[test]
fn lines_that_standard_output_does_not_take_are_reported_as_lost() {
    let mut cluster = Cluster::new("audit-full", 1);
    let mut command = Command::new("sh");
    command.args(["-c", r#"exec "$0" "$@" > /dev/full"#]).arg(quorate().get_program()).arg("--audit-log=-");
    cluster.add_flags(&mut command, 0);
    cluster.nodes[0].start(command);
    assert_eq!(send(&cluster, 0, "", "POST /auth/roles", r#"{"name": "app"}"#).status, 201);
    eventually("the loss is logged", DEADLINE, || {
        let log = cluster.nodes[0].process().log();
        if log.contains("lines of the audit log were lost") { Ok(()) } else { Err(log) }
    });
}

#[test]
fn audit_lines_reach_a_named_pipe_and_the_file_of_the_main_log() {
    for script in [
        r#"mkfifo pipe; cat pipe > lines & exec "$0" "$@" --audit-log pipe"#,
        r#"exec "$0" "$@" --audit-log /dev/stderr 2> lines"#,
    ] {
        let mut cluster = Cluster::new("audit-stream", 1);
        let mut command = Command::new("sh");
        command.current_dir(cluster.directory().path()).args(["-c", script]).arg(quorate().get_program());
        cluster.add_flags(&mut command, 0);
        cluster.nodes[0].start(command);
        for role in ["first", "second"] {
            assert_eq!(send(&cluster, 0, "", "POST /auth/roles", &json!({ "name": role }).to_string()).status, 201);
        }
        assert!(cluster.nodes[0].stop(Signal::TERM).success());
        eventually(script, DEADLINE, || {
            let lines = fs::read_to_string(file(&cluster, "lines")).expect("the shell has created it");
            if lines.matches(r#""action":"role add""#).count() == 2 { Ok(()) } else { Err(lines) }
        });
    }
}

#[test]
fn node_that_missed_auth_enable_leaks_no_peer_data_to_anonymous_clients() {
    let mut cluster = Cluster::started("missed-login", 3);
    cluster.nodes[2].kill();
    for (request, body) in [
        ("POST /auth/users", json!({ "name": "root", "password": FIRST })),
        ("PUT /auth/users/root/roles/root", json!({})),
        ("PUT /auth", json!({ "enabled": true })),
    ] {
        assert!(send(&cluster, 0, "", request, &body.to_string()).status < 300, "{request}");
    }
    assert_eq!(send(&cluster, 0, &basic(FIRST), "GET /cluster/clients", "").json()["missing"], json!(["n3"]));
    // Only n2 has the whole log, and its long timeouts keep it from becoming leader.
    for node in cluster.nodes.iter_mut().take(2) {
        assert!(node.stop(Signal::TERM).success());
    }
    let mut follower = cluster.command(1);
    follower.args(["--election-timeout-min-ms=50000", "--election-timeout-max-ms=75000"]);
    cluster.nodes[1].start(follower);
    assert_eq!(send(&cluster, 1, "", "GET /cluster/clients", "").status, 401);
    cluster.start(2);
    eventually("n3 reaches n2", DEADLINE, || {
        let nodes = send(&cluster, 2, "", "GET /cluster/nodes", "");
        let is_reached = |node: &Value| node["name"] == "n2" && node["status"] != "unreachable";
        let is_done =
            nodes.status == 401 || nodes.json()["nodes"].as_array().is_some_and(|all| all.iter().any(is_reached));
        if is_done { Ok(()) } else { Err(nodes.text().to_owned()) }
    });
    let entries = send(&cluster, 2, "", "GET /cluster/clients", "");
    assert!(entries.status == 401 || entries.json()["missing"] == json!(["n1", "n2"]), "{}", entries.text());
}

#[test]
fn node_without_a_credential_joins_a_cluster_with_users_only_when_root_adds_it() {
    let mut cluster = Cluster::started("uninvited", 1);
    cluster.put(0, "key", "1");
    let password = file(&cluster, "password");
    fs::write(&password, FIRST).expect("it can be written");
    cli_ok(&cluster.nodes[0], &format!("auth enable --new-password-file {}", password.display()));

    let mut guest = Node::new("guest", cluster.directory());
    start_node(&mut guest, &["--join", &format!("127.0.0.1:{}", cluster.nodes[0].peer_port)]);
    let command = format!("member add guest 127.0.0.1:{}", guest.peer_port);
    eventually("the node is told how to join", DEADLINE, || {
        let log = guest.process().log();
        assert!(!log.contains("was admitted"), "{log}");
        if log.contains(&command) { Ok(()) } else { Err(log) }
    });
    assert!(!guest.data_dir.join("secret").exists());
    assert_eq!(run_cli(&cluster.nodes[0], &command).0, run_cli(&cluster.nodes[0], "get key").0, "only root may add it");

    cli_ok(&cluster.nodes[0], &format!("{command} --user root --password-file {}", password.display()));
    guest.wait_ready();
    cluster.nodes.push(guest);
    assert_eq!(send(&cluster, 1, &basic(FIRST), "GET /kv/key", "").text(), "1");
}

#[test]
fn audit_log_records_actions_and_no_file_has_a_secret() {
    let mut cluster = Cluster::new("audit", 1);
    start(&mut cluster, 0, FIRST, &["--log-level=trace"]);
    assert_eq!(send(&cluster, 0, &basic(SECOND), "GET /kv/a", "").status, 401);
    let token = bearer(&cluster, 0, FIRST);
    let ann = format!("Basic {}", STANDARD.encode(format!("ann:{SECOND}")));
    for (who, request, body, status) in [
        (&token, "POST /auth/users", json!({ "name": "ann", "password": SECOND }), 201),
        (&token, "POST /v3/auth/user/add", json!({ "name": "ann", "password": SECOND }), 400),
        (&token, "PUT /kv/a", json!(1), 200),
        (&token, "PUT /cluster/limits", json!({ "txn_ops_max": 9 }), 200),
        (&token, "POST /v3/kv/compaction", json!({ "revision": 1 }), 200),
        (&ann, "PUT /auth/users/root/password", json!({ "password": SECOND }), 403),
        (&ann, "GET /cluster/snapshot", json!({}), 403),
    ] {
        assert_eq!(send(&cluster, 0, who, request, &body.to_string()).status, status, "{request}");
    }
    assert!(cluster.nodes[0].stop(Signal::TERM).success());

    let audit = file(&cluster, "audit-0");
    assert_eq!(fs::metadata(&audit).expect("it is there").permissions().mode() & 0o777, 0o600);
    let lines = fs::read_to_string(audit).expect("it is text");
    let entries = lines.lines().map(|line| {
        let line: Value = serde_json::from_str(line).expect(line);
        assert!(line["time"].is_string() && (line["address"] == "127.0.0.1") != (line["by_node"] == true), "{line}");
        let text = |field: &str| line[field].as_str().unwrap_or("-").to_owned();
        format!("{}: {} ({}) {}", text("user"), text("action"), text("subject"), line["ok"])
    });
    let expected = [
        "-: root begin (-) true",
        "root: login (-) false",
        "root: password accepted (-) true",
        "root: login (-) true",
        "root: user add (ann) true",
        "root: user add (ann) false",
        r#"root: PUT /cluster/limits ({"txn_ops_max":9}) true"#,
        r#"root: etcdserverpb.KV/Compact ({"revision":"1"}) true"#,
        "ann: password accepted (-) true",
        "ann: user passwd (root) false",
        "ann: GET /cluster/snapshot (-) false",
    ];
    assert_eq!(Vec::from_iter(entries), expected);

    let mut open = vec![cluster.directory().path().to_owned()];
    while let Some(path) = open.pop() {
        if path.is_dir() {
            open.extend(path.read_dir().expect("it can be read").map(|entry| entry.expect("it can be read").path()));
        } else if !path.ends_with("password-0") && !path.ends_with("reserve") {
            let text = String::from_utf8_lossy(&fs::read(&path).expect("it can be read")).into_owned();
            for secret in [FIRST, SECOND, &token[7..], &ann[6..]] {
                assert!(!text.contains(secret), "{} has {secret:?}", path.display());
            }
        }
    }
}
