//! Health findings: each has a problem, its severity, and the next step.

use std::cmp::Reverse;

use quorate::MissingPeer;
use quorate_kv::Alarm;

use super::facts::{ClusterFacts, MemberFacts, is_in_other_cluster, names};
use super::response::HealthStatus::{self, AtRisk, Degraded, Down, Healthy};
use super::response::{HealthFinding, SyncStatus, finding};
use super::{archive, certificates};
use crate::util::units::{bytes, latency};

/// The status from each percentage of the quota on.
const QUOTA_THRESHOLDS: [(u64, HealthStatus); 3] = [(100, Down), (95, AtRisk), (80, Degraded)];
/// Findings refer to the manual instead of naming flags, which differ by dialect, and which an application may lack.
const SEE_MEMBERS: &str = "see \"Add and remove members\" in the manual, and check with `quorate member list`";

/// Worst first; at equal severity, causes precede their effects.
pub(super) fn of(facts: &ClusterFacts) -> Vec<HealthFinding> {
    if let Some(why) = &facts.not_member {
        let step =
            "Start the other nodes of its cluster. If they run, add it with `quorate member add NAME PEER_ADDR`.";
        return vec![finding(Down, format!("{} is not a member of a cluster: {why}.", facts.node), step)];
    }
    let mut all: Vec<_> = facts.members.iter().filter_map(|member| corruption(facts, member)).collect();
    all.extend(quorum(facts));
    all.extend(facts.members.iter().filter_map(corrupt_log));
    all.extend(facts.members.iter().filter_map(|member| member_finding(facts, member)));
    all.extend(facts.members.iter().filter_map(|member| also_slow_disk(facts, member)));
    all.extend(facts.members.iter().filter_map(|member| broken_links(facts, member)));
    all.extend(facts.members.iter().filter_map(|member| low_disk_space(facts, member)));
    all.extend(certificates::findings(facts));
    all.extend(facts.alarms.iter().map(|raised| alarm(*raised)));
    all.extend(quota(facts));
    all.extend(topology(facts));
    all.extend(archive::findings(facts));
    all.extend(hints(facts));
    all.sort_by_key(|finding| Reverse(finding.verdict));
    // The steps that repair this cluster are wrong if the data is in the other one.
    let verdict = all.first().map_or(AtRisk, |worst| worst.verdict.max(AtRisk));
    let elsewhere = facts.missing.iter().filter(|peer| is_in_other_cluster(peer));
    elsewhere.map(|peer| other_cluster(facts, peer, verdict)).chain(all).collect()
}

/// A node cannot tell whether the peer has the data that this cluster lacks, or was removed and reused.
fn other_cluster(facts: &ClusterFacts, peer: &MissingPeer, verdict: HealthStatus) -> HealthFinding {
    let node = &facts.node;
    let name = &peer.name;
    let reason =
        format!("{name}, a configured peer of {node}, is in another cluster: your data may be there, and not here.");
    let step = format!(
        "Compare `quorate member list` at both, and see \"Several clusters instead of one\" in the manual. If {name} \
         was removed on purpose, take it out of the configured peers, and restart {node}."
    );
    finding(verdict, reason, step)
}

/// The reason given for a healthy cluster.
pub(super) fn healthy_reason(facts: &ClusterFacts) -> String {
    match (facts.members.len(), facts.fault_tolerance()) {
        (1, _) => "The only node works.".to_owned(),
        (all, 0) => format!("All {all} members work."),
        (all, 1) => format!("All {all} members work, and any one of them may fail."),
        (all, spare) => format!("All {all} members work, and any {spare} of them may fail."),
    }
}

/// Why nothing can be committed.
fn quorum(facts: &ClusterFacts) -> Option<HealthFinding> {
    let reachable = facts.voters(MemberFacts::is_reachable);
    let unreachable = facts.voters(|member| !member.is_reachable());
    let full = facts.voters(|member| member.is_reachable() && member.is_full);
    let lost = facts.voters(MemberFacts::has_lost_data);
    if !facts.has_leader && !lost.is_empty() && !facts.has_quorum(|member| !member.has_lost_data()) {
        let reason =
            format!("There is no quorum: the data of {} is lost, and new nodes run in their place.", names(&lost));
        let step = "If the old disks still exist, start the nodes with them. If not, run `quorate backup --stale FILE` \
                    here, and see \"The majority is lost\" in the manual.";
        Some(finding(Down, reason, step))
    } else if !facts.has_leader && !facts.has_quorum(MemberFacts::is_reachable) {
        let stopped = names(&facts.voters(|member| !member.is_reachable() && !member.has_lost_data()));
        let node = &facts.node;
        let all = reachable.len() + unreachable.len();
        let unreachable = names(&unreachable);
        let reachable = reachable.len();
        let mut reason =
            format!("There is no quorum: {node} reaches {reachable} of {all} voters, and not {unreachable}.");
        if facts.membership.is_joint() {
            reason += " The voters are changing, so a majority of the old and a majority of the new ones are needed.";
        }
        let step = format!(
            "Start {stopped} again. If only {node} is cut off, `quorate status --api ADDR` at another node shows that. \
             If their disks are lost permanently, see \"Recover from a disaster\" in the manual."
        );
        Some(finding(Down, reason, step))
    } else if facts.waits_for_disks() {
        let stalled = names(&facts.voters(MemberFacts::is_stalled));
        Some(finding(Down, format!("No write can commit: the disk of {stalled} is stalled."), CHECK_DISK))
    } else if !facts.has_leader {
        let step = "Run `quorate status` again: an election takes seconds. If it lasts, check the network between all \
                    voters, and their logs.";
        Some(finding(Down, "A quorum of voters responds, but it follows no leader.", step))
    } else if !full.is_empty() && !facts.has_quorum(|member| member.is_reachable() && !member.is_full) {
        let reason =
            format!("Writes are rejected, and reads continue: there is no space on the disk of {}.", names(&full));
        Some(finding(Down, reason, FREE_SPACE))
    } else {
        None
    }
}

const FREE_SPACE: &str = "Free space there, or make the volume larger, and check with `quorate status`. Delete nothing \
                          in the data directory.";

const CHECK_DISK: &str = "Check that volume with `iostat -x` and `dmesg`, and move other programs off it. Restarting \
                          the node does not help.";
const CHECK_LINK: &str = "If it lasts, check the network between them. `quorate member list` at either one says why.";
const CHECK_CPU: &str =
    "Check the CPU limit and the swapping of that process with `top`, and move other programs away.";

fn slow_disk(name: &str, sync: SyncStatus) -> String {
    let took = latency(sync.expected());
    if sync.stalled {
        format!("The disk of {name} is stalled: a sync has taken {took}.")
    } else {
        format!("The disk of {name} is slow: a sync takes {took}.")
    }
}

fn starved(member: &MemberFacts) -> String {
    format!("The process of {} has had no CPU time for up to {}.", member.name, latency(member.pause))
}

/// Why a member is not ready or is behind, if the cause is known, with the next step.
fn cause_of_delay(facts: &ClusterFacts, member: &MemberFacts) -> Option<(String, String)> {
    let leader = facts.leader()?;
    if !member.is_linked_to(leader) {
        let reason = format!("The link between {} and the leader, {}, is broken.", member.name, leader.name);
        return Some((reason, CHECK_LINK.to_owned()));
    }
    let cause = [member, leader].into_iter().find(|it| it.is_starved())?;
    let state = member.unready.as_ref().map_or_else(|| "slow".to_owned(), |why| format!("not ready: {why}"));
    Some((format!("{} is {state}. {}", member.name, starved(cause)), CHECK_CPU.to_owned()))
}

/// Whether a member is not ready for a reason that no disk explains.
fn has_worse_problem_than_its_disk(facts: &ClusterFacts, member: &MemberFacts) -> bool {
    member.unready.is_some() && !member.is_stalled() && facts.has_leader && !facts.waits_for_disks()
}

/// A slow disk that the [member's finding](member_finding) does not name.
fn also_slow_disk(facts: &ClusterFacts, member: &MemberFacts) -> Option<HealthFinding> {
    let sync = member.slow_sync().filter(|_| has_worse_problem_than_its_disk(facts, member))?;
    Some(finding(Degraded, slow_disk(&member.name, sync), CHECK_DISK))
}

/// Why a member is not [healthy](MemberFacts::is_healthy).
fn member_finding(facts: &ClusterFacts, member: &MemberFacts) -> Option<HealthFinding> {
    let name = &member.name;
    let wait =
        format!("Run `quorate status` again. If it lasts, read the log of {name}, and check its disk and its network.");
    let (reason, step) = if member.has_lost_data() {
        let step = if facts.has_leader {
            format!(
                "If the new node is set to replace lost members, wait for that. Otherwise run `quorate member remove \
                 {name}`, and see \"Replace a machine\" in the manual."
            )
        } else {
            "First get a quorum back, and check with `quorate status`.".to_owned()
        };
        (format!("{name} has lost its data: a node with another id responds at its address."), step)
    } else if let Some(why) = &member.unreachable {
        let step =
            format!("Start {name} again. If it is lost, run `quorate member remove {name}`, and add a new node.");
        (format!("{name} does not respond ({why})."), step)
    } else if member.is_indirect {
        let node = &facts.node;
        let reason = format!("The link between {node} and {name} is broken: {name} responds only to other members.");
        (reason, CHECK_LINK.to_owned())
    } else if member.has_diverged {
        let step = format!(
            "Run `quorate backup FILE` at {name} and at another node, and report this bug. Then run `quorate member \
             remove {name}`, and add a new node."
        );
        return Some(finding(AtRisk, format!("The state of {name} differs from that of other members."), step));
    } else if member.is_full {
        (format!("The disk of {name} is full."), FREE_SPACE.to_owned())
    } else if let Some(sync) = member.slow_sync().filter(|_| !has_worse_problem_than_its_disk(facts, member)) {
        if member.is_healthy() || facts.waits_for_disks() {
            return Some(finding(Degraded, slow_disk(name, sync), CHECK_DISK));
        }
        (slow_disk(name, sync), CHECK_DISK.to_owned())
    } else if !facts.has_leader || facts.waits_for_disks() {
        // Then no member is ready.
        return None;
    } else if let Some(cause) = cause_of_delay(facts, member).filter(|_| member.unready.is_some() || member.is_behind) {
        cause
    } else if member.is_too_slow {
        let step = format!("Give {name} a faster disk or network, or write less: `quorate clients` shows who writes.");
        (format!("{name} cannot keep up with what is written."), step)
    } else if let Some(why) = &member.unready {
        (format!("{name} is not ready: {why}."), wait)
    } else if member.is_behind {
        match member.lag_entries.filter(|entries| *entries > 0) {
            Some(entries) => (format!("{name} is behind by {entries} entries."), wait),
            None => (format!("{name} is slow: a read there did not end in time."), wait),
        }
    } else {
        return None;
    };
    // Without a quorum, `quorate member remove` does not work, and the first finding says what does.
    if !facts.has_leader && !member.is_reachable() && !member.has_lost_data() {
        return Some(finding(Degraded, reason, format!("Start {name} again, and check with `quorate status`.")));
    }
    Some(if facts.has_leader && facts.is_voter(member) && facts.fault_tolerance() == 0 {
        finding(AtRisk, format!("{reason} One more failure can stop all writes."), step)
    } else {
        finding(Degraded, reason, step)
    })
}

fn corruption(facts: &ClusterFacts, member: &MemberFacts) -> Option<HealthFinding> {
    let corruption = member.corruption.as_ref()?;
    let node = &member.name;
    let value = corruption.name.as_deref().unwrap_or("a value, whose key only root can see,");
    let others = match corruption.values {
        0 | 1 => String::new(),
        values => format!(" It has {values} such values."),
    };
    let (state, step) = if corruption.is_lost {
        let step = "Overwrite the key, or use `quorate repair DIR FILE`: see \"A value is lost\" in the manual.";
        ("no member has a good copy", step)
    } else {
        ("a member that may have a good copy does not respond", "Start all members, and check with `quorate status`.")
    };
    let effect = if corruption.blocks_apply { "It applies no writes" } else { "Requests that need the value fail" };
    let is_blocked = |voter: &MemberFacts| voter.corruption.as_ref().is_some_and(|it| it.blocks_apply);
    let verdict = if facts.has_quorum(|voter| !is_blocked(voter)) { AtRisk } else { Down };
    Some(finding(verdict, format!("At {node}, {value} is corrupt, and {state}. {effect}.{others}"), step))
}

fn corrupt_log(member: &MemberFacts) -> Option<HealthFinding> {
    let node = &member.name;
    let reason = format!("The WAL of {node} has a corrupt segment, with which {node} could not start again.");
    let step = format!("Keep {node} running until it has discarded the segment, and check with `quorate status`.");
    member.has_corrupt_log().then(|| finding(Degraded, reason, step))
}

fn broken_links(facts: &ClusterFacts, member: &MemberFacts) -> Option<HealthFinding> {
    let missed = Some(facts.unreachable_from(member)).filter(|missed| !missed.is_empty())?;
    let is_needed = facts.voters(|_| true).len() > 2 && facts.fault_tolerance() == 0;
    let reason = format!("{} does not reach {}.", member.name, names(&missed));
    Some(finding(if is_needed { AtRisk } else { Degraded }, reason, CHECK_LINK))
}

fn low_disk_space(facts: &ClusterFacts, member: &MemberFacts) -> Option<HealthFinding> {
    let space = member.space.filter(|_| member.is_nearly_full() && !member.is_full)?;
    let is_needed = facts.is_voter(member) && !facts.has_quorum(|voter| voter.is_healthy() && !voter.is_nearly_full());
    let free = bytes(space.free_bytes);
    let total = bytes(space.total_bytes);
    let reason = format!("The disk of {} is nearly full: {free} of {total} are free.", member.name);
    let step = "Free space there, or make the volume larger. `quorate usage` shows what grows in the store.";
    Some(finding(if is_needed { AtRisk } else { Degraded }, reason, step))
}

fn alarm(alarm: Alarm) -> HealthFinding {
    let rejected = if alarm.kind == Alarm::CORRUPT { "reads and writes" } else { "puts" };
    let reason = format!(
        "The alarm {} was raised manually for member {:x}: {rejected} are rejected.",
        alarm.name(),
        alarm.member
    );
    finding(Down, reason, "When its cause is gone, run `quorate alarm disarm`.")
}

fn quota(facts: &ClusterFacts) -> Option<HealthFinding> {
    let used = facts.used_bytes?;
    let quota = facts.quota_bytes;
    let percent = (u128::from(used) * 100).checked_div(quota.into())?;
    let (_, verdict) = QUOTA_THRESHOLDS.into_iter().find(|(from, _)| percent >= u128::from(*from))?;
    let effect = if verdict == Down { "puts are rejected" } else { "at 100 %, puts are rejected" };
    let step = "See what is large with `quorate usage`. Delete keys and run `quorate compact now`, keep less history \
                with `quorate retention --size SIZE`, or raise the quota with `quorate quota --size SIZE`.";
    Some(finding(verdict, format!("The store uses {percent} % of its quota of {}: {effect}.", bytes(quota)), step))
}

/// The failures that the topology cannot survive, even if all members are healthy.
fn topology(facts: &ClusterFacts) -> Option<HealthFinding> {
    // The leader has just removed itself, or has joined so recently that this node does not list it yet.
    let is_leader_unlisted =
        facts.has_leader && facts.leader().is_none() && facts.members.iter().all(MemberFacts::is_reachable);
    if facts.membership.is_joint() || is_leader_unlisted {
        let step = "Run `quorate status` again: the change completes when a quorum of the old voters and a quorum of \
                    the new voters respond.";
        return Some(finding(Degraded, "A change of the voters is in progress.", step));
    }
    let learner = facts.members.iter().find(|member| !facts.is_voter(member));
    let promote = learner.map(|learner| format!("Run `quorate member promote {}`, or start", learner.name));
    let start = promote.as_deref().unwrap_or("Start");
    match facts.voters(|_| true).as_slice() {
        [only] => {
            let reason = match learner {
                None => "There is no second copy of the data.".to_owned(),
                Some(_) => format!("Only {} votes: the newest writes have no second copy.", only.name),
            };
            Some(finding(
                Healthy,
                reason,
                format!("{start} nodes on other machines until there are three voters: {SEE_MEMBERS}."),
            ))
        }
        [_, _] => {
            let reason = "There are two voters: if one of them fails, all writes stop.";
            Some(finding(AtRisk, reason, format!("{start} a third node on another machine: {SEE_MEMBERS}.")))
        }
        _ => None,
    }
}

/// Observations that may be intentional, or have done no harm.
fn hints(facts: &ClusterFacts) -> Vec<HealthFinding> {
    let mut hints = Vec::new();
    if facts.has_quorum(|member| facts.is_in_memory(member)) {
        let in_memory = names(&facts.voters(|member| facts.is_in_memory(member)));
        let reason = format!("Writes may be only in the memory of {in_memory}: a stop loses them.");
        let step = "To keep them, run `quorate backup FILE`, and restore it on nodes with a data directory.";
        hints.push(finding(Healthy, reason, step));
    }
    for member in facts.members.iter().filter(|member| member.is_starved()) {
        hints.push(finding(Healthy, starved(member), CHECK_CPU));
    }
    for member in &facts.members {
        if let Some(shortage) = &member.memory_shortage {
            let step = "If it lasts, raise that node's memory limit: see \"Limits\" in the manual. `quorate clients` \
                        shows the busiest clients.";
            hints.push(finding(Healthy, format!("At {}, {shortage}.", member.name), step));
        }
    }
    let older = facts.outdated();
    if !older.is_empty() {
        let reason =
            format!("An older version runs on {}: some requests need the newer one on all members.", names(&older));
        hints.push(finding(Healthy, reason, "Upgrade one node at a time, and run `quorate status` before each."));
    }
    for peer in facts.missing.iter().filter(|peer| !is_in_other_cluster(peer)) {
        let reason = format!("{}, a configured peer of {}, is not a member ({}).", peer.name, facts.node, peer.why);
        let step = "Start it, or correct the configured peers. `quorate member list` shows the members.";
        hints.push(finding(Healthy, reason, step));
    }
    if facts.last_backup.is_none() && !facts.has_archive() && facts.has_leader {
        hints.push(finding(Healthy, "No backup is known.", "Run `quorate backup FILE` regularly."));
    }
    hints
}
