use prost::Message;

use super::*;
use crate::bootstrap::Doubt;

fn target(name: &str, token: &str, contact: Contact) -> DialTarget {
    DialTarget { name: name.to_owned(), token: token.to_owned(), peer_addrs: vec![], contact }
}

#[test]
fn every_combination_has_the_verdict_of_the_table() {
    use DialReaction::{Ignore, Join, Listen, Refuse, Serve, Stop, Tell};
    use SingleNodeState::{Blank, InDoubt, Refusing, Settled};
    let states = [Blank, InDoubt, Refusing, Settled];
    let rows = [
        (Contact::Lately, [Listen, Ignore, Serve, Ignore]),
        (Contact::NotYet, [Listen, Ignore, Ignore, Ignore]),
        (Contact::Lost, [Join, Refuse, Ignore, Tell]),
    ];
    // A member with the default token may not know its cluster's.
    for (own, theirs, is_other) in [
        (DEFAULT_TOKEN, DEFAULT_TOKEN, false),
        ("a", DEFAULT_TOKEN, false),
        (DEFAULT_TOKEN, "a", true),
        ("a", "a", false),
        ("a", "b", true),
    ] {
        for (contact, verdicts) in rows {
            for (state, verdict) in states.into_iter().zip(verdicts) {
                let of = |name| classify_dial(state, "n1", own, Some(&target(name, theirs, contact)));
                let expected = if is_other { Ignore } else { verdict };
                assert_eq!(of("n1"), expected, "{state:?} {contact:?} {own} {theirs}");
                assert_eq!(of("n2"), Ignore, "{state:?} {contact:?} {own} {theirs}");
            }
        }
    }
    assert_eq!(states.map(|state| classify_dial(state, "n1", "a", None)), [Stop, Tell, Ignore, Tell]);
}

#[test]
fn the_strongest_verdict_wins_and_an_undecided_peer_extends_the_wait() {
    let within = Duration::from_secs(1);
    let claim = |member: &str| Claim { cluster: 7, member: member.to_owned(), peer_addrs: vec![] };
    let mut listening = Listening::new(within);
    assert_eq!(listening.decide(Duration::ZERO), ListenResult::NotYet);
    assert_eq!(listening.decide(within), ListenResult::Nobody);
    for verdict in [DialReaction::Ignore, DialReaction::Tell, DialReaction::Refuse, DialReaction::Serve] {
        listening.observe(verdict, claim("n9"));
        assert_eq!(listening.decide(within), ListenResult::Nobody, "{verdict:?}");
    }
    listening.observe(DialReaction::Stop, claim("n2"));
    // A newer member may still send a dial target.
    assert_eq!(listening.decide(Duration::ZERO), ListenResult::NotYet);
    assert_eq!(listening.decide(within), ListenResult::Stop(claim("n2")));
    listening.observe(DialReaction::Listen, claim("n3"));
    assert_eq!(listening.decide(within), ListenResult::NotYet);
    assert_eq!(listening.decide(DETECTION_TIMEOUT), ListenResult::Nobody, "the member is there, elsewhere");
    listening.observe(DialReaction::Join, claim("n4"));
    listening.observe(DialReaction::Stop, claim("n2"));
    assert_eq!(listening.decide(Duration::ZERO), ListenResult::Join(claim("n4")));
}

#[test]
fn a_cluster_is_gone_when_its_silent_members_are_no_quorum() {
    let empty = Some(ClusterId::NONE);
    let member = Some(ClusterId(7));
    let silent = None;
    for (responses, expected) in [
        (&[][..], false),
        (&[silent], false),
        (&[empty], true),
        (&[empty, empty], true),
        (&[empty, silent], true),
        (&[silent, silent], false),
        (&[empty, member], false),
        (&[empty, silent, silent, silent], false),
        (&[empty, empty, silent, silent], true),
    ] {
        assert_eq!(is_gone(responses), expected, "{responses:?}");
    }
}

#[test]
fn a_claim_with_addresses_wins_over_one_without() {
    let claim = |peer_addrs| Claim { cluster: 7, member: "n2".to_owned(), peer_addrs };
    let without = claim(vec![]);
    let with = claim(vec!["n2:1".to_owned()]);
    for order in [[&without, &with], [&with, &without]] {
        let mut listening = Listening::new(Duration::from_secs(1));
        for claim in order {
            listening.observe(DialReaction::Join, claim.clone());
        }
        assert_eq!(listening.decide(Duration::ZERO), ListenResult::Join(with.clone()));
    }
}

#[test]
fn new_addresses_come_first_and_are_deduplicated() {
    let addrs = |addrs: &[&str]| addrs.iter().map(|addr| (*addr).to_owned()).collect::<Vec<_>>();
    let mut claim = Claim { cluster: 7, member: "n2".to_owned(), peer_addrs: addrs(&["a", "b"]) };
    claim.learn(&addrs(&["b", "a"]));
    assert_eq!(claim.peer_addrs, addrs(&["a", "b"]));
    claim.learn(&addrs(&["c", "b"]));
    assert_eq!(claim.peer_addrs, addrs(&["c", "a", "b"]));
}

#[test]
fn doubt_ends_after_twelve_hours_of_service_across_restarts() {
    let mut doubt = Some(Doubt::default());
    for hour in 1..12 {
        // Each process reads what the previous one stored.
        let stored = doubt.and_then(Doubt::after_an_hour).expect("it is in doubt").encode_to_vec();
        doubt = Some(Doubt::decode(&stored[..]).expect("it is intact"));
        assert_eq!(doubt.as_ref().map(|doubt| doubt.hours), Some(hour));
    }
    let claim = Some(Claim { cluster: 7, ..Claim::default() });
    let rejecting = doubt.clone().map(|doubt| Doubt { claim, ..doubt });
    assert_eq!(rejecting.clone().and_then(Doubt::after_an_hour), rejecting);
    assert_eq!(doubt.and_then(Doubt::after_an_hour), None);
}
