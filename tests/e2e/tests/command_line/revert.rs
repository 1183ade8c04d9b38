//! `quorate revert`.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use e2e::Cluster;
use e2e::http::Client;
use serde_json::{Value, json};

use super::shell::Shell;
use super::tls::with_tls;

/// A node with a key outside the reverted prefixes, and a client for it.
fn one_node(test: &str) -> (Cluster, Shell, Client) {
    let cluster = Cluster::started(test, 1);
    let sh = Shell::of(&cluster);
    sh.ok("quorate put other 1 --if-absent");
    let client = Client::new(cluster.nodes[0].api_port, e2e::DEADLINE);
    (cluster, sh, client)
}

fn revision(sh: &Shell) -> u64 {
    let history: Value = serde_json::from_str(&sh.ok("quorate compact -o json")).expect("JSON");
    history["revision"].as_u64().expect("a revision")
}

/// Asserts the exit code, and returns the report.
#[track_caller]
fn revert(sh: &Shell, flags: &str, code: i32) -> Value {
    let run = sh.run(&format!("quorate revert -o json {flags}"));
    assert_eq!(run.code, code, "{run:?}");
    serde_json::from_str(&run.out).expect("JSON")
}

/// The keys, values and leases below a prefix.
fn contents(sh: &Shell, prefix: &str) -> Vec<[Value; 4]> {
    let lines = sh.ok(&format!("quorate list {prefix} -o json"));
    let items = lines.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    items.map(|item| ["key", "value", "value_base64", "lease"].map(|field| item[field].clone())).collect()
}

fn post(client: &mut Client, target: &str, body: &Value) {
    let response = client.send("POST", target, Some(body.to_string().as_bytes())).expect("a response");
    assert_eq!(response.status, 200, "{}", response.text());
}

fn put_through_etcd_api(client: &mut Client, key: &[u8], value: &[u8]) {
    post(client, "/v3/kv/put", &json!({ "key": BASE64_STANDARD.encode(key), "value": BASE64_STANDARD.encode(value) }));
}

/// Runs a revert on a terminal, then `meanwhile` at its question, and types `reply`. Returns the screen's contents.
fn interact(sh: &Shell, flags: &str, meanwhile: &str, reply: &str) -> String {
    let wait = |text| format!("for i in $(seq 500); do grep -q '{text}' screen && break; sleep 0.05; done");
    let typing = format!("{}; ({meanwhile}) >&2; echo {reply}; {}", wait("y/N"), wait("^code"));
    let script = format!("script -qc 'quorate revert {flags}; echo code $?' /dev/null");
    sh.ok(&format!(": > screen; ({typing}) | {script} > screen; tr -d '\\r' < screen"))
}

#[test]
fn mistake_just_after_the_first_put_is_undone() {
    let cluster = Cluster::started("cli-revert-first", 1);
    let sh = Shell::of(&cluster);
    let mut client = Client::new(cluster.nodes[0].api_port, e2e::DEADLINE);
    let put = client.send("PUT", "/kv/config/limits", Some(b"50")).expect("a response");
    assert_eq!(put.json()["revision"], 1);
    assert_eq!(client.send("DELETE", "/kv/config/limits", None).expect("a response").status, 200);
    sh.ok("quorate revert --prefix config/ --to-revision 1 --yes");
    assert_eq!(sh.ok("quorate get config/limits").trim(), "50");
}

#[test]
fn keys_are_created_updated_and_deleted_once() {
    let (_cluster, sh, _) = one_node("cli-revert");
    sh.ok("for key in a/changed a/deleted a/same a0; do quorate put $key old; done");
    let before = contents(&sh, "a/");
    let flags = format!("--prefix a/ --to-revision {}", revision(&sh));
    sh.ok(
        "quorate del a/deleted; quorate put a/same old; for key in a/changed a/new a0; do quorate put $key new; done",
    );
    let damaged = revision(&sh);

    let shown = sh.ok(&format!("quorate revert {flags} --dry-run"));
    let listing = "1 key to create:\n  a/deleted\n1 key to update:\n  a/changed\n1 key to delete:\n  a/new\n";
    assert!(shown.starts_with(listing) && shown.contains("1 to create, 1 to update, 1 to delete"), "{shown}");
    sh.fails(&format!("quorate revert {flags}"), 2, "--yes");
    assert_eq!(revision(&sh), damaged);

    assert!(sh.ok(&format!("quorate revert {flags} --yes")).ends_with("reverted 3 keys, skipped 0"));
    assert_eq!(contents(&sh, "a/"), before);
    assert_eq!(sh.ok("quorate get a0"), "new");
    assert_eq!(sh.ok(&format!("quorate revert {flags} --yes -o raw")), "0");
    assert_eq!(revision(&sh), damaged + 1);
}

#[test]
fn only_deleted_leaves_existing_keys() {
    let (_cluster, sh, _) = one_node("cli-revert-deleted");
    let earlier = sh.ok("quorate put a old >&2; quorate put b old -o raw");
    sh.ok("quorate del a; quorate put b new; quorate put c new");
    assert_eq!(revert(&sh, &format!("--all --to-revision {earlier} --only-deleted --yes"), 0)["reverted"], 1);
    assert_eq!(sh.ok("quorate list -o raw | xargs"), "old new new 1");
}

#[test]
fn binary_data_and_documents_keep_their_bytes() {
    let (_cluster, sh, mut client) = one_node("cli-revert-bytes");
    put_through_etcd_api(&mut client, b"\xff/\0 +%41/../\x1b", b"k8s\0\xff\n");
    put_through_etcd_api(&mut client, b"\xff/empty", b"");
    put_through_etcd_api(&mut client, b"\xff/spaces", b" {}\n");
    // Too large for the REST API.
    put_through_etcd_api(&mut client, b"\xff/large", &vec![0xfe; 1200 << 10]);
    for (key, document) in [("null", "null"), ("object", "{ \"b\": 1.50,\n\"a\": 2 }"), ("huge", "1e400")] {
        client.send("PUT", &format!("/kv/%FF/{key}"), Some(document.as_bytes())).expect("a response");
    }
    let keys = ["%00%20+%2541%2F..%2F%1B", "empty", "spaces", "large", "null", "object", "huge"];
    let mut read = || {
        let responses = keys.map(|key| client.get(&format!("/kv/%FF/{key}")).expect("a response"));
        responses.map(|response| (response.status, response.header("content-type").map(str::to_owned), response.body))
    };
    let before = read();
    assert!(before.iter().all(|(status, ..)| *status == 200));
    let earlier = revision(&sh);
    sh.ok("quorate del --all");
    let report = revert(&sh, &format!(r#"--prefix "$(printf '\377')" --to-revision {earlier} --yes"#), 0);
    assert_eq!(report["reverted"], 7);
    assert!(read() == before);
}

#[test]
fn many_keys_respect_the_limits_of_the_cluster() {
    let (_cluster, sh, mut client) = one_node("cli-revert-many");
    // More than two pages, and more than the spool keeps in memory.
    for batch in 0..21 {
        let put = |at| json!({ "put": { "key": format!("m/{at:02}/{batch:02}"), "value": format!("{at:0600}") } });
        post(&mut client, "/txn", &json!({ "then": Vec::from_iter((0..100).map(put)) }));
    }
    let checksum = "quorate list m/ -o json | sed 's/,.create_revision.*//' | cksum";
    let before = sh.ok(checksum);
    let earlier = revision(&sh);
    sh.ok("quorate del m/ --prefix; quorate put m/50/new 1; quorate quota --txn-ops 100 --txn-rows 500");
    let report = revert(&sh, &format!("--prefix m/ --to-revision {earlier} --yes --show 2"), 0);
    assert_eq!(report["planned"]["create"], json!({ "count": 2100, "keys": ["m/00/00", "m/00/01"] }));
    assert_eq!(report["reverted"], 2101);
    assert_eq!(sh.ok(checksum), before);

    sh.ok("quorate del m/ --prefix");
    sh.fails(&format!("TMPDIR=quorate quorate revert --prefix m/ --to-revision {earlier} --yes"), 1, "TMPDIR");
    assert_eq!(sh.ok("quorate list m/"), "");
}

#[test]
fn a_key_comes_back_only_with_its_lease() {
    let (_cluster, sh, _) = one_node("cli-revert-leases");
    let live = sh.ok("quorate lease grant 1h -o raw");
    let ended = sh.ok("quorate lease grant 1h -o raw");
    sh.ok(&format!("quorate put l/live 1 --lease {live}; quorate put l/moved 1 --lease {live}"));
    let before = contents(&sh, "l/");
    let earlier = sh.ok(&format!("quorate put l/ended 1 --lease {ended} -o raw"));
    sh.ok(&format!("quorate del l/live; quorate put l/moved 1; quorate lease revoke {ended}"));
    let flags = format!("--prefix l/ --to-revision {earlier}");
    let skipped = json!({ "count": 1, "keys": ["l/ended"] });
    assert_eq!(revert(&sh, &format!("{flags} --dry-run"), 0)["skipped"]["lease_ended"], skipped);
    assert_eq!(revert(&sh, &format!("{flags} --yes"), 29)["skipped"]["lease_ended"], skipped);
    assert_eq!(contents(&sh, "l/"), before);
}

#[test]
fn a_key_that_a_new_lease_holds_is_left_alone() {
    let (_cluster, sh, _) = one_node("cli-revert-locks");
    let flags = format!("--prefix l/ --to-revision {} --yes", revision(&sh));
    sh.ok("quorate put l/lock 1 --lease $(quorate lease grant 1h -o raw)");
    assert_eq!(revert(&sh, &flags, 29)["skipped"]["leased"], json!({ "count": 1, "keys": ["l/lock"] }));
    assert_eq!(contents(&sh, "l/").len(), 1);
    assert_eq!(revert(&sh, &format!("{flags} --override-leases"), 0)["reverted"], 1);
}

#[test]
fn a_released_lock_stays_released() {
    let (cluster, sh, _) = one_node("cli-revert-released");
    let lease = sh.ok("quorate lease grant 1h -o raw");
    let lock = format!("localhost:{}/locks/l", cluster.nodes[0].api_port);
    let token = sh.ok(&format!(r#"curl -sf {lock} -d '{{"lease": "{lease}"}}' | jq .token"#));
    let flags = format!("--all --to-revision {} --yes", revision(&sh));
    sh.ok(&format!("curl -sf -X DELETE '{lock}?token={token}'"));
    assert_eq!(revert(&sh, &flags, 29)["skipped"]["leased"]["count"], 1);
    assert_eq!(sh.ok(&format!("curl -sf {lock} | jq .holder")), "null");
    assert_eq!(revert(&sh, &format!("{flags} --only-deleted --override-leases"), 0)["reverted"], 1);
}

#[test]
fn changes_during_the_confirmation_are_not_overwritten() {
    let (_cluster, sh, _) = one_node("cli-revert-conflicts");
    if sh.run("script -qec true /dev/null").code != 0 {
        return e2e::skip("there is no `script` (Debian: bsdutils) that makes a terminal");
    }
    let lease = sh.ok("quorate lease grant 1h -o raw");
    sh.ok(&format!("for key in a b c d; do quorate put c/$key old; done; quorate put c/leased old --lease {lease}"));
    let flags = format!("--prefix c/ --to-revision {}", revision(&sh));
    sh.ok("quorate del c/ --prefix; quorate put c/b bad; quorate put c/e bad; quorate put c/f bad");
    let damaged = revision(&sh);
    let screen = interact(&sh, &flags, "true", "");
    assert!(screen.contains("Revert 7 keys?") && screen.ends_with("nothing was changed\ncode 1"), "{screen}");
    assert_eq!(revision(&sh), damaged);

    let meanwhile = "for key in a b e; do quorate put c/$key theirs; done; quorate put c/c old; quorate compact now";
    let screen = interact(&sh, &flags, &format!("{meanwhile}; quorate lease revoke {lease}"), "y");
    let result = "3 keys skipped (changed by another client meanwhile):\n  c/a\n  c/b\n  c/e\n\
                  1 key skipped (the lease has ended):\n  c/leased\nreverted 3 keys, skipped 4\ncode 29";
    assert!(screen.ends_with(result), "{screen}");
    assert_eq!(sh.ok("quorate list c/ -o raw | xargs"), "theirs theirs old old theirs");
}

#[test]
fn a_value_above_the_request_limit_is_skipped() {
    let (_cluster, sh, mut client) = one_node("cli-revert-large");
    // A put of this value just fits into a request, but not together with its guard.
    let key = "v/".repeat(500);
    put_through_etcd_api(&mut client, key.as_bytes(), &vec![0; (1536 << 10) - 1500]);
    let earlier = sh.ok("quorate put v/small 1 -o raw");
    sh.ok("quorate del v/ --prefix");
    let report = revert(&sh, &format!("--prefix v/ --to-revision {earlier} --yes"), 29);
    assert_eq!(report["skipped"]["too_large"]["keys"], json!([key]));
    assert_eq!(report["reverted"], 1);
}

#[test]
fn keys_without_permission_are_skipped() {
    let (_cluster, sh) = with_tls("cli-revert-users", 1, &[]);
    let root = sh.with("export QUORATE_TLS_DIR=tls");
    root.ok("quorate role add app; quorate role grant app read p/ --prefix; quorate role grant app write p/mine");
    root.ok("echo secret > password; quorate user add alice --role app --new-password-file password");
    root.ok("quorate auth enable --no-password; quorate put p/mine 1 --if-absent; quorate put p/theirs 1");
    let flags = format!("--to-revision {} --yes", revision(&root));
    root.ok("quorate del p/ --prefix");
    let alice = sh.with("export QUORATE_CACERT=tls/ca.pem QUORATE_USER=alice QUORATE_PASSWORD_FILE=password");
    alice.fails(&format!("quorate revert --all {flags}"), 27, "whoami");
    let report = revert(&alice, &format!("--prefix p/ {flags}"), 29);
    assert_eq!(report["skipped"]["forbidden"]["keys"], json!(["p/theirs"]));
    assert_eq!(root.ok("quorate list p/ --keys-only"), "p/mine");
}

#[test]
fn an_unusable_target_is_an_error() {
    let (_cluster, sh, _) = one_node("cli-revert-errors");
    let earlier = revision(&sh);
    sh.ok("quorate del other; quorate compact now");
    sh.fails(&format!("quorate revert --all --to-revision {earlier} --yes"), 24, "is compacted");
    sh.fails("quorate revert --all --to-revision 99999 --yes", 1, "has not reached revision 99999");
    sh.fails("quorate revert --prefix '' --to-revision 1 --yes", 2, "empty");
    sh.fails("quorate revert --to-revision 1 --yes", 2, "--all");
    sh.fails("quorate revert --all --yes", 2, "--to-revision");
    sh.fails("quorate revert --all --to-time yesterday --yes", 2, "--to-time");
    sh.fails("quorate revert --all --to-time 2027-01-01T09:30:00Z --yes", 2, "--to-revision; --from");
}

#[test]
fn the_archive_has_compacted_revisions_and_times() {
    let mut cluster = Cluster::new("cli-revert-archive", 1);
    let url = format!("file://{}", cluster.directory().path().join("archive").display());
    let flags = ["--backup-to", &url, "--backup-unencrypted", "--backup-interval=100ms"];
    cluster.flags = flags.map(str::to_owned).into();
    cluster.start(0);
    let sh = Shell::of(&cluster).with(&format!("export QUORATE_BACKUP_TO={url} TMPDIR=scratch; mkdir -p scratch"));
    sh.wait_ok(&format!("quorate backup list {url}"));
    // More than one page.
    let mut client = Client::new(cluster.nodes[0].api_port, e2e::DEADLINE);
    for batch in 0..11 {
        let put = |at| json!({ "put": { "key": format!("a/{batch}/{at}"), "value_base64": "/wA=" } });
        post(&mut client, "/txn", &json!({ "then": Vec::from_iter((0..100).map(put)) }));
    }
    let earlier = revision(&sh);
    let checksum = "quorate list a/ -o json | sed 's/,.create_revision.*//' | cksum";
    let before = sh.ok(checksum);
    // The state at a time has every write until a second earlier.
    let time = sh.ok("sleep 1.1; date -u +%FT%T.%3NZ");
    sh.ok("quorate del a/ --prefix");
    let by_time = format!("--prefix a/ --to-time {time} --yes");
    sh.wait_ok(&format!("quorate revert {by_time} --dry-run"));
    assert_eq!(revert(&sh, &by_time, 0)["to_revision"], earlier);

    for flags in [&by_time, &format!("--prefix a/ --to-revision {earlier} --yes")] {
        sh.ok("quorate del a/ --prefix; quorate put a/new 1; quorate compact now");
        assert_eq!(revert(&sh, flags, 0)["reverted"], 1101);
        assert_eq!(sh.ok(checksum), before);
    }
    assert_eq!(sh.ok("ls -A scratch"), "");

    let (_other, other, _) = one_node("cli-revert-other");
    let foreign = format!("quorate revert {by_time} --from {url}");
    other.fails(&foreign, 1, "add --timeline");
    let error = other.run(&foreign).err;
    let timeline = error.split_whitespace().last().expect("the error ends with the timeline");
    assert_eq!(other.ok(&format!("{foreign} --timeline {timeline} -o raw")), "1100");
}
