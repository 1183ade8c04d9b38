//! Tests every row of the table, and that every proposal leaves a reachable quorum.

use proptest::prelude::*;

use super::*;

const READY: MemberProgress = MemberProgress { reachable: true, disk_full: false, behind: Some(0) };
const LOST: MemberProgress = MemberProgress { reachable: false, ..READY };
const FULL: MemberProgress = MemberProgress { disk_full: true, ..READY };

fn named(name: &str) -> Member {
    Member { name: name.to_owned(), peer_addrs: vec![format!("{name}:2380")], ..Member::default() }
}

fn in_memory(name: &str) -> Member {
    Member { in_memory: true, ..named(name) }
}

/// Members 1, 2, … with these records; the first `voters` of them vote.
fn cluster(members: &[Member], voters: u64) -> Membership {
    Membership {
        configs: vec![(1..=voters).map(NodeId).collect()],
        members: (1..).map(NodeId).zip(members.iter().cloned()).collect(),
    }
}

fn seen(states: &[MemberProgress]) -> BTreeMap<NodeId, MemberProgress> {
    (1..).map(NodeId).zip(states.iter().copied()).collect()
}

fn decide(membership: &Membership, states: &[MemberProgress], change: Change) -> ChangeDecision {
    LeaderView { membership, seen: &seen(states) }.decide(change)
}

fn rejected(verdict: ChangeDecision) -> MemberErrorKind {
    match verdict {
        ChangeDecision::Refuse(error) => error.kind,
        other => panic!("{other:?}"),
    }
}

fn add(id: u64, member: Member) -> Change {
    Change::Add { id: NodeId(id), member }
}

fn remove(id: u64, force: bool) -> Change {
    Change::Remove { id: NodeId(id), force }
}

fn members(set: &[(u64, Member)], drop: &[u64]) -> ChangeDecision {
    let set = set.iter().map(|(id, member)| (NodeId(*id), member.clone())).collect();
    ChangeDecision::Propose(Proposal::Members { set, drop: drop.iter().copied().map(NodeId).collect() })
}

fn voters(add: Option<u64>, remove: Option<u64>) -> ChangeDecision {
    ChangeDecision::Propose(Proposal::Voters { add: add.map(NodeId), remove: remove.map(NodeId) })
}

#[test]
fn a_member_is_found_by_id_or_unique_name() {
    let mut membership = cluster(&[named("a"), named("b"), named("b"), named("0000000000000001")], 4);
    assert_eq!(find(&membership, "a"), Ok(NodeId(1)));
    assert_eq!(find(&membership, "0000000000000003"), Ok(NodeId(3)));
    assert_eq!(find(&membership, "0000000000000001"), Ok(NodeId(1)), "an id wins");
    assert_eq!(find(&membership, "c").unwrap_err().kind, MemberErrorKind::NotFound);
    assert_eq!(find(&membership, "1").unwrap_err().kind, MemberErrorKind::NotFound);
    let both = find(&membership, "b").unwrap_err();
    assert!(both.kind == MemberErrorKind::Conflict && both.text.contains("0000000000000003"), "{both}");
    membership.members.remove(&NodeId(1));
    membership.configs[0].remove(&NodeId(1));
    assert_eq!(find(&membership, "0000000000000001"), Ok(NodeId(4)), "a name may look like an id");
}

#[test]
fn nothing_is_changed_while_the_configuration_is_joint() {
    let mut membership = cluster(&[named("a"), named("b")], 2);
    membership.configs.push([NodeId(1)].into());
    for change in [add(3, named("c")), remove(2, true), Change::Promote { id: NodeId(2) }] {
        assert_eq!(decide(&membership, &[READY, READY], change), ChangeDecision::Wait);
    }
    let view = LeaderView { membership: &membership, seen: &seen(&[READY, LOST]) };
    assert_eq!(view.next_step(), Some(Proposal::Finish));
}

#[test]
fn a_new_member_starts_as_a_learner() {
    let membership = cluster(&[named("a")], 1);
    assert_eq!(decide(&membership, &[READY], add(2, named("b"))), members(&[(2, named("b"))], &[]));
    assert_eq!(decide(&membership, &[READY], add(1, named("x"))), ChangeDecision::Done, "a retry with the same id");
    assert_eq!(rejected(decide(&membership, &[LOST], add(2, named("a")))), MemberErrorKind::Taken);
    let elsewhere = Member { peer_addrs: vec!["a:2380".into()], ..named("b") };
    assert_eq!(rejected(decide(&membership, &[READY], add(2, elsewhere.clone()))), MemberErrorKind::Conflict);
    assert_eq!(decide(&membership, &[LOST], add(2, elsewhere.clone())), members(&[(2, elsewhere)], &[]));
}

/// A node that lost its disk while its admission was in flight returns with another id.
#[test]
fn an_unreachable_learner_is_replaced_by_a_node_of_the_same_name() {
    let mut membership = cluster(&[named("a"), named("b")], 1);
    assert_eq!(
        rejected(decide(&membership, &[READY, READY], add(3, named("b")))),
        MemberErrorKind::Conflict,
        "it is reachable"
    );
    assert_eq!(decide(&membership, &[READY, LOST], add(3, named("b"))), members(&[(3, named("b"))], &[2]));
    membership.configs[0].insert(NodeId(2));
    assert_eq!(rejected(decide(&membership, &[READY, LOST], add(3, named("b")))), MemberErrorKind::Taken, "it votes");
}

#[test]
fn an_in_memory_member_is_replaced_once_it_is_unreachable() {
    let three = [in_memory("a"), in_memory("b"), in_memory("c")];
    let mut membership = cluster(&three, 3);
    let successor = |old| Member { replaces: Some(NodeId(old)), ..in_memory("c") };
    let mut states = vec![READY, READY, READY];
    assert_eq!(
        rejected(decide(&membership, &states, add(4, in_memory("c")))),
        MemberErrorKind::Conflict,
        "it is alive"
    );
    states[2] = LOST;
    assert_eq!(decide(&membership, &states, add(4, in_memory("c"))), members(&[(4, successor(3))], &[]));

    // Until the successor has caught up, the old voter counts.
    membership.members.insert(NodeId(4), successor(3));
    states.push(MemberProgress { behind: None, ..READY });
    assert_eq!(LeaderView { membership: &membership, seen: &seen(&states) }.next_step(), None);
    states[3] = READY;
    let swap = Proposal::Voters { add: Some(NodeId(4)), remove: Some(NodeId(3)) };
    assert_eq!(LeaderView { membership: &membership, seen: &seen(&states) }.next_step(), Some(swap.clone()));

    // The successor is promoted before a learner that replaces no voter.
    let mut crowded = membership.clone();
    crowded.members.insert(NodeId(0), in_memory("d"));
    let mut with_zero = seen(&states);
    with_zero.insert(NodeId(0), READY);
    assert_eq!(LeaderView { membership: &crowded, seen: &with_zero }.next_step(), Some(swap));

    // The successor is lost, too: its record is removed, and the next one replaces the old voter.
    states[3] = LOST;
    assert_eq!(decide(&membership, &states, add(5, in_memory("c"))), members(&[(5, successor(3))], &[4]));
    // A member that is no longer a voter is not replaced.
    membership.configs[0].remove(&NodeId(3));
    states[3] = READY;
    let view = LeaderView { membership: &membership, seen: &seen(&states) };
    assert_eq!(view.next_step(), Some(Proposal::Voters { add: Some(NodeId(4)), remove: None }));

    // The successor of a permanent learner is a permanent learner.
    let learner = Member { stays_learner: true, ..in_memory("l") };
    let membership = cluster(&[named("a"), learner.clone()], 1);
    assert_eq!(decide(&membership, &[READY, LOST], add(3, in_memory("l"))), members(&[(3, learner)], &[2]));
}

#[test]
fn a_removal_leaves_a_quorum_or_is_forced_and_never_takes_the_last_voter() {
    let one = cluster(&[named("a"), named("l")], 1);
    assert_eq!(rejected(decide(&one, &[READY, READY], remove(1, true))), MemberErrorKind::WouldLoseQuorum);
    assert_eq!(decide(&one, &[READY, LOST], remove(2, false)), members(&[], &[2]));
    assert_eq!(rejected(decide(&one, &[READY], remove(9, true))), MemberErrorKind::NotFound);
    let three = cluster(&[named("a"), named("b"), named("c")], 3);
    assert_eq!(decide(&three, &[READY, READY, LOST], remove(3, false)), voters(None, Some(3)));
    assert_eq!(decide(&three, &[READY, READY, READY], remove(1, false)), voters(None, Some(1)));
    let verdict = decide(&three, &[READY, READY, LOST], remove(2, false));
    let ChangeDecision::Refuse(error) = &verdict else { panic!("{verdict:?}") };
    assert!(error.kind == MemberErrorKind::WouldLoseQuorum && error.text.contains('c'), "{error}");
    assert_eq!(decide(&three, &[READY, READY, LOST], remove(2, true)), voters(None, Some(2)));
}

#[test]
fn a_learner_is_promoted_when_it_is_ready() {
    let stays = Member { stays_learner: true, ..named("d") };
    let membership = cluster(&[named("a"), named("b"), named("c"), stays], 2);
    let promote = |id, state| {
        let mut states = [READY; 4];
        states[id as usize - 1] = state;
        decide(&membership, &states, Change::Promote { id: NodeId(id) })
    };
    assert_eq!(promote(3, READY), voters(Some(3), None));
    assert_eq!(promote(4, READY), voters(Some(4), None), "on request");
    assert_eq!(rejected(promote(2, READY)), MemberErrorKind::Conflict);
    assert_eq!(rejected(promote(3, LOST)), MemberErrorKind::Unreachable);
    for behind in [None, Some(CAUGHT_UP_ENTRIES + 1)] {
        assert_eq!(rejected(promote(3, MemberProgress { behind, ..READY })), MemberErrorKind::Conflict);
    }
    // The leader automatically promotes neither permanent nor unreachable learners.
    let next_step = |states: &[MemberProgress]| LeaderView { membership: &membership, seen: &seen(states) }.next_step();
    assert_eq!(next_step(&[READY; 4]), Some(Proposal::Voters { add: Some(NodeId(3)), remove: None }));
    assert_eq!(next_step(&[READY, READY, LOST, READY]), None);
    assert_eq!(next_step(&[READY, LOST, READY, READY]), Some(Proposal::Voters { add: Some(NodeId(3)), remove: None }));
    let verdict = decide(&membership, &[LOST, LOST, READY, READY], Change::Promote { id: NodeId(3) });
    assert_eq!(rejected(verdict), MemberErrorKind::WouldLoseQuorum);
}

#[test]
fn new_addresses_replace_the_record_and_keep_the_rest_of_it() {
    let old = Member { stays_learner: true, in_memory: true, replaces: Some(NodeId(9)), ..named("b") };
    let membership = cluster(&[named("a"), old.clone()], 1);
    let renamed = |name: &str, addr: &str| Change::Move {
        id: NodeId(2),
        name: name.to_owned(),
        peer_addrs: vec![addr.to_owned()],
        api_addrs: vec![],
        machine_version: 0,
        feature_level: 0,
    };
    let moved = |addr: &str| renamed("", addr);
    assert_eq!(decide(&membership, &[READY], moved("b:2380")), ChangeDecision::Done);
    let new = Member { peer_addrs: vec!["z:1".into()], ..old };
    assert_eq!(decide(&membership, &[READY], moved("z:1")), members(&[(2, new.clone())], &[]));
    // A name that is taken is ignored; the new address still applies.
    assert_eq!(decide(&membership, &[READY], renamed("a", "z:1")), members(&[(2, new.clone())], &[]));
    let called_c = Member { name: "c".into(), ..new };
    assert_eq!(decide(&membership, &[READY], renamed("c", "z:1")), members(&[(2, called_c)], &[]));
    let nobody = NodeId(7);
    let unknown = Change::Move {
        id: nobody,
        name: String::new(),
        peer_addrs: vec![],
        api_addrs: vec![],
        machine_version: 0,
        feature_level: 0,
    };
    assert_eq!(rejected(decide(&membership, &[READY], unknown)), MemberErrorKind::NotFound);
}

#[test]
fn the_machine_version_never_decreases() {
    let has = |name: &str, machine_version| Member { machine_version, ..named(name) };
    let runs = |machine_version| Change::Move {
        id: NodeId(2),
        name: "b".to_owned(),
        peer_addrs: vec!["b:2380".to_owned()],
        api_addrs: vec![],
        machine_version,
        feature_level: 0,
    };
    let membership = cluster(&[has("a", 3), has("b", 2)], 2);
    assert_eq!(membership.machine_version(), 2);
    assert_eq!(decide(&membership, &[READY, READY], runs(3)), members(&[(2, has("b", 3))], &[]));
    assert_eq!(rejected(decide(&membership, &[READY, READY], runs(1))), MemberErrorKind::Conflict);
    let add = |machine_version| Change::Add { id: NodeId(3), member: has("c", machine_version) };
    assert_eq!(decide(&membership, &[READY, READY], add(2)), members(&[(3, has("c", 2))], &[]));
    assert_eq!(rejected(decide(&membership, &[READY, READY], add(1))), MemberErrorKind::Conflict);
    // An unfinished upgrade may be rolled back.
    let membership = cluster(&[has("a", 2), has("b", 3)], 2);
    assert_eq!(decide(&membership, &[READY, READY], runs(2)), members(&[(2, has("b", 2))], &[]));
}

#[test]
fn a_full_disk_counts_for_the_quorum_only_if_writes_are_blocked() {
    let three = cluster(&[named("a"), named("b"), named("c"), named("d")], 3);
    assert_eq!(
        rejected(decide(&three, &[READY, FULL, READY, READY], remove(3, false))),
        MemberErrorKind::WouldLoseQuorum
    );
    assert_eq!(decide(&three, &[READY, FULL, READY, READY], remove(3, true)), voters(None, Some(3)));
    assert_eq!(decide(&three, &[READY, FULL, READY, READY], remove(2, false)), voters(None, Some(2)));
    let promote = || Change::Promote { id: NodeId(4) };
    assert_eq!(rejected(decide(&three, &[READY, READY, READY, FULL], promote())), MemberErrorKind::Conflict);
    // If all disks are full, a member with space can be added.
    assert_eq!(decide(&three, &[FULL, FULL, FULL, READY], promote()), voters(Some(4), None));
    let behind = MemberProgress { behind: Some(1), ..FULL };
    assert_eq!(rejected(decide(&three, &[FULL, behind, behind, READY], promote())), MemberErrorKind::WouldLoseQuorum);
}

proptest! {
    /// The quorum also has disk space if it had before, and only the removed or replaced voter leaves.
    #[test]
    fn every_unforced_proposal_keeps_a_reachable_quorum(
        voting in 1..6u64,
        states in proptest::collection::vec((any::<[bool; 2]>(), proptest::option::of(0..400u64)), 8),
        who in 1..9u64,
        removes in any::<bool>(),
        replaces in proptest::option::of(1..9u64),
    ) {
        let replaces = replaces.map(NodeId);
        let names: Vec<_> = (1..=8).map(|n| Member { replaces, ..named(&format!("n{n}")) }).collect();
        let membership = cluster(&names, voting);
        let state = |([reachable, disk_full], behind): ([bool; 2], _)| MemberProgress { reachable, disk_full, behind };
        let states: Vec<_> = states.into_iter().map(state).collect();
        let can_write = |voters: &[u64]| {
            let fit = voters.iter().map(|id| states[*id as usize - 1]).filter(|s| s.reachable && !s.disk_full);
            fit.count() * 2 > voters.len()
        };
        let before: Vec<u64> = (1..=voting).collect();
        let change = if removes { remove(who, false) } else { Change::Promote { id: NodeId(who) } };
        let verdict = decide(&membership, &states, change);
        let automatic =
            LeaderView { membership: &membership, seen: &seen(&states) }.next_step().map(ChangeDecision::Propose);
        for verdict in [Some(verdict), automatic].into_iter().flatten() {
            if let ChangeDecision::Propose(Proposal::Voters { add, remove }) = verdict {
                let after: Vec<u64> = (1..=8).filter(|id| {
                    (*id <= voting && remove != Some(NodeId(*id))) || add == Some(NodeId(*id))
                }).collect();
                let reachable = after.iter().filter(|id| states[**id as usize - 1].reachable).count();
                prop_assert!(reachable * 2 > after.len(), "{reachable} of {after:?}");
                prop_assert!(can_write(&after) || !can_write(&before), "nobody can write with {after:?}");
                prop_assert!(after.len() as u64 + 1 >= voting);
            }
        }
    }
}

#[test]
fn a_voter_with_a_disk_is_replaced_only_on_request_at_its_address_when_silent_and_one_at_a_time() {
    let asking = |name| Member { replaces: Some(LOST_NAMESAKE), ..named(name) };
    let successor = |name, old| Member { replaces: Some(NodeId(old)), ..named(name) };
    let voters = ["a", "b", "c", "d", "e"].map(named);
    let membership = cluster(&voters, 5);
    let two_lost = [READY, READY, READY, LOST, LOST];
    assert_eq!(decide(&membership, &two_lost, add(9, asking("e"))), members(&[(9, successor("e", 5))], &[]));
    let elsewhere = Member { peer_addrs: vec!["other:2380".to_owned()], ..asking("e") };
    for member in [named("e"), elsewhere, Member { in_memory: true, ..asking("e") }] {
        assert_eq!(rejected(decide(&membership, &two_lost, add(9, member))), MemberErrorKind::Taken);
    }
    assert_eq!(rejected(decide(&membership, &[READY; 5], add(9, asking("e")))), MemberErrorKind::Conflict);

    let replacing = cluster(&[&voters[..], &[successor("e", 5)]].concat(), 5);
    let with_successor = |state| [&two_lost[..], &[state]].concat();
    assert_eq!(rejected(decide(&replacing, &with_successor(READY), add(9, asking("d")))), MemberErrorKind::Conflict);
    assert_eq!(decide(&replacing, &with_successor(LOST), add(9, asking("d"))), members(&[(9, successor("d", 4))], &[]));
    assert_eq!(
        decide(&replacing, &with_successor(LOST), add(9, asking("e"))),
        members(&[(9, successor("e", 5))], &[6])
    );
}
