//! The bootstrap of a cluster, seen from one blank node: see [the module](super) for how and why.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Announcement, Ballot, BootstrapError, BootstrapRecord, InitialCluster, Promise};
use crate::types::{ClusterId, NodeId};

/// What a blank node should do next.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Decision {
    /// Ask all [peers](Bootstrap::peers) again; some do not answer yet.
    Ask {
        /// The names of those that do not answer.
        missing: Vec<String>,
    },
    /// Make this durable, then call [`Bootstrap::kept`].
    Keep(Promise),
    /// Enough initial members have accepted this record, so the cluster is bootstrapped: enter it, and initialize consensus
    /// with the record's membership.
    Found(BootstrapRecord),
    /// A peer on the list belongs to this cluster, which was bootstrapped without this node: ask to be admitted.
    Join {
        /// Its name.
        peer: String,
        /// Its cluster.
        cluster: ClusterId,
    },
}

/// How many nodes of a list of `listed` have to promise a ballot.
pub(super) fn promises_needed(listed: usize) -> usize {
    // `2q − n > (q − 1) / 2`, and not below zero.
    (1..=listed).find(|q| 2 * q > listed + (q - 1) / 2).unwrap_or(listed)
}

/// How many of a record's `initial_members` have to accept it, with `listed` nodes on the list.
pub(super) fn acceptances_needed(listed: usize, initial_members: usize) -> usize {
    let tolerated = initial_members.saturating_sub(1) / 2;
    (listed - promises_needed(listed) + tolerated + 1).max(initial_members / 2 + 1)
}

/// The bootstrap of a cluster, seen from one blank node. Pure. In each round, say what time it is and pass in every
/// peer's announcement or silence. Then do what [`Bootstrap::decide`] says, until it asks again.
#[derive(Debug)]
pub struct Bootstrap {
    list: InitialCluster,
    own: Announcement,
    saved: Promise,
    /// The last announcement of each node that was seen, by name, this node's included. What they say was kept stays true.
    announcements: BTreeMap<String, Announcement>,
    /// The names of the peers that answered last time.
    present: BTreeSet<String>,
    now: Duration,
    grace: Duration,
    /// From when on a part of the list is enough.
    grace_end: Duration,
    /// The record of the cluster, if a peer says that it was bootstrapped with this node among its initial members.
    bootstrapped: Option<BootstrapRecord>,
    /// A listed peer, and its cluster, which was bootstrapped without this node.
    join_peer: Option<(String, ClusterId)>,
}

impl Bootstrap {
    /// Begins, or continues with what was kept before a restart. A part of the list is enough once no new node was heard of
    /// for `grace`.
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
        if !list.members.contains_key(&own.name) {
            return Err(BootstrapError::NotListed(own.name));
        }
        let hash = list.hash();
        let fresh = Promise::new(own.node_id, hash);
        let is_same_cluster = |saved: &Promise| {
            [hash, list.former_hash()].contains(&saved.list)
                || saved.record.as_ref().is_some_and(|record| record.differs_only_in_own_address(&list))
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
        };
        bootstrap.on_persisted(saved);
        Ok(bootstrap)
    }

    /// The announcement to show peers.
    pub fn announcement(&self) -> &Announcement {
        &self.own
    }

    /// What the node has kept so far.
    pub fn promise(&self) -> &Promise {
        &self.saved
    }

    /// The peers to ask: names and addresses.
    pub fn peers(&self) -> impl Iterator<Item = (&String, &Vec<String>)> {
        self.list.members.iter().filter(|(name, _)| **name != self.own.name)
    }

    /// Says how much time has passed since [`Bootstrap::new`].
    pub fn handle_time(&mut self, now: Duration) {
        self.now = now;
    }

    /// The node at the address of `listed` does not answer.
    pub fn handle_silence(&mut self, listed: &str) {
        self.present.remove(listed);
    }

    /// Takes the announcement that the node at the address of `listed` showed. An error about one peer may be overruled by what
    /// another peer says: handle all announcements first, and report an error only if [`Bootstrap::decide`] still asks.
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

    /// How the settings of another node differ from this node's, in words.
    fn difference(&self, announcement: &Announcement) -> String {
        let only = |here: &[String], there: &[String]| {
            let only: Vec<_> = here.iter().filter(|entry| !there.contains(entry)).map(String::as_str).collect();
            if only.is_empty() { "nothing else".to_owned() } else { only.join(",") }
        };
        if announcement.token != self.own.token {
            return format!("the initial cluster token {:?}, this node with {:?}", announcement.token, self.own.token);
        }
        let (there, here) =
            (only(&announcement.entries, &self.own.entries), only(&self.own.entries, &announcement.entries));
        format!("another initial cluster: it has {there} where this node has {here}")
    }

    /// The announcement of a node that belongs to a cluster.
    fn handle_member(&mut self, listed: &str, announcement: Announcement) -> Result<(), BootstrapError> {
        let names_us = |r: &&BootstrapRecord| r.cluster_id().0 == announcement.cluster && r.contains(self.own.node_id);
        let known = announcement.record.as_ref().into_iter().chain(&self.saved.record).find(names_us);
        // The cluster was bootstrapped with this node's id, whether this node accepted the record or not. No other record can be
        // bootstrapped any more.
        self.bootstrapped = self.bootstrapped.take().or(known.cloned());
        if self.bootstrapped.is_some() {
            return Ok(());
        }
        let (peer, cluster) = (listed.to_owned(), ClusterId(announcement.cluster));
        let same_token = announcement.record.as_ref().is_none_or(|r| r.token == self.list.token);
        // Do not join a cluster because an unexpected node answers at a listed address.
        if announcement.name != listed || !same_token {
            return Err(BootstrapError::AlreadyBootstrapped { peer, cluster });
        }
        self.join_peer = Some((peer, cluster));
        Ok(())
    }

    /// Says that what [`Decision::Keep`] gave is durable.
    pub fn on_persisted(&mut self, promise: Promise) {
        self.own.promised = promise.promised;
        self.own.accepted = promise.accepted;
        self.own.record = promise.record.clone();
        self.announcements.insert(self.own.name.clone(), self.own.clone());
        self.saved = promise;
    }

    /// What to do now.
    pub fn decide(&self) -> Decision {
        if let Some(record) = self.bootstrapped.as_ref().or_else(|| self.chosen()) {
            return Decision::Found(BootstrapRecord { bootstrapped: true, ..record.clone() });
        }
        if let Some((peer, cluster)) = self.join_peer.clone() {
            return Decision::Join { peer, cluster };
        }
        if let Some(promise) = self.next_promise() {
            return Decision::Keep(promise);
        }
        let missing = self.peers().map(|(name, _)| name).filter(|name| !self.present.contains(*name));
        Decision::Ask { missing: missing.cloned().collect() }
    }

    /// A record that names this node and that enough of its initial members have accepted under one ballot.
    fn chosen(&self) -> Option<&BootstrapRecord> {
        let listed = self.list.members.len();
        let accepted = self.announcements.values().filter_map(Announcement::acceptance);
        let enough = |(ballot, record): &(Ballot, &BootstrapRecord)| {
            let initial_members = &record.initial_members;
            let votes = initial_members.iter().filter(|member| {
                let node = self.announcements.get(&member.name);
                node.is_some_and(|node| node.node_id == member.node_id && node.accepted == Some(*ballot))
            });
            // What is accepted in memory can be forgotten, so then all listed nodes have to accept.
            let in_memory = initial_members.iter().any(|member| member.in_memory);
            votes.count() >= if in_memory { listed } else { acceptances_needed(listed, initial_members.len()) }
        };
        let mut chosen = accepted.filter(enough).map(|(_, record)| record);
        chosen.find(|record| record.contains(self.own.node_id))
    }

    /// What is to be kept next, if anything.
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
                // This node has accepted; now the others have to.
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

    /// The announcements of this node and of those that are present.
    fn reachable(&self) -> impl Iterator<Item = &Announcement> {
        let here = |name: &String| *name == self.own.name || self.present.contains(name);
        self.announcements.iter().filter(move |(name, _)| here(name)).map(|(_, announcement)| announcement)
    }

    /// How many nodes of the list have to promise.
    fn quorum(&self) -> usize {
        let listed = self.list.members.len();
        if self.reachable().any(|announcement| announcement.in_memory) { listed } else { promises_needed(listed) }
    }

    /// Whether it is this node's turn to begin a ballot.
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
        let (listed, here) = (self.list.members.len(), self.present.len() + 1);
        let is_all = promised.len() == listed || promised.len() == here && self.now >= self.grace_end;
        // A node that is present but does not promise may be unable to reach this node, and so not hear of the ballot.
        let is_late = self.now >= self.grace_end.saturating_add(self.grace);
        (is_all || is_late).then(|| BootstrapRecord::new(&self.list, promised.into_iter()))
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

    /// Whether the record and the list have the same token and the same single member. That member has chosen the record by
    /// accepting it, so its address no longer matters. With an ephemeral port, the address changes at every start.
    fn differs_only_in_own_address(&self, list: &InitialCluster) -> bool {
        let names = self.initial_members.iter().map(|member| &member.name);
        self.token == list.token && list.members.len() == 1 && names.eq(list.members.keys())
    }
}
