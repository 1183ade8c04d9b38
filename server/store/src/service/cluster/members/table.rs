//! The members as etcd's clients see them: the Raft membership combined with the slots of the member registry.
//!
//! ```text
//! MemberAdd ─► reserved ─► a node waits at its URLs: assigned ─► the node is a member: taken ─► removed: dropped
//!                          MemberRemove: cancelled ─► if the node becomes a member, the leader removes it
//! ```
//!
//! The id of a member without a slot is derived from its node id.

use quorate_core::{Member, Membership, NodeId};
use quorate_kv::{MemberRegistry, MemberSlot};

use crate::service::error::ServiceError;
use crate::util::address::Address;
use crate::util::url::with_scheme;

/// A member, or a slot reserved for one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MemberInfo {
    pub(crate) id: u64,
    /// `None` if the member has not started.
    pub(crate) node: Option<NodeId>,
    pub(crate) name: String,
    pub(crate) peer_urls: Vec<String>,
    pub(crate) client_urls: Vec<String>,
    /// `false` for a learner that is promoted automatically.
    pub(crate) is_learner: bool,
}

/// The membership and the registry as of one log entry.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemberTable {
    pub(crate) membership: Membership,
    pub(crate) registry: MemberRegistry,
    /// The revision of the store at that entry.
    pub(crate) revision: u64,
}

impl MemberTable {
    /// All members and reserved slots, sorted by id.
    pub(crate) fn list(&self) -> Vec<MemberInfo> {
        let is_wanted = |node| self.slot_of(node).is_none_or(|slot| !slot.is_cancelled);
        let members = self.membership.members.iter().filter(|(node, _)| is_wanted(**node));
        let members = members.map(|(node, member)| self.info(*node, member));
        let reserved = self.reserved().map(|slot| MemberInfo {
            id: slot.id,
            peer_urls: slot.peer_urls.clone(),
            is_learner: slot.is_learner,
            ..MemberInfo::default()
        });
        let mut all: Vec<_> = members.chain(reserved).collect();
        all.sort_by_key(|info| info.id);
        all
    }

    pub(crate) fn find(&self, id: u64) -> Result<MemberInfo, ServiceError> {
        self.list().into_iter().find(|info| info.id == id).ok_or(ServiceError::MemberNotFound)
    }

    pub(crate) fn public_id(&self, node: NodeId) -> u64 {
        // The factor is odd, so different nodes get different ids.
        self.slot_of(node).map_or(node.0.wrapping_mul(0x9e37_79b9_7f4a_7c15), |slot| slot.id)
    }

    /// Whether a node was added as a learner through etcd's API, and still is one.
    pub(crate) fn is_etcd_learner(&self, node: NodeId) -> bool {
        !self.membership.is_voter(node) && self.slot_of(node).is_some_and(|slot| slot.is_learner)
    }

    /// The slots that wait for a node.
    pub(crate) fn reserved(&self) -> impl Iterator<Item = &MemberSlot> {
        self.registry.seats.iter().filter(|slot| !slot.is_taken && !slot.is_cancelled && self.occupant(slot).is_none())
    }

    /// The nodes that became members although their slots were cancelled.
    pub(crate) fn nodes_to_remove(&self) -> impl Iterator<Item = NodeId> {
        self.registry.seats.iter().filter(|slot| slot.is_cancelled && slot.is_taken).map(|slot| NodeId(slot.node))
    }

    /// Records which nodes have taken slots, and drops the slots and alarms of removed members.
    pub(crate) fn reconcile(&mut self) {
        for mut slot in self.registry.seats.clone() {
            match self.occupant(&slot) {
                None if slot.is_taken => {
                    self.registry.alarms.retain(|alarm| alarm.member != slot.id);
                    self.registry.seats.retain(|other| other.id != slot.id);
                }
                Some((node, member)) if !slot.is_taken => {
                    slot.node = node.0;
                    slot.is_taken = true;
                    slot.not_for = Vec::new();
                    slot.seen_at.clone_from(&member.peer_addrs);
                }
                None if !slot.is_cancelled => slot.not_for = self.nodes(),
                _ => {}
            }
            if let Some(stored) = self.slot_mut(slot.id) {
                *stored = slot;
            }
        }
    }

    pub(super) fn reserve(
        &mut self,
        id: u64,
        urls: &[String],
        is_learner: bool,
        learners_max: usize,
    ) -> Result<(), ServiceError> {
        let peer_urls = self.check_urls(urls, id)?;
        if is_learner && self.list().iter().filter(|info| info.is_learner).count() >= learners_max {
            return Err(ServiceError::TooManyLearners);
        }
        let not_for = self.nodes();
        self.registry.seats.push(MemberSlot { id, peer_urls, is_learner, not_for, ..MemberSlot::default() });
        Ok(())
    }

    /// Assigns a slot to the node that waits at its URLs. Returns whether both were still free.
    pub(super) fn assign(&mut self, slot: &MemberSlot, node: NodeId) -> bool {
        let is_open = self.reserved().any(|now| now.id == slot.id && now.peer_urls == slot.peer_urls);
        let has_other = self.reserved().any(|other| other.id != slot.id && other.node == node.0);
        if !is_open || has_other || self.membership.members.contains_key(&node) {
            return false;
        }
        self.registry.seats.retain(|old| !old.is_cancelled || old.node != node.0);
        self.slot_mut(slot.id).map(|open| open.node = node.0).is_some()
    }

    /// Cancels a reserved slot.
    pub(super) fn cancel(&mut self, id: u64) {
        match self.slot_mut(id) {
            Some(slot) if slot.node != 0 => slot.is_cancelled = true,
            _ => self.registry.seats.retain(|slot| slot.id != id),
        }
    }

    /// Sets the displayed URLs. Peers dial them in addition to the addresses that the node advertises.
    pub(super) fn update(&mut self, id: u64, urls: &[String]) -> Result<(), ServiceError> {
        addrs(urls)?;
        let info = self.find(id)?;
        let peer_urls = self.check_urls(urls, id)?;
        let member = info.node.and_then(|node| self.membership.members.get(&node));
        let seen_at = member.map(|member| member.peer_addrs.clone()).unwrap_or_default();
        match self.slot_mut(id) {
            Some(slot) => {
                slot.peer_urls = peer_urls;
                slot.seen_at = seen_at;
            }
            None => {
                let node = info.node.unwrap_or_default().0;
                let slot = MemberSlot { id, peer_urls, node, is_taken: true, seen_at, ..MemberSlot::default() };
                self.registry.seats.push(slot);
            }
        }
        Ok(())
    }

    fn nodes(&self) -> Vec<u64> {
        self.membership.members.keys().map(|node| node.0).collect()
    }

    fn slot_mut(&mut self, id: u64) -> Option<&mut MemberSlot> {
        self.registry.seats.iter_mut().find(|slot| slot.id == id)
    }

    /// Returns the URLs sorted, unless another member uses one of them.
    fn check_urls(&self, urls: &[String], id: u64) -> Result<Vec<String>, ServiceError> {
        let wanted = addrs(urls)?;
        let others = self.list().into_iter().filter(|other| other.id != id);
        if others.filter_map(|other| addrs(&other.peer_urls).ok()).flatten().any(|addr| wanted.contains(&addr)) {
            return Err(ServiceError::PeerUrlExists);
        }
        let mut urls: Vec<_> = urls.iter().map(|url| url.trim().to_owned()).collect();
        urls.sort();
        Ok(urls)
    }

    fn slot_of(&self, node: NodeId) -> Option<&MemberSlot> {
        self.registry.seats.iter().find(|slot| self.occupant(slot).is_some_and(|(holder, _)| holder == node))
    }

    /// The member assigned to a slot, or else a new member that joined by itself at the slot's URLs.
    fn occupant(&self, slot: &MemberSlot) -> Option<(NodeId, &Member)> {
        let members = || self.membership.members.iter().map(|(node, member)| (*node, member));
        members().find(|(node, _)| node.0 == slot.node).or_else(|| {
            let wanted = addrs(&slot.peer_urls).ok().filter(|_| !slot.is_taken && !slot.is_cancelled)?;
            let is_assigned = |node: NodeId| self.registry.seats.iter().any(|other| other.node == node.0);
            let mut new = members().filter(|(node, _)| !slot.not_for.contains(&node.0) && !is_assigned(*node));
            new.find(|(_, member)| member.peer_addrs.iter().any(|addr| wanted.contains(addr)))
        })
    }

    fn info(&self, node: NodeId, member: &Member) -> MemberInfo {
        let urls = |addrs: &[String]| addrs.iter().map(|addr| with_scheme(addr)).collect();
        let slot = self.slot_of(node).filter(|slot| !slot.is_taken || slot.seen_at == member.peer_addrs);
        MemberInfo {
            id: self.public_id(node),
            node: Some(node),
            name: member.name.clone(),
            peer_urls: slot.map_or_else(|| urls(&member.peer_addrs), |slot| slot.peer_urls.clone()),
            client_urls: urls(&member.api_addrs),
            is_learner: member.stays_learner && !self.membership.is_voter(node),
        }
    }
}

/// The `host:port` of each URL.
pub(super) fn addrs(urls: &[String]) -> Result<Vec<String>, ServiceError> {
    let addr = |url: &String| {
        let (scheme, rest) = url.trim().split_once("://")?;
        let is_plain = matches!(scheme, "http" | "https") && !rest.contains('/');
        rest.parse::<Address>().ok().filter(|_| is_plain).map(|address| address.to_string())
    };
    urls.iter().map(addr).collect::<Option<Vec<_>>>().filter(|addrs| !addrs.is_empty()).ok_or(ServiceError::BadUrls)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one_member() -> MemberTable {
        let mut table = MemberTable::default();
        set_addr(&mut table, 1, "a:1");
        table
    }

    fn set_addr(table: &mut MemberTable, node: u64, addr: &str) {
        table
            .membership
            .members
            .insert(NodeId(node), Member { peer_addrs: vec![addr.to_owned()], ..Member::default() });
    }

    fn urls(url: &str) -> [String; 1] {
        [url.to_owned()]
    }

    #[test]
    fn only_the_first_new_node_at_the_reserved_urls_takes_the_slot() {
        let mut table = one_member();
        table.reserve(7, &urls("http://B:1"), false, 1).expect("it is free");
        set_addr(&mut table, 1, "b:1");
        assert_eq!(table.find(7).map(|info| info.node), Ok(None), "an old member keeps its id");
        set_addr(&mut table, 2, "b:1");
        assert_eq!((table.public_id(NodeId(2)), table.list().len()), (7, 2));
        table.reconcile();
        table.membership.members.remove(&NodeId(2));
        set_addr(&mut table, 3, "b:1");
        assert_eq!(table.find(7), Err(ServiceError::MemberNotFound));
        table.reconcile();
        assert_eq!(table.registry.seats, []);
    }

    #[test]
    fn member_that_moves_to_reserved_urls_keeps_its_id() {
        let mut table = one_member();
        table.reserve(7, &urls("http://b:1"), false, 1).expect("it is free");
        set_addr(&mut table, 2, "c:1");
        table.reconcile();
        set_addr(&mut table, 2, "b:1");
        assert_eq!(table.find(7).map(|info| info.node), Ok(None));
    }

    #[test]
    fn node_of_a_cancelled_slot_is_removed_unless_reassigned() {
        for (is_reassigned, unwanted) in [(false, &[NodeId(2)][..]), (true, &[])] {
            let mut table = one_member();
            table.reserve(7, &urls("http://b:1"), false, 1).expect("it is free");
            assert!(table.assign(&table.registry.seats[0].clone(), NodeId(2)));
            table.cancel(7);
            table.reserve(8, &urls("http://b:1"), false, 1).expect("it is free again");
            assert!(!is_reassigned || table.assign(&table.registry.seats[1].clone(), NodeId(2)));
            set_addr(&mut table, 2, "b:1");
            table.reconcile();
            assert_eq!(Vec::from_iter(table.nodes_to_remove()), unwanted);
            assert_eq!(table.find(7), Err(ServiceError::MemberNotFound));
            assert_eq!(table.find(8).map(|info| info.node.is_some()), Ok(is_reassigned));
        }
    }

    #[test]
    fn updated_urls_are_shown_until_the_member_moves() {
        let mut table = one_member();
        let id = table.public_id(NodeId(1));
        table.update(id, &urls("http://b:1")).expect("it is free");
        assert_eq!(table.find(id).expect("the same id").peer_urls, ["http://b:1"]);
        set_addr(&mut table, 1, "c:1");
        assert_eq!(table.find(id).expect("the same id").peer_urls, ["http://c:1"]);
    }

    #[test]
    fn reserve_rejects_bad_or_duplicate_urls_and_excess_learners() {
        let mut table = one_member();
        table.reserve(7, &urls("http://b:1"), true, 1).expect("it is free");
        for (url, error) in [
            ("http://a:1", ServiceError::PeerUrlExists),
            ("http://b:1", ServiceError::PeerUrlExists),
            ("http://c:1", ServiceError::TooManyLearners),
            ("c:1", ServiceError::BadUrls),
            ("http://c", ServiceError::BadUrls),
            ("http://c:1/d", ServiceError::BadUrls),
        ] {
            assert_eq!(table.reserve(8, &urls(url), true, 1), Err(error), "{url}");
        }
        assert_eq!(table.reserve(8, &[], false, 1), Err(ServiceError::BadUrls));
    }
}
