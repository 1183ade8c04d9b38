//! The members as etcd's clients see them: the membership, and the seats of the roll.
//!
//! ```text
//! MemberAdd ─► reserved ─► a node waits there: the seat names it ─► it is a member: taken ─► it was removed: dropped
//!                                     MemberRemove: cancelled ─► if it becomes a member, the leader removes it
//! ```
//!
//! A member without a seat has a public id that is computed from its node id.

use quorate_core::{Member, Membership, NodeId};
use quorate_kv::{Roll, Seat};

use crate::address::Address;
use crate::service::error::Denial;
use crate::url::with_scheme;

/// A member, or a seat that is reserved for one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Listed {
    pub(crate) id: u64,
    /// `None` if it has not started.
    pub(crate) node: Option<NodeId>,
    pub(crate) name: String,
    pub(crate) peer_urls: Vec<String>,
    pub(crate) client_urls: Vec<String>,
    /// Not for one that becomes a voter by itself.
    pub(crate) is_learner: bool,
}

/// Both, as of one entry of the log.
#[derive(Clone, Debug)]
pub(crate) struct Roster {
    pub(crate) membership: Membership,
    pub(crate) roll: Roll,
}

impl Roster {
    /// All, by their ids.
    pub(crate) fn list(&self) -> Vec<Listed> {
        let is_wanted = |node| self.seat_of(node).is_none_or(|seat| !seat.is_cancelled);
        let members = self.membership.members.iter().filter(|(node, _)| is_wanted(**node));
        let members = members.map(|(node, member)| self.listed(*node, member));
        let reserved = self.reserved().map(|seat| Listed {
            id: seat.id,
            peer_urls: seat.peer_urls.clone(),
            is_learner: seat.is_learner,
            ..Listed::default()
        });
        let mut all: Vec<_> = members.chain(reserved).collect();
        all.sort_by_key(|listed| listed.id);
        all
    }

    pub(crate) fn find(&self, id: u64) -> Result<Listed, Denial> {
        self.list().into_iter().find(|listed| listed.id == id).ok_or(Denial::MemberNotFound)
    }

    pub(crate) fn public_id(&self, node: NodeId) -> u64 {
        // An odd factor: different nodes get different ids.
        self.seat_of(node).map_or(node.0.wrapping_mul(0x9e37_79b9_7f4a_7c15), |seat| seat.id)
    }

    /// Whether a node was added as a learner through this API, and still is one.
    pub(crate) fn is_limited(&self, node: NodeId) -> bool {
        !self.membership.is_voter(node) && self.seat_of(node).is_some_and(|seat| seat.is_learner)
    }

    /// The seats that wait for a node.
    pub(crate) fn reserved(&self) -> impl Iterator<Item = &Seat> {
        self.roll.seats.iter().filter(|seat| !seat.is_taken && !seat.is_cancelled && self.holder(seat).is_none())
    }

    /// The nodes that became members although their seats were cancelled.
    pub(crate) fn unwanted(&self) -> impl Iterator<Item = NodeId> {
        self.roll.seats.iter().filter(|seat| seat.is_cancelled && seat.is_taken).map(|seat| NodeId(seat.node))
    }

    /// Writes down who has taken a seat, and drops the seats and alarms of those who have left.
    pub(crate) fn tidy(&mut self) {
        for mut seat in self.roll.seats.clone() {
            match self.holder(&seat) {
                None if seat.is_taken => {
                    self.roll.alarms.retain(|alarm| alarm.member != seat.id);
                    self.roll.seats.retain(|other| other.id != seat.id);
                }
                Some((node, member)) if !seat.is_taken => {
                    (seat.node, seat.is_taken, seat.not_for) = (node.0, true, Vec::new());
                    seat.seen_at.clone_from(&member.peer_addrs);
                }
                None if !seat.is_cancelled => seat.not_for = self.nodes(),
                _ => {}
            }
            if let Some(stored) = self.seat_mut(seat.id) {
                *stored = seat;
            }
        }
    }

    pub(crate) fn reserve(
        &mut self,
        id: u64,
        urls: &[String],
        is_learner: bool,
        learners_max: usize,
    ) -> Result<(), Denial> {
        let peer_urls = self.free(urls, id)?;
        if is_learner && self.list().iter().filter(|listed| listed.is_learner).count() >= learners_max {
            return Err(Denial::TooManyLearners);
        }
        self.roll.seats.push(Seat { id, peer_urls, is_learner, not_for: self.nodes(), ..Seat::default() });
        Ok(())
    }

    /// Lets a seat name the node that waits at its URLs. Returns whether both were still free.
    pub(crate) fn name(&mut self, seat: &Seat, node: NodeId) -> bool {
        let is_open = self.reserved().any(|now| now.id == seat.id && now.peer_urls == seat.peer_urls);
        let has_other = self.reserved().any(|other| other.id != seat.id && other.node == node.0);
        if !is_open || has_other || self.membership.members.contains_key(&node) {
            return false;
        }
        self.roll.seats.retain(|old| !old.is_cancelled || old.node != node.0);
        self.seat_mut(seat.id).map(|open| open.node = node.0).is_some()
    }

    /// Gives up a reserved seat.
    pub(crate) fn cancel(&mut self, id: u64) {
        match self.seat_mut(id) {
            Some(seat) if seat.node != 0 => seat.is_cancelled = true,
            _ => self.roll.seats.retain(|seat| seat.id != id),
        }
    }

    /// Sets the URLs that are shown. Peers reach a node that runs where it says it is.
    pub(crate) fn update(&mut self, id: u64, urls: &[String]) -> Result<(), Denial> {
        addrs(urls)?;
        let listed = self.find(id)?;
        let peer_urls = self.free(urls, id)?;
        let member = listed.node.and_then(|node| self.membership.members.get(&node));
        let seen_at = member.map(|member| member.peer_addrs.clone()).unwrap_or_default();
        match self.seat_mut(id) {
            Some(seat) => (seat.peer_urls, seat.seen_at) = (peer_urls, seen_at),
            None => {
                let node = listed.node.unwrap_or_default().0;
                self.roll.seats.push(Seat { id, peer_urls, node, is_taken: true, seen_at, ..Seat::default() });
            }
        }
        Ok(())
    }

    fn nodes(&self) -> Vec<u64> {
        self.membership.members.keys().map(|node| node.0).collect()
    }

    fn seat_mut(&mut self, id: u64) -> Option<&mut Seat> {
        self.roll.seats.iter_mut().find(|seat| seat.id == id)
    }

    /// The URLs in their order, if they are nobody else's.
    fn free(&self, urls: &[String], id: u64) -> Result<Vec<String>, Denial> {
        let wanted = addrs(urls)?;
        let others = self.list().into_iter().filter(|other| other.id != id);
        if others.filter_map(|other| addrs(&other.peer_urls).ok()).flatten().any(|addr| wanted.contains(&addr)) {
            return Err(Denial::PeerUrlExists);
        }
        let mut urls: Vec<_> = urls.iter().map(|url| url.trim().to_owned()).collect();
        urls.sort();
        Ok(urls)
    }

    fn seat_of(&self, node: NodeId) -> Option<&Seat> {
        self.roll.seats.iter().find(|seat| self.holder(seat).is_some_and(|(holder, _)| holder == node))
    }

    /// The member that a seat names, or else a new one that has joined by itself at its URLs.
    fn holder(&self, seat: &Seat) -> Option<(NodeId, &Member)> {
        let members = || self.membership.members.iter().map(|(node, member)| (*node, member));
        members().find(|(node, _)| node.0 == seat.node).or_else(|| {
            let wanted = addrs(&seat.peer_urls).ok().filter(|_| !seat.is_taken && !seat.is_cancelled)?;
            let is_named = |node: NodeId| self.roll.seats.iter().any(|other| other.node == node.0);
            let mut new = members().filter(|(node, _)| !seat.not_for.contains(&node.0) && !is_named(*node));
            new.find(|(_, member)| member.peer_addrs.iter().any(|addr| wanted.contains(addr)))
        })
    }

    fn listed(&self, node: NodeId, member: &Member) -> Listed {
        let urls = |addrs: &[String]| addrs.iter().map(|addr| with_scheme(addr)).collect();
        let seat = self.seat_of(node).filter(|seat| !seat.is_taken || seat.seen_at == member.peer_addrs);
        Listed {
            id: self.public_id(node),
            node: Some(node),
            name: member.name.clone(),
            peer_urls: seat.map_or_else(|| urls(&member.peer_addrs), |seat| seat.peer_urls.clone()),
            client_urls: urls(&member.api_addrs),
            is_learner: member.stays_learner && !self.membership.is_voter(node),
        }
    }
}

/// The `host:port` of each URL.
pub(crate) fn addrs(urls: &[String]) -> Result<Vec<String>, Denial> {
    let addr = |url: &String| {
        let (scheme, rest) = url.trim().split_once("://")?;
        let is_plain = matches!(scheme, "http" | "https") && !rest.contains('/');
        rest.parse::<Address>().ok().filter(|_| is_plain).map(|address| address.to_string())
    };
    urls.iter().map(addr).collect::<Option<Vec<_>>>().filter(|addrs| !addrs.is_empty()).ok_or(Denial::BadUrls)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one_member() -> Roster {
        let mut roster = Roster { membership: Membership::default(), roll: Roll::default() };
        is_at(&mut roster, 1, "a:1");
        roster
    }

    fn is_at(roster: &mut Roster, node: u64, addr: &str) {
        roster
            .membership
            .members
            .insert(NodeId(node), Member { peer_addrs: vec![addr.to_owned()], ..Member::default() });
    }

    fn urls(url: &str) -> [String; 1] {
        [url.to_owned()]
    }

    #[test]
    fn the_first_new_node_at_its_urls_gets_a_seat_and_no_other_one() {
        let mut roster = one_member();
        roster.reserve(7, &urls("http://B:1"), false, 1).expect("it is free");
        is_at(&mut roster, 1, "b:1");
        assert_eq!(roster.find(7).map(|listed| listed.node), Ok(None), "an old member keeps its id");
        is_at(&mut roster, 2, "b:1");
        assert_eq!((roster.public_id(NodeId(2)), roster.list().len()), (7, 2));
        roster.tidy();
        roster.membership.members.remove(&NodeId(2));
        is_at(&mut roster, 3, "b:1");
        assert_eq!(roster.find(7), Err(Denial::MemberNotFound));
        roster.tidy();
        assert_eq!(roster.roll.seats, []);
    }

    #[test]
    fn a_later_member_that_moves_to_the_urls_of_a_seat_keeps_its_id() {
        let mut roster = one_member();
        roster.reserve(7, &urls("http://b:1"), false, 1).expect("it is free");
        is_at(&mut roster, 2, "c:1");
        roster.tidy();
        is_at(&mut roster, 2, "b:1");
        assert_eq!(roster.find(7).map(|listed| listed.node), Ok(None));
    }

    #[test]
    fn the_node_of_a_cancelled_seat_is_unwanted_unless_a_new_seat_names_it() {
        for (is_named_again, unwanted) in [(false, &[NodeId(2)][..]), (true, &[])] {
            let mut roster = one_member();
            roster.reserve(7, &urls("http://b:1"), false, 1).expect("it is free");
            assert!(roster.name(&roster.roll.seats[0].clone(), NodeId(2)));
            roster.cancel(7);
            roster.reserve(8, &urls("http://b:1"), false, 1).expect("it is free again");
            assert!(!is_named_again || roster.name(&roster.roll.seats[1].clone(), NodeId(2)));
            is_at(&mut roster, 2, "b:1");
            roster.tidy();
            assert_eq!(Vec::from_iter(roster.unwanted()), unwanted);
            assert_eq!(roster.find(7), Err(Denial::MemberNotFound));
            assert_eq!(roster.find(8).map(|listed| listed.node.is_some()), Ok(is_named_again));
        }
    }

    #[test]
    fn updated_urls_are_shown_until_the_member_moves() {
        let mut roster = one_member();
        let id = roster.public_id(NodeId(1));
        roster.update(id, &urls("http://b:1")).expect("it is free");
        assert_eq!(roster.find(id).expect("the same id").peer_urls, ["http://b:1"]);
        is_at(&mut roster, 1, "c:1");
        assert_eq!(roster.find(id).expect("the same id").peer_urls, ["http://c:1"]);
    }

    #[test]
    fn what_cannot_be_reserved() {
        let mut roster = one_member();
        roster.reserve(7, &urls("http://b:1"), true, 1).expect("it is free");
        for (url, denial) in [
            ("http://a:1", Denial::PeerUrlExists),
            ("http://b:1", Denial::PeerUrlExists),
            ("http://c:1", Denial::TooManyLearners),
            ("c:1", Denial::BadUrls),
            ("http://c", Denial::BadUrls),
            ("http://c:1/d", Denial::BadUrls),
        ] {
            assert_eq!(roster.reserve(8, &urls(url), true, 1), Err(denial), "{url}");
        }
        assert_eq!(roster.reserve(8, &[], false, 1), Err(Denial::BadUrls));
    }
}
