//! Commands against a node that has received no data from a cluster.

use std::thread;

use e2e::{Cluster, Node, start_node};

use super::shell::Shell;

const READS: [&str; 27] = [
    "get k --stale",
    "list",
    "list --stale",
    "history k",
    "txn txn",
    "watch --count 1",
    "who k --stale",
    "usage --stale",
    "slow",
    "clients",
    "lease list",
    "lease show 1f",
    "lock l --show",
    "revert --all --to-revision 1 --dry-run",
    "quota",
    "retention",
    "compact",
    "defrag",
    "scrub",
    "alarm",
    "member list",
    "member list -o json",
    "backup b --stale",
    "auth status",
    "auth whoami",
    "user list",
    "role list",
];

#[test]
fn no_command_takes_a_node_without_data_for_an_empty_store() {
    let cluster = Cluster::started("cli-no-data", 1);
    let mut waiting = Node::new("n2", cluster.directory());
    start_node(&mut waiting, &["--initial-cluster-state=existing"]);
    let api = format!("127.0.0.1:{}", waiting.api_port);
    let sh = Shell::of(&cluster);
    sh.wait_ok(&format!("quorate ready --api {api} 2>&1 | grep admitted"));
    sh.ok(r#"echo '{"then": [{"get": {"key": "k"}}]}' > txn"#);

    let alone = sh.with(&format!("export QUORATE_API={api} QUORATE_TIMEOUT=3s"));
    let run = |command: &str| {
        let run = alone.run(&format!("quorate {command}"));
        let is_unavailable = [1, 22, 23, 125].contains(&run.code) && run.out.is_empty();
        (!is_unavailable).then(|| format!("{command}: {run:?}\n"))
    };
    // Concurrently, because most of them wait for their timeout.
    let wrong: String = thread::scope(|scope| {
        let threads = READS.map(|command| scope.spawn(move || run(command)));
        threads.into_iter().filter_map(|thread| thread.join().expect("the shell starts")).collect()
    });
    assert!(wrong.is_empty(), "{wrong}");
    alone.fails("quorate member list", 1, "in no cluster yet");

    let both = sh.with(&format!("export QUORATE_API={api},$QUORATE_API"));
    assert_eq!(both.ok("quorate member list -o raw"), "n1");
    both.ok("quorate auth status && quorate slow && quorate clients && quorate backup taken");
    both.fails("quorate member remove nobody", 1, "nobody");
}
