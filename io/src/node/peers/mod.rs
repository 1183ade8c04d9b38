//! Asks the other nodes how they are, and writes what they say into the [tracker](super::tracker).

mod copied_disk;
mod other_clusters;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use prost::Message;
use quorate_core::bootstrap::{Announcement, DigestAt, LeaderAnnouncement};
use quorate_core::wire::{RefusalCode, Request, Response};
use quorate_core::{Digest, NodeId};
use tracing::Level;

use super::base::Base;
use super::cluster::OwnCluster;
use super::leadership::Leaders;
use super::lifecycle::Lifecycle;
use super::tracker::missing::why;
use super::tracker::{MissingPeer, PING_EVERY, Tracker};
use crate::platform::{AsyncRuntime, Instant, Moment, Platform};
use crate::transport::{CallError, Target};

/// How long a member that is up may take to answer.
pub(crate) const PING_WITHIN: Duration = Duration::from_secs(1);
/// The shortest pause between two rounds of pings.
const PING_AGAIN: Duration = Duration::from_millis(100);
/// After this many late answers in a row a peer counts as far away, and not just as busy.
const FAR_AFTER: u32 = 5;
/// After this many rounds in which most voters could not connect to it, a leader hands over.
const MISSED_AFTER: u32 = 3;

/// See the [module](self).
pub(crate) struct PeerWatch<P: Platform> {
    pub(super) base: Arc<Base<P>>,
    pub(super) life: Arc<Lifecycle<P>>,
    pub(super) tracker: Arc<Tracker<P>>,
    pub(super) cluster: Arc<OwnCluster<P>>,
    pub(super) leaders: Arc<Leaders<P>>,
}

impl<P: Platform> PeerWatch<P> {
    pub(crate) async fn ping_peers(&self) {
        let mut watch = self.base.consensus.watch();
        let mut missed = 0;
        loop {
            let roles = watch.now();
            let others = roles.others().map(|(id, m)| (id, Target { node: Some(id), addrs: m.peer_addrs.clone() }));
            let peers: Vec<(NodeId, Target)> = others.collect();
            // There are none until consensus has read them.
            let is_member = roles.members.all().next().is_some();
            self.cluster.look_for_members();
            // Any node answers with its announcement. This node's own says where it is now.
            let ping = Request::Bootstrap(self.cluster.own_announcement());
            let pings = peers.iter().map(|(id, target)| async {
                let asked = Moment::<P>::now();
                let answer = self.base.transport.call(target, &ping, PING_WITHIN).await;
                let took = Moment::<P>::now().saturating_duration_since(asked);
                // At once: another peer may delay the end of this round.
                self.saw(*id, target, &answer);
                if answer.is_ok() {
                    self.note_round_trip(*id, took);
                }
                answer
            });
            let answers = join_all(pings).await;
            if answers.iter().any(|answer| answer.as_ref().is_err_and(CallError::is_removal)) {
                return self.life.leave().await;
            }
            // A peer that is busy has yet to find out whether another process runs with this node's identity.
            let was_admitted = self.base.identity.get().membership.is_some();
            let knows_peers = is_member || (self.base.log.last_index().is_none() && !was_admitted);
            if knows_peers && !answers.iter().any(doubts_disk) {
                self.tracker.note_disk_accepted();
            }
            missed = if self.is_missed_by_most() { missed + 1 } else { 0 };
            if missed == MISSED_AFTER {
                tracing::warn!(
                    "most voters cannot connect to this leader, so they cannot forward requests to it: it hands over"
                );
                self.leaders.step_aside().await;
                missed = 0;
            }
            let is_peer = |id: &NodeId| peers.iter().any(|(peer, _)| peer == id);
            self.tracker.members().retain(|id, _| is_peer(id));
            self.base.identity.traffic().retain(is_peer);
            P::Runtime::sleep(PING_AGAIN).await;
            // A new member is asked soon, and so is a leader: until the leader has answered, this node is not ready.
            let is_missed = watch.until(|roles| {
                roles.others().any(|(id, _)| !is_peer(&id))
                    || roles.other_leader().is_some_and(|id| is_peer(&id) && !self.tracker.has_answered(id))
            });
            if let Ok(Err(_)) = P::Runtime::timeout(PING_EVERY - PING_AGAIN, is_missed).await {
                // Consensus has ended.
                return;
            }
        }
    }

    /// The members that answer when they are asked now, this one included.
    pub(crate) async fn who_answers(&self) -> BTreeSet<NodeId> {
        self.ping_members(|_| true).await.into_iter().chain([self.base.node_id()]).collect()
    }

    /// Pings the other members that `select` accepts, and returns those that respond.
    async fn ping_members(&self, select: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
        let roles = self.base.consensus.roles();
        let ping = &Request::Bootstrap(self.cluster.own_announcement());
        let asked = roles.others().filter(|(id, _)| select(*id)).map(|(id, member)| async move {
            let target = Target { node: Some(id), addrs: member.peer_addrs.clone() };
            self.base.transport.call(&target, ping, PING_WITHIN).await.is_ok().then_some(id)
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Whether this node leads, and the voters that can connect to it are no quorum. Its heartbeats may arrive all the same, on
    /// connections that it has opened itself: a firewall does that.
    fn is_missed_by_most(&self) -> bool {
        self.base.leads() && self.tracker.too_many(|peer| peer.misses_leader)
    }

    /// Notes how long a peer took to answer. If every answer takes longer than a leader waits for it, no leader stays in office.
    fn note_round_trip(&self, id: NodeId, took: Duration) {
        self.base.identity.traffic().of(id).round_trips.record(took);
        let timing = &self.base.config.timing;
        let mut peers = self.tracker.members();
        let peer = peers.entry(id).or_default();
        peer.late_answers = if took.as_millis() < timing.answer_ms().into() { 0 } else { peer.late_answers + 1 };
        if peer.late_answers == FAR_AFTER {
            drop(peers);
            let (took, wanted) = (took.as_millis(), took.as_millis() * 4);
            tracing::warn!(
                "{} is far away: its answers take {took} ms, but a leader waits only {} ms for one; give every \
                 node election timeouts of at least {wanted} ms",
                self.base.named(id),
                timing.answer_ms(),
            );
        }
    }

    /// Notes what a peer answered to a ping.
    fn saw(&self, id: NodeId, target: &Target, answer: &Result<Response, CallError>) {
        let name = self.base.named(id);
        let mut peers = self.tracker.members();
        let peer = peers.entry(id).or_default();
        let news = match answer {
            Ok(_) => {
                peer.hears();
                peer.missing.found()
            }
            Err(error) => {
                peer.misses();
                let level = if error.is_rejection() { Level::WARN } else { Level::INFO };
                peer.missing.miss(MissingPeer { name, peer_addrs: target.addrs.clone(), why: why(error) }, Some(level))
            }
        };
        let differed = peer.differs.is_some();
        peer.reachable = answer.is_ok();
        peer.misses_leader = false;
        peer.refusal = answer.as_ref().err().and_then(CallError::refusal).cloned();
        if let Ok(Response::Bootstrap(bytes)) = answer
            && let Ok(announcement) = Announcement::decode(bytes.clone())
        {
            self.base.identity.known().promised(id, announcement.promises());
            peer.has_answered = true;
            peer.disk_full = announcement.disk_full;
            peer.misses_leader = announcement.misses_leader;
            peer.api_addrs = announcement.api_addrs;
            let of_leader = LeaderAnnouncement::decode(bytes.clone()).unwrap_or_default();
            peer.too_slow = of_leader.too_slow.into_iter().map(NodeId).collect();
            if let Some((at, differs)) = self.differs(&announcement.digests) {
                peer.differs = differs.then_some(at);
            }
        }
        let begins_to_differ = !differed && peer.differs.is_some();
        // Every write takes this lock, and a line of the log may have to wait for its reader.
        drop(peers);
        news.log();
        if begins_to_differ {
            tracing::error!(
                "the state of this node differs from that of {}: their state machines got different results from the \
                 same commands. Either `apply` depends on more than its arguments, or the two nodes run different programs \
                 that have the same version",
                self.base.named(id)
            );
        }
    }

    /// Whether a replica with these digests has another state than this one, and the entry at which they were compared; `None` if
    /// they have no entry in common.
    fn differs(&self, digests: &[DigestAt]) -> Option<(DigestAt, bool)> {
        let both = digests.iter().map(|at| (*at, self.base.store.digest_at(at.index), Digest::from_number(at.digest)));
        let mut known = both.filter(|(_, here, there)| *here != Digest::UNKNOWN && *there != Digest::UNKNOWN);
        known.next_back().map(|(at, here, there)| (at, here != there))
    }
}

/// Whether a peer still has to check this node's disk, or says that it is a copy or an older state.
fn doubts_disk(answer: &Result<Response, CallError>) -> bool {
    let refusal = answer.as_ref().err().and_then(CallError::refusal);
    refusal.is_some_and(|refusal| refusal.code == RefusalCode::Busy || refusal.is_of_disk())
}
