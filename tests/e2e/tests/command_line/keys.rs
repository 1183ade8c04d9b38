//! `get`, `put`, `del`, `list`, `history`, `txn` and `lease`.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

use e2e::{Cluster, Signal};

use super::shell::{Shell, three_nodes};

#[test]
fn values_round_trip_through_put_and_get() {
    let cluster = Cluster::started("cli-values", 1);
    let sh = Shell::of(&cluster);
    let problem = r#"{"type": "urn:quorate:problem:too-many-logins"}"#;
    for value in ["hello, world", "-5", "null", r#"{"a":  1.50}"#, "1e400", "", problem] {
        sh.ok(&format!("quorate put 'a key+?#%/../é' '{value}'"));
        assert_eq!(sh.ok("quorate get 'a key+?#%/../é'"), value);
    }
    sh.ok(r"printf '\377\000\033[2J\n' > bytes; quorate put b < bytes && quorate get b -o raw | cmp - bytes");
    assert!(sh.ok("quorate get b -o json").contains(r#""value_base64":"/wAbWzJKCg==""#));
    sh.fails("quorate put n '{' --json", 2, "not JSON");
    sh.fails("quorate put n < /dev/zero", 1, "64 MiB");
    sh.fails("quorate get a", 20, "there is no key a");
    sh.fails("quorate get a -o json", 20, "there is no key a");
    sh.fails("quorate del '' --prefix", 2, "empty");
}

#[test]
fn conditions_old_revisions_and_transactions() {
    let cluster = Cluster::started("cli-conditions", 1);
    let sh = Shell::of(&cluster);
    let first = sh.ok("quorate put k one --if-absent -o raw");
    assert_eq!(sh.ok("quorate get k --with-revision"), format!("{first} one"));
    sh.fails("quorate put k two --if-absent", 21, "exists already");
    let second = sh.ok(&format!("quorate put k two --if-revision {first} -o raw"));
    sh.fails(&format!("quorate put k three --if-revision {first} --ttl 1h"), 21, "was not last changed");
    assert_eq!(sh.ok("quorate lease list"), "");
    sh.fails("quorate del k --if-value one", 21, "does not have this value");
    assert_eq!(sh.ok("quorate del k --if-value two -o raw; quorate del k -o raw"), "1\n0");
    sh.fails("quorate del k --if-exists", 21, "does not exist");
    assert_eq!(sh.ok(&format!("quorate get k --revision {first}")), "one");
    assert_eq!(sh.ok(&format!("quorate get k --revision {second}")), "two");
    assert_eq!(sh.ok("quorate history k | awk '{print $2 $3}' | xargs"), "CHANGEVALUE delete puttwo putone");

    let txn = r#"echo '{"if": [{"key": "t", "exists": false}], "then": [{"put": {"key": "t", "value": [1]}}],
        "else": [{"get": {"key": "t"}}]}' | quorate txn"#;
    assert!(sh.ok(txn).starts_with("succeeded at revision"));
    let again = sh.run(&format!("{txn} -o raw"));
    assert_eq!((again.code, again.out.as_str()), (21, "[1]\n"));
    sh.fails("quorate txn nowhere.json", 1, "nowhere.json");
}

#[test]
fn list_follows_pagination() {
    let cluster = Cluster::started("cli-list", 1);
    let sh = Shell::of(&cluster);
    for hundred in 0..11 {
        let puts: Vec<_> =
            (0..100).map(|n| format!(r#"{{"put":{{"key":"p/{:04}%20","value":{n}}}}}"#, hundred * 100 + n)).collect();
        sh.ok(&format!(r#"echo '{{"then":[{}]}}' | quorate txn"#, puts.join(",")));
    }
    let revision = sh.ok("quorate put o text >&2; quorate put q 1 -o raw");
    let keys: Vec<_> = (0..1100).map(|n| format!("p/{n:04} ")).collect();
    assert_eq!(sh.ok("quorate list p/ --keys-only"), keys.join("\n"));
    assert_eq!(sh.ok("quorate list p/ --limit 1001 -o json | wc -l"), "1001");
    assert_eq!(sh.ok("quorate list --folders --keys-only --stale"), "o\np/\nq");
    assert_eq!(sh.ok("quorate list q"), format!("KEY  REVISION  VALUE\nq    {revision:<8}  1"));
    assert_eq!(
        sh.ok("quorate del p/ --prefix -o raw; quorate list -o raw; quorate del --all -o raw"),
        "1100\ntext\n1\n2"
    );
    assert_eq!(sh.ok(&format!("quorate list --revision {revision} -o raw | wc -l")), "1102");
}

#[test]
fn a_key_lives_as_long_as_its_lease() {
    let cluster = Cluster::started("cli-leases", 1);
    let sh = Shell::of(&cluster);
    let id = sh.ok("quorate lease grant 4 -o raw");
    let mut keeper = sh.start("keeper", &format!("quorate lease keep {id}"));
    sh.ok(&format!("quorate put kept 1 --lease {id} && quorate put brief 1 --ttl 5s"));
    sh.wait_ok("quorate get brief; test $? = 20");
    assert_eq!(sh.ok(&format!("quorate lease show {id} -o raw; quorate lease list -o raw")), format!("kept\n{id}"));
    sh.ok(&format!("quorate lease revoke {id}"));
    assert_eq!(keeper.wait().code(), Some(20));
    sh.fails("quorate get kept", 20, "no key");
    sh.fails(&format!("quorate put kept 1 --lease {id}"), 20, "lease");
}

#[test]
fn lease_keep_retries_on_a_full_disk() {
    let cluster = Cluster::new("cli-full", 1);
    let node = TcpListener::bind("127.0.0.1:0").expect("there is a port");
    let api = node.local_addr().expect("it listens");
    let responses = [
        (200, r#"{"id": "1", "ttl": 3, "remaining": 3}"#),
        (507, r#"{"type": "urn:quorate:problem:disk-full", "detail": "n1 is full", "outcome": "not-applied"}"#),
        (404, r#"{"type": "urn:quorate:problem:lease-not-found", "detail": "it was revoked"}"#),
    ];
    std::thread::spawn(move || {
        for ((status, body), client) in responses.into_iter().zip(node.incoming().flatten()) {
            let _head =
                BufReader::new(&client).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).count();
            write!(&client, "HTTP/1.1 {status} -\r\nContent-Length: {}\r\n\r\n{body}", body.len()).expect("it reads");
        }
    });
    Shell::of(&cluster).fails(&format!("quorate lease keep 1 --api {api}"), 20, "it was revoked");
}

#[test]
fn uncached_response_counts_as_applied_and_is_not_retried() {
    let cluster = Cluster::new("cli-unkept", 1);
    let node = TcpListener::bind("127.0.0.1:0").expect("there is a port");
    let api = node.local_addr().expect("it listens");
    // One response per command: a retry would consume the next command's response.
    std::thread::spawn(move || {
        for (succeeded, client) in [true, false, true, false].into_iter().zip(node.incoming().flatten()) {
            let mut request = BufReader::new(&client);
            let head: Vec<_> =
                (&mut request).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
            let length =
                head.iter().find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
            request.read_exact(&mut vec![0; length.unwrap_or(0)]).expect("it has a body");
            let body = format!(
                r#"{{"type": "urn:quorate:problem:answer-not-kept", "detail": "too large", "outcome": "applied",
                     "revision": 7, "succeeded": {succeeded}}}"#
            );
            write!(&client, "HTTP/1.1 409 -\r\nContent-Length: {}\r\n\r\n{body}", body.len()).expect("it reads");
        }
    });
    let sh = Shell::of(&cluster).with(&format!("export QUORATE_API={api}"));
    for (code, out) in [(0, "succeeded at revision 7\n"), (21, "a comparison failed at revision 7\n")] {
        let run = sh.run("echo '{}' | quorate txn");
        assert!(run.code == code && run.out == out && run.err.contains("warning: too large"), "{run:?}");
    }
    assert_eq!(sh.ok("quorate put k 1 --fence l@1 -o raw"), "7");
    sh.fails("quorate put k 1 --fence l@1", 25, "nothing was changed");
}

#[test]
fn write_fails_over_from_a_hung_node_and_is_applied_once() {
    let mut cluster = three_nodes("cli-failover");
    let sh = Shell::of(&cluster);
    let follower = (cluster.wait_leader() + 1) % 3;
    cluster.nodes[follower].process().signal(Signal::STOP);
    sh.at(follower).ok("quorate put k 1");
    let one_node = format!("--api 127.0.0.1:{} --timeout 500ms", cluster.nodes[follower].api_port);
    sh.fails(&format!("quorate put other 1 {one_node}"), 23, "may have been made");
    sh.fails(&format!("quorate get k {one_node}"), 22, "no response");
    // The resumed node now reads the pending requests.
    cluster.nodes[follower].process().signal(Signal::CONT);
    cluster.put(follower, "later", "1");
    assert!(sh.ok("quorate get k -o json").contains(r#""version":1"#));
    cluster.nodes[follower].kill();
    sh.fails(&format!("quorate put k 2 {one_node}"), 22, "set --api");
}
