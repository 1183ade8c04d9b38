//! Fault injection while the clients run.

use std::time::{Duration, Instant};

use e2e::{Signal, pause};

use super::backup::Backup;
use super::nodes::{INITIAL, ProxiedCluster};
use super::random::Rng;

/// More backups would only slow the test down.
const BACKUPS_MAX: usize = 3;

/// Injects faults until `end`, and leaves all members running and ready. Returns a log of the faults, and the backups
/// taken in between.
pub fn inject_faults(
    nodes: &mut ProxiedCluster,
    rng: &mut Rng,
    clock: Instant,
    end: Duration,
) -> (Vec<String>, Vec<Backup>) {
    let (mut log, mut backups) = (Vec::new(), Vec::new());
    while clock.elapsed() < end {
        let at = clock.elapsed().as_millis();
        // Each round has one or two faults, so that the second hits a degraded cluster.
        let targets_leader = rng.one_in(2);
        let leader = nodes.leader().filter(|_| targets_leader);
        let mut what = fault(nodes, rng, leader);
        wait(rng, 700);
        if rng.one_in(3) {
            what = format!("{what}, then {}", fault(nodes, rng, None));
            wait(rng, 700);
        }
        for index in nodes.running() {
            nodes.nodes[index].process().signal(Signal::CONT);
        }
        nodes.recover();
        if rng.one_in(3) {
            what = format!("{what}, then {}", change_members(nodes, rng));
        }
        if backups.len() < BACKUPS_MAX && rng.one_in(3) {
            let file = nodes.directory.path().join(format!("{at}.backup"));
            backups.extend(Backup::take(&nodes.nodes[*rng.pick(&nodes.running())], file, clock));
        }
        log.push(format!("{at} ms: {what}"));
        wait(rng, 500);
    }
    (log, backups)
}

fn wait(rng: &mut Rng, milliseconds: u64) {
    pause(Duration::from_millis(rng.below(milliseconds)));
}

/// Injects one fault, which lasts until the end of the round, into the leader or a random member.
fn fault(nodes: &mut ProxiedCluster, rng: &mut Rng, leader: Option<usize>) -> String {
    let running = nodes.running();
    if running.is_empty() {
        return "nothing".to_owned();
    }
    let one = leader.unwrap_or_else(|| *rng.pick(&running));
    let other = *rng.pick(&running);
    match rng.below(10) {
        0..3 => {
            nodes.kill(one);
            format!("kill {one}")
        }
        3 => {
            running.iter().for_each(|index| nodes.kill(*index));
            "kill all".to_owned()
        }
        4 => {
            // A paused process cannot shut down.
            running.iter().for_each(|index| nodes.nodes[*index].process().signal(Signal::CONT));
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
            (0..nodes.nodes.len()).for_each(|index| nodes.network.cut(index, one));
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
fn change_members(nodes: &mut ProxiedCluster, rng: &mut Rng) -> String {
    let (members, others): (Vec<_>, Vec<_>) = (0..nodes.nodes.len()).partition(|index| nodes.members[*index]);
    let restarts = rng.one_in(2);
    let leader = nodes.leader().filter(|_| restarts);
    let also = leader.map_or(String::new(), |leader| format!(" and restart {leader}"));
    if !others.is_empty() && (members.len() <= INITIAL || rng.one_in(2)) {
        let one = *rng.pick(&others);
        nodes.add(one, leader);
        return format!("add {one}{also}");
    }
    let one = *rng.pick(&members);
    if let Some(leader) = leader {
        nodes.restart(leader);
    }
    nodes.remove(one);
    format!("remove {one}{also}")
}
