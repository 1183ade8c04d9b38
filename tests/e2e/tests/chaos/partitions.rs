//! Network partitions that overlap with crashes, and membership changes and backups in between.

use std::time::Duration;

use e2e::{DEADLINE, Node, Random, Signal, eventually, pause};
use quorate_check::history::Consistency;

use super::backup::Backup;
use super::proxied::{INITIAL, ProxiedCluster};
use super::{SharedHistory, Workload, check_history, list_all, read_everything, seeded, under_load};

/// Most clients outlast an election. Some time out early, so that their outcomes are unknown.
const WORKLOAD: Workload = Workload { timeouts_ms: &[50, 500, 6000, 6000], has_large_values: true };
/// More backups would only slow the test down.
const BACKUPS_MAX: usize = 3;

#[test]
fn history_is_linearizable_under_partitions() {
    run("partitions", Duration::from_secs(18));
}

#[test]
#[ignore = "takes 5 minutes"]
fn long_history_is_linearizable_under_partitions() {
    run("partitions-long", Duration::from_secs(290));
}

fn run(test: &str, time: Duration) {
    let mut nodes = ProxiedCluster::start(test);
    let record = SharedHistory::new();
    let backups = under_load(&record, &nodes.ports(), WORKLOAD, &mut seeded(), |random| {
        inject_faults(&mut nodes, random, &record, time)
    });
    let members: Vec<_> = nodes.running().into_iter().map(|index| &nodes.nodes[index]).collect();
    read_everything(&record, members.iter().copied());
    let revision = wait_for_replicas(&record, &members);
    let mut history = record.finish();
    for (number, backup) in backups.iter().enumerate() {
        history.push(backup.restore_and_list(&mut Node::new(&format!("restored-{number}"), &nodes.directory)));
    }
    check_history(&history, &nodes.directory);
    // Otherwise the run is vacuous.
    let responses = history.iter().filter(|operation| operation.outcome.revision().is_some()).count();
    assert!(revision > 100 && responses > 500, "{revision} revisions, {responses} responses");
}

/// Waits until each member has locally what a linearizable read sees, and returns that revision.
fn wait_for_replicas(record: &SharedHistory, members: &[&Node]) -> u64 {
    let read = |node: &Node, consistency| {
        let outcome = record.run(0, &mut node.client(), list_all(consistency));
        outcome.revision().ok_or_else(|| outcome.to_string())
    };
    let latest = eventually("a linearizable list", DEADLINE, || read(members[0], Consistency::Linearizable));
    for member in members {
        eventually("a member has what the others have", DEADLINE, || {
            let own = read(member, Consistency::Stale)?;
            if own >= latest { Ok(()) } else { Err(format!("{own} and not {latest}")) }
        });
    }
    latest
}

/// Injects faults for `time`, and leaves all members running and ready. Returns the backups taken in between.
fn inject_faults(
    nodes: &mut ProxiedCluster,
    random: &mut Random,
    record: &SharedHistory,
    time: Duration,
) -> Vec<Backup> {
    let mut backups = Vec::new();
    while record.continues(time) {
        let at = record.start.elapsed().as_millis();
        // Each round has one or two faults, so that the second hits a degraded cluster.
        let targets_leader = random.one_in(2);
        let leader = nodes.leader().filter(|_| targets_leader);
        let mut what = fault(nodes, random, leader);
        pause_up_to(random, 700);
        if random.one_in(3) {
            what = format!("{what}, then {}", fault(nodes, random, None));
            pause_up_to(random, 700);
        }
        for index in nodes.running() {
            nodes.nodes[index].process().signal(Signal::CONT);
        }
        nodes.recover();
        if random.one_in(3) {
            what = format!("{what}, then {}", change_members(nodes, random));
        }
        if backups.len() < BACKUPS_MAX && random.one_in(3) {
            let file = nodes.directory.path().join(format!("{at}.backup"));
            backups.extend(Backup::take(&nodes.nodes[random.pick(&nodes.running())], file, record).ok());
        }
        println!("{at} ms: {what}");
        pause_up_to(random, 500);
    }
    backups
}

fn pause_up_to(random: &mut Random, ms_max: u64) {
    pause(Duration::from_millis(random.number() % ms_max));
}

/// Injects one fault, which lasts until the end of the round, into the leader or a random member.
fn fault(nodes: &mut ProxiedCluster, random: &mut Random, leader: Option<usize>) -> String {
    let running = nodes.running();
    if running.is_empty() {
        return "nothing".to_owned();
    }
    let one = leader.unwrap_or_else(|| random.pick(&running));
    let other = random.pick(&running);
    match random.below(10) {
        0..3 => {
            nodes.kill(one);
            format!("kill {one}")
        }
        3 => {
            for index in &running {
                nodes.kill(*index);
            }
            "kill all".to_owned()
        }
        4 => {
            // A paused process cannot shut down.
            for index in &running {
                nodes.nodes[*index].process().signal(Signal::CONT);
            }
            nodes.stop(one);
            format!("stop {one}")
        }
        5 => {
            nodes.nodes[one].process().signal(Signal::STOP);
            format!("pause {one}")
        }
        6 | 7 => {
            nodes.network.isolate(one);
            format!("isolate {one}")
        }
        8 => {
            for index in 0..nodes.nodes.len() {
                nodes.network.cut(index, one);
            }
            format!("cut all links to {one}")
        }
        _ => {
            nodes.network.cut(one, other);
            format!("cut the link from {one} to {other}")
        }
    }
}

/// Removes or adds a member, never going below the initial count. In half of the cases the leader is killed at the same
/// time.
fn change_members(nodes: &mut ProxiedCluster, random: &mut Random) -> String {
    let (members, others): (Vec<_>, Vec<_>) = (0..nodes.nodes.len()).partition(|index| nodes.members[*index]);
    let restarts = random.one_in(2);
    let leader = nodes.leader().filter(|_| restarts);
    let also = leader.map_or(String::new(), |leader| format!(" and restart {leader}"));
    if !others.is_empty() && (members.len() <= INITIAL || random.one_in(2)) {
        let one = random.pick(&others);
        nodes.add(one, leader);
        return format!("add {one}{also}");
    }
    let one = random.pick(&members);
    if let Some(leader) = leader {
        nodes.restart(leader);
    }
    nodes.remove(one);
    format!("remove {one}{also}")
}
