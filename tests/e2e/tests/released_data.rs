//! Data directories, backups and archives of earlier releases (`tests/e2e/data`) open without losing a document.

use std::fs;
use std::path::Path;
use std::process::Command;

use e2e::{DEADLINE, Node, Signal, TestDir, can_trace, eventually, http, output, quorate, start_node, wait_voters};
use serde_json::{Map, Value, json};

const RELEASES: [&str; 5] = ["f27805c", "0701011", "0780322", "3feb572", "dd2b5f45"];

/// Unpacks the data that a release wrote.
fn unpacked(release: &str) -> TestDir {
    let directory = TestDir::new(release);
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("data").join(format!("{release}.tar.gz"));
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(&archive).arg("-C").arg(directory.path());
    let output = output(tar);
    assert!(output.status.success(), "{}: {}", archive.display(), String::from_utf8_lossy(&output.stderr));
    directory
}

/// A node with new addresses and the release's data directory `data`.
fn node(name: &str, data: &str, directory: &TestDir) -> Node {
    let mut node = Node::new(name, directory);
    node.data_dir = directory.path().join(data);
    node
}

/// The documents that the release returned, with their revisions.
fn expected_items(directory: &TestDir, listing: &str) -> Value {
    let listing = fs::read(directory.path().join(listing)).expect("it is in the archive");
    items(&serde_json::from_slice(&listing).expect("JSON"))
}

/// The release's responses, by the path of each request.
fn recorded_responses(directory: &TestDir, file: &str) -> Map<String, Value> {
    serde_json::from_slice(&fs::read(directory.path().join(file)).expect("it is in the archive")).expect("JSON")
}

fn items(listing: &Value) -> Value {
    assert!(listing["items"].as_array().is_some_and(|items| items.len() >= 9), "{listing}");
    listing["items"].clone()
}

/// Asserts that the node has exactly these documents.
fn assert_items(node: &mut Node, documents: &Value, what: &str) {
    node.wait_ready();
    let response = http::get(node.api_port, "/kv?limit=1000").expect("it is ready");
    assert_eq!((&items(&response.json()), response.status), (documents, 200), "{what}");
}

fn inspect(dir: &Path) -> String {
    let mut command = quorate();
    command.arg("inspect").arg(dir);
    let output = output(command);
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    assert!(output.status.success(), "{text}");
    text
}

#[test]
fn released_data_directory_opens_with_all_acknowledged_writes() {
    for release in RELEASES {
        let directory = unpacked(release);
        let mut node = node("n1", "alone", &directory);
        let documents = expected_items(&directory, "alone.json");
        let cluster = |text: &str| text.lines().find(|line| line.starts_with("bootstrap  cluster ")).map(str::to_owned);
        let before = cluster(&inspect(&node.data_dir));
        assert!(before.is_some(), "{release}");
        for _ in 0..2 {
            start_node(&mut node, &[]);
            assert_items(&mut node, &documents, release);
            assert!(node.stop(Signal::TERM).success(), "{release}");
        }
        assert_eq!(cluster(&inspect(&node.data_dir)), before, "{release}");
        start_node(&mut node, &[]);
        node.wait_ready();
        node.client().put("new", "1").done().expect("it accepts writes");
    }
}

/// Starts a node that is killed at the `number`-th rename, unlink, truncate or sync of any thread. Returns whether it
/// became ready.
fn start_and_kill(node: &mut Node, number: usize) -> bool {
    let calls = "rename,renameat,renameat2,unlink,unlinkat,ftruncate,fsync,fdatasync";
    let mut command = Command::new("strace");
    command.args(["-D", "-f", "-qq", "-o", "/dev/null", "-e", &format!("trace={calls}"), "-e"]);
    command.arg(format!("inject={calls}:signal=KILL:when={number}")).arg(quorate().get_program());
    command.args(["--name", &node.name, "--api-addr", &format!("127.0.0.1:{}", node.api_port)]);
    command.args(["--peer-url", &format!("127.0.0.1:{}", node.peer_port), "--data-dir"]).arg(&node.data_dir);
    node.start(command);
    let is_ready = eventually("it is killed, or ready", DEADLINE, || match node.process().exit_status() {
        Some(_) => Ok(false),
        None => http::get(node.api_port, "/readyz")
            .and_then(|response| if response.status == 200 { Ok(true) } else { Err(response.text().to_owned()) }),
    });
    node.kill();
    is_ready
}

#[test]
fn crash_during_the_first_start_loses_no_data() {
    if !can_trace() {
        return;
    }
    for number in 1.. {
        let directory = unpacked(RELEASES[0]);
        let mut node = node("n1", "alone", &directory);
        let is_ready = start_and_kill(&mut node, number);
        start_node(&mut node, &[]);
        assert_items(&mut node, &expected_items(&directory, "alone.json"), &format!("killed at call {number}"));
        if is_ready {
            assert!(number > 3, "it was never killed");
            return;
        }
    }
}

#[test]
fn released_cluster_with_a_joined_member_restarts() {
    for release in RELEASES {
        let directory = unpacked(release);
        let documents = expected_items(&directory, "cluster.json");
        let mut nodes = ["n1", "n2"].map(|name| node(name, name, &directory));
        // The nodes have new addresses, and find each other through this list.
        let peers = nodes.each_ref().map(|node| format!("{}=127.0.0.1:{}", node.name, node.peer_port)).join(",");
        for node in &mut nodes {
            start_node(node, &["--initial-cluster", &peers]);
        }
        for node in &mut nodes {
            assert_items(node, &documents, release);
            wait_voters(node, &["n1", "n2"]);
        }
    }
}

#[test]
fn a_new_cluster_is_forced_from_the_data_of_the_first_release() {
    let directory = unpacked(RELEASES[0]);
    let documents = expected_items(&directory, "cluster.json");
    for name in ["n1", "n2"] {
        let mut node = node(name, name, &directory);
        start_node(&mut node, &["--force-new-cluster"]);
        assert_items(&mut node, &documents, name);
        wait_voters(&node, &[name]);
    }
}

#[test]
fn a_backup_is_restored() {
    for release in RELEASES {
        let directory = unpacked(release);
        let mut node = node("n1", "restored", &directory);
        let restore = |dir: &Path| {
            let mut command = quorate();
            command.arg("restore").arg(directory.path().join("backup")).arg("--data-dir").arg(dir);
            output(command)
        };
        let rejected = restore(&directory.path().join("alone"));
        assert!(String::from_utf8_lossy(&rejected.stderr).contains("is not empty"), "{release}: {rejected:?}");
        assert!(restore(&node.data_dir).status.success(), "{release}");
        start_node(&mut node, &[]);
        assert_items(&mut node, &expected_items(&directory, "backup.json"), release);
        // The restored node can be backed up again.
        let copy = directory.path().join("again");
        eventually("a backup", DEADLINE, || {
            let mut command = quorate();
            command.arg("backup").arg(&copy).args(["--api", &format!("127.0.0.1:{}", node.api_port)]);
            let output = output(command);
            if output.status.success() { Ok(()) } else { Err(format!("{output:?}")) }
        });
    }
}

/// A request by the user `ann`, who may read and write below `app/`.
fn as_ann(node: &Node, method: &str, target: &str) -> http::Response {
    let headers = [("authorization", "Basic YW5uOm9sZC1hbm4=")];
    http::Client::new(node.api_port, DEADLINE).send_with(method, target, &headers, None).expect("a response")
}

/// Asserts that the node has the lease, the users and the permissions of `full/`. Revokes the lease.
fn assert_lease_and_users(node: &Node) {
    assert_eq!(http::get(node.api_port, "/kv/app/2").expect("a response").status, 401);
    assert_eq!(as_ann(node, "GET", "/kv/secret").status, 403);
    let leases = as_ann(node, "GET", "/leases").json();
    let id = leases["leases"][0]["id"].as_str().unwrap_or_else(|| panic!("{leases}"));
    assert_eq!(as_ann(node, "GET", "/kv/app/leased").status, 200);
    assert_eq!(as_ann(node, "DELETE", &format!("/leases/{id}")).status, 200);
    assert_eq!(as_ann(node, "GET", "/kv/app/leased").status, 404);
}

#[test]
fn history_leases_and_users_survive_the_conversion_and_a_restore() {
    for release in &RELEASES[2..] {
        assert_full_store_survives(release);
    }
}

fn assert_full_store_survives(release: &str) {
    let directory = unpacked(release);
    let responses = recorded_responses(&directory, "full.json");
    assert_eq!(responses.len(), 6);
    let mut opened = node("n1", "full", &directory);
    for is_converted in [false, true] {
        start_node(&mut opened, &[]);
        opened.wait_ready();
        for (path, response) in &responses {
            assert_eq!(&as_ann(&opened, "GET", path).json(), response, "{path}, converted: {is_converted}");
        }
        assert_eq!(as_ann(&opened, "GET", "/kv?prefix=app/&revision=7").status, 410);
        eventually("the store has value files", DEADLINE, || {
            let files = Vec::from_iter(
                fs::read_dir(opened.data_dir.join("store")).expect("a store").flatten().map(|file| file.file_name()),
            );
            files.iter().any(|name| name.to_string_lossy().contains("values")).then_some(()).ok_or(format!("{files:?}"))
        });
        if is_converted {
            assert_lease_and_users(&opened);
        }
        assert!(opened.stop(Signal::TERM).success());
    }

    let mut restored = node("n1", "restored", &directory);
    let mut restore = quorate();
    restore.arg("restore").arg(directory.path().join("full-backup")).arg("--data-dir").arg(&restored.data_dir);
    assert!(output(restore).status.success());
    start_node(&mut restored, &[]);
    restored.wait_ready();
    assert_eq!(as_ann(&restored, "GET", "/kv?prefix=app/").json()["items"], responses["/kv?prefix=app/"]["items"]);
    assert_lease_and_users(&restored);
}

/// A response, in the form of `replay.json`.
fn response_to(node: &Node, path: &str) -> Value {
    let response = http::get(node.api_port, path).expect("it is ready");
    let mut body = response.json();
    let fields = body.as_object_mut().expect("an object");
    fields.retain(|name, _| if response.status == 200 { name != "remaining" } else { name == "type" });
    json!({ "status": response.status, "body": body })
}

/// The last entry that is in the store of a data directory. The WAL has the rest.
fn stored_index(dir: &Path) -> u64 {
    let report = inspect(dir);
    let line = report.lines().find(|line| line.starts_with("snapshot ")).expect("a line about the store");
    let Some((_, entry)) = line.split_once("at entry ") else { return 0 };
    entry.rsplit(|c: char| !c.is_ascii_digit()).next().and_then(|index| index.parse().ok()).expect(line)
}

/// The WAL has a transaction above the work budget, a compaction, a large delete and the expiry of leases. Today's
/// rules would give other results than the machine version under which they were written.
#[test]
fn a_released_wal_is_replayed_by_the_rules_of_its_release() {
    for release in &RELEASES[2..] {
        let directory = unpacked(release);
        let responses = recorded_responses(&directory, "replay.json");
        assert_eq!(responses.len(), 15, "{release}");
        let mut node = node("n1", "replay", &directory);
        assert!(stored_index(&node.data_dir) < 10, "{release}: the store already has the writes");
        for start in 1..=2 {
            start_node(&mut node, &[]);
            node.wait_ready();
            for (path, recorded) in &responses {
                let response = response_to(&node, path);
                assert!(response == *recorded, "{release}, start {start}, {path}: {:.2000}", response.to_string());
            }
            assert!(node.stop(Signal::TERM).success(), "{release}");
        }
    }
}

#[test]
fn a_released_archive_is_verified_and_restored() {
    for release in &RELEASES[4..] {
        let directory = unpacked(release);
        let run = |command_name: &str, archive: &str, flags: &str| {
            let url = format!("file://{}", directory.path().join(archive).display());
            let mut command = quorate();
            command.current_dir(directory.path()).args([command_name, &url]).args(flags.split_whitespace());
            let output = output(command);
            assert!(output.status.success(), "{release}, {archive}: {output:?}");
        };
        run("verify", "plain-archive", "");
        run("restore", "plain-archive", "--data-dir plain");
        let mut plain = node("n1", "plain", &directory);
        start_node(&mut plain, &[]);
        assert_items(&mut plain, &expected_items(&directory, "alone.json"), release);

        run("verify", "archive", "--identity identity");
        let responses = recorded_responses(&directory, "replay.json");
        let (_, largest) = (responses.iter().filter(|(path, _)| path.starts_with("/kv?")))
            .max_by_key(|(_, response)| response["body"]["items"].as_array().map(Vec::len))
            .expect("there are listings");
        for (data, listing) in [("newest", &responses["/kv?limit=1000"]["body"]), ("earlier", &largest["body"])] {
            let target =
                if data == "newest" { String::new() } else { format!("--to-revision {}", listing["revision"]) };
            run("restore", "archive", &format!("--identity identity --data-dir {data} {target}"));
            let mut restored = node("n1", data, &directory);
            start_node(&mut restored, &[]);
            restored.wait_ready();
            assert!(response_to(&restored, "/kv?limit=all")["body"]["items"] == listing["items"], "{release}, {data}");
        }
    }
}
