//! `quorate repair` on copies of one data directory, each with another kind of corruption.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use e2e::{Cluster, DEADLINE, http};
use serde_json::{Value, json};

use super::shell::Shell;

const LOST: i32 = 29;

/// A JSON string that is long enough for a value file, and easy to find there.
fn long(letter: char) -> String {
    format!("\"{}\"", letter.to_string().repeat(600))
}

fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry").path());
    let read = |path: PathBuf| match fs::read(&path) {
        Ok(bytes) => [(path, bytes)].into(),
        Err(_) => files(&path),
    };
    paths.flat_map(read).collect()
}

/// A stopped node, and the keys that it had.
struct Stopped {
    cluster: Cluster,
    sh: Shell,
    keys: BTreeMap<String, Value>,
    revision: u64,
}

impl Stopped {
    /// The store has `a`, whose first value is in the history, `b`, `c` with a lease, and 300 short keys.
    /// The WAL starts after the first write. Only it has the last three writes.
    fn new() -> Self {
        let cluster = Cluster::new("cli-repair", 1);
        let sh = Shell::of(&cluster);
        let mut node = Self { cluster, sh, keys: BTreeMap::new(), revision: 0 };
        node.start();
        node.send("PUT", "/kv/first", "1");
        node.cluster.nodes[0].kill();
        node.sh.ok("quorate repair n1 first.backup && rm n1/reserve* && mv n1 complete-wal");
        node.restore("first.backup");
        node.send("PUT", "/kv/c?ttl=3600", &long('C'));
        for (key, letter) in [("a", 'O'), ("a", 'A'), ("b", 'B')] {
            node.send("PUT", &format!("/kv/{key}"), &long(letter));
        }
        for hundred in 0..3 {
            let put = |n| json!({"put": {"key": format!("k{n:03}"), "value": format!("short{n:03}")}});
            let puts = Vec::from_iter((100 * hundred..100 * (hundred + 1)).map(put));
            node.send("POST", "/txn", &json!({"then": puts}).to_string());
        }
        node.send("POST", "/v3/maintenance/defragment", "{}");
        node.send("PUT", "/kv/w1", r#""in the WAL""#);
        let txn = json!({"if": [{"key": "b", "value": "B".repeat(600)}], "then": [{"delete": {"key": "first"}}]});
        node.send("POST", "/txn", &txn.to_string());
        node.send("PUT", "/kv/w2", "2");
        (node.keys, node.revision) = node.list();
        node.sh.fails("quorate repair n1 running.backup", 1, "in use by a running node");
        node.cluster.nodes[0].kill();
        node.sh.ok("rm n1/reserve* && mv n1 intact");
        node
    }

    fn start(&mut self) {
        self.cluster.start(0);
        self.cluster.wait_leader();
    }

    fn restore(&mut self, backup: &str) {
        let mut restore = e2e::quorate();
        restore.args(["restore", backup]).current_dir(self.cluster.directory().path());
        self.cluster.add_flags(&mut restore, 0);
        let restored = e2e::output(restore);
        assert!(restored.status.success(), "{restored:?}");
        self.start();
    }

    fn send(&self, method: &str, path: &str, body: &str) -> http::Response {
        let body = Some(body.as_bytes()).filter(|body| !body.is_empty());
        let response = http::Client::new(self.cluster.nodes[0].api_port, DEADLINE).send(method, path, body);
        let response = response.expect("a response");
        assert!(response.status < 300, "{path}: {}", response.text());
        response
    }

    /// The items by their keys, and the revision.
    fn list(&self) -> (BTreeMap<String, Value>, u64) {
        let page = self.send("GET", "/kv?limit=1000", "").json();
        let items = page["items"].as_array().expect("items").iter();
        let items = items.map(|item| (item["key"].as_str().expect("a key").to_owned(), item.clone()));
        (items.collect(), page["revision"].as_u64().expect("a revision"))
    }

    /// Copies a directory, and flips a bit in every occurrence of each text in the files with its prefix.
    fn corrupt(&self, from: &str, to: &str, texts: &[(&str, &str)]) {
        self.sh.ok(&format!("cp -r --sparse=always {from} {to}"));
        for (prefix, text) in texts {
            let line = format!("grep -HobaF -- '{text}' {to}/{prefix}* | cut -d: -f1,2");
            let places = self.sh.ok(&line);
            assert!(!places.is_empty(), "{line}");
            for (file, offset) in places.lines().filter_map(|place| place.split_once(':')) {
                let byte = text.as_bytes()[0] ^ 1;
                self.sh.ok(&format!("printf '\\{byte:03o}' | dd of={file} bs=1 seek={offset} conv=notrunc"));
            }
        }
    }

    /// Repairs a directory, which must not change.
    #[track_caller]
    fn repair(&self, dir: &str, code: i32) -> Value {
        let path = self.cluster.directory().path().join(dir);
        let before = files(&path);
        let run = self.sh.run(&format!("quorate repair {dir} {dir}.backup -o json"));
        assert!(before == files(&path), "{dir} has changed");
        assert_eq!(run.code, code, "{run:?}");
        serde_json::from_str(&run.out).expect("JSON")
    }

    /// Checks that the cluster from a directory's backup has exactly the keys that are not lost, and stops it.
    #[track_caller]
    fn check_restored(&mut self, dir: &str, is_lost: impl Fn(&str) -> bool) {
        self.restore(&format!("{dir}.backup"));
        let (keys, revision) = self.list();
        let mut expected = self.keys.clone();
        expected.retain(|key, _| !is_lost(key));
        assert_eq!(keys, expected);
        assert!(revision > self.revision);
        self.cluster.nodes[0].kill();
        self.sh.ok("rm -r n1");
    }

    fn revision_of(&self, key: &str) -> u64 {
        self.keys[key]["mod_revision"].as_u64().expect("a revision")
    }
}

#[test]
fn a_repair_lists_exactly_what_is_lost_and_saves_the_rest() {
    let mut node = Stopped::new();
    assert_eq!(node.repair("intact", 0)["keys"], node.keys.len());
    node.sh.fails("quorate repair intact intact.backup", 1, "exists already");
    node.sh.fails("ln -s intact link; quorate repair intact link/store/x", 2, "inside the data directory");

    // The value of `a` must not fall back to the one in the history, nor `c` stay attached to its lease.
    node.corrupt("intact", "values", &[("store/values", &long('A')), ("store/values", &long('C'))]);
    let lost = ["a", "c"].map(|key| json!({"kind": "value", "key": key, "revision": node.revision_of(key)}));
    assert_eq!(node.repair("values", LOST)["lost"], json!(lost));
    node.check_restored("values", |key| ["a", "c"].contains(&key));

    node.corrupt("intact", "index", &[("store/store", "short150"), ("store/values", &long('O'))]);
    let report = node.repair("index", LOST);
    let [past, gap] = &report["lost"].as_array().expect("a list")[..] else { panic!("{report}") };
    assert_eq!(*past, json!({"kind": "past_value", "key": "a", "revision": node.revision_of("a") - 1}));
    let [after, through] = ["after", "through"].map(|bound| gap[bound].as_str().expect("a key"));
    node.check_restored("index", |key| after < key && key <= through);

    // The transaction compares `b`.
    node.corrupt("intact", "needed", &[("store/values", &long('B'))]);
    let report = node.repair("needed", LOST);
    let commands = [r#"a transaction with [delete "first"]"#, r#"put "w2""#];
    assert_eq!(commands_of(&report), commands);
    assert_eq!(report["revision"], node.revision_of("w1"));

    node.corrupt("intact", "wal", &[("log", "in the WAL")]);
    let report = node.repair("wal", LOST);
    assert_eq!(report["auth_enabled"], false, "a store without users stays open");
    assert_eq!(report["lost"][0]["kind"], "unreadable_entries");
    assert_eq!(commands_of(&report), commands);
    assert_eq!(report["revision"], node.revision_of("w1") - 1);

    node.sh.ok("rm -r complete-wal/store intact/store");
    assert_eq!(node.repair("complete-wal", 0)["keys"], 1);
    node.sh.fails("quorate repair intact none.backup", 3, "nothing can be salvaged");
    node.sh.ok("! ls none.backup* running.backup*");
}

#[test]
fn a_repair_that_loses_the_entry_that_enabled_authentication_keeps_the_store_protected() {
    let cluster = Cluster::started("cli-repair-auth", 1);
    let sh = Shell::of(&cluster);
    let mut node = Stopped { cluster, sh, keys: BTreeMap::new(), revision: 0 };
    // The store of this stop has none of the following writes.
    assert!(node.cluster.nodes[0].stop(e2e::Signal::TERM).success());
    node.sh.ok("cp -r n1/store empty-store");
    node.start();
    node.send("PUT", "/kv/a", r#""before root""#);
    node.send("POST", "/auth/users", r#"{"name": "root", "password": "hush"}"#);
    node.send("PUT", "/auth/users/root/roles/root", "");
    node.send("PUT", "/kv/b", r#""after root""#);
    node.send("PUT", "/auth", r#"{"enabled": true}"#);
    node.cluster.nodes[0].kill();
    node.sh.ok("rm -r n1/reserve* n1/store && mv n1 intact && mv empty-store intact/store");

    node.corrupt("intact", "late", &[("log", "after root")]);
    assert_eq!(node.repair("late", LOST)["auth_enabled"], true);
    node.corrupt("intact", "early", &[("log", "before root")]);
    node.sh.fails("quorate repair early early.backup", 3, "--disable-auth");
    assert_eq!(node.sh.run("quorate repair early early.backup --disable-auth").code, LOST);
}

fn commands_of(report: &Value) -> Vec<&str> {
    report["lost"].as_array().expect("a list").iter().filter_map(|lost| lost["command"].as_str()).collect()
}
