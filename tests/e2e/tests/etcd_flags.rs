//! The binary as a drop-in replacement for etcd: its name, its flags and its readiness notifications.

use std::fs;
use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use e2e::{DEADLINE, Process, Signal, TestDir, can_trace, eventually, free_port, http, kv, output, pause, quorate};
use serde_json::{Value, json};

const READY: &str = "ready to serve client requests";

fn urls(ports: &[u16]) -> String {
    ports.iter().map(|port| format!("http://127.0.0.1:{port}")).collect::<Vec<_>>().join(",")
}

fn etcd(directory: &TestDir, name: &str, clients: &[u16], peers: &[u16]) -> Command {
    let mut command = quorate();
    command.arg0("/usr/bin/etcd").current_dir(directory.path()).env("ETCD_NAME", name);
    command.args(["--listen-client-urls", &urls(clients), "--listen-peer-urls", &urls(peers)]);
    command
}

fn wait_log(node: &Process, words: &str) {
    eventually(words, DEADLINE, || if node.log().contains(words) { Ok(()) } else { Err(node.log()) });
}

#[test]
fn readiness_is_reported_to_systemd_and_the_log() {
    let directory = TestDir::new("etcd-unit");
    let client = free_port();
    // The path of a socket must be short.
    let short = tempfile::tempdir().expect("a directory");
    let socket = short.path().join("notify");
    let systemd = UnixDatagram::bind(&socket).expect("the path is free");
    systemd.set_read_timeout(Some(DEADLINE)).expect("it is not zero");
    let mut command = etcd(&directory, "a", &[client], &[0]);
    command.env("NOTIFY_SOCKET", &socket).args(["--snapshot-count=5", "--log-outputs=stdout,file.log"]);
    let mut node = Process::start(command, &directory.path().join("a.log"));
    let mut message = [0; 64];
    let received = systemd.recv(&mut message);
    assert_eq!(&message[..received.expect("it notifies")], b"READY=1");
    assert_eq!(http::get(client, "/readyz").expect("it serves").status, 200);
    node.signal(Signal::TERM);
    assert_eq!(node.wait().code(), Some(0));

    let log = fs::read_to_string(directory.path().join("file.log")).expect("it was written");
    let mode = fs::metadata(directory.path().join("file.log")).expect("it was written").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    assert!(log.contains(READY) && node.log().contains(&log), "{log}");
    assert_eq!(log.matches("--snapshot-count has no effect").count(), 1, "{log}");
    for line in log.lines() {
        let line: Value = serde_json::from_str(line).expect(line);
        assert!(["ts", "caller", "msg"].iter().all(|field| line[field].is_string()), "{line}");
        assert!(line["level"] == "info" || line["level"] == "warn", "{line}");
    }
    assert!(directory.path().join("a.etcd").is_dir());
}

#[test]
fn each_listen_url_serves_only_its_routes() {
    let directory = TestDir::new("etcd-urls");
    let [first, second, plain, metrics, peer, other_peer, image_port] = std::array::from_fn(|_| free_port());
    let mut command = etcd(&directory, "a", &[first, second], &[peer, other_peer]);
    command.args(["--listen-client-http-urls", &urls(&[plain]), "--listen-metrics-urls", &urls(&[metrics])]);
    command.env("QUORATE_API_ADDR", urls(&[image_port]));
    command.args(["--enable-grpc-gateway=false", "--max-request-bytes=33554432"]);
    let node = Process::start(command, &directory.path().join("a.log"));
    wait_log(&node, READY);
    kv::Client::new(first, DEADLINE).put("k", "1").done().expect("it is ready");
    for (port, path, status) in [
        (second, "/kv/k", 200),
        (plain, "/kv/k", 200),
        (metrics, "/readyz", 200),
        (metrics, "/kv/k", 404),
        (metrics, "/health/../kv/k", 404),
        (metrics, "/cluster/snapshot", 404),
    ] {
        assert_eq!(http::get(port, path).expect(path).status, status, "{path}");
    }
    assert!(http::get(first, "/v3/kv/range").expect("it serves").text().contains("--enable-grpc-gateway"));
    let grpc = http::Client::new(plain, DEADLINE).put_with("/", ("Content-Type", "application/grpc"), b"");
    assert!(grpc.expect("it serves").text().contains("no gRPC"));
    assert!(
        TcpStream::connect(http::localhost(image_port)).is_err()
            && node.log().contains("QUORATE_API_ADDR has no effect")
    );
    assert!([peer, other_peer].iter().all(|port| TcpStream::connect(http::localhost(*port)).is_ok()));
}

#[test]
fn new_member_waits_to_be_added_and_exits_with_0_on_removal() {
    let directory = TestDir::new("etcd-member");
    let [client_a, peer_a, client_b, unlisted, peer_b] = std::array::from_fn(|_| free_port());
    let mut command = etcd(&directory, "a", &[client_a], &[peer_a]);
    command.arg("--initial-cluster-token=ours");
    let a = Process::start(command, &directory.path().join("a.log"));
    wait_log(&a, READY);
    let waiting = |log: &str| {
        let mut command = etcd(&directory, "b", &[client_b], &[unlisted, peer_b]);
        command.arg(format!("--initial-cluster=a={},b={}", urls(&[peer_a]), urls(&[peer_b])));
        command.args(["--initial-cluster-state=existing", "--initial-cluster-token=etcd-cluster"]);
        let b = Process::start(command, &directory.path().join(log));
        wait_log(&b, "serving the API");
        // A node that requests to join does so immediately.
        pause(Duration::from_secs(1));
        let members = http::get(client_a, "/cluster/nodes").expect("it serves").json();
        assert!(members["nodes"][1].is_null() && !b.log().contains(READY), "{members}");
        b
    };
    waiting("b.log").kill();
    let mut b = waiting("b-again.log");
    let member = |args: &[&str]| {
        eventually("the members change", DEADLINE, || {
            let mut command = quorate();
            command.arg("member").args(args).args(["--api", &urls(&[client_a])]);
            let done = output(command);
            if done.status.success() { Ok(()) } else { Err(format!("{done:?}")) }
        });
    };
    member(&["add", "b", &urls(&[peer_b])]);
    wait_log(&b, READY);
    member(&["remove", "b"]);
    assert_eq!(b.wait().code(), Some(0));
    wait_log(&b, "the member has been permanently removed from the cluster");
}

/// Bitnami's start script runs a member that has data until it logs one of these two lines.
#[test]
fn restarted_member_logs_either_a_peer_connection_or_its_removal() {
    const CONNECTED: &str = "established TCP streaming connection with remote peer";
    const REMOVED: &str = "the member has been permanently removed from the cluster";
    let directory = TestDir::new("etcd-restart");
    let names = ["a", "b", "c"];
    let [clients, peers] = [(); 2].map(|()| [(); 3].map(|()| free_port()));
    let initial = [0, 1, 2].map(|at| format!("{}={}", names[at], urls(&peers[at..=at]))).join(",");
    let start = |at: usize, log: &str| {
        let mut command = etcd(&directory, names[at], &clients[at..=at], &peers[at..=at]);
        command.args(["--initial-cluster", &initial]);
        Process::start(command, &directory.path().join(log))
    };
    let mut nodes = [start(0, "a.log"), start(1, "b.log"), start(2, "c.log")];
    for node in &nodes {
        wait_log(node, READY);
    }
    nodes[2].kill();
    let mut member = start(2, "member.log");
    wait_log(&member, CONNECTED);
    member.kill();
    eventually("c is removed", DEADLINE, || {
        let mut command = quorate();
        command.args(["member", "remove", "c", "--api", &urls(&clients[..1])]);
        let done = output(command);
        if done.status.success() { Ok(()) } else { Err(format!("{done:?}")) }
    });
    // The first start learns of the removal from a peer, and the second may know of it already.
    for log in ["removed.log", "removed-again.log"] {
        let mut removed = start(2, log);
        assert_eq!(removed.wait().code(), Some(0), "{}", removed.log());
        assert!(removed.log().contains(REMOVED) && !removed.log().contains(CONNECTED), "{}", removed.log());
    }
}

#[test]
fn changed_flag_changes_a_limit_and_unchanged_flag_does_not() {
    let directory = TestDir::new("etcd-limits");
    let [client_a, peer_a, client_b, peer_b] = std::array::from_fn(|_| free_port());
    let starts = std::cell::Cell::new(0);
    let start = |name: &str, flags: &str| {
        let (client, peer) = if name == "a" { (client_a, peer_a) } else { (client_b, peer_b) };
        let mut command = etcd(&directory, name, &[client], &[peer]);
        command.arg(format!("--initial-cluster=a={},b={}", urls(&[peer_a]), urls(&[peer_b]))).args(flags.split(' '));
        Process::start(command, &directory.path().join(format!("{}.log", starts.replace(starts.get() + 1))))
    };
    let restart = |node: &mut Process, name, flags| {
        node.kill();
        *node = start(name, flags);
        wait_log(node, READY);
    };
    let limits = || {
        let get = |path| eventually(path, DEADLINE, || http::get(client_a, path).and_then(json_if_ok));
        let limits = get("/cluster/limits");
        let history = get("/cluster/history");
        [&limits["quota_bytes"], &limits["txn_ops_max"], &history["keep_seconds"]].map(|it| it.as_u64().expect("set"))
    };
    let send = |path: &str, body: &str| {
        eventually(path, DEADLINE, || {
            let response = http::Client::new(client_a, DEADLINE).send("PUT", path, Some(body.as_bytes()));
            response
                .ok()
                .map(|it| it.status)
                .filter(|status| ![503, 504].contains(status))
                .ok_or("no leader".to_owned())
        })
    };
    let old = "--quota-backend-bytes=1000";
    let raised = "--quota-backend-bytes=9000 --auto-compaction-retention=1";
    let mut a = start("a", old);
    let mut b = start("b", old);
    for node in [&a, &b] {
        wait_log(node, READY);
    }
    send("/kv/large", &format!("\"{}\"", "x".repeat(1000)));
    assert_eq!((send("/kv/more", "1"), send("/cluster/limits", r#"{"txn_ops_max": 7}"#)), (507, 200));

    restart(&mut b, "b", raised);
    assert_eq!(limits(), [9000, 7, 3600]);
    assert!(send("/kv/more", "1") < 300);
    wait_log(&b, "this node's flags have changed the cluster's limits");
    restart(&mut a, "a", old);
    assert_eq!(limits(), [9000, 7, 3600]);
    wait_log(&a, "this node's flags differ");
    assert_eq!(send("/cluster/limits", r#"{"quota_bytes": 5000}"#), 200);
    restart(&mut b, "b", raised);
    assert_eq!(limits(), [5000, 7, 3600]);
}

fn json_if_ok(response: http::Response) -> Result<Value, String> {
    if response.status == 200 { Ok(response.json()) } else { Err(response.text().to_owned()) }
}

/// Sends a GET to a Unix socket.
fn request_at(socket: &Path, path: &str, host: &str) -> UnixStream {
    let mut stream = UnixStream::connect(socket).expect("it listens");
    stream.set_read_timeout(Some(DEADLINE)).expect("it is not zero");
    stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n").as_bytes()).expect("it reads");
    stream
}

#[test]
fn unix_sockets_serve_clients_and_replace_only_stale_sockets() {
    let directory = TestDir::new("etcd-unix");
    // The path of a socket must be short.
    let links = tempfile::tempdir().expect("a directory");
    let short = links.path().join("node");
    std::os::unix::fs::symlink(directory.path(), &short).expect("the path is free");
    let api = short.join("etcd.sock:0");
    let metrics = short.join("metrics");
    let command = |name| {
        let mut command = etcd(&directory, name, &[], &[0]);
        command.args([
            "--listen-client-urls=unix://etcd.sock:0",
            &format!("--listen-metrics-urls=unix://{}", metrics.display()),
        ]);
        command
    };
    let refusal = |name| {
        let ended = output(command(name));
        assert_eq!(ended.status.code(), Some(1));
        String::from_utf8_lossy(&ended.stderr).into_owned()
    };
    let get =
        |socket, path, host| http::Response::read(&mut BufReader::new(request_at(socket, path, host))).expect(path);

    fs::write(&api, "data").expect("the directory is writable");
    assert!(refusal("a").contains("unix://etcd.sock:0: this file is not a socket"));
    fs::remove_file(&api).expect("it was left alone");
    let mut killed = Process::start(command("a"), &directory.path().join("killed.log"));
    wait_log(&killed, READY);
    assert!(refusal("b").contains("stop the process that listens there"));
    assert_eq!(get(&api, "/readyz", "localhost").status, 200);
    killed.kill();
    assert!(api.exists());

    let mut node = Process::start(command("a"), &directory.path().join("a.log"));
    wait_log(&node, READY);
    assert_eq!(get(&api, "/cluster/nodes", "etcd.sock:0").json()["nodes"][0]["api_addrs"][0], "unix://etcd.sock:0");
    assert_eq!(get(&api, "/cluster/nodes", "rebound.example").status, 403);
    assert_eq!([get(&metrics, "/metrics", "localhost").status, get(&metrics, "/kv/a", "localhost").status], [200, 404]);
    let mut watch = request_at(&api, "/watch", "localhost");
    let mut status = [0; 12];
    watch.read_exact(&mut status).expect("it responds");
    assert_eq!(&status, b"HTTP/1.1 200");
    node.signal(Signal::TERM);
    assert_eq!(node.wait().code(), Some(0));
    assert!(!api.exists() && !metrics.exists());
}

#[test]
fn a_migration_of_the_wrong_directory_bootstraps_nothing() {
    let directory = TestDir::new("wrong-directory");
    fs::create_dir_all(directory.path().join("etcd/member/snap")).expect("the directory is writable");
    fs::write(directory.path().join("etcd/member/snap/db"), "theirs").expect("the directory is writable");
    for (data, advice) in [("typo", "correct the data directory"), ("etcd/member", "name the directory above it")] {
        let mut command = quorate();
        command.current_dir(directory.path()).args(["--dialect=etcd", "--migrate-from-etcd", "--data-dir", data]);
        let ended = output(command);
        let error = String::from_utf8_lossy(&ended.stderr);
        assert!(ended.status.code() == Some(1) && error.contains(advice), "{data}: {error}");
    }
}

#[test]
fn no_dialect_starts_on_the_data_of_another_system() {
    let rewrite = "write the keys again";
    for (file, named, advice) in [
        ("member/snap/db", "(member/)", "--migrate-from-etcd"),
        ("raft.db", "raft.db", rewrite),
        ("0-0.wal", "*.wal", rewrite),
    ] {
        let directory = TestDir::new("foreign-data");
        let data = directory.path().join("raftexample-1");
        fs::create_dir_all(data.join(file).parent().expect("it has one")).expect("the directory is writable");
        fs::write(data.join(file), "theirs").expect("the directory is writable");
        for line in [
            "--data-dir raftexample-1",
            "--dialect etcd --data-dir raftexample-1",
            "--dialect raftexample",
            "--dialect hraftd raftexample-1",
            "--dialect raftstarter --raft-advertise-addr 127.0.0.1 --state-dir raftexample-1",
        ] {
            let mut command = quorate();
            command.current_dir(directory.path()).args(line.split(' '));
            let ended = output(command);
            let error = String::from_utf8_lossy(&ended.stderr);
            assert_eq!((ended.status.code(), error.lines().count()), (Some(1), 1), "{line}: {error}");
            assert!(error.contains(named) && error.contains(advice), "{line}: {error}");
            assert_eq!(fs::read_dir(&data).expect("it is there").count(), 1, "{line}");
        }
    }
}

#[test]
fn a_changed_member_directory_is_never_ignored() {
    let directory = TestDir::new("etcd-member-directory");
    let [client, peer] = std::array::from_fn(|_| free_port());
    let data = directory.path().join("a.etcd");
    let marker = data.join("member/snap/db");
    let start = |flags: &[&str], words: &str| {
        let mut command = etcd(&directory, "a", &[client], &[peer]);
        command.args(flags);
        let log = directory.path().join("a.log");
        drop(fs::remove_file(&log));
        let node = Process::start(command, &log);
        wait_log(&node, words);
        node
    };
    let refuses = |words: &str| assert_eq!(start(&[], words).wait().code(), Some(1), "{words}");
    let serves_the_key = |flags: &[&str]| {
        let mut node = start(flags, READY);
        assert_eq!(http::get(client, "/kv/k").expect("it serves").status, 200);
        node.kill();
    };
    let mut node = start(&[], READY);
    kv::Client::new(client, DEADLINE).put("k", "1").done().expect("it is ready");
    node.kill();
    let cold_copy = fs::read(&marker).expect("there is a marker");
    let mut node = start(&[], READY);
    let hot_copy = fs::read(&marker).expect("there is a marker");
    node.signal(Signal::TERM);
    assert_eq!(node.wait().code(), Some(0));

    for copy in [cold_copy, hot_copy] {
        fs::write(&marker, copy).expect("the directory is writable");
        refuses("member/ was replaced by a copy");
    }
    fs::write(&marker, "a snapshot").expect("the directory is writable");
    refuses("member/ was replaced by files of etcd");
    fs::remove_dir_all(data.join("member")).expect("the directory is writable");
    refuses("member/ was deleted");
    // This is also the directory of an earlier release.
    fs::remove_file(data.join("member-stamp")).expect("the message names this file");
    serves_the_key(&[]);

    fs::create_dir(directory.path().join("new")).expect("the directory is writable");
    fs::rename(data.join("member"), directory.path().join("new/member")).expect("the directory is writable");
    assert_eq!(start(&["--data-dir=new"], "that node's data is missing").wait().code(), Some(1));
    start(&["--initial-cluster-state=existing"], "waits for `etcdctl member add`").kill();
    serves_the_key(&["--data-dir=a.etcd/set-aside-1"]);
}

#[test]
fn a_stop_on_a_slow_disk_outdates_a_copy_of_the_member_directory() {
    if !can_trace() {
        return;
    }
    let directory = TestDir::new("etcd-slow-marker");
    let [client, peer] = std::array::from_fn(|_| free_port());
    let marker = directory.path().join("a.etcd/member/snap/db");
    let fast = etcd(&directory, "a", &[client], &[peer]);
    let mut slow = Command::new("strace");
    slow.args(["-D", "-f", "-qq", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e"]);
    slow.args(["inject=fsync,fdatasync:delay_exit=1200000", "-P"])
        .arg(directory.path().join("a.etcd/member-stamp.new"));
    slow.arg(fast.get_program()).args(fast.get_args());
    slow.current_dir(directory.path()).env("ETCD_NAME", "a").env("QUORATE_DIALECT", "etcd");
    let mut node = Process::start(slow, &directory.path().join("a.log"));
    wait_log(&node, READY);
    let hot_copy = fs::read(&marker).expect("there is a marker");
    node.signal(Signal::TERM);
    assert_eq!(node.wait().code(), Some(0));

    fs::write(&marker, hot_copy).expect("the directory is writable");
    let node = Process::start(fast, &directory.path().join("a-again.log"));
    wait_log(&node, "member/ was replaced by a copy");
}

#[test]
fn an_updated_peer_url_is_stored_once_the_file_can_be_written() {
    let directory = TestDir::new("etcd-peer-addresses");
    let [client, peer, moved] = std::array::from_fn(|_| free_port());
    let file = directory.path().join("a.etcd/peer-addresses");
    let node = Process::start(etcd(&directory, "a", &[client], &[peer]), &directory.path().join("a.log"));
    wait_log(&node, READY);
    // As a migration leaves it.
    fs::write(&file, format!("127.0.0.1:{peer}\n")).expect("the directory is writable");
    let obstacle = file.with_added_extension("new");
    fs::create_dir(&obstacle).expect("the directory is writable");
    let mut client = http::Client::new(client, DEADLINE);
    let members = client.send("POST", "/v3/cluster/member/list", Some(b"{}")).expect("it serves").json();
    let update = json!({"ID": members["members"][0]["ID"], "peerURLs": [urls(&[moved])]}).to_string();
    let updated = client.send("POST", "/v3/cluster/member/update", Some(update.as_bytes())).expect("it serves");
    assert_eq!(updated.status, 200);
    // Several rounds of maintenance fail.
    pause(Duration::from_secs(1));
    wait_log(&node, "cannot store the peer addresses");

    fs::remove_dir(&obstacle).expect("the directory is writable");
    eventually("the file has the new address", DEADLINE, || {
        let stored = fs::read_to_string(&file).expect("the file is replaced atomically");
        if stored == format!("127.0.0.1:{moved}\n") { Ok(()) } else { Err(stored) }
    });
}
