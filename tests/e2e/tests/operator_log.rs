//! The operator's log. A node keeps working if its log is not read.

use std::io::{ErrorKind, PipeReader, PipeWriter, Write, pipe};
use std::process::{Command, Stdio};
use std::time::Duration;

use e2e::{
    Cluster, DEADLINE, Node, Signal, TestDir, can_trace, eventually, http, output, pause, quorate, run_cli, start_node,
};
use rustix::io::ioctl_fionbio;

/// A full pipe whose reader has stopped reading.
fn full_pipe() -> (PipeReader, PipeWriter) {
    let (reader, mut writer) = pipe().expect("a pipe");
    ioctl_fionbio(&writer, true).expect("it is a pipe");
    for size in [4096, 1] {
        let error = loop {
            if let Err(error) = writer.write(&vec![b'\n'; size]) {
                break error;
            }
        };
        assert_eq!(error.kind(), ErrorKind::WouldBlock);
    }
    ioctl_fionbio(&writer, false).expect("it is a pipe");
    (reader, writer)
}

#[test]
fn full_log_pipe_does_not_block_the_node() {
    let mut cluster = Cluster::new("log-full-pipe", 1);
    let (reader, writer) = full_pipe();
    let mut command = cluster.command(0);
    command.args(["--log-level", "trace"]);
    cluster.nodes[0].start_into(command, writer.into());
    cluster.nodes[0].wait_ready();
    for number in 0..50 {
        cluster.put(0, "a", &number.to_string());
    }
    assert_eq!(cluster.nodes[0].stop(Signal::TERM).code(), Some(0));
    drop(reader);
}

/// Runs `quorate` with these arguments in a shell, with stderr redirected by `redirect`. Returns the exit code.
fn exit_code(words: &[&str], redirect: &str, stderr: Stdio) -> Option<i32> {
    let mut command = Command::new("sh");
    command.args(["-c", &format!("exec \"$0\" \"$@\" {redirect}")]).arg(quorate().get_program()).args(words);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(stderr).status().expect("a shell").code()
}

#[test]
fn exit_codes_are_unchanged_when_stderr_is_closed() {
    let directory = TestDir::new("log-codes");
    let file = directory.path().join("file");
    std::fs::write(&file, "").expect("the test's directory is writable");
    // An unknown flag, and a data directory that cannot be created.
    let data_dir = file.join("data").display().to_string();
    let peer_url = format!("127.0.0.1:{}", e2e::free_port());
    let serve = ["--api-addr", "127.0.0.1:0", "--peer-url", &peer_url, "--data-dir", &data_dir];
    for (words, expected) in [(&["--no-such-flag"][..], 2), (&serve, 4)] {
        assert_eq!(exit_code(words, "2>&-", Stdio::null()), Some(expected), "stderr is closed: {words:?}");
        let (reader, writer) = pipe().expect("a pipe");
        drop(reader);
        assert_eq!(exit_code(words, "", writer.into()), Some(expected), "stderr is not read: {words:?}");
        let mut run = quorate();
        run.args(words);
        let run = output(run);
        let last = String::from_utf8(run.stderr).expect("UTF-8").lines().last().unwrap_or_default().to_owned();
        assert!(run.status.code() == Some(expected) && last.starts_with("quorate: "), "{last}");
    }
}

/// Waits for a log line that contains all `words`, and returns it.
fn wait_log(node: &mut Node, words: &[&str]) -> String {
    let name = node.name.clone();
    eventually(&format!("{name} logs {words:?}"), DEADLINE, || {
        let log = node.process().log();
        let line = log.lines().rev().find(|line| words.iter().all(|word| line.contains(word)));
        line.map(str::to_owned).ok_or_else(|| format!("{} lines of others", log.lines().count()))
    })
}

#[test]
fn leader_changes_and_quorum_loss_are_logged_with_reasons() {
    let mut cluster = Cluster::started("log-story", 3);
    let name = |index: usize| format!("n{}", index + 1);
    let first = cluster.wait_leader();
    wait_log(&mut cluster.nodes[first], &[&format!("{} (", name(first)), "leads: the first leader"]);

    cluster.nodes[first].kill();
    let second = cluster.wait_leader();
    let third = 3 - first - second;
    wait_log(&mut cluster.nodes[third], &[&format!("{} (", name(second)), "leads: the process of", &name(first)]);
    let line = wait_log(&mut cluster.nodes[third], &["is missing", &name(first), "refused"]);
    assert!(line.contains("\"level\":\"INFO\""), "{line}");

    cluster.start(first);
    cluster.wait_leader();
    cluster.nodes[second].stop(Signal::TERM);
    let leader = cluster.wait_leader();
    let follower = 3 - second - leader;
    wait_log(&mut cluster.nodes[follower], &[&format!("{} (", name(leader)), &name(second), "handed leadership over"]);

    cluster.nodes[follower].kill();
    wait_log(&mut cluster.nodes[leader], &["\"level\":\"WARN\"", "no quorum", &name(follower)]);
    cluster.start(follower);
    wait_log(&mut cluster.nodes[leader], &["there is a quorum again"]);
    let (_, list, _) = run_cli(&cluster.nodes[leader], "member list");
    assert!(
        list.lines().any(|line| line.starts_with(&format!("{}: ", name(second))) && line.contains("refused")),
        "{list}"
    );

    for index in [leader, follower] {
        let log = cluster.nodes[index].process().log();
        assert!(!log.contains("NodeId("), "ids are 16 hexadecimal digits");
        assert!(log.lines().count() < 50, "{} lines for four incidents", log.lines().count());
    }
}

#[test]
fn join_failures_are_logged_once_per_reason_and_peer() {
    let directory = TestDir::new("log-reasons");
    let mut nodes = [Node::new("n1", &directory), Node::new("n2", &directory)];
    // One peer is down, and the other is waiting too.
    let join = format!("127.0.0.1:{},127.0.0.1:{}", e2e::free_port(), nodes[1].peer_port);
    start_node(&mut nodes[1], &["--initial-cluster-state", "existing"]);
    start_node(&mut nodes[0], &["--join", &join]);
    let count = |node: &mut Node| node.process().log().lines().filter(|line| line.contains("is missing")).count();
    eventually("both reasons", DEADLINE, || match count(&mut nodes[0]) {
        2 => Ok(()),
        lines => Err(format!("{lines} lines")),
    });
    // The node polls its peers three times a second.
    pause(Duration::from_secs(3));
    assert_eq!(count(&mut nodes[0]), 2);
    let ready = http::get(nodes[0].api_port, "/readyz").expect("the node responds");
    assert!(ready.status == 503 && ready.text().contains("refused"), "{}", ready.text());
    let members = http::get(nodes[0].api_port, "/cluster/nodes").expect("the node responds").json();
    assert_eq!(members["missing"].as_array().map(Vec::len), Some(2), "{members}");
}

#[test]
fn slow_syncs_are_logged_once() {
    if !can_trace() {
        return;
    }
    let mut cluster = Cluster::new("log-slow-disk", 1);
    let mut command = Command::new("strace");
    command.args(["-D", "-f", "-qq", "-o", "/dev/null", "-e", "trace=fdatasync", "-e"]);
    command.arg("inject=fdatasync:delay_exit=400000").arg(quorate().get_program());
    cluster.add_flags(&mut command, 0);
    cluster.nodes[0].start(command);
    cluster.nodes[0].wait_ready();
    for number in 0..4 {
        cluster.put(0, "a", &number.to_string());
    }
    wait_log(&mut cluster.nodes[0], &["\"level\":\"WARN\"", "the disk is slow", " ms"]);
    let log = cluster.nodes[0].process().log();
    assert_eq!(log.matches("the disk is slow").count(), 1);
}

#[test]
fn a_size_limit_that_overtakes_a_compaction_is_logged() {
    let mut cluster = Cluster::started("log-outgrown", 1);
    let mut client = http::Client::new(cluster.nodes[0].api_port, DEADLINE);
    let mut send =
        |method: &str, path: &str, body: &str| client.send(method, path, Some(body.as_bytes())).expect("a response");
    assert_eq!(send("PUT", "/cluster/history", r#"{"keep_bytes": 10000}"#).status, 200);
    for _ in 0..40 {
        cluster.put(0, "a", &format!("\"{}\"", "x".repeat(1_000)));
    }
    assert!(send("POST", "/v3/kv/compaction", r#"{"revision": 3}"#).text().contains("compacted"));
    assert!(cluster.nodes[0].stop(Signal::TERM).success());
    let log = std::fs::read_to_string(&cluster.nodes[0].log).expect("it logged");
    assert!(log.contains("has overtaken a client's own compaction"), "{log}");
}
