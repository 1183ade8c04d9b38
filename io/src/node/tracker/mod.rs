//! All that a node knows of the others, in one record for each. (Which process of a peer it talks to is known to the transport.)

pub(crate) mod missing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorate_core::NodeId;
use quorate_core::bootstrap::DigestAt;
use quorate_core::wire::{Contact, Refusal};
use tracing::Level;

pub use missing::MissingPeer;

use super::base::Base;
use crate::jobs::lock;
use crate::platform::{Moment, Platform};
use missing::{Missing, News};

/// How often peers are pinged, so that `/cluster/nodes` shows on every node which members can be reached.
pub(crate) const PING_EVERY: Duration = Duration::from_secs(1);
/// A member that was not heard from for so many rounds of pings is lost, or cut off.
const LOST_AFTER: u32 = 3;
/// A node that has not answered for this many rounds no longer counts as being in another cluster.
const SILENT_ROUNDS_MAX: u32 = 10;

/// See the [module](self).
pub(crate) struct Tracker<P: Platform> {
    members: Mutex<BTreeMap<NodeId, Peer<Moment<P>>>>,
    /// Nodes that this node's configuration names and that are no members, by their names or addresses.
    listed: Mutex<BTreeMap<String, Listed<Moment<P>>>>,
    /// Whether every member that could be reached since the start has accepted this node's process.
    is_disk_accepted: AtomicBool,
    base: Arc<Base<P>>,
}

/// What is known of a member.
pub(crate) struct Peer<I> {
    /// Whether it answered the last ping.
    pub(crate) reachable: bool,
    /// Whether it has answered since this node started.
    pub(crate) has_answered: bool,
    /// Whether it was heard from since this node started.
    was_heard: bool,
    /// How many pings it has not answered since it was last heard from.
    missed: u32,
    /// Why it does not answer.
    pub(crate) missing: Missing<I>,
    /// Where clients reach it, as it said when it last answered.
    pub(crate) api_addrs: Vec<String>,
    /// How many of its last answers to pings came too late for a heartbeat.
    pub(crate) late_answers: u32,
    /// Whether it said, when it last answered, that it cannot connect to the leader that it follows.
    pub(crate) misses_leader: bool,
    /// Whether its disk was full when it last answered.
    pub(crate) disk_full: bool,
    /// The members that cannot keep up with what is written, as it said when it last answered. Only a leader knows.
    pub(crate) too_slow: BTreeSet<NodeId>,
    /// The digest of its state at the last entry at which the two were compared, if it differed from this node's.
    pub(crate) differs: Option<DigestAt>,
    /// Why it does not talk to this node, if it said so at the last ping.
    pub(crate) refusal: Option<Refusal>,
}

/// What is known of a node that is named and is no member.
struct Listed<I> {
    addrs: Vec<String>,
    missing: Missing<I>,
    elsewhere: Option<Elsewhere>,
}

/// A node is in another cluster, or its disk is a copy of this node's, or the other way round.
#[derive(Clone)]
pub(crate) struct Elsewhere {
    pub(crate) is_copy: bool,
    /// The text of its answer.
    pub(crate) answer: String,
    /// For how many rounds since then it has not answered.
    silent: u32,
}

impl Elsewhere {
    pub(crate) fn new(is_copy: bool, answer: &str) -> Self {
        Self { is_copy, answer: answer.to_owned(), silent: 0 }
    }
}

impl<I> Default for Peer<I> {
    fn default() -> Self {
        Self {
            reachable: false,
            has_answered: false,
            was_heard: false,
            missed: 0,
            missing: Missing::default(),
            api_addrs: Vec::new(),
            late_answers: 0,
            misses_leader: false,
            disk_full: false,
            too_slow: BTreeSet::new(),
            differs: None,
            refusal: None,
        }
    }
}

impl<I> Peer<I> {
    pub(crate) fn contact(&self) -> Contact {
        match self.missed {
            LOST_AFTER.. => Contact::Lost,
            _ if self.was_heard => Contact::Lately,
            _ => Contact::NotYet,
        }
    }

    /// It has answered, or has sent a ping itself.
    pub(crate) fn hears(&mut self) {
        (self.missed, self.was_heard) = (0, true);
    }

    /// It has not answered a ping.
    pub(crate) fn misses(&mut self) {
        self.missed = self.missed.saturating_add(1);
    }
}

impl<P: Platform> Tracker<P> {
    /// `is_disk_accepted`: no member can know of another process with this node's disk.
    pub(crate) fn new(base: &Arc<Base<P>>, is_disk_accepted: bool) -> Self {
        Self {
            members: Mutex::default(),
            listed: Mutex::default(),
            is_disk_accepted: AtomicBool::new(is_disk_accepted),
            base: base.clone(),
        }
    }

    /// The members, without this node. Do not ask consensus while this is held: conditions on its watch take this lock.
    pub(crate) fn members(&self) -> MutexGuard<'_, BTreeMap<NodeId, Peer<Moment<P>>>> {
        lock(&self.members)
    }

    pub(crate) fn is_reachable(&self, id: NodeId) -> bool {
        self.members().get(&id).is_some_and(|peer| peer.reachable)
    }

    /// Whether a member has answered since this node started.
    pub(crate) fn has_answered(&self, id: NodeId) -> bool {
        self.members().get(&id).is_some_and(|peer| peer.has_answered)
    }

    /// Whether all members that can be reached have been asked whether this node's disk is a copy or an older state.
    pub(crate) fn is_disk_accepted(&self) -> bool {
        self.is_disk_accepted.load(Ordering::Acquire)
    }

    /// They have.
    pub(crate) fn note_disk_accepted(&self) {
        self.is_disk_accepted.store(true, Ordering::Release);
    }

    /// No node of this node's cluster, or one that bootstraps it with this node, is at these addresses. See [`Missing::miss`].
    pub(crate) fn miss(&self, addrs: &[String], why: String, told: Option<Level>) {
        let peer = MissingPeer { name: self.base.config.name_at(addrs), peer_addrs: addrs.to_vec(), why };
        let fresh = || Listed { addrs: peer.peer_addrs.clone(), missing: Missing::default(), elsewhere: None };
        let news = lock(&self.listed).entry(peer.name.clone()).or_insert_with(fresh).missing.miss(peer, told);
        news.log();
    }

    /// This node of the configuration is there.
    pub(crate) fn found(&self, name: &str) {
        let news = lock(&self.listed).get_mut(name).map_or(News::None, |listed| listed.missing.found());
        news.log();
    }

    /// The configuration names these; others are not missing any more.
    pub(crate) fn keep_missing(&self, is_named: impl Fn(&str) -> bool) {
        let mut listed = lock(&self.listed);
        listed.iter_mut().filter(|(name, _)| !is_named(name)).for_each(|(_, it)| it.missing = Missing::default());
    }

    /// The nodes that the configuration names and that are missing.
    pub(crate) fn missing(&self) -> Vec<MissingPeer> {
        lock(&self.listed).values().filter_map(|listed| listed.missing.peer().cloned()).collect()
    }

    /// A node of the configuration that was [missed](Self::miss) is in another cluster; `None`: it is not. Returns what was known before.
    pub(crate) fn note_elsewhere(&self, name: &str, now: Option<Elsewhere>) -> Option<Elsewhere> {
        let mut listed = lock(&self.listed);
        let listed = listed.get_mut(name)?;
        std::mem::replace(&mut listed.elsewhere, now)
    }

    /// A node of the configuration did not answer. It may still be where it was.
    pub(crate) fn note_silence(&self, name: &str) {
        if let Some(found) = lock(&self.listed).get_mut(name).and_then(|listed| listed.elsewhere.as_mut()) {
            found.silent += 1;
        }
    }

    /// Forgets where nodes are that are not named any more, or silent for long.
    pub(crate) fn forget_elsewhere(&self, is_named: impl Fn(&str) -> bool) {
        lock(&self.listed).retain(|name, listed| {
            listed.elsewhere.take_if(|found| !is_named(name) || found.silent >= SILENT_ROUNDS_MAX);
            listed.elsewhere.is_some() || listed.missing.peer().is_some()
        });
    }

    /// The nodes in other clusters, by their addresses.
    pub(crate) fn elsewhere(&self) -> BTreeMap<Vec<String>, Elsewhere> {
        let listed = lock(&self.listed);
        listed.values().filter_map(|listed| Some((listed.addrs.clone(), listed.elsewhere.clone()?))).collect()
    }

    /// Whether some peers are `unfit`, and the voters that are fit and can be reached are no quorum.
    pub(crate) fn too_many(&self, unfit: impl Fn(&Peer<Moment<P>>) -> bool) -> bool {
        let without: BTreeSet<_> = {
            let peers = self.members();
            if !peers.values().any(&unfit) {
                return false;
            }
            peers.iter().filter(|(_, peer)| unfit(peer) || !peer.reachable).map(|(id, _)| *id).collect()
        };
        !self.base.consensus.members().membership().has_quorum(|id| !without.contains(&id))
    }

    /// Whether this node follows a leader that it cannot connect to.
    pub(crate) fn misses_leader(&self) -> bool {
        let leader = self.base.consensus.roles().other_leader();
        leader.is_some_and(|id| self.members().get(&id).is_some_and(|peer| !peer.reachable))
    }

    /// Whether a quorum of voters has one and the same state, and this node has another.
    pub(crate) fn is_odd_one(&self) -> bool {
        let others: Vec<_> = self.members().iter().filter_map(|(id, peer)| Some((*id, peer.differs?))).collect();
        if others.is_empty() {
            return false;
        }
        let membership = self.base.consensus.members().membership();
        let agree = |at: &DigestAt| membership.has_quorum(|id| others.contains(&(id, *at)));
        others.iter().any(|(_, at)| agree(at))
    }

    /// The addresses of other nodes in this node's configuration, without those of members.
    pub(crate) fn configured_non_members(&self) -> Vec<Vec<String>> {
        let config = &self.base.config;
        let members = self.base.consensus.members();
        let is_member = |addr: &String| members.all().any(|(_, member)| member.peer_addrs.contains(addr));
        let told = config.listed_peers().chain(config.join_peers());
        told.filter(|addrs| !addrs.iter().any(is_member) && !addrs.iter().any(|addr| config.peer_addrs.contains(addr)))
            .collect()
    }
}
