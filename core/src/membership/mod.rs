//! Membership changes: what the leader proposes for a request, or why it rejects it, as a function of the current
//! membership and the members' replication progress.
//!
//! | request | condition | result |
//! |---|---|---|
//! | any | the configuration is joint | wait for the change in progress |
//! | add | the node is already a member | done |
//! | | no member has its name | add a learner |
//! | | its namesakes are unreachable, and learners or in memory | add a learner that replaces them |
//! | | it [asks to replace](LOST_NAMESAKE) an unreachable voter at its address | the same, one at a time |
//! | | any other member has its name | reject: the name is taken |
//! | remove | a learner | remove its record |
//! | | the last voter | reject |
//! | | a voter, and no majority of the other voters is available | reject unless forced |
//! | | any other voter | joint change without it |
//! | promote | an available, caught-up learner, and a quorum remains | joint change; a replaced voter leaves |
//! | move | its addresses differ from its record | replace its record |
//!
//! A member is available if it is reachable and has disk space. If full disks block all writes, a voter without space
//! counts too, provided that it has the whole log: this allows adding members with more space.
//!
//! A replaced learner leaves at once. A replaced voter counts until its successor has caught up and the joint change is
//! committed. So a lost minority can be replaced, but a lost majority cannot.

pub mod backoff;
pub mod correction;
pub mod retry;

use std::collections::{BTreeMap, BTreeSet};

use crate::tuning::MEMBERSHIP;
use crate::types::{Member, Membership, NodeId};
use crate::wire::{MemberErrorKind, MembershipError};

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::membership::*;

/// A learner has caught up when it lacks at most this many committed entries.
pub const CAUGHT_UP_ENTRIES: u64 = MEMBERSHIP.caught_up_entries.default;

/// As [`Member::replaces`] of a request to join: the node asks to replace the voter with its name, whose id it has lost
/// with its disk. No node has this id.
pub const LOST_NAMESAKE: NodeId = NodeId(0);

/// The leader's view of one member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemberProgress {
    /// Whether the member has responded recently.
    pub reachable: bool,
    /// Whether the member's disk is full: it then accepts no command, and no entry after one.
    pub disk_full: bool,
    /// How many entries the member lags behind the leader; `None` if not known yet. The leader counts the committed
    /// entries that the member lacks, and reports 1 if it lacks only uncommitted ones.
    pub behind: Option<u64>,
}

impl MemberProgress {
    /// Whether the member could become a voter now.
    fn is_ready(self) -> bool {
        self.reachable && self.behind.is_some_and(|entries| !MEMBERSHIP.caught_up_entries.is_exceeded_by(entries))
    }
}

/// A requested change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// This node becomes a member.
    Add {
        /// The node's id.
        id: NodeId,
        /// The record that the node submitted. [`Member::replaces`] is decided here: see [`LOST_NAMESAKE`].
        member: Member,
    },
    /// A member leaves.
    Remove {
        /// The member's id.
        id: NodeId,
        /// Remove the member even if too few other voters are reachable.
        force: bool,
    },
    /// A learner becomes a voter.
    Promote {
        /// The learner's id.
        id: NodeId,
    },
    /// A member has new addresses, a new name or a new version.
    Move {
        /// The member's id.
        id: NodeId,
        /// The new name; empty if unchanged. Ignored while another member has that name.
        name: String,
        /// The addresses for peers.
        peer_addrs: Vec<String>,
        /// The addresses for clients.
        api_addrs: Vec<String>,
        /// See [`Member::machine_version`]. It may not be less than the version that the cluster applies.
        machine_version: u32,
        /// See [`Member::feature_level`]. It may not be less than the level of the cluster.
        feature_level: u32,
    },
}

impl Change {
    /// The affected node.
    pub fn id(&self) -> NodeId {
        match self {
            Self::Add { id, .. } | Self::Remove { id, .. } | Self::Promote { id } | Self::Move { id, .. } => *id,
        }
    }
}

/// What to propose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proposal {
    /// Records of members that are added or replaced, and learners that leave. No voter changes.
    Members {
        /// The records to add or replace.
        set: BTreeMap<NodeId, Member>,
        /// The members that leave.
        drop: BTreeSet<NodeId>,
    },
    /// A change of the voters, through a joint configuration. A voter that is removed leaves the membership.
    Voters {
        /// A learner that becomes a voter.
        add: Option<NodeId>,
        /// A voter that leaves.
        remove: Option<NodeId>,
    },
    /// The end of a joint configuration that a crash has left unfinished.
    Finish,
}

/// The decision on a request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum ChangeDecision {
    /// Propose this.
    Propose(Proposal),
    /// Nothing to do: the membership is already as requested.
    Done,
    /// Retry when the change in progress is finished.
    Wait,
    /// The change is rejected.
    Refuse(MembershipError),
}

fn reject(kind: MemberErrorKind, text: String) -> ChangeDecision {
    ChangeDecision::Refuse(MembershipError::new(kind, text))
}

/// Resolves `who`, an id of 16 hexadecimal digits or a name, to a member.
///
/// # Errors
/// No member has this id or name, or several have this name.
pub fn find(membership: &Membership, who: &str) -> Result<NodeId, MembershipError> {
    if who.len() == 16
        && let Ok(id) = who.parse()
        && membership.members.contains_key(&id)
    {
        return Ok(id);
    }
    let named: Vec<_> = membership.members.iter().filter(|(_, member)| member.name == who).map(|(id, _)| *id).collect();
    match named[..] {
        [id] => Ok(id),
        [] => Err(MembershipError::new(MemberErrorKind::NotFound, format!("no member has the name or the id {who:?}"))),
        _ => {
            let ids: Vec<_> = named.iter().map(ToString::to_string).collect();
            let text = format!("{} members are named {who:?}; say which by its id: {}", ids.len(), ids.join(", "));
            Err(MembershipError::new(MemberErrorKind::Conflict, text))
        }
    }
}

/// The members as their leader sees them.
#[derive(Clone, Copy, Debug)]
pub struct LeaderView<'a> {
    /// The current committed membership.
    pub membership: &'a Membership,
    /// The progress of each member. A missing member has not been seen yet.
    pub seen: &'a BTreeMap<NodeId, MemberProgress>,
}

impl LeaderView<'_> {
    /// Decides a request: see the table of the [module](self).
    pub fn decide(self, change: Change) -> ChangeDecision {
        if self.membership.is_joint() {
            return ChangeDecision::Wait;
        }
        let id = change.id();
        let member = self.membership.members.get(&change.id());
        match (change, member) {
            (Change::Add { .. }, Some(_)) => ChangeDecision::Done,
            (Change::Add { member, .. }, None) => self.add(id, member),
            (_, None) => reject(MemberErrorKind::NotFound, format!("node {id} is not a member")),
            (Change::Remove { force, .. }, Some(member)) => self.remove(id, member, force),
            (Change::Promote { .. }, Some(member)) => self.promote(id, member),
            (Change::Move { name, peer_addrs, api_addrs, machine_version, feature_level, .. }, Some(member)) => {
                let is_free = !name.is_empty() && self.membership.members.values().all(|other| other.name != name);
                let name = if is_free { name } else { member.name.clone() };
                let moved = Member { name, peer_addrs, api_addrs, machine_version, feature_level, ..member.clone() };
                if moved == *member {
                    return ChangeDecision::Done;
                }
                if let Some(error) = self.reject_old(&moved) {
                    return error;
                }
                let set = BTreeMap::from([(id, moved)]);
                ChangeDecision::Propose(Proposal::Members { set, drop: BTreeSet::new() })
            }
        }
    }

    /// What a leader proposes without a request: the end of a joint configuration, or the promotion of a ready learner.
    /// Replacements come first: a larger configuration with a lost voter tolerates fewer failures.
    pub fn next_step(self) -> Option<Proposal> {
        if self.membership.is_joint() {
            return Some(Proposal::Finish);
        }
        let learners =
            self.membership.members.iter().filter(|(id, m)| !self.membership.is_voter(**id) && !m.stays_learner);
        let (successors, others): (Vec<_>, Vec<_>) = learners.partition(|(_, member)| member.replaces.is_some());
        successors.into_iter().chain(others).find_map(|(id, member)| match self.promote(*id, member) {
            ChangeDecision::Propose(proposal) => Some(proposal),
            _ => None,
        })
    }

    fn progress(self, id: NodeId) -> MemberProgress {
        self.seen.get(&id).copied().unwrap_or_default()
    }

    /// Rejects a node whose binary is older than the cluster's version or feature level.
    fn reject_old(self, member: &Member) -> Option<ChangeDecision> {
        let Member { name, machine_version: version, feature_level: level, .. } = member;
        let needed_version = self.membership.machine_version();
        let needed_level = self.membership.feature_level();
        let why = if *version < needed_version {
            format!("version {version} of the state machine, and the cluster applies version {needed_version}")
        } else if *level < needed_level {
            format!("feature level {level}, and the cluster uses level {needed_level}")
        } else {
            return None;
        };
        let text = format!("{name:?} runs a binary with {why}: start it with a newer binary");
        Some(reject(MemberErrorKind::Conflict, text))
    }

    fn add(self, id: NodeId, mut member: Member) -> ChangeDecision {
        let members = &self.membership.members;
        if let Some(error) = self.reject_old(&member) {
            return error;
        }
        let name = &member.name;
        for (other_id, other) in members {
            // No quorum depends on a learner, so a lost one is replaced without being removed first.
            if other.name == *name
                && !other.in_memory
                && self.membership.is_voter(*other_id)
                && let Some(rejection) = self.reject_replacement(&member, *other_id, other)
            {
                return rejection;
            }
            if !self.progress(*other_id).reachable {
                continue;
            }
            if other.name == *name {
                let text = format!("member {other_id} has the name {name:?} and responds, so it is not replaced");
                return reject(MemberErrorKind::Conflict, text);
            }
            if let Some(addr) = other.peer_addrs.iter().find(|addr| member.peer_addrs.contains(addr)) {
                let text = format!("{addr} is the address of member {:?}, which responds", other.name);
                return reject(MemberErrorKind::Conflict, text);
            }
        }
        let (old, drop): (Vec<_>, Vec<_>) =
            members.iter().filter(|(_, m)| m.name == *name).partition(|(id, _)| self.membership.is_voter(**id));
        member.stays_learner |= old.is_empty() && !drop.is_empty() && drop.iter().all(|(_, m)| m.stays_learner);
        member.replaces = old.first().map(|(id, _)| **id);
        let drop = drop.into_iter().map(|(id, _)| *id).collect();
        ChangeDecision::Propose(Proposal::Members { set: BTreeMap::from([(id, member)]), drop })
    }

    /// Rejects a node with the name of a voter that has a disk, unless it may replace that voter once that is silent.
    fn reject_replacement(self, member: &Member, old_id: NodeId, old: &Member) -> Option<ChangeDecision> {
        let name = &member.name;
        let taken = |why: &str| {
            let text = format!(
                "the name {name:?} belongs to member {old_id}{why}; if that node is lost, remove it first, or give the \
                 new one another name"
            );
            Some(reject(MemberErrorKind::Taken, text))
        };
        if member.replaces != Some(LOST_NAMESAKE) || member.in_memory {
            return taken("");
        }
        // A copied configuration has the name, too. But only the machine that took the member's place has its address.
        if !old.peer_addrs.iter().any(|addr| member.peer_addrs.contains(addr)) {
            return taken(", which has another address");
        }
        // A replacement that has fallen silent must not block the others.
        let is_catching_up = |(id, other): &(&NodeId, &Member)| {
            let replaces_voter = other.replaces.is_some_and(|replaced| self.membership.is_voter(replaced));
            replaces_voter && other.name != *name && self.progress(**id).reachable
        };
        let (_, other) = self.membership.members.iter().find(is_catching_up)?;
        Some(reject(MemberErrorKind::Conflict, format!("the replacement of {:?} has to finish first", other.name)))
    }

    fn remove(self, id: NodeId, member: &Member, force: bool) -> ChangeDecision {
        if !self.membership.is_voter(id) {
            return ChangeDecision::Propose(Proposal::Members { set: BTreeMap::new(), drop: BTreeSet::from([id]) });
        }
        let voters = self.voters(None, Some(id));
        if voters.is_empty() {
            let text = format!("{:?} is the last voter: without it there is no cluster", member.name);
            return reject(MemberErrorKind::WouldLoseQuorum, text);
        }
        match self.lacks_quorum(&voters) {
            Some(why) if !force => {
                let text = format!("without {:?} the cluster could not go on: {why}", member.name);
                reject(MemberErrorKind::WouldLoseQuorum, text)
            }
            _ => ChangeDecision::Propose(Proposal::Voters { add: None, remove: Some(id) }),
        }
    }

    fn promote(self, id: NodeId, member: &Member) -> ChangeDecision {
        let name = &member.name;
        let progress = self.progress(id);
        if self.membership.is_voter(id) {
            return reject(MemberErrorKind::Conflict, format!("{name:?} is a voter already"));
        }
        if !progress.reachable {
            return reject(MemberErrorKind::Unreachable, format!("{name:?} does not respond"));
        }
        if progress.disk_full {
            return reject(MemberErrorKind::Conflict, format!("the disk of {name:?} is full: free space there first"));
        }
        if !progress.is_ready() {
            let behind = progress.behind.map_or("all".to_owned(), |entries| entries.to_string());
            let text = format!("{name:?} has not caught up: it lacks {behind} entries; try again later");
            return reject(MemberErrorKind::Conflict, text);
        }
        let replaced = member.replaces.filter(|old| self.membership.is_voter(*old));
        match self.lacks_quorum(&self.voters(Some(id), replaced)) {
            Some(why) => {
                let text = format!("with {name:?} as a voter the cluster could not go on: {why}");
                reject(MemberErrorKind::WouldLoseQuorum, text)
            }
            None => ChangeDecision::Propose(Proposal::Voters { add: Some(id), remove: replaced }),
        }
    }

    /// The voters after a change.
    fn voters(self, add: Option<NodeId>, remove: Option<NodeId>) -> BTreeSet<NodeId> {
        let now = self.membership.configs.iter().flatten().copied();
        now.filter(|id| Some(*id) != remove).chain(add).collect()
    }

    /// Describes why no quorum of these voters is available; `None` if one is.
    fn lacks_quorum(self, voters: &BTreeSet<NodeId>) -> Option<String> {
        let has_space = |id| self.progress(id).reachable && !self.progress(id).disk_full;
        let has_all = |id| self.progress(id).reachable && self.progress(id).behind == Some(0);
        let nobody_writes = !self.membership.has_quorum(has_space);
        let counts = |id| has_space(id) || (nobody_writes && has_all(id));
        let missing: Vec<_> = voters.iter().filter(|id| !counts(**id)).collect();
        if voters.len() - missing.len() > voters.len() / 2 {
            return None;
        }
        let name = |id: &&NodeId| self.membership.members.get(id).map_or_else(|| id.to_string(), |m| m.name.clone());
        let names: Vec<_> = missing.iter().map(name).collect();
        Some(format!("of its {} voters these do not respond, or have no space: {}", voters.len(), names.join(", ")))
    }
}

#[cfg(test)]
mod tests;
