//! In the etcd dialect, deleting `member/` deletes the data of a removed member, and of no other.

use std::fs;

use e2e::{DEADLINE, Node, Signal, TestDir, eventually, http, quorate};
use serde_json::{Value, json};

const NEW: &[&str] = &["--initial-cluster-state=new"];

/// A voter with a key, and a learner.
struct Members {
    voter: Node,
    learner: Node,
    learner_id: Value,
    _directory: TestDir,
}

impl Members {
    fn started(test: &str) -> Self {
        let directory = TestDir::new(test);
        let [mut voter, learner] = ["a", "b"].map(|name| Node::new(name, &directory));
        start(&mut voter, NEW);
        voter.wait_ready();
        voter.client().put("secret", "1").done().expect("it is ready");
        let mut members = Self { voter, learner, learner_id: Value::Null, _directory: directory };
        members.add_learner();
        members
    }

    fn change(&self, method: &str, request: &Value) -> Value {
        let mut client = http::Client::new(self.voter.api_port, DEADLINE);
        let path = format!("/v3/cluster/member/{method}");
        let response = client.send("POST", &path, Some(request.to_string().as_bytes())).expect("it serves");
        assert_eq!(response.status, 200, "{}", response.text());
        response.json()
    }

    fn add_learner(&mut self) {
        let added = self.change("add", &json!({ "peerURLs": [peer_url(&self.learner)], "isLearner": true }));
        self.learner_id = added["member"]["ID"].clone();
        self.start_learner();
        wait_for_key(&self.learner);
    }

    fn start_learner(&mut self) {
        let list = format!("--initial-cluster=a={},b={}", peer_url(&self.voter), peer_url(&self.learner));
        start(&mut self.learner, &["--initial-cluster-state=existing", &list]);
    }

    fn remove_learner(&self) {
        self.change("remove", &json!({ "ID": self.learner_id }));
    }
}

fn peer_url(node: &Node) -> String {
    format!("http://127.0.0.1:{}", node.peer_port)
}

fn start(node: &mut Node, flags: &[&str]) {
    let clients = format!("http://127.0.0.1:{}", node.api_port);
    let mut command = quorate();
    command.args(["--dialect=etcd", "--name", &node.name, "--data-dir"]).arg(&node.data_dir).args(flags);
    command.args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients]);
    command.args(["--listen-peer-urls", &peer_url(node), "--initial-advertise-peer-urls", &peer_url(node)]);
    node.start(command);
}

fn wait_for_key(node: &Node) {
    eventually("the node has the key", DEADLINE, || {
        let response = http::get(node.api_port, "/kv/secret?consistency=stale")?;
        if response.status == 200 { Ok(()) } else { Err(response.text().to_owned()) }
    });
}

fn delete_member_directory(node: &Node) {
    fs::remove_dir_all(node.data_dir.join("member")).expect("the directory is writable");
}

fn files(node: &Node) -> Vec<String> {
    let entries = fs::read_dir(&node.data_dir).expect("it exists");
    entries.map(|entry| entry.expect("it is readable").file_name().to_string_lossy().into_owned()).collect()
}

fn assert_bootstraps_an_empty_cluster(node: &mut Node) {
    start(node, NEW);
    node.wait_ready();
    assert_eq!(http::get(node.api_port, "/kv/secret").expect("it is ready").status, 404);
}

/// As Talos does: it stops the member as soon as the removal is acknowledged.
#[test]
fn a_member_that_is_stopped_at_its_removal_leaves_nothing_outside_its_member_directory() {
    let mut members = Members::started("removed-stopped");
    for is_last in [false, true] {
        members.learner.process().signal(Signal::STOP);
        members.remove_learner();
        members.learner.process().signal(Signal::TERM);
        assert!(members.learner.stop(Signal::CONT).success());
        assert_eq!(files(&members.learner), ["member"]);
        delete_member_directory(&members.learner);
        if !is_last {
            members.add_learner();
        }
    }
    assert_bootstraps_an_empty_cluster(&mut members.learner);
}

#[test]
fn a_removed_member_keeps_its_data_as_long_as_its_member_directory() {
    let mut members = Members::started("removed-kept");
    members.remove_learner();
    assert!(members.learner.wait_exit().success());
    assert_eq!(files(&members.learner), ["member"]);

    // It does not bootstrap, even if its flags say so.
    start(&mut members.learner, NEW);
    assert!(members.learner.wait_exit().success());
    assert_eq!(files(&members.learner), ["member"]);

    members.voter.kill();
    start(&mut members.learner, &["--force-new-cluster"]);
    members.learner.wait_ready();
    wait_for_key(&members.learner);
}

#[test]
fn a_member_that_was_removed_while_it_was_down_sets_nothing_aside() {
    let mut members = Members::started("removed-down");
    for is_last in [false, true] {
        members.learner.kill();
        members.remove_learner();
        delete_member_directory(&members.learner);
        if !is_last {
            members.add_learner();
        }
    }
    assert_bootstraps_an_empty_cluster(&mut members.learner);
    assert!(!files(&members.learner).iter().any(|name| name.starts_with("set-aside")));
}

#[test]
fn the_data_of_a_member_outlasts_its_member_directory_unless_a_peer_confirms_the_removal() {
    let mut members = Members::started("removed-not");
    let assert_refuses = |node: &mut Node| {
        start(node, NEW);
        assert_eq!(node.wait_exit().code(), Some(1));
        assert!(files(node).contains(&"identity".to_owned()));
    };
    assert!(members.learner.stop(Signal::TERM).success());
    delete_member_directory(&members.learner);
    assert_refuses(&mut members.learner);

    members.remove_learner();
    members.voter.kill();
    assert_refuses(&mut members.learner);
    members.start_learner();
    let kept = members.learner.data_dir.join("set-aside-1/identity");
    eventually("the data is set aside", DEADLINE, || kept.exists().then_some(()).ok_or("it is not".to_owned()));
}
