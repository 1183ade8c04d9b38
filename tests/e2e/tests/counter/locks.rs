//! Locks and watches under client and node failures.

use e2e::http::Response;
use e2e::{Node, Signal, cli_ok, output, quorate, start_node};

use super::client::{Client, events, post, send};
use super::*;

fn wait_for_waiters(client: &mut Client, count: u64) {
    eventually(&format!("{count} wait for the lock"), DEADLINE, || match client.get("/locks/job").json() {
        lock if lock["waiting"] == count => Ok(()),
        lock => Err(lock.to_string()),
    });
}

/// Whether a write under this lock is applied.
fn fenced_write(client: &mut Client, key: &str, lock: &Value) -> bool {
    let fence = json!({ "key": lock["key"], "create_revision": lock["token"] });
    let write = json!({ "if": [fence], "then": [{ "put": { "key": "result", "value": key } }] });
    client.post("/txn", key, &write)["succeeded"] == true
}

#[test]
fn a_paused_holder_is_fenced_off_also_after_a_restore() {
    let cluster = Cluster::started("fence", 3);
    let [mut paused, mut next] = [0, 1].map(|node| Client::new(&[cluster.nodes[node].api_port]));
    let old = paused.post("/locks/job", "old", &json!({ "ttl": 4 }));
    assert!(fenced_write(&mut paused, "in time", &old));
    let file = cluster.directory().path().join("backup");
    cli_ok(&cluster.nodes[2], &format!("backup {}", file.display()));
    // The holder stops renewing its lease, and does not learn that it lost the lock.
    let new = next.post("/locks/job", "new", &json!({ "ttl": 600 }));
    assert!(new["token"].as_u64() > old["token"].as_u64() && fenced_write(&mut next, "new holder", &new));
    assert!(!fenced_write(&mut paused, "too late", &old));
    assert_eq!(paused.get("/kv/result").json(), "new holder");

    let mut node = Node::new("restored", cluster.directory());
    let mut restore = quorate();
    restore.arg("restore").arg(&file).arg("--data-dir").arg(&node.data_dir);
    assert!(output(restore).status.success());
    start_node(&mut node, &[]);
    let mut later = Client::new(&[node.api_port]);
    let newest = later.post("/locks/job", "newest", &json!({ "ttl": 600 }));
    assert!(newest["token"].as_u64() > new["token"].as_u64(), "the backup knows nothing of {new}");
    assert!(!fenced_write(&mut later, "before the restore", &new));
}

#[test]
fn node_loss_keeps_lock_queue_order_and_cancels_watches() {
    let mut cluster = Cluster::started("queue", 3);
    let [killed, stopped, last] = [0, 1, 2].map(|node| cluster.nodes[node].api_port);
    let mut client = Client::new(&[last]);
    let body = json!({ "ttl": 600 });
    let holder = client.post("/locks/job", "holder", &body);
    let writer = client.get(&format!("/cluster/writers?revisions={}", holder["token"])).json();
    assert_eq!(writer["writers"][0]["revision"], holder["token"], "the node knows who took the lock: {writer}");
    let _first = send(killed, &post("/locks/job", "first", &body));
    wait_for_waiters(&mut client, 1);
    let mut second = send(stopped, &post("/locks/job", "second", &body)).expect("it connects");
    wait_for_waiters(&mut client, 2);
    let leaves = send(last, &e2e::http::request("POST", "/locks/job", None));
    wait_for_waiters(&mut client, 3);
    drop(leaves);
    wait_for_waiters(&mut client, 2);

    cluster.nodes[0].kill();
    client.post(&format!("/leases/{}/renew", holder["lease"].as_str().expect("an id")), "renew", &json!({}));
    client.post("/txn", "release", &json!({ "then": [{ "delete": { "key": holder["key"] } }] }));
    let first = client.post("/locks/job", "first", &body);
    assert_eq!(first["token"], holder["token"].as_u64().expect("a number") + 1);

    let mut watches = [stopped, last].map(|port| events(port, "key=quiet", ""));
    assert!(watches.iter_mut().all(|watch| watch.next().expect("the stream starts").1["type"] == "watching"));
    assert!(cluster.nodes[1].stop(Signal::TERM).success());
    assert_eq!(Response::read(&mut second).expect("a response").problem().as_deref(), Some("stopping"));
    for (watch, problem) in watches.into_iter().zip(["stopping", "no-leader"]) {
        let (_, end) = watch.take(20).last().expect("a final event");
        assert_eq!(end["problem"]["type"], format!("urn:quorate:problem:{problem}"), "{end}");
    }
}
