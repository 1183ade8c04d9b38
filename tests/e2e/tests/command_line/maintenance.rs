//! `quorate quota`, `retention`, `compact`, `defrag` and `alarm`.

use e2e::Cluster;
use e2e::http::Client;
use serde_json::{Value, json};

use super::shell::{Shell, three_nodes};
use super::tls::with_tls;

fn json_of(sh: &Shell, command: &str) -> Value {
    serde_json::from_str(&sh.ok(&format!("quorate {command} -o json"))).expect("JSON")
}

#[test]
fn limits_are_changed_one_by_one() {
    let cluster = Cluster::started("cli-limits", 1);
    let sh = Shell::of(&cluster);
    sh.ok("quorate quota --size 1.5GiB --txn-ops 7; quorate quota --txn-rows 900 --txn-bytes 2MB");
    let limits = json_of(&sh, "quota");
    let limits = ["quota_bytes", "txn_ops_max", "txn_rows_max", "txn_bytes_max"].map(|field| limits[field].clone());
    assert_eq!(limits, [3 << 29, 7, 900, 2_000_000]);
    assert_eq!(sh.ok("quorate quota --size none -o raw"), "0");
    sh.fails("quorate retention --age 12", 2, "unit");
    assert_eq!(sh.ok("quorate retention --age 90m > /dev/null; quorate retention --size 1KiB -o raw"), "5400\t1024");
    assert!(sh.ok("quorate retention --size none").starts_with("Age limit   90m\nSize limit  none\n"));
}

#[test]
fn compaction_discards_only_what_it_is_told_to() {
    let cluster = Cluster::started("cli-compact", 1);
    let sh = Shell::of(&cluster);
    assert!(sh.ok("quorate compact now").starts_with("nothing to compact"));
    let first: u64 = sh.ok("quorate put k 0 --if-absent -o raw").parse().expect("a revision");
    sh.ok("for value in 1 2 3; do quorate put k $value; done; quorate compact");
    assert_eq!(sh.ok(&format!("quorate get k --revision {first}")), "0");
    assert_eq!(json_of(&sh, "compact --keep 2"), json!({ "begins": first + 1, "revision": first + 3 }));
    sh.fails(&format!("quorate get k --revision {first}"), 24, "");
    assert_eq!(sh.ok(&format!("quorate get k --revision {}", first + 1)), "1");
    assert!(sh.ok(&format!("quorate compact {first}")).starts_with("nothing to compact"));
    sh.fails("quorate compact 99999", 1, "has not reached revision 99999");
    assert_eq!(sh.ok("quorate compact now > /dev/null; quorate compact -o raw"), (first + 3).to_string());
}

#[test]
fn the_advice_for_a_full_store_makes_it_writable_again() {
    let cluster = Cluster::started("cli-full", 1);
    let sh = Shell::of(&cluster);
    sh.ok("quorate quota --size 64KiB; head -c 100000 /dev/zero | quorate put big --bytes --if-absent");
    sh.fails("quorate put k 1", 1, "`quorate compact now`");
    assert_eq!(sh.ok("quorate alarm -o raw"), "NOSPACE\tn1");
    sh.fails("quorate alarm disarm", 21, "lasts as long as its cause");
    sh.ok("quorate del big && quorate compact now");
    sh.wait_ok("quorate put k 1");
    assert_eq!(sh.ok("quorate alarm"), "there are no alarms");
}

#[test]
fn manual_alarms_are_disarmed() {
    let cluster = Cluster::started("cli-alarm", 1);
    let sh = Shell::of(&cluster);
    let mut client = Client::new(cluster.nodes[0].api_port, e2e::DEADLINE);
    for alarm in ["NOSPACE", "CORRUPT"] {
        let body = json!({ "action": "ACTIVATE", "memberID": u64::MAX.to_string(), "alarm": alarm }).to_string();
        client.send("POST", "/v3/maintenance/alarm", Some(body.as_bytes())).expect("a response");
    }
    assert_eq!(sh.ok("quorate alarm list -o raw"), "NOSPACE\tffffffffffffffff\nCORRUPT\tffffffffffffffff");
    assert!(sh.run("quorate status").out.contains("`quorate alarm disarm`"));
    assert_eq!(sh.ok("quorate alarm disarm").matches("disarmed").count(), 2);
    sh.ok("quorate put k 1");
}

#[test]
fn defragmentation_ends_with_the_leader_and_skips_a_stopped_member() {
    let mut cluster = three_nodes("cli-defrag");
    // The other members are found by their advertised addresses.
    let sh = Shell::of(&cluster).with("export QUORATE_API=${QUORATE_API%%,*}");
    sh.wait_ok("quorate leader transfer n1");
    sh.wait_ok("quorate defrag");
    assert_eq!(sh.ok("quorate defrag --all -o raw | cut -f1 | xargs"), "n2 n3 n1");
    assert_eq!(sh.ok("quorate defrag n1 n3 -o raw | cut -f1 | xargs"), "n3 n1");
    sh.fails("quorate defrag n1 n9", 20, "no member \"n9\"");
    cluster.nodes[1].kill();
    sh.fails("quorate defrag --all -o raw > done", 22, "skipped n2");
    assert_eq!(sh.ok("cut -f1 done | xargs"), "n3 n1");
}

#[test]
fn changes_need_root_with_tls_and_authentication() {
    let (_cluster, sh) = with_tls("cli-maintenance-tls", 3, &[]);
    let sh = sh.with("export QUORATE_API=${QUORATE_API%%,*}");
    let root = sh.with("export QUORATE_TLS_DIR=tls");
    let anonymous = sh.with("export QUORATE_CACERT=tls/ca.pem");
    root.ok("quorate auth enable --no-password && quorate user add alice --no-password");
    root.ok("quorate put k 1 --if-absent && quorate put k 2");
    root.wait_ok("quorate defrag");
    let alice = root.with("export QUORATE_USER=alice");
    root.ok("quorate tls init --client alice");
    for command in ["quota", "retention", "compact", "defrag", "alarm"] {
        anonymous.fails(&format!("quorate {command}"), 26, "--user");
        alice.ok(&format!("quorate {command}"));
    }
    anonymous.fails("echo wrong > token; quorate alarm --token-file token", 26, "the token is invalid");
    for command in ["quota --size 1GiB", "retention --age 1d", "compact now", "defrag --all"] {
        alice.fails(&format!("quorate {command}"), 27, "whoami");
        root.ok(&format!("quorate {command}"));
    }
}
