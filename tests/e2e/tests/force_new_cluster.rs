//! `--force-new-cluster`, and recovery from a backup where the flag cannot help.

use std::fs;

use e2e::{Cluster, DEADLINE, Signal, TestDir, eventually, http, output, quorate, start_node, wait_voters};

#[test]
fn survivor_of_quorum_loss_serves_only_when_forced() {
    let mut cluster = Cluster::started("force", 3);
    let survivor = cluster.wait_leader();
    cluster.put(survivor, "a", "1");
    let old = cluster.nodes[survivor].nodes().expect("it serves").cluster_id;
    for node in &mut cluster.nodes[..3] {
        node.kill();
    }
    let [gone, other] = [(survivor + 1) % 3, (survivor + 2) % 3];

    // Without the flag the node serves nothing, and reports why. With a wrong data directory it does not start.
    cluster.start(survivor);
    let port = cluster.nodes[survivor].api_port;
    eventually("it runs", DEADLINE, || http::get(port, "/healthz").map(drop));
    assert_ne!(http::get(port, "/readyz").expect("the node responds").status, 200);
    let response = http::get(port, "/kv/a").expect("the node responds");
    assert_eq!(response.status, 503, "{}", response.text());
    cluster.nodes[survivor].kill();
    let directory = TestDir::new("force-empty");
    let mut wrong = quorate();
    wrong.current_dir(directory.path()).args(["--force-new-cluster", "--api-addr", "127.0.0.1:0"]);
    wrong.args(["--peer-url", &format!("127.0.0.1:{}", e2e::free_port())]);
    let output = output(wrong);
    let stderr = String::from_utf8(output.stderr).expect("UTF-8");
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    assert!(stderr.contains("./data has no data of a cluster"), "{stderr}");

    // With the flag and its old member list, the node serves all data in a new cluster. The flag may stay set.
    for _ in 0..2 {
        let mut command = cluster.command(survivor);
        command.arg("--force-new-cluster");
        cluster.nodes[survivor].start(command);
        cluster.nodes[survivor].wait_ready();
        assert_eq!(cluster.list(survivor).found.len(), 1);
        assert_eq!(cluster.nodes[survivor].stop(Signal::TERM).code(), Some(0));
    }
    let mut command = cluster.command(survivor);
    command.env("QUORATE_FORCE_NEW_CLUSTER", "true");
    cluster.nodes[survivor].start(command);
    cluster.nodes[survivor].wait_ready();
    let log = fs::read_to_string(&cluster.nodes[survivor].log).expect("it logs");
    assert_eq!(log.matches("is now the only member of a new cluster").count(), 1, "{log}");
    assert_eq!(log.matches("an earlier start has done it").count(), 2, "{log}");
    cluster.put(survivor, "b", "2");

    // A former member with its old data is rejected, with a reason. After its data is wiped it can join, even with the
    // old member list.
    cluster.start(gone);
    let log = cluster.nodes[gone].log.clone();
    eventually("the old node is rejected", DEADLINE, || {
        let log = fs::read_to_string(&log).map_err(|error| error.to_string())?;
        if log.contains("rejects this node") && log.contains(&format!("the dialling node is in {old}")) {
            Ok(())
        } else {
            Err(log)
        }
    });
    cluster.nodes[gone].kill();
    for index in [gone, other] {
        fs::remove_dir_all(&cluster.nodes[index].data_dir).expect("it is there");
    }
    let first = format!("127.0.0.1:{}", cluster.nodes[survivor].peer_port);
    start_node(&mut cluster.nodes[gone], &["--join", &first]);
    cluster.start(other);
    let mut names: Vec<_> = cluster.nodes.iter().map(|node| node.name.as_str()).collect();
    names.sort_unstable();
    let nodes = wait_voters(&cluster.nodes[survivor], &names);
    assert_ne!(nodes.cluster_id, old);
    cluster.nodes[other].wait_ready();
    let found = cluster.nodes[other].client().get("b", false).done().expect("a healthy cluster").found;
    assert_eq!(found.expect("it was written").value, "2");
}

#[test]
fn in_memory_node_without_quorum_serves_a_stale_backup() {
    let mut cluster = Cluster::new("force-memory", 3);
    cluster.flags = ["--store", "memory"].map(str::to_owned).to_vec();
    for index in 0..3 {
        cluster.start(index);
    }
    let survivor = cluster.wait_leader();
    cluster.put(survivor, "a", "1");
    for index in (0..3).filter(|index| *index != survivor) {
        cluster.nodes[index].kill();
    }
    let api = format!("127.0.0.1:{}", cluster.nodes[survivor].api_port);
    let file = cluster.directory().path().join("backup");
    let data = cluster.directory().path().join("restored");
    let run = |words: &[&str]| {
        let mut command = quorate();
        command.args(words);
        output(command)
    };
    let file = file.to_str().expect("UTF-8");
    let data = data.to_str().expect("UTF-8");
    let rejected = run(&["backup", file, "--api", &api]);
    assert_eq!(rejected.status.code(), Some(1), "{rejected:?}");
    assert_eq!(run(&["backup", file, "--api", &api, "--stale"]).status.code(), Some(0));
    let forced = run(&["--store", "memory", "--force-new-cluster", "--api-addr", "127.0.0.1:0"]);
    let stderr = String::from_utf8(forced.stderr).expect("UTF-8");
    assert!(forced.status.code() == Some(1) && stderr.contains("restore a backup"), "{stderr}");
    cluster.nodes[survivor].kill();
    assert_eq!(run(&["restore", file, "--data-dir", data]).status.code(), Some(0));
    let node = &mut cluster.nodes[survivor];
    node.data_dir = data.into();
    start_node(node, &[]);
    node.wait_ready();
    let found = node.client().get("a", false).done().expect("a healthy cluster").found;
    assert_eq!(found.expect("it was written").value, "1");
}

#[test]
fn backup_taken_just_after_a_restore_repeats_no_fencing_token() {
    let mut cluster = Cluster::started("restore-twice", 1);
    cluster.put(0, "a", "1");
    let directory = cluster.directory().path().to_owned();
    let node = &mut cluster.nodes[0];
    let mut tokens = Vec::new();
    for round in 0..3 {
        let file = directory.join(format!("backup-{round}"));
        let mut backup = quorate();
        backup.arg("backup").arg(&file).args(["--api", &format!("127.0.0.1:{}", node.api_port)]);
        assert_eq!(output(backup).status.code(), Some(0));
        let lock = http::Client::new(node.api_port, DEADLINE).send("POST", "/locks/job", None).expect("a response");
        tokens.push(lock.json()["token"].as_u64().expect("a token"));

        node.kill();
        node.data_dir = directory.join(format!("restored-{round}"));
        let mut restore = quorate();
        restore.arg("restore").arg(&file).arg("--data-dir").arg(&node.data_dir);
        assert_eq!(output(restore).status.code(), Some(0));
        start_node(node, &[]);
        node.wait_ready();
    }
    assert!(tokens.is_sorted_by(|earlier, later| earlier < later), "{tokens:?}");
}
