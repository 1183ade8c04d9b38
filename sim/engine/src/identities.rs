//! The node ids that machines have had, and the Raft configurations in force.
//!
//! A machine that loses its data comes back as another node: a new *generation* of the machine. Invariants are checked
//! per generation, not per machine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use openraft::RaftMetrics;
use quorate::inside::raft::types::{Types, log_id_from, membership_from};

use crate::platform::global_now;

/// A generation is the machine's number, plus the count of its earlier generations shifted by this many bits.
const GENERATION_SHIFT: u32 = 32;

/// The first generation has the machine's own number.
fn generation(machine: u32, wipes: u64) -> u64 {
    u64::from(machine) | wipes << GENERATION_SHIFT
}

/// The machine of a generation.
pub(crate) fn machine_of(generation: u64) -> u32 {
    generation as u32
}

/// The sets of voters, by node id; two sets while the configuration is joint.
pub(crate) type Voters = Vec<BTreeSet<u64>>;

#[derive(Clone, Debug)]
struct RaftConfig {
    voters: Voters,
    members: BTreeSet<u64>,
}

#[derive(Debug, Default)]
struct IdentityTable {
    /// How often a machine has lost its data.
    wipes: BTreeMap<u32, u64>,
    /// The node id of each machine's current generation.
    ids: BTreeMap<u32, u64>,
    /// The generation that owns each id.
    owners: BTreeMap<u64, u64>,
    /// Ids whose nodes have lost their data.
    lost: BTreeSet<u64>,
    /// Machines that were members at some time.
    joined: BTreeSet<u32>,
    /// By index and term: configurations that some node has in its log, unless a newer one is committed.
    configs: BTreeMap<(u64, u64), RaftConfig>,
    /// Index and term of the newest committed configuration.
    committed: Option<(u64, u64)>,
    /// How many members the first configuration named.
    initial_members: Option<usize>,
    /// Ids that some configuration named.
    named: BTreeSet<u64>,
    /// How many configurations there were.
    changes: usize,
    /// When each peer address first appeared in a configuration, in global nanoseconds.
    listed_ns: BTreeMap<String, u64>,
    /// Ids of nodes that must not become members.
    foreign_ids: BTreeSet<u64>,
    /// A removal that was requested and is not finished.
    leaving: Option<u64>,
    /// Every removal that was ever requested.
    removals: BTreeSet<u64>,
}

impl IdentityTable {
    /// The newest committed configuration.
    fn committed(&self) -> Option<&RaftConfig> {
        self.configs.get(&self.committed?)
    }

    /// The voters after this learner's promotion: it replaces any earlier generation of its machine.
    fn promoted(&self, voters: &BTreeSet<u64>, learner: u64) -> BTreeSet<u64> {
        let machine = |id: &u64| self.owners.get(id).map(|generation| machine_of(*generation));
        let others = voters.iter().copied().filter(|id| machine(id) != machine(&learner));
        others.chain([learner]).collect()
    }
}

/// Tracks node ids and configurations. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct Identities(Arc<Mutex<IdentityTable>>);

/// What is new in a node's metrics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConfigUpdate {
    /// Index and voters of a configuration that no node has had before.
    pub config: Option<(u64, Voters)>,
    /// The index of a configuration that is newly committed.
    pub committed: Option<u64>,
}

impl Identities {
    fn lock(&self) -> MutexGuard<'_, IdentityTable> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The current generation of a machine.
    pub(crate) fn generation(&self, machine: u32) -> u64 {
        generation(machine, self.lock().wipes.get(&machine).copied().unwrap_or(0))
    }

    /// Records that a machine has lost its data, or is about to: its node never comes back.
    pub(crate) fn record_loss(&self, machine: u32) {
        let mut state = self.lock();
        if let Some(id) = state.ids.get(&machine).copied() {
            state.lost.insert(id);
        }
    }

    /// Starts a machine's next generation, without data.
    pub(crate) fn next_generation(&self, machine: u32) {
        let mut state = self.lock();
        if let Some(id) = state.ids.remove(&machine) {
            state.lost.insert(id);
        }
        *state.wipes.entry(machine).or_default() += 1;
    }

    /// Records that a machine's node has this id.
    ///
    /// # Errors
    /// Another generation has the id, or this generation has another id.
    pub(crate) fn record_id(&self, machine: u32, id: u64) -> Result<(), String> {
        let own = self.generation(machine);
        let mut state = self.lock();
        let owner = *state.owners.entry(id).or_insert(own);
        let before = *state.ids.entry(machine).or_insert(id);
        let describe = |generation: u64| format!("n{machine} in incarnation {}", (generation >> GENERATION_SHIFT) + 1);
        if owner != own {
            let other = format!("n{} in incarnation {}", machine_of(owner), (owner >> GENERATION_SHIFT) + 1);
            return Err(format!("{id:016x} is the id of {}, and was that of {other}", describe(own)));
        }
        if before != id {
            return Err(format!("{} has the id {id:016x}, and had {before:016x}", describe(own)));
        }
        Ok(())
    }

    /// Two machines had this id before the bootstrap, and `yields` is reset: the id belongs to `stays`, whichever
    /// machine reported it first.
    pub(crate) fn resolve_clone(&self, id: u64, stays: u32, yields: u32) {
        let own = self.generation(stays);
        let mut state = self.lock();
        if state.owners.get(&id).is_some_and(|owner| machine_of(*owner) == yields) {
            state.owners.insert(id, own);
        }
        if state.ids.get(&yields) == Some(&id) {
            state.ids.remove(&yields);
        }
    }

    /// Records the membership that a machine's node reports. Returns only what is new.
    pub(crate) fn observe(&self, machine: u32, metrics: &RaftMetrics<Types>) -> ConfigUpdate {
        let mut state = self.lock();
        let mut update = ConfigUpdate::default();
        let key = |stored: &quorate::inside::raft::types::raft::StoredMembership| {
            stored.log_id().as_ref().map(log_id_from).map(|id| (id.index, id.term))
        };
        if let Some(at) = key(&metrics.membership_config) {
            state.joined.insert(machine);
            let known = state.configs.contains_key(&at) || state.committed.is_some_and(|newest| at < newest);
            if !known {
                let membership = membership_from(metrics.membership_config.membership());
                let voters: Voters =
                    membership.configs.iter().map(|half| half.iter().map(|id| id.0).collect()).collect();
                let members: BTreeSet<u64> = membership.members.keys().map(|id| id.0).collect();
                state.named.extend(&members);
                state.initial_members = state.initial_members.or(Some(members.len()));
                update.config = Some((at.0, voters.clone()));
                state.changes += 1;
                for addr in membership.members.values().flat_map(|member| &member.peer_addrs) {
                    state.listed_ns.entry(addr.clone()).or_insert_with(global_now);
                }
                state.configs.insert(at, RaftConfig { voters, members });
            }
        }
        let committed = key(&metrics.committed_membership_config);
        if committed > state.committed {
            state.committed = committed;
            update.committed = committed.map(|(index, _)| index);
            if let Some(at) = committed {
                state.configs.retain(|of, _| *of >= at);
            }
        }
        update
    }

    /// How many configurations there have been.
    pub(crate) fn changes(&self) -> usize {
        self.lock().changes
    }

    /// When a configuration first listed this peer address.
    pub(crate) fn listed_ns(&self, addr: &str) -> Option<u64> {
        self.lock().listed_ns.get(addr).copied()
    }

    /// Records that the node with this id must not become a member.
    pub(crate) fn mark_foreign(&self, id: u64) {
        self.lock().foreign_ids.insert(id);
    }

    /// A node that must not become a member, and that some configuration named.
    pub(crate) fn foreign_member(&self) -> Option<u64> {
        let state = self.lock();
        state.foreign_ids.intersection(&state.named).next().copied()
    }

    /// How many nodes bootstrapped the cluster, if it is bootstrapped.
    pub(crate) fn initial_members(&self) -> Option<usize> {
        self.lock().initial_members
    }

    /// Whether a reported membership named this id, or none was reported yet: second generations may bootstrap an
    /// in-memory cluster.
    pub(crate) fn was_member(&self, id: u64) -> bool {
        let state = self.lock();
        state.named.is_empty() || state.named.contains(&id)
    }

    /// The voters of the configurations that may be in force: the newest committed one, all later ones, and each of
    /// them without the member whose removal was requested. Empty before the bootstrap.
    fn voters_in_force(state: &IdentityTable) -> Vec<(BTreeSet<u64>, &BTreeSet<u64>)> {
        let mut all = Vec::new();
        for config in state.configs.values() {
            for half in &config.voters {
                let less = state.leaving.filter(|id| half.contains(id)).map(|id| {
                    let mut less = half.clone();
                    less.remove(&id);
                    less
                });
                all.extend(less.filter(|less| !less.is_empty()).map(|less| (less, &config.members)));
                all.push((half.clone(), &config.members));
            }
        }
        all
    }

    /// Whether the voters that are lost, and the members on these machines, are a minority of every configuration in
    /// force, also after a learner was promoted; `None` if there is no configuration yet.
    pub(crate) fn are_a_minority(&self, machines: &BTreeSet<u32>) -> Option<bool> {
        let state = self.lock();
        let owner = |id: &u64| state.owners.get(id).map(|generation| machine_of(*generation));
        let is_present = |id: &u64| owner(id).is_some_and(|machine| state.ids.get(&machine) == Some(id));
        let is_bad = |id: &u64| is_present(id) && owner(id).is_some_and(|machine| machines.contains(&machine));
        let is_minority = |voters: &BTreeSet<u64>| {
            let bad = voters.iter().filter(|id| state.lost.contains(id) || is_bad(id)).count();
            bad <= (voters.len() - 1) / 2
        };
        let within = |voters: &BTreeSet<u64>, members: &BTreeSet<u64>| {
            is_minority(voters) && members.difference(voters).all(|id| is_minority(&state.promoted(voters, *id)))
        };
        let in_force = Self::voters_in_force(&state);
        (!in_force.is_empty()).then(|| in_force.iter().all(|(voters, members)| within(voters, members)))
    }

    /// Like [`Self::are_a_minority`], but after the node of `joiner`, one of these machines, has become a voter. It
    /// need not be a member yet.
    pub(crate) fn stay_a_minority(&self, machines: &BTreeSet<u32>, joiner: u32) -> bool {
        let state = self.lock();
        let owner = |id: &u64| state.owners.get(id).map(|generation| machine_of(*generation));
        let is_bad = |id: &&u64| state.lost.contains(id) || owner(id).is_some_and(|it| machines.contains(&it));
        Self::voters_in_force(&state).iter().all(|(voters, _)| {
            let others = voters.iter().filter(|id| owner(id) != Some(joiner));
            others.clone().filter(is_bad).count() < others.count() / 2
        })
    }

    /// Whether the current generations of these machines are a majority of every configuration in force, also after a
    /// learner's promotion. A node that has lost its data does not count, even before its machine starts again.
    pub(crate) fn are_a_quorum(&self, machines: &[u32]) -> bool {
        let state = self.lock();
        let ids = machines.iter().filter_map(|machine| state.ids.get(machine).copied());
        let ids: BTreeSet<u64> = ids.filter(|id| !state.lost.contains(id)).collect();
        let is_majority = |voters: &BTreeSet<u64>| voters.intersection(&ids).count() > voters.len() / 2;
        let within = |voters: &BTreeSet<u64>, members: &BTreeSet<u64>| {
            is_majority(voters) && members.difference(voters).all(|id| is_majority(&state.promoted(voters, *id)))
        };
        Self::voters_in_force(&state).iter().all(|(voters, members)| within(voters, members))
    }

    /// Whether a machine's node votes in the newest committed configuration.
    pub(crate) fn is_voter(&self, machine: u32) -> bool {
        let state = self.lock();
        let id = state.ids.get(&machine);
        state.committed().zip(id).is_some_and(|(config, id)| config.voters.iter().all(|half| half.contains(id)))
    }

    /// Whether a member is the only voter of a configuration that may be in force.
    pub(crate) fn is_last_voter(&self, id: u64) -> bool {
        self.lock().configs.values().flat_map(|config| &config.voters).any(|voters| voters.iter().eq([&id]))
    }

    /// Whether there is a committed configuration, and a machine's node is not a member of the newest one.
    pub(crate) fn has_left(&self, machine: u32) -> bool {
        let state = self.lock();
        let id = state.ids.get(&machine);
        state.committed().zip(id).is_some_and(|(config, id)| !config.members.contains(id))
    }

    /// Whether a machine's node is in no configuration in force, so that no node relies on it.
    pub(crate) fn is_non_member(&self, machine: u32) -> bool {
        let state = self.lock();
        let id = state.ids.get(&machine);
        !id.is_some_and(|id| state.configs.values().any(|config| config.members.contains(id)))
    }

    /// The id of a machine's node.
    pub(crate) fn current_id(&self, machine: u32) -> Option<u64> {
        self.lock().ids.get(&machine).copied()
    }

    /// The id of a machine's node, if the newest committed configuration names it as a member.
    pub(crate) fn current_member(&self, machine: u32) -> Option<u64> {
        let state = self.lock();
        let config = state.committed()?;
        state.ids.get(&machine).copied().filter(|id| config.members.contains(id))
    }

    /// A member of a configuration in force that belongs to any generation of this machine; voters come first.
    pub(crate) fn member_at(&self, machine: u32) -> Option<u64> {
        let state = self.lock();
        let of = |id: &&u64| state.owners.get(id).is_some_and(|generation| machine_of(*generation) == machine);
        let mut voters = state.configs.values().flat_map(|config| config.voters.iter().flatten());
        voters.find(of).or_else(|| state.configs.values().flat_map(|config| &config.members).find(of)).copied()
    }

    /// Whether the newest committed configuration names this id as a member.
    pub(crate) fn is_member(&self, id: u64) -> bool {
        let state = self.lock();
        state.committed().is_none_or(|config| config.members.contains(&id))
    }

    /// Whether both the newest committed configuration and the last one that was proposed name this id. Unlike
    /// [`Self::is_member`], this is false as soon as a removal is in a log, before any node reports the commit.
    pub(crate) fn stays_member(&self, id: u64) -> bool {
        let state = self.lock();
        let last = state.configs.iter().max_by_key(|((index, term), _)| (*term, *index)).map(|(_, config)| config);
        [state.committed(), last].into_iter().all(|config| config.is_some_and(|config| config.members.contains(&id)))
    }

    /// Whether a machine was a member at some time.
    pub(crate) fn has_joined(&self, machine: u32) -> bool {
        self.lock().joined.contains(&machine)
    }

    /// Records that a removal is in progress, or with `None` that it is over.
    pub(crate) fn set_leaving(&self, id: Option<u64>) {
        self.lock().leaving = id;
    }

    /// Records that an operator has requested a removal.
    pub(crate) fn record_removal(&self, id: u64) {
        self.lock().removals.insert(id);
    }

    /// Whether an operator ever requested the removal of a machine's node.
    pub(crate) fn was_removal_requested(&self, machine: u32) -> bool {
        let state = self.lock();
        state.ids.get(&machine).is_some_and(|id| state.removals.contains(id))
    }

    /// Whether a removal is in progress.
    pub(crate) fn is_leaving(&self) -> bool {
        self.lock().leaving.is_some()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quorate::inside::raft::types::stored_membership_to;
    use quorate_core::{LogId, Member, Membership, NodeId, StoredMembership};

    use super::*;

    /// Reports a configuration with these voters and learners at this index, as a node's metrics do.
    fn report(identities: &Identities, machine: u32, index: u64, voters: &[&[u64]], learners: &[u64], committed: bool) {
        let ids = voters.iter().copied().flatten().chain(learners);
        let membership = Membership {
            configs: voters.iter().map(|half| half.iter().copied().map(NodeId).collect()).collect(),
            members: ids.map(|id| (NodeId(*id), Member { name: format!("{id}"), ..Member::default() })).collect(),
        };
        let stored = StoredMembership { log_id: Some(LogId { term: 1, index }), membership };
        let stored = Arc::new(stored_membership_to(&stored).expect("it is valid"));
        let mut metrics = RaftMetrics::new_initial(NodeId(u64::from(machine)));
        metrics.membership_config = stored.clone();
        if committed {
            metrics.committed_membership_config = stored;
        }
        identities.observe(machine, &metrics);
    }

    /// Machines 1, 2, … whose nodes have the ids 1, 2, ….
    fn of(machines: u32) -> Identities {
        let identities = Identities::default();
        for machine in 1..=machines {
            identities.record_id(machine, u64::from(machine)).expect("new");
        }
        identities
    }

    fn minority(identities: &Identities, machines: &[u32]) -> bool {
        identities.are_a_minority(&machines.iter().copied().collect()).expect("there is a configuration")
    }

    #[test]
    fn node_ids_and_generations_map_one_to_one() {
        let identities = of(2);
        identities.record_id(1, 1).expect("the same again");
        assert!(identities.record_id(1, 7).expect_err("another").contains("had 0000000000000001"));
        assert!(identities.record_id(2, 1).expect_err("of 1").contains("n1 in incarnation 1"));
        identities.next_generation(1);
        assert!(identities.record_id(1, 1).expect_err("another generation").contains("n1 in incarnation 2"));
        let identities = of(1);
        identities.next_generation(1);
        identities.record_id(1, 9).expect("a new id");
        assert_eq!((machine_of(identities.generation(1)), identities.generation(1) == 1), (1, false));
    }

    #[test]
    fn lost_voter_counts_as_faulty_until_its_removal_commits() {
        let identities = of(3);
        assert_eq!(identities.are_a_minority(&BTreeSet::new()), None);
        report(&identities, 1, 0, &[&[1, 2, 3]], &[], true);
        assert!(minority(&identities, &[3]) && !minority(&identities, &[2, 3]));
        identities.record_loss(3);
        assert!(identities.are_a_quorum(&[1, 2]) && !identities.are_a_quorum(&[2, 3]));
        identities.next_generation(3);
        identities.record_id(3, 13).expect("new");
        assert!(minority(&identities, &[3]) && !minority(&identities, &[2]), "3 is lost");
        // Its successor is lost, too: that is still one node of three.
        report(&identities, 1, 4, &[&[1, 2, 3]], &[13], true);
        assert!(minority(&identities, &[3]) && !minority(&identities, &[2]));
        report(&identities, 1, 5, &[&[1, 2, 3], &[1, 2, 13]], &[], false);
        assert!(minority(&identities, &[]) && !minority(&identities, &[2]) && minority(&identities, &[3]));
        report(&identities, 1, 6, &[&[1, 2, 13]], &[], true);
        assert!(minority(&identities, &[2]) && identities.is_voter(3) && !identities.is_non_member(3));
        assert!(identities.was_member(3) && !identities.is_member(3) && identities.member_at(3) == Some(13));
    }

    #[test]
    fn joiner_counts_as_a_voter_unless_it_replaces_one() {
        let identities = of(3);
        report(&identities, 1, 0, &[&[1, 2, 3]], &[], true);
        let tolerates = |joiner| identities.stay_a_minority(&BTreeSet::from([joiner]), joiner);
        assert!(tolerates(4));
        identities.record_loss(3);
        assert!(minority(&identities, &[4]) && !tolerates(4) && tolerates(3));
    }

    #[test]
    fn a_removed_id_stays_a_member_only_after_it_is_added_again_and_committed() {
        let identities = of(4);
        assert!(!identities.stays_member(4));
        report(&identities, 1, 3, &[&[1, 2, 3]], &[4], true);
        assert!(identities.stays_member(4));
        report(&identities, 1, 4, &[&[1, 2, 3]], &[], false);
        assert!(identities.is_member(4) && !identities.stays_member(4));
        report(&identities, 1, 4, &[&[1, 2, 3]], &[], true);
        report(&identities, 1, 5, &[&[1, 2, 3]], &[4], false);
        assert!(!identities.stays_member(4));
        report(&identities, 1, 5, &[&[1, 2, 3]], &[4], true);
        assert!(identities.stays_member(4));
    }

    #[test]
    fn quorum_checks_anticipate_promotions_and_removals() {
        let identities = of(6);
        report(&identities, 1, 3, &[&[1, 2, 3, 4, 5]], &[6], true);
        assert!(minority(&identities, &[2, 3]) && !minority(&identities, &[2, 3, 6]) && minority(&identities, &[3, 6]));
        assert!(
            !identities.are_a_quorum(&[1, 2, 3]) && identities.are_a_quorum(&[1, 2, 3, 6]),
            "four of six are needed then"
        );
        let identities = of(3);
        report(&identities, 1, 3, &[&[1, 2, 3]], &[], true);
        identities.set_leaving(Some(1));
        assert!(!minority(&identities, &[2]), "of 2 and 3 both are needed");
        assert!(identities.is_leaving() && !identities.has_left(1));
        report(&identities, 2, 4, &[&[2, 3]], &[], true);
        identities.set_leaving(None);
        assert!(identities.has_left(1) && identities.is_non_member(1) && identities.current_member(1).is_none());
        assert!(identities.are_a_quorum(&[2, 3]) && !identities.are_a_quorum(&[1, 2]));
        assert!(!identities.is_last_voter(3));
        report(&identities, 3, 5, &[&[3]], &[2], false);
        assert!(identities.is_last_voter(3) && !identities.is_last_voter(2));
    }
}
