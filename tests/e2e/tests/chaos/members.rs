//! Under load, the cluster grows from one node to five, a backup is taken, and the leader is removed twice.

use std::time::{Duration, Instant};

use e2e::{DEADLINE, Node, Random, TestDir, cli_ok, eventually, output, quorate, run_cli, start_node, wait_voters};

use super::{
    CLIENTS, FaultCounts, SharedHistory, check_history, env_number, item, print_summary, read_everything, under_load,
};
use quorate_check::history::{Consistency, ListVia, Op, Outcome};

const BACKUP: &str = "cluster.backup";

/// Takes a backup through a node, and records it as a concurrent linearizable read, whose data it must match. Returns
/// the read's index in the history and its end time.
fn back_up(record: &SharedHistory, node: &Node, directory: &TestDir) -> (usize, u64) {
    let everything =
        Op::List { prefix: String::new(), consistency: Consistency::Linearizable, via: ListVia::Pages(None) };
    let index = record.invoke(u64::MAX, everything);
    let file = directory.path().join(BACKUP);
    let (code, stdout, stderr) = run_cli(node, &format!("backup {}", file.display()));
    assert!(code == 0 && stdout.contains(" keys, "), "{code} {stdout} {stderr}");
    (index, record.now_ns())
}

/// Restores the backup to a new cluster, and returns its data.
fn restore_and_list(directory: &TestDir) -> Outcome {
    let mut node = Node::new("restored", directory);
    let restore = |file: &str| {
        let mut command = quorate();
        command.arg("restore").arg(directory.path().join(file)).args(["--name", "restored"]);
        command.args(["--peer-url", &format!("127.0.0.1:{}", node.peer_port), "--data-dir"]).arg(&node.data_dir);
        output(command)
    };
    let made = restore(BACKUP);
    let text = String::from_utf8_lossy(&made.stdout);
    assert!(made.status.success() && text.starts_with("restored "), "{made:?}");
    let again = restore(BACKUP);
    assert!(!again.status.success() && String::from_utf8_lossy(&again.stderr).contains("not empty"), "{again:?}");
    start_node(&mut node, &[]);
    node.wait_ready();
    let read = node.client().list("", false).done().expect("a healthy cluster");
    let items = read.found.into_iter().map(item).collect();
    let seen = Outcome::List { revision: read.revision, items };
    // The restored cluster is ordinary: another node can join and receives the state.
    let mut second = Node::new("second", directory);
    start_node(&mut second, &["--join", &format!("127.0.0.1:{}", node.peer_port)]);
    wait_voters(&node, &["restored", "second"]);
    second.wait_ready();
    let revision = second.client().put("again", "1").done().expect("a healthy cluster").revision;
    assert_eq!(revision, read.revision + 1);
    seen
}

#[test]
fn history_is_linearizable_under_membership_changes() {
    let mut random = Random::new(env_number("E2E_CHAOS_SEED", Random::any_seed));
    let directory = TestDir::new("growth");
    let mut nodes: Vec<_> = (1..=5).map(|number| Node::new(&format!("n{number}"), &directory)).collect();
    start_node(&mut nodes[0], &[]);
    nodes[0].wait_ready();
    let first = format!("127.0.0.1:{}", nodes[0].peer_port);
    let ports: Vec<u16> = nodes.iter().map(|node| node.api_port).collect();
    let record = SharedHistory::new();
    let mut changes = FaultCounts::default();
    let backup = under_load(&record, &ports, &mut random, |random| {
        let mut backup = None;
        for count in 2..=5 {
            e2e::pause(Duration::from_millis(random.number() % 1000));
            start_node(&mut nodes[count - 1], &["--join", &first]);
            let names: Vec<String> = (1..=count).map(|number| format!("n{number}")).collect();
            wait_voters(&nodes[0], &names.iter().map(String::as_str).collect::<Vec<_>>());
            if count == 3 {
                backup = Some(back_up(&record, &nodes[random.below(3)], &directory));
            }
        }
        for left in [4, 3] {
            e2e::pause(Duration::from_millis(random.number() % 1000));
            let leader = eventually("a leader", DEADLINE, || {
                let known = nodes.iter().find(|node| node.is_started()).expect("some run").nodes()?;
                known.with_status("leader").first().map(|name| (*name).to_owned()).ok_or("none".to_owned())
            });
            let follower = nodes.iter().position(|node| node.is_started() && node.name != leader).expect("some follow");
            cli_ok(&nodes[follower], &format!("member remove {leader}"));
            let removed = nodes.iter_mut().find(|node| node.name == leader).expect("it is one of them");
            assert_eq!(removed.wait_exit().code(), Some(5), "{leader} was removed");
            changes.terminations += 1;
            let names: Vec<String> =
                nodes.iter().filter(|node| node.is_started()).map(|node| node.name.clone()).collect();
            assert_eq!(names.len(), left);
            wait_voters(&nodes[follower], &names.iter().map(String::as_str).collect::<Vec<_>>());
        }
        e2e::pause(Duration::from_secs(1));
        backup.expect("it was taken")
    });
    read_everything(&record, nodes.iter().filter(|node| node.is_started()));
    let start = Instant::now();
    let (index, at_ns) = backup;
    record.complete(index, at_ns, restore_and_list(&directory));
    println!("restored, and joined by a second node, in {:?}", start.elapsed());
    let history = record.finish();
    assert!(history.len() > 100 * CLIENTS, "only {} operations", history.len());
    print_summary(&history, &changes);
    check_history(&history, &directory);
}
