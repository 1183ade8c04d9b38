//! The bootstrap state machine of one uninitialized node. [The parent module](super) has the protocol and its proof.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Announcement, Ballot, BootstrapError, BootstrapRecord, DataCopy, InitialCluster, Promise};
use crate::types::{ClusterId, NodeId};

/// The next step of an uninitialized node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Decision {
    /// Poll all [peers](Bootstrap::peers) again.
    Ask {
        /// The names of the peers that have not responded.
        missing: Vec<String>,
    },
    /// Persist this promise, then call [`Bootstrap::on_persisted`].
    Keep(Promise),
    /// Enough initial members have accepted this record: enter the cluster, and initialize Raft with its membership.
    Found(BootstrapRecord),
    /// A listed peer belongs to a cluster that was bootstrapped without this node: request admission.
    Join {
        /// The peer's name.
        peer: String,
        /// The peer's cluster.
        cluster: ClusterId,
    },
}

/// How many of `listed` nodes must promise a ballot.
pub(super) fn promises_needed(listed: usize) -> usize {
    // `2q − n > (q − 1) / 2`, and not below zero.
    (1..=listed).find(|q| 2 * q > listed + (q - 1) / 2).unwrap_or(listed)
}

/// How many of a record's `initial_members` must accept it, with `listed` nodes on the list.
pub(super) fn acceptances_needed(listed: usize, initial_members: usize) -> usize {
    let tolerated = initial_members.saturating_sub(1) / 2;
    (listed - promises_needed(listed) + tolerated + 1).max(initial_members / 2 + 1)
}

/// The bootstrap state machine of one uninitialized node. In each round, pass in the time and every peer's announcement
/// or silence. Then follow [`Bootstrap::decide`] until it returns [`Decision::Ask`].
#[derive(Debug)]
pub struct Bootstrap {
    list: InitialCluster,
    own: Announcement,
    saved: Promise,
    /// The last announcement of each node, including this one, by name. The promises in them stay valid.
    announcements: BTreeMap<String, Announcement>,
    /// The names of the peers that responded to the last poll.
    present: BTreeSet<String>,
    now: Duration,
    grace: Duration,
    /// From this time on, a quorum of the list is enough.
    grace_end: Duration,
    /// The cluster's record, if a peer reports that this node is one of its initial members.
    bootstrapped: Option<BootstrapRecord>,
    /// A listed peer, and its cluster, which was bootstrapped without this node.
    join_peer: Option<(String, ClusterId)>,
    /// The copies of the initial data by name, including this node's. Empty if this node has none.
    copies: BTreeMap<String, DataCopy>,
    /// Whether this node still has to compare its copy with the others.
    awaits_comparison: bool,
}

impl Bootstrap {
    /// Starts, or resumes from the promise `saved` before a restart. A quorum of the list is enough once no new node
    /// has appeared for `grace`.
    ///
    /// # Errors
    /// This node's name is not on the list, or this node has accepted a record with another list. A single node may
    /// change its address.
    pub fn new(
        list: InitialCluster,
        own: Announcement,
        saved: Option<Promise>,
        grace: Duration,
    ) -> Result<Self, BootstrapError> {
        Self::with_copy(list, own, saved, grace, None)
    }

    /// As [`Bootstrap::new`], for a node that may have a copy of the cluster's initial data.
    ///
    /// # Errors
    /// As [`Bootstrap::new`].
    pub fn with_copy(
        list: InitialCluster,
        own: Announcement,
        saved: Option<Promise>,
        grace: Duration,
        copy: Option<DataCopy>,
    ) -> Result<Self, BootstrapError> {
        if !list.members.contains_key(&own.name) {
            return Err(BootstrapError::NotListed(own.name));
        }
        let hash = copy.map_or(list.hash(), |copy| super::hash(&[list.hash(), copy.id].map(u64::to_le_bytes).concat()));
        let fresh = Promise::new(own.node_id, hash);
        let is_same_cluster = |saved: &Promise| {
            let is_moved = |record: &BootstrapRecord| {
                record.differs_only_in_own_address(&list) && record.source().is_some() == copy.is_some()
            };
            saved.list == hash
                || (saved.list == list.former_hash() && copy.is_none())
                || saved.record.as_ref().is_some_and(is_moved)
        };
        let saved = match saved {
            Some(saved) if is_same_cluster(&saved) => Promise { list: hash, ..saved },
            Some(saved) if saved.record.is_some() => return Err(BootstrapError::ListChanged),
            // Ballots continue from the promised one, even with another list. A node that has moved has one.
            saved => {
                let Promise { promised, claim, .. } = saved.unwrap_or_default();
                Promise { promised, claim, ..fresh }
            }
        };
        let own = Announcement { list: hash, entries: list.entries(), cluster: 0, ..own };
        let mut bootstrap = Self {
            copies: copy.map(|copy| (own.name.clone(), copy)).into_iter().collect(),
            list,
            own,
            saved: Promise::default(),
            announcements: BTreeMap::new(),
            present: BTreeSet::new(),
            now: Duration::ZERO,
            grace,
            grace_end: grace,
            bootstrapped: None,
            join_peer: None,
            awaits_comparison: false,
        };
        bootstrap.on_persisted(saved);
        Ok(bootstrap)
    }

    /// The announcement to send to peers.
    pub fn announcement(&self) -> &Announcement {
        &self.own
    }

    /// The last persisted promise.
    pub fn promise(&self) -> &Promise {
        &self.saved
    }

    /// The names and addresses of the peers to poll.
    pub fn peers(&self) -> impl Iterator<Item = (&String, &Vec<String>)> {
        self.list.members.iter().filter(|(name, _)| **name != self.own.name)
    }

    /// Sets the time elapsed since [`Bootstrap::new`].
    pub fn handle_time(&mut self, now: Duration) {
        self.now = now;
    }

    /// Records that the node at the address of `listed` did not respond.
    pub fn handle_silence(&mut self, listed: &str) {
        self.present.remove(listed);
    }

    /// Records the copy that came with the announcement from the address of `listed`. Call it before
    /// [`Bootstrap::handle_announcement`].
    pub fn handle_copy(&mut self, listed: &str, copy: DataCopy) {
        if self.has_copy() {
            self.copies.insert(listed.to_owned(), copy);
        }
    }

    /// While this is set, the node makes no promise. All listed nodes must promise, so no cluster forms.
    #[doc(hidden)]
    pub fn set_awaits_comparison(&mut self, awaits_comparison: bool) {
        self.awaits_comparison = awaits_comparison;
    }

    fn has_copy(&self) -> bool {
        !self.copies.is_empty()
    }

    /// Handles the announcement from the address of `listed`. Another peer may overrule an error: handle all
    /// announcements first, and report an error only if [`Bootstrap::decide`] still returns [`Decision::Ask`].
    ///
    /// # Errors
    /// See [`BootstrapError`].
    pub fn handle_announcement(&mut self, listed: &str, announcement: Announcement) -> Result<(), BootstrapError> {
        if announcement.cluster != 0 {
            return self.handle_member(listed, announcement);
        }
        if announcement.waits {
            self.handle_silence(listed);
            return Ok(());
        }
        if announcement.list != self.own.list {
            if (&announcement.token, &announcement.entries) == (&self.own.token, &self.own.entries) {
                return Err(BootstrapError::OtherData(listed.to_owned()));
            }
            let difference = self.difference(&announcement);
            return Err(BootstrapError::OtherList { peer: listed.to_owned(), difference });
        }
        if announcement.name != listed {
            return Err(BootstrapError::OtherName { listed: listed.to_owned(), answered: announcement.name });
        }
        let mut accepted = self.saved.record.iter().flat_map(|record| &record.initial_members);
        if accepted.any(|member| member.name == listed && member.node_id != announcement.node_id) {
            return Err(BootstrapError::Changed(listed.to_owned()));
        }
        if self.announcements.get(listed).is_none_or(|seen| seen.node_id != announcement.node_id) {
            self.grace_end = self.now.saturating_add(self.grace);
        }
        self.present.insert(listed.to_owned());
        self.announcements.insert(listed.to_owned(), announcement);
        Ok(())
    }

    /// Describes how another node's list or token differs from this node's.
    fn difference(&self, announcement: &Announcement) -> String {
        let only = |here: &[String], there: &[String]| {
            let only: Vec<_> = here.iter().filter(|entry| !there.contains(entry)).map(String::as_str).collect();
            if only.is_empty() { "nothing else".to_owned() } else { only.join(",") }
        };
        if announcement.token != self.own.token {
            return format!("the initial cluster token {:?}, this node with {:?}", announcement.token, self.own.token);
        }
        let there = only(&announcement.entries, &self.own.entries);
        let here = only(&self.own.entries, &announcement.entries);
        format!("another initial cluster: it has {there} where this node has {here}")
    }

    /// Handles the announcement of a node that belongs to a cluster.
    fn handle_member(&mut self, listed: &str, announcement: Announcement) -> Result<(), BootstrapError> {
        let names_us = |r: &&BootstrapRecord| r.cluster_id().0 == announcement.cluster && r.contains(self.own.node_id);
        let known = announcement.record.as_ref().into_iter().chain(&self.saved.record).find(names_us);
        // If the record contains this node's id, it is final, whether or not this node accepted it.
        self.bootstrapped = self.bootstrapped.take().or(known.cloned());
        if self.bootstrapped.is_some() {
            return Ok(());
        }
        let peer = listed.to_owned();
        let cluster = ClusterId(announcement.cluster);
        if self.has_copy() {
            return Err(BootstrapError::DataNotNeeded { peer, cluster });
        }
        let same_token = announcement.record.as_ref().is_none_or(|r| r.token == self.list.token);
        // Do not join a cluster just because an unexpected node responds at a listed address.
        if announcement.name != listed || !same_token {
            return Err(BootstrapError::AlreadyBootstrapped { peer, cluster });
        }
        self.join_peer = Some((peer, cluster));
        Ok(())
    }

    /// Reports that the promise from [`Decision::Keep`] is durable.
    pub fn on_persisted(&mut self, promise: Promise) {
        self.own.promised = promise.promised;
        self.own.accepted = promise.accepted;
        self.own.record = promise.record.clone();
        self.announcements.insert(self.own.name.clone(), self.own.clone());
        self.saved = promise;
    }

    /// The next step.
    pub fn decide(&self) -> Decision {
        if let Some(record) = self.bootstrapped.as_ref().or_else(|| self.chosen()) {
            return Decision::Found(BootstrapRecord { bootstrapped: true, ..record.clone() });
        }
        if let Some((peer, cluster)) = self.join_peer.clone() {
            return Decision::Join { peer, cluster };
        }
        if !self.awaits_comparison
            && let Some(promise) = self.next_promise()
        {
            return Decision::Keep(promise);
        }
        let missing = self.peers().map(|(name, _)| name).filter(|name| !self.present.contains(*name));
        Decision::Ask { missing: missing.cloned().collect() }
    }

    /// A record that contains this node and that enough of its initial members have accepted under one ballot.
    fn chosen(&self) -> Option<&BootstrapRecord> {
        let listed = self.list.members.len();
        let accepted = self.announcements.values().filter_map(Announcement::acceptance);
        let enough = |(ballot, record): &(Ballot, &BootstrapRecord)| {
            let initial_members = &record.initial_members;
            let votes = initial_members.iter().filter(|member| {
                let node = self.announcements.get(&member.name);
                node.is_some_and(|node| node.node_id == member.node_id && node.accepted == Some(*ballot))
            });
            // An in-memory node can forget its acceptance, so all listed nodes must accept.
            let needs_all = self.has_copy() || initial_members.iter().any(|member| member.in_memory);
            votes.count() >= if needs_all { listed } else { acceptances_needed(listed, initial_members.len()) }
        };
        let mut chosen = accepted.filter(enough).map(|(_, record)| record);
        chosen.find(|record| record.contains(self.own.node_id))
    }

    /// The next promise to persist, if any.
    fn next_promise(&self) -> Option<Promise> {
        let saved = &self.saved;
        let announcements = || self.announcements.values();
        let proposed = announcements().filter_map(Announcement::acceptance);
        if let Some((ballot, record)) = proposed.max_by_key(|(ballot, _)| *ballot)
            && Some(ballot) >= saved.promised
            && Some(ballot) > saved.accepted
        {
            return Some(self.accept(ballot, record.clone()));
        }
        let own_ballot = |node: &Announcement| node.promised.filter(|ballot| ballot.node_id == node.node_id);
        let requested = announcements().filter_map(own_ballot).max();
        if requested > saved.promised {
            return Some(Promise { promised: requested, ..saved.clone() });
        }
        let greatest = announcements().filter_map(|announcement| announcement.promised).max();
        if greatest.is_some() && greatest == saved.promised {
            if saved.accepted == saved.promised {
                // This node has accepted, and waits for the others.
                return None;
            }
            if let Some(ballot) = greatest.filter(|ballot| ballot.node_id == self.own.node_id) {
                return Some(self.accept(ballot, self.proposal(ballot)?));
            }
        }
        let round = greatest.map_or(0, |ballot| ballot.round).saturating_add(1);
        let ballot = Ballot { round, node_id: self.own.node_id };
        self.should_propose().then(|| Promise { promised: Some(ballot), ..saved.clone() })
    }

    fn accept(&self, ballot: Ballot, record: BootstrapRecord) -> Promise {
        Promise { promised: Some(ballot), accepted: Some(ballot), record: Some(record), ..self.saved.clone() }
    }

    /// The announcements of this node and of the reachable peers.
    fn reachable(&self) -> impl Iterator<Item = &Announcement> {
        let here = |name: &String| *name == self.own.name || self.present.contains(name);
        self.announcements.iter().filter(move |(name, _)| here(name)).map(|(_, announcement)| announcement)
    }

    /// How many listed nodes must promise.
    fn quorum(&self) -> usize {
        let listed = self.list.members.len();
        let needs_all = self.has_copy() || self.reachable().any(|announcement| announcement.in_memory);
        if needs_all { listed } else { promises_needed(listed) }
    }

    /// Whether this node should start a ballot.
    fn should_propose(&self) -> bool {
        let here = self.present.len() + 1;
        let is_first = self.present.first().is_none_or(|first| self.own.name < *first);
        let waits = here < self.list.members.len() && self.now < self.grace_end;
        let resumes = self.reachable().any(|announcement| announcement.accepted.is_some());
        is_first && here >= self.quorum() && (resumes || !waits)
    }

    /// The record to accept under this node's own ballot, once enough nodes have promised that ballot.
    fn proposal(&self, ballot: Ballot) -> Option<BootstrapRecord> {
        let promised: Vec<_> = self.reachable().filter(|announcement| announcement.promised == Some(ballot)).collect();
        if promised.len() < self.quorum() {
            return None;
        }
        let accepted = promised.iter().copied().filter_map(Announcement::acceptance);
        if let Some((_, record)) = accepted.max_by_key(|(ballot, _)| *ballot) {
            return Some(record.clone());
        }
        let listed = self.list.members.len();
        let here = self.present.len() + 1;
        let is_all = promised.len() == listed || promised.len() == here && self.now >= self.grace_end;
        // A reachable peer that has not promised may be unable to reach this node and learn of the ballot.
        let is_late = self.now >= self.grace_end.saturating_add(self.grace);
        // Of equal copies, the first by name.
        let position = |node: &&&Announcement| self.copies.get(&node.name).map(|copy| (copy.term, copy.index));
        let source =
            promised.iter().rev().max_by_key(position).filter(|_| self.has_copy()).map_or(0, |node| node.node_id);
        (is_all || is_late)
            .then(|| BootstrapRecord { source, ..BootstrapRecord::new(&self.list, promised.into_iter()) })
    }
}

impl Announcement {
    fn acceptance(&self) -> Option<(Ballot, &BootstrapRecord)> {
        self.accepted.zip(self.record.as_ref())
    }
}

impl BootstrapRecord {
    fn contains(&self, node_id: u64) -> bool {
        self.membership().members.contains_key(&NodeId(node_id))
    }

    /// Whether the record and the list have the same token and the same single member. That member has chosen the
    /// record by accepting it, so its address no longer matters. With an ephemeral port, the address changes at every
    /// start.
    fn differs_only_in_own_address(&self, list: &InitialCluster) -> bool {
        let names = self.initial_members.iter().map(|member| &member.name);
        self.token == list.token && list.members.len() == 1 && names.eq(list.members.keys())
    }
}
