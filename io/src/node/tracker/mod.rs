//! A node's knowledge of its peers, one record each. (The transport tracks the identity of each peer's process.)

mod chosen_term;
mod disks;
pub(crate) mod missing;
mod round_trips;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorate_core::NodeId;
use quorate_core::bootstrap::{DigestAt, MemberAnnouncement};
use quorate_core::wire::{Contact, HandshakeError};
use tracing::Level;

pub use disks::DiskLatency;
pub use missing::MissingPeer;

use super::context::{NodeContext, micros};
use crate::platform::{Instant, Moment};
use crate::sync::lock;
use crate::tuning::node::PEERS;
use missing::{Absence, AbsenceEvent};

/// How often peers are pinged, so that `/cluster/nodes` on every node shows which members are reachable.
pub(crate) const PING_INTERVAL: Duration = Duration::from_secs(1);
/// How long a live member may take to respond.
pub(crate) const PING_TIMEOUT: Duration = Duration::from_secs(1);
/// The leading latency that a node announces if it reaches no quorum.
const NO_QUORUM_US: u64 = u64::MAX;

/// The state of the members, and of the configured peers that are not members.
pub(crate) struct PeerTracker {
    started: Moment,
    members: Mutex<BTreeMap<NodeId, PeerState>>,
    /// Configured peers that are not members, by name or address.
    listed: Mutex<BTreeMap<String, ListedPeer>>,
    /// Whether every member that was reachable since startup has accepted this node's process.
    is_disk_accepted: AtomicBool,
    /// The [last term](MemberAnnouncement::chosen_term) that an operator has chosen, and since when that is known.
    chosen_term: Mutex<(u64, Moment)>,
    ctx: Arc<NodeContext>,
}

/// The known state of a member, mostly from its last ping response.
#[derive(Default)]
pub(crate) struct PeerState {
    /// Whether the last ping succeeded.
    pub(crate) reachable: bool,
    /// Whether any ping has succeeded since this node started.
    pub(crate) has_responded: bool,
    /// Whether there was any contact since this node started.
    had_contact: bool,
    /// Failed pings since the last contact.
    missed_pings: u32,
    /// Why the member does not respond.
    pub(crate) missing: Absence,
    /// The member's client addresses.
    pub(crate) api_addrs: Vec<String>,
    /// How long the last ping took, if it succeeded.
    pub(crate) round_trip: Option<Duration>,
    /// This node's [uptime](PeerTracker::uptime) at the last successful ping.
    pub(crate) responded_at: Duration,
    /// `None` in memory, or for an older version.
    pub(crate) disk: Option<DiskLatency>,
    /// The member's [`PeerTracker::leading_latency`]; very long if it has none, and zero for an older version.
    pub(crate) leading_latency: Duration,
    /// For how long after contact with a leader the member votes for no other node; `None` for an older version.
    pub(crate) promise: Option<Duration>,
    pub(crate) leader_priority: i32,
    /// How many voters the member reaches, including itself.
    pub(crate) reachable_voters: u32,
    /// The member's longest round trip to another.
    pub(crate) longest_round_trip: Duration,
    /// For how long the member repeatedly gets no CPU time; usually zero.
    pub(crate) recurring_pause: Duration,
    /// Whether the member cannot connect to its leader.
    pub(crate) leader_unreachable: bool,
    pub(crate) disk_full: bool,
    /// The slow followers that the member reported. Only a leader knows them.
    pub(crate) too_slow: BTreeSet<NodeId>,
    /// The member's digest at the last comparison, if it differed from this node's.
    pub(crate) diverged_at: Option<DigestAt>,
    /// Why the member rejected the last ping's handshake.
    pub(crate) handshake_error: Option<HandshakeError>,
}

/// The known state of a configured peer that is not a member.
struct ListedPeer {
    addrs: Vec<String>,
    missing: Absence,
    foreign: Option<ForeignPeer>,
}

/// A node in another cluster, or a node whose disk is a copy of this node's or vice versa.
#[derive(Clone)]
pub(crate) struct ForeignPeer {
    pub(crate) is_copy: bool,
    /// The text of its handshake error.
    pub(crate) message: String,
    /// Rounds without a response since then.
    pub(crate) silent_rounds: u32,
}

impl PeerState {
    pub(crate) fn contact(&self) -> Contact {
        if PEERS.lost_after.is_reached_by(self.missed_pings) {
            Contact::Lost
        } else if self.had_contact {
            Contact::Lately
        } else {
            Contact::NotYet
        }
    }

    /// Whether the member can connect to a quorum, which it needs to win an election. True for an older version.
    pub(crate) fn reaches_quorum(&self) -> bool {
        self.leading_latency < Duration::from_micros(NO_QUORUM_US)
    }

    /// The member has responded, or has sent a ping itself.
    pub(crate) fn record_contact(&mut self) {
        self.missed_pings = 0;
        self.had_contact = true;
    }

    pub(crate) fn record_announcement(&mut self, announcement: &MemberAnnouncement) {
        self.disk = announcement.sync_us.map(|sync_us| DiskLatency {
            sync: Duration::from_micros(sync_us),
            waiting: Duration::from_micros(announcement.sync_wait_us),
            is_stalled: announcement.is_disk_stalled,
        });
        self.leading_latency = Duration::from_micros(announcement.leading_latency_us);
        self.promise = announcement.promise_ms.map(Duration::from_millis);
        self.leader_priority = announcement.leader_priority;
        self.reachable_voters = announcement.reachable_voters;
        self.longest_round_trip = Duration::from_micros(announcement.longest_round_trip_us);
        self.recurring_pause = Duration::from_micros(announcement.recurring_pause_us);
    }

    pub(crate) fn record_missed_ping(&mut self) {
        self.missed_pings = self.missed_pings.saturating_add(1);
    }
}

impl PeerTracker {
    /// `is_disk_accepted`: no member can know of another process with this node's disk.
    pub(crate) fn new(ctx: &Arc<NodeContext>, is_disk_accepted: bool) -> Self {
        let started = Moment::now();
        Self {
            started,
            members: Mutex::default(),
            listed: Mutex::default(),
            is_disk_accepted: AtomicBool::new(is_disk_accepted),
            chosen_term: Mutex::new((0, Moment::now())),
            ctx: ctx.clone(),
        }
    }

    /// The time since this node started: the clock of every [`Absence`].
    pub(crate) fn uptime(&self) -> Duration {
        self.started.elapsed()
    }

    /// The other members. Do not call consensus while holding the guard: predicates on its watch take this lock.
    pub(crate) fn members(&self) -> MutexGuard<'_, BTreeMap<NodeId, PeerState>> {
        lock(&self.members)
    }

    /// What this node's peers pass to [`PeerState::record_announcement`].
    pub(crate) fn member_announcement(&self) -> MemberAnnouncement {
        let disk = self.own_disk();
        let chosen_term = lock(&self.chosen_term).0;
        let archive = *lock(&self.ctx.archive_position);
        MemberAnnouncement {
            archive_next_upload: archive.next_upload,
            archived: archive.archived,
            sync_us: disk.map(|disk| micros(disk.sync)),
            sync_wait_us: disk.map_or(0, |disk| micros(disk.waiting)),
            is_disk_stalled: disk.is_some_and(|disk| disk.is_stalled),
            leading_latency_us: self.leading_latency().map_or(NO_QUORUM_US, micros),
            promise_ms: Some(self.ctx.config.timing.election_timeout_max_ms()),
            leader_priority: self.ctx.config.leader_priority,
            chosen_term,
            longest_round_trip_us: micros(self.longest_round_trip()),
            reachable_voters: self.reachable_voters(),
            recurring_pause_us: micros(self.ctx.pauses.recurring()),
        }
    }

    /// How many voters this node reaches, including itself.
    pub(crate) fn reachable_voters(&self) -> u32 {
        let members = self.ctx.consensus.members();
        members.voters().filter(|id| *id == self.ctx.node_id() || self.is_reachable(*id)).count() as u32
    }

    pub(crate) fn reaches_quorum(&self) -> bool {
        let membership = self.ctx.consensus.members().membership();
        membership.has_quorum(|id| id == self.ctx.node_id() || self.is_reachable(id))
    }

    pub(crate) fn is_reachable(&self, id: NodeId) -> bool {
        self.members().get(&id).is_some_and(|peer| peer.reachable)
    }

    /// Whether a member has responded since this node started.
    pub(crate) fn has_responded(&self, id: NodeId) -> bool {
        self.members().get(&id).is_some_and(|peer| peer.has_responded)
    }

    /// Whether all reachable members have verified that this node's disk is neither a copy nor a rollback.
    pub(crate) fn is_disk_accepted(&self) -> bool {
        self.is_disk_accepted.load(Ordering::Acquire)
    }

    pub(crate) fn mark_disk_accepted(&self) {
        self.is_disk_accepted.store(true, Ordering::Release);
    }

    /// Records that no current or prospective member is at these addresses. See [`Absence::record_failure`].
    pub(crate) fn mark_missing(&self, addrs: &[String], why: String, level: Option<Level>) {
        let now = self.uptime();
        let name = self.ctx.config.name_at(addrs);
        let peer = MissingPeer { name: name.clone(), peer_addrs: addrs.to_vec(), why };
        let fresh = || ListedPeer { addrs: addrs.to_vec(), missing: Absence::default(), foreign: None };
        let event = lock(&self.listed).entry(name).or_insert_with(fresh).missing.record_failure(now, peer, level);
        event.log();
    }

    /// Records that a configured peer has responded.
    pub(crate) fn mark_found(&self, name: &str) {
        let event = lock(&self.listed).get_mut(name).map_or(AbsenceEvent::None, |listed| listed.missing.clear());
        event.log();
    }

    /// Clears the absences of the peers for which `is_named` is false.
    pub(crate) fn retain_missing(&self, is_named: impl Fn(&str) -> bool) {
        let mut listed = lock(&self.listed);
        for (_, it) in listed.iter_mut().filter(|(name, _)| !is_named(name)) {
            it.missing = Absence::default();
        }
    }

    /// The configured peers that are missing.
    pub(crate) fn missing(&self) -> Vec<MissingPeer> {
        lock(&self.listed).values().filter_map(|listed| listed.missing.peer().cloned()).collect()
    }

    /// Sets whether a [missing](Self::mark_missing) peer is in another cluster. Returns the previous value.
    pub(crate) fn set_foreign(&self, name: &str, now: Option<ForeignPeer>) -> Option<ForeignPeer> {
        let mut listed = lock(&self.listed);
        let listed = listed.get_mut(name)?;
        std::mem::replace(&mut listed.foreign, now)
    }

    /// Records that a configured peer did not respond. It may still be in its other cluster.
    pub(crate) fn record_no_response(&self, name: &str) {
        if let Some(found) = lock(&self.listed).get_mut(name).and_then(|listed| listed.foreign.as_mut()) {
            found.silent_rounds += 1;
        }
    }

    /// Forgets foreign peers that are no longer configured, or have been silent for too long.
    pub(crate) fn expire_foreign(&self, is_named: impl Fn(&str) -> bool) {
        lock(&self.listed).retain(|name, listed| {
            listed
                .foreign
                .take_if(|found| !is_named(name) || PEERS.silent_rounds_max.is_reached_by(found.silent_rounds));
            listed.foreign.is_some() || listed.missing.peer().is_some()
        });
    }

    /// The nodes in other clusters, by address.
    pub(crate) fn foreign_peers(&self) -> BTreeMap<Vec<String>, ForeignPeer> {
        let listed = lock(&self.listed);
        listed.values().filter_map(|listed| Some((listed.addrs.clone(), listed.foreign.clone()?))).collect()
    }

    /// Whether some peers are excluded, and the remaining reachable voters are not a quorum.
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

    /// Whether a quorum of voters agrees on a state that differs from this node's.
    pub(crate) fn has_diverged(&self) -> bool {
        let others: Vec<_> = self.members().iter().filter_map(|(id, peer)| Some((*id, peer.diverged_at?))).collect();
        if others.is_empty() {
            return false;
        }
        let membership = self.ctx.consensus.members().membership();
        let agree = |at: &DigestAt| membership.has_quorum(|id| others.contains(&(id, *at)));
        others.iter().any(|(_, at)| agree(at))
    }

    /// The addresses of the configured peers that are not members.
    pub(crate) fn configured_non_members(&self) -> Vec<Vec<String>> {
        let config = &self.ctx.config;
        let members = self.ctx.consensus.members();
        let is_member = |addr: &String| members.all().any(|(_, member)| member.peer_addrs.contains(addr));
        let is_known = |addr: &String| is_member(addr) || config.peer_addrs.contains(addr);
        config.listed_peers().chain(config.join_peers()).filter(|addrs| !addrs.iter().any(is_known)).collect()
    }
}
