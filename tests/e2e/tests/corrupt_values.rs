//! Requests that meet a corrupt value succeed with a peer's copy. Without one, only they fail.

use std::fs;
use std::os::unix::fs::FileExt;

use e2e::{Cluster, DEADLINE, Node, eventually, http, run_cli};
use serde_json::json;

fn send(node: &Node, method: &str, path: &str) -> http::Response {
    let body = (method == "POST").then_some(&b"{}"[..]);
    http::Client::new(node.api_port, DEADLINE).send(method, path, body).expect("a response")
}

fn value(letter: u8) -> String {
    format!("\"{}\"", char::from(letter).to_string().repeat(4_000))
}

/// Flips a bit of the value that consists of this letter.
fn corrupt(node: &Node, letter: u8) {
    for entry in fs::read_dir(node.data_dir.join("store")).expect("a store") {
        let path = entry.expect("an entry").path();
        let Some(bytes) = fs::read(&path).ok().filter(|_| path.extension().is_none()) else { continue };
        if let Some(at) = bytes.windows(1_000).position(|run| run == [letter; 1_000]) {
            let file = fs::File::options().write(true).open(&path).expect("writable");
            return file.write_all_at(&[letter ^ 1], at as u64 + 500).expect("writable");
        }
    }
    panic!("no value file has the value");
}

/// Each key of `letters` is in a value file of every node.
fn with_values(test: &str, size: usize, letters: &[u8]) -> Cluster {
    let cluster = Cluster::started(test, size);
    for letter in letters {
        cluster.put(0, &char::from(*letter).to_string(), &value(*letter));
    }
    for node in &cluster.nodes {
        assert_eq!(send(node, "GET", "/kv/a").status, 200);
        assert_eq!(send(node, "POST", "/v3/maintenance/defragment").status, 200);
    }
    cluster
}

#[test]
fn every_kind_of_read_succeeds_on_a_corrupt_value() {
    let cluster = with_values("corrupt-values", 3, b"abcde");
    let node = &cluster.nodes[0];
    let hash = |node: &Node| send(node, "POST", "/v3/maintenance/hashkv").json()["hash"].as_u64().expect("a hash");
    let read_after_corrupting = |letter, path| {
        corrupt(node, letter);
        let response = send(node, "GET", path);
        assert_eq!(response.status, 200, "{path}");
        let is_whole = response.body.windows(4_000).any(|run| run == [letter; 4_000]);
        assert!(is_whole, "{path}");
        // The next value is corrupted in the file that remains.
        assert_eq!(send(node, "POST", "/v3/maintenance/defragment").status, 200);
    };
    read_after_corrupting(b'a', "/kv/a");
    read_after_corrupting(b'b', "/kv");
    read_after_corrupting(b'c', "/cluster/snapshot");
    read_after_corrupting(b'd', "/cluster/snapshot?format=etcd");
    corrupt(node, b'e');
    assert_eq!(hash(node), hash(&cluster.nodes[1]));
    assert!(send(node, "GET", "/metrics").text().contains("\nquorate_values_repaired_total 5\n"));
}

#[test]
fn scrub_repairs_all_members_and_reports_what_it_found() {
    let cluster = with_values("scrub", 3, b"ab");
    corrupt(&cluster.nodes[1], b'a');
    corrupt(&cluster.nodes[2], b'b');
    let quorate = |args| {
        let (code, stdout, stderr) = run_cli(&cluster.nodes[0], args);
        assert_eq!(code, 0, "{args}: {stdout}{stderr}");
        stdout
    };
    assert_eq!(quorate("scrub -o raw"), "n1\t0\t0\t0\nn2\t0\t0\t0\nn3\t0\t0\t0\n");
    assert_eq!(quorate("scrub now -o raw"), "n1\t1\t0\t0\nn2\t1\t1\t0\nn3\t1\t1\t0\n");
    let status = quorate("status");
    assert_eq!(status.matches("ago; 1 value repaired").count(), 2, "{status}");
}

#[test]
fn a_scrub_does_not_read_short_values_again_and_again() {
    const VALUES: u64 = 2_000;
    let mut cluster = Cluster::started("scrub-reads", 1);
    let value = "x".repeat(400);
    let mut client = http::Client::new(cluster.nodes[0].api_port, DEADLINE);
    for first in (0..VALUES).step_by(100) {
        let puts = (first..first + 100).map(|key| json!({ "put": { "key": format!("{key:04}"), "value": value } }));
        let txn = json!({ "then": Vec::from_iter(puts) }).to_string();
        assert_eq!(client.send("POST", "/txn", Some(txn.as_bytes())).expect("a response").status, 200);
    }
    assert_eq!(send(&cluster.nodes[0], "POST", "/v3/maintenance/defragment").status, 200);
    let counters = format!("/proc/{}/io", cluster.nodes[0].process().id());
    let read_bytes = || -> u64 {
        let text = fs::read_to_string(&counters).expect("the node runs");
        let number = text.lines().find_map(|line| line.strip_prefix("read_bytes: "));
        number.and_then(|number| number.parse().ok()).expect("a number")
    };
    let before = read_bytes();
    assert_eq!(run_cli(&cluster.nodes[0], "scrub now").0, 0);
    // The rate limit counts 4 KiB for each value. The WAL and the index are part of the pass.
    let per_value = (read_bytes() - before) / VALUES;
    assert!(per_value < 8 << 10, "{per_value} bytes were read for each value");
}

#[test]
fn status_names_a_value_whose_good_copies_are_unreachable() {
    let mut cluster = with_values("unreachable-copy", 3, b"ab");
    cluster.nodes[2].kill();
    cluster.wait_leader();
    corrupt(&cluster.nodes[0], b'b');
    corrupt(&cluster.nodes[1], b'b');
    let failed = send(&cluster.nodes[0], "GET", "/kv/b");
    assert!(failed.status == 500 && failed.text().contains(r#"key \"b\" at revision "#), "{}", failed.text());
    assert_eq!(send(&cluster.nodes[0], "GET", "/kv/a").status, 200);
    let health = send(&cluster.nodes[1], "GET", "/cluster/health").text().to_string();
    assert!(health.contains(r#"key \"b\""#) && health.contains("may have a good copy does not respond"), "{health}");
    let (code, _, stderr) = run_cli(&cluster.nodes[0], &format!("backup {}/b", cluster.directory().path().display()));
    assert!(code == 1 && stderr.contains(r#"key "b" at revision "#), "{stderr}");
    cluster.start(2);
    eventually("the copy arrives", DEADLINE, || {
        let response = send(&cluster.nodes[0], "GET", "/kv/b");
        if response.status == 200 { Ok(()) } else { Err(response.text().to_string()) }
    });
}
