//! Under load, the cluster grows from one node to five, a backup is taken, and the leader is removed twice.

use std::time::Duration;

use e2e::{DEADLINE, Node, TestDir, cli_ok, eventually, start_node, wait_voters};
use quorate_check::history::Operation;
use quorate_kv::SKIPPED_BY_NEW_CLUSTER;

use super::backup::Backup;
use super::{
    CLIENTS, FaultCounts, SMALL_VALUES, SharedHistory, check_history, print_summary, read_everything, seeded,
    under_load,
};

/// Restores the backup to a new cluster, and returns the list of its data.
fn restore_and_grow(backup: &Backup, directory: &TestDir) -> Operation {
    let mut node = Node::new("restored", directory);
    let list = backup.restore_and_list(&mut node);
    // The restored cluster is ordinary: another node can join and receives the state.
    let mut second = Node::new("second", directory);
    start_node(&mut second, &["--join", &format!("127.0.0.1:{}", node.peer_port)]);
    wait_voters(&node, &["restored", "second"]);
    second.wait_ready();
    let revision = second.client().put("again", "1").done().expect("a healthy cluster").revision;
    assert_eq!(Some(revision - 1 - SKIPPED_BY_NEW_CLUSTER), list.outcome.revision());
    list
}

#[test]
fn history_is_linearizable_under_membership_changes() {
    let mut random = seeded();
    let directory = TestDir::new("growth");
    let mut nodes: Vec<_> = (1..=5).map(|number| Node::new(&format!("n{number}"), &directory)).collect();
    start_node(&mut nodes[0], &[]);
    nodes[0].wait_ready();
    let first = format!("127.0.0.1:{}", nodes[0].peer_port);
    let ports: Vec<u16> = nodes.iter().map(|node| node.api_port).collect();
    let record = SharedHistory::new();
    let mut changes = FaultCounts::default();
    let backup = under_load(&record, &ports, SMALL_VALUES, &mut random, |random| {
        let mut backup = None;
        for count in 2..=5 {
            e2e::pause(Duration::from_millis(random.number() % 1000));
            start_node(&mut nodes[count - 1], &["--join", &first]);
            let names: Vec<String> = (1..=count).map(|number| format!("n{number}")).collect();
            wait_voters(&nodes[0], &names.iter().map(String::as_str).collect::<Vec<_>>());
            if count == 3 {
                let file = directory.path().join("cluster.backup");
                backup = Some(Backup::take(&nodes[random.below(3)], file, &record).expect("a healthy cluster"));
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
    let mut history = record.finish();
    history.push(restore_and_grow(&backup, &directory));
    assert!(history.len() > 100 * CLIENTS, "only {} operations", history.len());
    print_summary(&history, &changes);
    check_history(&history, &directory);
}
