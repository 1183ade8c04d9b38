//! Situations from the issue trackers of other clustered stores, with real processes.

use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use e2e::{
    Cluster, DEADLINE, Node, Process, Signal, TestDir, cli_ok, eventually, http, output, pause, quorate, start_node,
    wait_voters,
};

/// Runs `quorate` with these arguments to completion.
fn run(words: &[&str]) -> Output {
    let mut command = quorate();
    command.args(words);
    output(command)
}

fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

#[test]
fn a_node_that_was_restored_beside_its_old_cluster_is_not_ready() {
    let mut cluster = Cluster::started("restored-beside", 3);
    cluster.put(0, "price", "1");
    let backup = cluster.directory().path().join("backup");
    let api = format!("127.0.0.1:{}", cluster.nodes[0].api_port);
    assert!(run(&["backup", text(&backup), "--api", &api]).status.success());
    cluster.put(0, "price", "2");
    cluster.nodes[0].kill();
    fs::remove_dir_all(&cluster.nodes[0].data_dir).expect("it is there");
    let data = cluster.nodes[0].data_dir.clone();
    assert!(run(&["restore", text(&backup), "--name", "n1", "--data-dir", text(&data)]).status.success());
    cluster.start(0);
    let port = cluster.nodes[0].api_port;
    let others = [1, 2].map(|index: usize| cluster.nodes[index].peer_port.to_string());
    eventually("/readyz names the other nodes", DEADLINE, || {
        let response = http::get(port, "/readyz")?;
        let named = others.iter().all(|port| response.text().contains(port));
        if response.status == 503 && named { Ok(()) } else { Err(response.text().to_owned()) }
    });
    assert_eq!(http::get(port, "/health").expect("a response").status, 503);
    assert_eq!(http::Client::new(port, DEADLINE).send("PUT", "/kv/price", Some(b"3")).expect("a response").status, 503);
    // The two others are a majority.
    cluster.nodes[1].wait_ready();
    cluster.nodes[2].wait_ready();

    // No other cluster uses these addresses any more: the restored cluster is the only one.
    for index in [1, 2] {
        cluster.nodes[index].kill();
        fs::remove_dir_all(&cluster.nodes[index].data_dir).expect("it is there");
        cluster.start(index);
    }
    for node in &mut cluster.nodes[..3] {
        node.wait_ready();
    }
    assert_eq!(cluster.list(2).found[0].value, "1");
}

#[test]
fn one_node_with_a_wrong_name_does_not_stop_the_others() {
    let mut cluster = Cluster::new("wrong-name", 3);
    cluster.start(0);
    cluster.start(2);
    let wrong = replaced(&cluster.command(1), "n2", "n1");
    cluster.nodes[1].start(wrong);
    assert_eq!(cluster.nodes[1].wait_exit().code(), Some(5));
    let log = fs::read_to_string(&cluster.nodes[1].log).expect("it logs");
    assert!(log.contains("\"n2\" at the address of this node, which was started with the name \"n1\""), "{log}");
    cluster.start(1);
    for node in &mut cluster.nodes[..3] {
        node.wait_ready();
    }
}

/// The same command with one argument replaced.
fn replaced(command: &Command, word: &str, other: &str) -> Command {
    let mut new = quorate();
    new.args(command.get_args().map(|arg| if arg == word { other.as_ref() } else { arg }));
    new
}

#[test]
fn restart_with_a_new_name_renames_the_member_unless_taken() {
    let mut cluster = Cluster::started("renamed", 3);
    assert_eq!(cluster.nodes[1].stop(Signal::TERM).code(), Some(0));
    let flags = |node: &Node, name: &str| {
        let mut command = quorate();
        command.args(["--name", name, "--api-addr", &format!("127.0.0.1:{}", node.api_port), "--data-dir"]);
        command.arg(&node.data_dir).args(["--peer-url", &format!("127.0.0.1:{}", node.peer_port)]);
        command
    };
    let taken = flags(&cluster.nodes[1], "n3");
    cluster.nodes[1].start(taken);
    assert_eq!(cluster.nodes[1].wait_exit().code(), Some(5));
    let log = fs::read_to_string(&cluster.nodes[1].log).expect("it logs");
    assert!(log.contains("another member's: the cluster knows this one as \\\"n2\\\""), "{log}");

    let free = flags(&cluster.nodes[1], "b");
    cluster.nodes[1].start(free);
    wait_voters(&cluster.nodes[0], &["b", "n1", "n3"]);
    cli_ok(&cluster.nodes[0], "member remove b");
    assert_eq!(cluster.nodes[1].wait_exit().code(), Some(5));
}

#[test]
fn data_directory_and_ignored_settings_are_logged() {
    let directory = TestDir::new("says-where");
    let mut node = Node::new("a", &directory);
    start_node(&mut node, &[]);
    node.wait_ready();
    // SIGHUP arrives when a terminal is closed or a log is rotated.
    node.process().signal(Signal::HUP);
    let log = node.log.clone();
    let wait_log = |parts: &[&str]| {
        eventually("the log line appears", DEADLINE, || {
            let log = fs::read_to_string(&log).map_err(|error| error.to_string())?;
            if log.lines().any(|line| parts.iter().all(|part| line.contains(part))) { Ok(()) } else { Err(log) }
        });
    };
    wait_log(&["SIGHUP", "ignored"]);
    wait_log(&["\"data_dir\":\"/", "new: this node begins with nothing"]);
    assert!(run(&["ready", "--api", &format!("127.0.0.1:{}", node.api_port)]).status.success());
    assert_eq!(node.stop(Signal::TERM).code(), Some(0));
    assert_eq!(run(&["ready", "--api", &format!("127.0.0.1:{}", node.api_port)]).status.code(), Some(1));

    let mut command = quorate();
    command.args(["--api-addr", &format!("127.0.0.1:{}", node.api_port), "--data-dir"]).arg(&node.data_dir);
    command.args(["--peer-url", &format!("127.0.0.1:{}", node.peer_port)]).env("QUORATE_STORE", "memory");
    // An empty variable counts as unset. Kubernetes sets QUORATE_PORT for a service called quorate.
    command.env("QUORATE_JOIN", "").env("QUORATE_PORT", "tcp://10.0.0.1:80").env("QUORATE_IMAGE", "quorate");
    node.start(command);
    node.wait_ready();
    wait_log(&["--store memory", "a\""]);
    wait_log(&["WARN", "QUORATE_IMAGE", "is unknown"]);
    assert!(!fs::read_to_string(&log).expect("it logs").contains("QUORATE_PORT"));
}

#[test]
fn stopping_leader_transfers_leadership_before_draining_clients() {
    let mut cluster = Cluster::started("slow-client", 3);
    let leader = cluster.wait_leader();
    let mut slow = TcpStream::connect(("127.0.0.1", cluster.nodes[leader].api_port)).expect("it listens");
    slow.write_all(b"PUT /kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\n1").expect("it is sent");
    // Wait until the node serves the request: so far only the kernel may have accepted the connection.
    cluster.put(leader, "b", "1");
    cluster.nodes[leader].process().signal(Signal::TERM);
    let other = &cluster.nodes[(leader + 1) % 3];
    let old = cluster.nodes[leader].name.clone();
    eventually("another leads", DEADLINE, || match other.nodes()?.with_status("leader") {
        leaders if !leaders.is_empty() && !leaders.contains(old.as_str()) => Ok(()),
        leaders => Err(format!("{leaders:?}")),
    });
    assert!(cluster.nodes[leader].process().exit_status().is_none(), "it waits for the client");
    // A supervisor may forward a signal that the terminal has already sent.
    cluster.nodes[leader].process().signal(Signal::INT);
    pause(Duration::from_millis(500));
    assert!(cluster.nodes[leader].process().exit_status().is_none(), "that is the same request");
    assert_eq!(cluster.nodes[leader].stop(Signal::TERM).code(), Some(1));
    let log = fs::read_to_string(&cluster.nodes[leader].log).expect("it logs");
    assert!(log.contains("a second SIGTERM"), "{log}");
}

#[test]
fn backups_are_private_and_work_with_pipes_and_new_volumes() {
    let directory = TestDir::new("backups");
    let mut node = Node::new("a", &directory);
    start_node(&mut node, &[]);
    node.wait_ready();
    node.client().put("a", "1").done().expect("it is written");
    let api = format!("127.0.0.1:{}", node.api_port);
    let piped = run(&["backup", "-", "--api", &api]);
    let printed = String::from_utf8_lossy(&piped.stderr).into_owned();
    assert!(
        piped.status.success() && printed.lines().last().is_some_and(|last| last.starts_with("1 key, ")),
        "{printed}"
    );
    let file = directory.path().join("backup");
    let volume = directory.path().join("volume");
    assert!(run(&["backup", text(&file), "--api", &api]).status.success());
    // The two backups differ: the second contains the record of the first.
    let from_pipe = directory.path().join("piped");
    fs::write(&from_pipe, &piped.stdout).expect("the test's directory is writable");
    let restored = run(&["restore", text(&from_pipe), "--data-dir", text(&directory.path().join("from-pipe"))]);
    assert!(restored.status.success() && restored.stdout.starts_with(b"restored 1 key as "), "{restored:?}");
    let mode = |path: &Path| fs::metadata(path).expect("it is there").permissions().mode() & 0o777;
    assert_eq!([mode(&file), mode(&node.data_dir), mode(&node.data_dir.join("identity"))], [0o600, 0o700, 0o600]);

    fs::create_dir_all(volume.join("lost+found")).expect("the test's directory is writable");
    let restored = run(&["restore", text(&file), "--data-dir", text(&volume)]);
    let printed = String::from_utf8_lossy(&restored.stdout).into_owned();
    assert!(restored.status.success() && printed.starts_with("restored 1 key as "), "{restored:?}");

    // An interrupted backup leaves no file behind.
    node.process().signal(Signal::STOP);
    let mut command = quorate();
    command.args(["backup", text(&directory.path().join("nightly")), "--api", &api]);
    let mut interrupted = Process::start(command, &directory.path().join("interrupted.log"));
    let parts = || {
        let names = fs::read_dir(directory.path()).expect("it is there").flatten().map(|entry| entry.file_name());
        names.filter(|name| name.to_string_lossy().ends_with(".part")).count()
    };
    eventually("the backup has started", DEADLINE, || if parts() == 1 { Ok(()) } else { Err("it has not".to_owned()) });
    interrupted.signal(Signal::INT);
    assert_eq!((interrupted.wait().code(), parts()), (Some(1), 0));
    node.process().signal(Signal::CONT);
}

/// etcd clients compare revisions, whichever API created them.
#[test]
fn restore_never_reuses_a_revision() {
    let directory = TestDir::new("restored-history");
    let mut node = Node::new("n1", &directory);
    start_node(&mut node, &[]);
    node.wait_ready();
    let mut http = http::Client::new(node.api_port, DEADLINE);
    let kept = http.send("PUT", "/cluster/history", Some(b"{\"keep_seconds\": 60}")).expect("a response");
    assert_eq!(kept.status, 200, "{kept:?}");
    let put = |node: &Node, value: &str| node.client().put("price", value).done().expect("it is written").revision;
    put(&node, "1");
    let backup = directory.path().join("backup");
    let api = format!("127.0.0.1:{}", node.api_port);
    assert!(run(&["backup", text(&backup), "--api", &api]).status.success());
    let lost = put(&node, "2");
    node.kill();
    node.data_dir = directory.path().join("restored");
    assert!(run(&["restore", text(&backup), "--data-dir", text(&node.data_dir)]).status.success());
    start_node(&mut node, &[]);
    node.wait_ready();
    assert!(put(&node, "3") > lost + 1_000_000);
}

#[test]
fn interrupted_restore_does_not_start_and_can_be_retried() {
    let directory = TestDir::new("half-restored");
    let mut node = Node::new("a", &directory);
    start_node(&mut node, &[]);
    node.wait_ready();
    node.client().put("a", "1").done().expect("it is written");
    let file = directory.path().join("backup");
    let cut = directory.path().join("cut");
    let api = format!("127.0.0.1:{}", node.api_port);
    let volume = directory.path().join("volume");
    // No node runs at the first address.
    let apis = format!("127.0.0.1:{},{api}", e2e::free_port());
    assert!(run(&["backup", text(&file), "--api", &apis]).status.success());
    let backup = fs::read(&file).expect("it is there");
    fs::write(&cut, &backup[..backup.len() - 5]).expect("the test's directory is writable");
    let restore = |from: &Path| run(&["restore", text(from), "--data-dir", text(&volume)]);
    assert_eq!(restore(&cut).status.code(), Some(3));
    for words in [&["--data-dir", text(&volume), "--api-addr", "127.0.0.1:0"][..], &["inspect", text(&volume)]] {
        let rejected = run(words);
        let printed = [rejected.stdout, rejected.stderr].concat();
        let printed = String::from_utf8_lossy(&printed);
        assert!(rejected.status.code() == Some(3) && printed.contains("not completed"), "{words:?}: {printed}");
    }
    assert!(restore(&file).status.success());
    assert!(run(&["inspect", text(&volume)]).status.success());
}

#[test]
fn commands_default_to_the_local_node_and_give_relevant_hints() {
    let directory = TestDir::new("own-environment");
    let mut node = Node::new("a", &directory);
    start_node(&mut node, &[]);
    node.wait_ready();
    let here = |words: &[&str]| {
        let mut command = quorate();
        command.args(words).env("QUORATE_API_ADDR", format!(":{}", node.api_port));
        output(command)
    };
    assert!(here(&["ready"]).status.success());
    // The quorum is intact: only the address is wrong.
    let unreachable = format!("127.0.0.1:{}", e2e::free_port());
    let rejected = here(&["member", "add", "b", &unreachable]);
    let printed = String::from_utf8_lossy(&rejected.stderr).into_owned();
    assert!(printed.contains("start it first") && !printed.contains("majority"), "{printed}");
}

#[test]
fn file_size_limit_error_names_the_file() {
    let directory = TestDir::new("file-size");
    let mut command = Command::new("sh");
    command.args(["-c", "ulimit -f 1000; exec \"$@\"", "sh"]).arg(quorate().get_program());
    command.args(["--api-addr", "127.0.0.1:0", "--peer-url", &format!("127.0.0.1:{}", e2e::free_port())]);
    let ended = output({
        command.arg("--data-dir").arg(directory.path().join("data"));
        command
    });
    let printed = String::from_utf8_lossy(&ended.stderr).into_owned();
    assert!(ended.status.code() == Some(4) && printed.contains("reserve: File too large"), "{printed}");
}
