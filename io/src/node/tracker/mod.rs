//! All that a node knows of the others, in one record for each. (Which process of a peer it talks to is known to the transport.)

pub(crate) mod missing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorate_core::NodeId;
use quorate_core::bootstrap::DigestAt;
use quorate_core::wire::{Contact, HandshakeError};
use tracing::Level;

pub use missing::MissingPeer;

use super::context::NodeContext;
use crate::jobs::lock;
use crate::platform::{Instant, Moment, Platform};
use missing::{Absence, AbsenceEvent};

/// How often peers are pinged, so that `/cluster/nodes` shows on every node which members can be reached.
pub(crate) const PING_INTERVAL: Duration = Duration::from_secs(1);
/// A member that was not heard from for so many rounds of pings is lost, or cut off.
const LOST_AFTER: u32 = 3;
/// A node that has not answered for this many rounds no longer counts as being in another cluster.
const SILENT_ROUNDS_MAX: u32 = 10;

/// See the [module](self).
pub(crate) struct PeerTracker<P: Platform> {
    started: Moment<P>,
    members: Mutex<BTreeMap<NodeId, PeerState>>,
    /// Nodes that this node's configuration names and that are no members, by their names or addresses.
    listed: Mutex<BTreeMap<String, ListedPeer>>,
    /// Whether every member that could be reached since the start has accepted this node's process.
    is_disk_accepted: AtomicBool,
    ctx: Arc<NodeContext<P>>,
}

/// What is known of a member.
#[derive(Default)]
pub(crate) struct PeerState {
    /// Whether it answered the last ping.
    pub(crate) reachable: bool,
    /// Whether it has answered since this node started.
    pub(crate) has_responded: bool,
    /// Whether it was heard from since this node started.
    had_contact: bool,
    /// How many pings it has not answered since it was last heard from.
    missed_pings: u32,
    /// Why it does not answer.
    pub(crate) missing: Absence,
    /// Where clients reach it, as it said when it last answered.
    pub(crate) api_addrs: Vec<String>,
    /// How many of its last answers to pings came too late for a heartbeat.
    pub(crate) slow_pings: u32,
    /// Whether it said, when it last answered, that it cannot connect to the leader that it follows.
    pub(crate) leader_unreachable: bool,
    /// Whether its disk was full when it last answered.
    pub(crate) disk_full: bool,
    /// The members that cannot keep up with what is written, as it said when it last answered. Only a leader knows.
    pub(crate) too_slow: BTreeSet<NodeId>,
    /// The digest of its state at the last entry at which the two were compared, if it differed from this node's.
    pub(crate) diverged_at: Option<DigestAt>,
    /// Why it does not talk to this node, if it said so at the last ping.
    pub(crate) handshake_error: Option<HandshakeError>,
}

/// What is known of a node that is named and is no member.
struct ListedPeer {
    addrs: Vec<String>,
    missing: Absence,
    foreign: Option<ForeignPeer>,
}

/// A node is in another cluster, or its disk is a copy of this node's, or the other way round.
#[derive(Clone)]
pub(crate) struct ForeignPeer {
    pub(crate) is_copy: bool,
    /// The text of its answer.
    pub(crate) message: String,
    /// For how many rounds since then it has not answered.
    pub(crate) silent_rounds: u32,
}

impl PeerState {
    pub(crate) fn contact(&self) -> Contact {
        match self.missed_pings {
            LOST_AFTER.. => Contact::Lost,
            _ if self.had_contact => Contact::Lately,
            _ => Contact::NotYet,
        }
    }

    /// It has answered, or has sent a ping itself.
    pub(crate) fn record_contact(&mut self) {
        (self.missed_pings, self.had_contact) = (0, true);
    }

    /// It has not answered a ping.
    pub(crate) fn record_missed_ping(&mut self) {
        self.missed_pings = self.missed_pings.saturating_add(1);
    }
}

impl<P: Platform> PeerTracker<P> {
    /// `is_disk_accepted`: no member can know of another process with this node's disk.
    pub(crate) fn new(ctx: &Arc<NodeContext<P>>, is_disk_accepted: bool) -> Self {
        let (started, is_disk_accepted) = (Moment::<P>::now(), AtomicBool::new(is_disk_accepted));
        Self { started, members: Mutex::default(), listed: Mutex::default(), is_disk_accepted, ctx: ctx.clone() }
    }

    /// The time since this node started: the clock of every [`Absence`].
    pub(crate) fn uptime(&self) -> Duration {
        self.started.elapsed()
    }

    /// The members, without this node. Do not ask consensus while this is held: conditions on its watch take this lock.
    pub(crate) fn members(&self) -> MutexGuard<'_, BTreeMap<NodeId, PeerState>> {
        lock(&self.members)
    }

    pub(crate) fn is_reachable(&self, id: NodeId) -> bool {
        self.members().get(&id).is_some_and(|peer| peer.reachable)
    }

    /// Whether a member has answered since this node started.
    pub(crate) fn has_responded(&self, id: NodeId) -> bool {
        self.members().get(&id).is_some_and(|peer| peer.has_responded)
    }

    /// Whether all members that can be reached have been asked whether this node's disk is a copy or an older state.
    pub(crate) fn is_disk_accepted(&self) -> bool {
        self.is_disk_accepted.load(Ordering::Acquire)
    }

    /// They have.
    pub(crate) fn mark_disk_accepted(&self) {
        self.is_disk_accepted.store(true, Ordering::Release);
    }

    /// No node of this node's cluster, or one that bootstraps it with this node, is at these addresses. See [`Absence::miss`].
    pub(crate) fn mark_missing(&self, addrs: &[String], why: String, level: Option<Level>) {
        let (now, name) = (self.uptime(), self.ctx.config.name_at(addrs));
        let peer = MissingPeer { name: name.clone(), peer_addrs: addrs.to_vec(), why };
        let fresh = || ListedPeer { addrs: addrs.to_vec(), missing: Absence::default(), foreign: None };
        let event = lock(&self.listed).entry(name).or_insert_with(fresh).missing.record_failure(now, peer, level);
        event.log();
    }

    /// This node of the configuration is there.
    pub(crate) fn mark_found(&self, name: &str) {
        let event = lock(&self.listed).get_mut(name).map_or(AbsenceEvent::None, |listed| listed.missing.clear());
        event.log();
    }

    /// The configuration names these; others are not missing any more.
    pub(crate) fn retain_missing(&self, is_named: impl Fn(&str) -> bool) {
        let mut listed = lock(&self.listed);
        listed.iter_mut().filter(|(name, _)| !is_named(name)).for_each(|(_, it)| it.missing = Absence::default());
    }

    /// The nodes that the configuration names and that are missing.
    pub(crate) fn missing(&self) -> Vec<MissingPeer> {
        lock(&self.listed).values().filter_map(|listed| listed.missing.peer().cloned()).collect()
    }

    /// A node of the configuration that was [missed](Self::miss) is in another cluster; `None`: it is not. Returns what was known before.
    pub(crate) fn set_foreign(&self, name: &str, now: Option<ForeignPeer>) -> Option<ForeignPeer> {
        let mut listed = lock(&self.listed);
        let listed = listed.get_mut(name)?;
        std::mem::replace(&mut listed.foreign, now)
    }

    /// A node of the configuration did not answer. It may still be where it was.
    pub(crate) fn record_no_response(&self, name: &str) {
        if let Some(found) = lock(&self.listed).get_mut(name).and_then(|listed| listed.foreign.as_mut()) {
            found.silent_rounds += 1;
        }
    }

    /// Forgets where nodes are that are not named any more, or silent for long.
    pub(crate) fn expire_foreign(&self, is_named: impl Fn(&str) -> bool) {
        lock(&self.listed).retain(|name, listed| {
            listed.foreign.take_if(|found| !is_named(name) || found.silent_rounds >= SILENT_ROUNDS_MAX);
            listed.foreign.is_some() || listed.missing.peer().is_some()
        });
    }

    /// The nodes in other clusters, by their addresses.
    pub(crate) fn foreign_peers(&self) -> BTreeMap<Vec<String>, ForeignPeer> {
        let listed = lock(&self.listed);
        listed.values().filter_map(|listed| Some((listed.addrs.clone(), listed.foreign.clone()?))).collect()
    }

    /// Whether some peers are `unfit`, and the voters that are fit and can be reached are no quorum.
    pub(crate) fn no_quorum_without(&self, is_excluded: impl Fn(&PeerState) -> bool) -> bool {
        let without: BTreeSet<_> = {
            let peers = self.members();
            if !peers.values().any(&is_excluded) {
                return false;
            }
            peers.iter().filter(|(_, peer)| is_excluded(peer) || !peer.reachable).map(|(id, _)| *id).collect()
        };
        !self.ctx.consensus.members().membership().has_quorum(|id| !without.contains(&id))
    }

    /// Whether this node follows a leader that it cannot connect to.
    pub(crate) fn is_leader_unreachable(&self) -> bool {
        let leader = self.ctx.consensus.soft_state().other_leader();
        leader.is_some_and(|id| self.members().get(&id).is_some_and(|peer| !peer.reachable))
    }

    /// Whether a quorum of voters has one and the same state, and this node has another.
    pub(crate) fn has_diverged(&self) -> bool {
        let others: Vec<_> = self.members().iter().filter_map(|(id, peer)| Some((*id, peer.diverged_at?))).collect();
        if others.is_empty() {
            return false;
        }
        let membership = self.ctx.consensus.members().membership();
        let agree = |at: &DigestAt| membership.has_quorum(|id| others.contains(&(id, *at)));
        others.iter().any(|(_, at)| agree(at))
    }

    /// The addresses of other nodes in this node's configuration, without those of members.
    pub(crate) fn configured_non_members(&self) -> Vec<Vec<String>> {
        let config = &self.ctx.config;
        let members = self.ctx.consensus.members();
        let is_member = |addr: &String| members.all().any(|(_, member)| member.peer_addrs.contains(addr));
        let is_known = |addr: &String| is_member(addr) || config.peer_addrs.contains(addr);
        config.listed_peers().chain(config.join_peers()).filter(|addrs| !addrs.iter().any(is_known)).collect()
    }
}
