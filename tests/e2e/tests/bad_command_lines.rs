//! An invalid configuration is rejected at startup, with an exit code and one line that names the mistake and the fix.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use e2e::{TestDir, free_port, output, quorate};
use serde_json::Value;

/// Runs a command to completion. Returns the exit code and the lines of stderr, except INFO and WARN log lines.
fn run(command: Command) -> (i32, Vec<String>) {
    let output = output(command);
    assert_eq!(String::from_utf8_lossy(&output.stdout), "", "nothing goes to stdout");
    let stderr = String::from_utf8(output.stderr).expect("UTF-8");
    let is_routine = |line: &str| {
        serde_json::from_str::<Value>(line).is_ok_and(|line| matches!(line["level"].as_str(), Some("INFO" | "WARN")))
    };
    let lines = stderr.lines().filter(|line| !is_routine(line)).map(str::to_owned).collect();
    (output.status.code().expect("it was not killed"), lines)
}

/// Asserts that the command fails with exactly one line, which starts with `quorate: ` and contains `parts`.
fn assert_rejected(what: &str, command: Command, code: i32, parts: &[&str]) {
    let (got, lines) = run(command);
    assert_eq!(lines.len(), 1, "{what}: {lines:#?}");
    println!("{what}: exit {got}: {}", lines[0]);
    assert_eq!(got, code, "{what}: {}", lines[0]);
    assert!(lines[0].starts_with("quorate: "), "{what}: {}", lines[0]);
    for part in parts {
        assert!(lines[0].contains(part), "{what}: {part:?} is not in {:?}", lines[0]);
    }
}

/// A command with free ports and its own directory.
fn command(directory: &TestDir) -> Command {
    let mut command = quorate();
    command.current_dir(directory.path());
    command.args(["--api-addr", &format!("127.0.0.1:{}", free_port())]);
    command.args(["--peer-url", &format!("127.0.0.1:{}", free_port())]);
    command
}

#[test]
fn usage_errors() {
    let directory = TestDir::new("bad-usage");
    for (args, parts) in [
        (&["--colour", "red"][..], &["--colour"][..]),
        (&["--store", "memory", "--reset-root-password"], &["--store memory", "another node"]),
        (&["-peer-ur", "x"], &["--peer-ur", "--peer-url"]),
        (&["serve"], &["serve"]),
        (&["--name"], &["--name", "value"]),
        (&["--advertise-peer-url", "tcp://127.0.0.1:1"], &["--advertise-peer-url", "tcp", "http://host:port"]),
        (&["--client-url", "127.0.0.1"], &["--client-url", "127.0.0.1", "port"]),
        (&["--client-url", "http://127.0.0.1:99999"], &["--client-url", "99999", "65535"]),
        (&["--heartbeat-ms", "fast"], &["--heartbeat-ms", "fast"]),
        (&["--heartbeat-ms", "-1"], &["--heartbeat-ms"]),
        (&["--election-timeout-min-ms", "99999999999999999999"], &["--election-timeout-min-ms"]),
        (&["--name", "n4", "--initial-cluster", "n1=127.0.0.1:1,n2=127.0.0.1:2"], &["\"n4\"", "--name"]),
        (&["--initial-cluster", "http://127.0.0.1:2380"], &["--initial-cluster", "name=address"]),
        (&["--initial-cluster-state", "old"], &["--initial-cluster-state", "old", "existing"]),
        (&["--log-level", "noisy"], &["--log-level", "noisy", "warn"]),
        (&["--store", "etcd"], &["--store", "etcd", "redb"]),
    ] {
        let mut command = command(&directory);
        command.args(args);
        assert_rejected(&args.join(" "), command, 2, parts);
    }
    assert!(!directory.path().join("data").exists(), "a usage error touches nothing");
}

#[test]
fn subcommands_ignore_the_dialect_variable() {
    let directory = TestDir::new("bad-dialect");
    for (args, code, part) in
        [("member list --api 127.0.0.1:1", 1, "cannot connect"), ("inspect nowhere", 1, "nowhere")]
    {
        let mut command = quorate();
        command.current_dir(directory.path()).env("QUORATE_DIALECT", "hraftd").args(args.split(' '));
        assert_rejected(args, command, code, &[part]);
    }
}

#[test]
fn port_in_use_is_reported_with_its_flag() {
    let directory = TestDir::new("bad-port");
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = taken.local_addr().expect("it is bound").to_string();
    let mut api = quorate();
    api.current_dir(directory.path()).args(["--api-addr", &address]);
    assert_rejected("the API's port is taken", api, 1, &[&address, "--api-addr"]);
    let mut peers = quorate();
    peers.current_dir(directory.path()).args(["--api-addr", &format!("127.0.0.1:{}", free_port())]);
    peers.args(["--peer-url", &address]);
    let port = taken.local_addr().expect("it is bound").port().to_string();
    let mut example = quorate();
    example.current_dir(directory.path()).args(["--dialect", "raftexample", "--port", &port]);
    example.args(["--cluster", &format!("127.0.0.1:{}", free_port())]);
    assert_rejected("the port of a dialect is taken", example, 1, &[&port, "set --port"]);
    let mut starter = quorate();
    starter.current_dir(directory.path()).args(["--dialect", "raftstarter"]).env("PEERS", format!("n1@{address}"));
    starter.envs([("NODE_ID", "n1"), ("RAFT_PORT", &port), ("RAFT_ADDR", "127.0.0.1"), ("STATE_DIR", "state")]);
    starter.env("HTTP_PORT", free_port().to_string());
    assert_rejected("the peers' port of a dialect is taken", starter, 1, &[&address, "set RAFT_ADDR and RAFT_PORT"]);
    assert_rejected("the peers' port is taken", peers, 1, &[&address, "in use", "--peer-url"]);
}

#[test]
fn non_local_listen_address_is_rejected() {
    let directory = TestDir::new("bad-address");
    let mut command = quorate();
    // An address of TEST-NET-1 (RFC 5737), which no machine has.
    command.current_dir(directory.path()).args(["--api-addr", "192.0.2.1:8080"]);
    assert_rejected("not this machine's address", command, 1, &["192.0.2.1:8080", "--api-addr"]);
}

#[test]
fn unusable_data_directory_exits_with_code_4() {
    let directory = TestDir::new("bad-data-dir");
    let file = directory.path().join("file");
    fs::write(&file, "I am no directory").expect("writable");
    let mut is_file = command(&directory);
    is_file.arg("--data-dir").arg(&file);
    assert_rejected("the data directory is a file", is_file, 4, &["file", "--data-dir"]);
    let mut below_file = command(&directory);
    below_file.arg("--data-dir").arg(file.join("data"));
    assert_rejected("the data directory is below a file", below_file, 4, &["file/data", "--data-dir"]);

    let read_only = directory.path().join("sealed");
    fs::create_dir(&read_only).expect("writable");
    fs::set_permissions(&read_only, fs::Permissions::from_mode(0o500)).expect("our directory");
    if fs::write(read_only.join("probe"), "").is_ok() {
        // Root may write there, but not in /proc.
        let mut proc = command(&directory);
        proc.args(["--data-dir", "/proc/quorate"]);
        assert_rejected("an unwritable data directory", proc, 4, &["/proc/quorate", "--data-dir"]);
        return;
    }
    let mut unwritable = command(&directory);
    unwritable.arg("--data-dir").arg(read_only.join("data"));
    assert_rejected("an unwritable data directory", unwritable, 4, &["sealed/data", "--data-dir"]);
}

#[test]
fn a_misspelt_variable_stops_the_node_before_it_starts_empty_or_open() {
    let directory = TestDir::new("misspelt");
    for (name, meant) in [
        ("QUORATE_DATADIR", "QUORATE_DATA_DIR"),
        ("QUORATE_CLIENT_CERT_AUHT", "QUORATE_CLIENT_CERT_AUTH"),
        ("QUORATE_ROOT_PASSWORD", "QUORATE_ROOT_PASSWORD_FILE"),
    ] {
        let mut node = command(&directory);
        node.env(name, "a secret");
        assert_rejected(name, node, 2, &[name, meant]);
    }
    assert!(!directory.path().join("data").exists());
}

#[test]
fn a_restriction_in_the_wrong_place_of_etcds_file_is_not_dropped() {
    let directory = TestDir::new("misplaced");
    let files = "{cert-file: c, key-file: k, trusted-ca-file: a}";
    let valid = format!(
        "listen-client-urls: https://127.0.0.1:0\nlisten-peer-urls: https://127.0.0.1:0\n\
         client-transport-security: {files}\npeer-transport-security: {files}"
    );
    for (key, advice) in [
        ("client-crl-file", "crl-file in client-transport-security"),
        ("peer-crl-file", "crl-file in peer-transport-security"),
        ("peer-cert-allowed-cn", "allowed-cn in peer-transport-security"),
    ] {
        fs::write(directory.path().join("etcd.yml"), format!("{valid}\n{key}: x")).expect("it can be written");
        let mut node = quorate();
        node.current_dir(directory.path()).args(["--dialect=etcd", "--config-file=etcd.yml"]);
        assert_rejected(key, node, 2, &[key, advice]);
    }
}
