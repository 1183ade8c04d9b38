//! Which operations are safe now. When in doubt, an operation is unsafe.

use quorate::NodeStatus;

use super::facts::{ClusterFacts, MemberFacts, names};
use super::response::Safety;

fn safe(text: impl Into<String>) -> Safety {
    Safety { safe: true, text: text.into() }
}

fn not_safe(text: impl Into<String>) -> Safety {
    Safety { safe: false, text: text.into() }
}

/// Whether the cluster stays available without this member.
pub(super) fn if_stopped(facts: &ClusterFacts, member: &MemberFacts) -> Safety {
    let remains = |other: &MemberFacts| other.id != member.id && other.is_healthy();
    let others = facts.voters(|other| other.id != member.id);
    if member.has_corrupt_log() {
        not_safe("It could not start again before it has discarded the corrupt segment of its WAL.")
    } else if !facts.is_voter(member) {
        safe("It does not vote, so writes do not need it.")
    } else if others.is_empty() && facts.is_in_memory(member) {
        not_safe("It is the only voter, and has the data in memory: the data is lost.")
    } else if others.is_empty() {
        not_safe("It is the only voter: nothing is written until it is back. The data stays.")
    } else if !facts.has_leader {
        not_safe("There is no leader, and an election may need it.")
    } else if !facts.survives_without(member) {
        not_safe("The other voters that work and reach each other are not a quorum: writes stop until it is back.")
    } else if !member.is_reachable() {
        safe(format!("It is already down. {} are a quorum.", names(&facts.voters(remains))))
    } else {
        let first = if member.role == NodeStatus::Leader { "Another node takes the lead. " } else { "" };
        safe(format!("{first}The cluster goes on with {}.", names(&facts.voters(remains))))
    }
}

/// Whether the loss of this member's disk leaves every acknowledged write, and a quorum that can replace the member.
pub(super) fn if_lost(facts: &ClusterFacts, member: &MemberFacts) -> Safety {
    let can_store = |other: &MemberFacts| other.is_reachable() && !other.is_stalled() && !other.has_diverged;
    let is_left = |other: &MemberFacts| other.id != member.id && can_store(other);
    // A write is on a majority of the voters, so another voter has it, and so does a member of every quorum.
    let is_needed =
        |other: &MemberFacts| is_left(other) && (facts.has_quorum(is_left) || facts.has_leader && other.is_healthy());
    let copies = facts.voters(is_needed);
    let memory = if copies.iter().all(|copy| facts.is_in_memory(copy)) { ", but only in memory" } else { "" };
    let holders = names(&copies);
    if !facts.is_voter(member) {
        safe("It does not vote: the voters have every write.")
    } else if facts.members.len() == 1 && facts.has_archive() {
        not_safe("There is no second copy: the writes that are not archived are lost.")
    } else if facts.members.len() == 1 && facts.last_backup.is_some() {
        not_safe("There is no second copy: the writes since the last backup are lost.")
    } else if facts.members.len() == 1 {
        not_safe("There is no second copy, and no backup is known: the data is lost.")
    } else if facts.voters(|_| true).len() == 1 {
        not_safe("It is the only voter: a learner may lack the newest writes.")
    } else if copies.is_empty() {
        not_safe("No other reachable voter is known to have all writes.")
    } else if facts.has_quorum(is_left) {
        safe(format!("Every write stays on {holders}{memory}."))
    } else {
        not_safe(format!(
            "No quorum is left, so a new cluster may have to be forced. Every write stays on {holders}{memory}."
        ))
    }
}

/// Whether a rolling restart keeps the cluster available.
pub(super) fn upgrade(facts: &ClusterFacts) -> Safety {
    let is_corrupt = |member: &MemberFacts| member.has_corrupt_log() || member.corruption.is_some();
    let unhealthy: Vec<_> = facts.members.iter().filter(|member| !member.is_healthy() || is_corrupt(member)).collect();
    let needed = facts.voters(|member| !if_stopped(facts, member).safe);
    let needed_names = names(&needed);
    let older = facts.outdated();
    if !facts.has_leader || facts.not_member.is_some() {
        not_safe("There is no leader.")
    } else if !unhealthy.is_empty() {
        not_safe(format!("Wait until all members work, {} too.", names(&unhealthy)))
    } else if facts.membership.is_joint() {
        not_safe("Wait until the change of the voters has ended.")
    } else if needed.iter().any(|member| facts.is_in_memory(member)) {
        not_safe(format!("A restart of {needed_names} loses data that is in memory. Make a backup, and restore it."))
    } else if !needed.is_empty() {
        not_safe(format!(
            "Writes stop during a restart of {needed_names}. If you accept that, make a backup and go on."
        ))
    } else if !older.is_empty() {
        safe(format!("Go on with {}, one node at a time.", names(&older)))
    } else {
        safe("Make a backup, then restart one node at a time, the leader last.")
    }
}
