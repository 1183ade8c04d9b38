//! Asks the other nodes how they are, and writes what they say into the [tracker](super::tracker).

mod copied_disk;
mod other_clusters;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use prost::Message;
use quorate_core::bootstrap::{Announcement, DigestAt, LeaderAnnouncement};
use quorate_core::wire::{RejectCode, Request, Response};
use quorate_core::{Digest, NodeId};
use tracing::Level;

use super::cluster::ClusterFormation;
use super::context::NodeContext;
use super::leadership::LeaderState;
use super::lifecycle::Lifecycle;
use super::tracker::missing::call_reason;
use super::tracker::{MissingPeer, PING_INTERVAL, PeerTracker};
use crate::platform::{AsyncRuntime, Instant, Moment, Platform};
use crate::transport::{CallError, PeerTarget};

/// How long a member that is up may take to answer.
pub(crate) const PING_TIMEOUT: Duration = Duration::from_secs(1);
/// The shortest pause between two rounds of pings.
const PING_PAUSE_MIN: Duration = Duration::from_millis(100);
/// After this many late answers in a row a peer counts as far away, and not just as busy.
const SLOW_PINGS_MAX: u32 = 5;
/// After this many rounds in which most voters could not connect to it, a leader hands over.
const UNREACHABLE_ROUNDS: u32 = 3;

/// See the [module](self).
pub(crate) struct PeerProber<P: Platform> {
    pub(super) ctx: Arc<NodeContext<P>>,
    pub(super) life: Arc<Lifecycle<P>>,
    pub(super) tracker: Arc<PeerTracker<P>>,
    pub(super) cluster: Arc<ClusterFormation<P>>,
    pub(super) leaders: Arc<LeaderState<P>>,
}

impl<P: Platform> PeerProber<P> {
    pub(crate) async fn ping_peers(&self) {
        let mut watch = self.ctx.consensus.watch();
        let mut missed = 0;
        loop {
            let state = watch.current();
            let others = state.others().map(|(id, m)| (id, PeerTarget { node: Some(id), addrs: m.peer_addrs.clone() }));
            let peers: Vec<(NodeId, PeerTarget)> = others.collect();
            // There are none until consensus has read them.
            let is_member = state.members.all().next().is_some();
            self.cluster.update_wanted_peers();
            // Any node answers with its announcement. This node's own says where it is now.
            let ping = Request::Bootstrap(self.cluster.own_announcement());
            let pings = peers.iter().map(|(id, target)| async {
                let sent = Moment::<P>::now();
                let response = self.ctx.transport.call(target, &ping, PING_TIMEOUT).await;
                let took = sent.elapsed();
                // At once: another peer may delay the end of this round.
                self.record_ping(*id, target, &response);
                if response.is_ok() {
                    self.record_round_trip(*id, took);
                }
                response
            });
            let responses = join_all(pings).await;
            if responses.iter().any(|response| response.as_ref().is_err_and(CallError::is_removal)) {
                return self.life.leave().await;
            }
            // A peer that is busy has yet to find out whether another process runs with this node's identity.
            let was_admitted = self.ctx.identity.get().membership.is_some();
            let knows_peers = is_member || (self.ctx.log.last_index().is_none() && !was_admitted);
            if knows_peers && !responses.iter().any(is_disk_unverified) {
                self.tracker.mark_disk_accepted();
            }
            missed = if self.lacks_inbound_quorum() { missed + 1 } else { 0 };
            if missed == UNREACHABLE_ROUNDS {
                tracing::warn!(
                    "most voters cannot connect to this leader, so they cannot forward requests to it: it hands over"
                );
                self.leaders.step_down().await;
                missed = 0;
            }
            let is_peer = |id: &NodeId| peers.iter().any(|(peer, _)| peer == id);
            self.tracker.members().retain(|id, _| is_peer(id));
            self.ctx.identity.traffic().retain(is_peer);
            P::Runtime::sleep(PING_PAUSE_MIN).await;
            // A new member is asked soon, and so is a leader: until the leader has answered, this node is not ready.
            let is_missed = watch.wait_until(|state| {
                state.others().any(|(id, _)| !is_peer(&id))
                    || state.other_leader().is_some_and(|id| is_peer(&id) && !self.tracker.has_responded(id))
            });
            if let Ok(Err(_)) = P::Runtime::timeout(PING_INTERVAL - PING_PAUSE_MIN, is_missed).await {
                // Consensus has ended.
                return;
            }
        }
    }

    /// The members that answer when they are asked now, this one included.
    pub(crate) async fn reachable_members(&self) -> BTreeSet<NodeId> {
        self.ping_members(|_| true).await.into_iter().chain([self.ctx.node_id()]).collect()
    }

    /// Pings the other members that `select` accepts, and returns those that respond.
    async fn ping_members(&self, select: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
        let state = self.ctx.consensus.soft_state();
        let ping = &Request::Bootstrap(self.cluster.own_announcement());
        let sent = state.others().filter(|(id, _)| select(*id)).map(|(id, member)| async move {
            let target = PeerTarget { node: Some(id), addrs: member.peer_addrs.clone() };
            self.ctx.transport.call(&target, ping, PING_TIMEOUT).await.is_ok().then_some(id)
        });
        join_all(sent).await.into_iter().flatten().collect()
    }

    /// Whether this node leads, and the voters that can connect to it are no quorum. Its heartbeats may arrive all the same, on
    /// connections that it has opened itself: a firewall does that.
    fn lacks_inbound_quorum(&self) -> bool {
        self.ctx.is_leader() && self.tracker.no_quorum_without(|peer| peer.leader_unreachable)
    }

    /// Notes how long a peer took to answer. If every answer takes longer than a leader waits for it, no leader stays in office.
    fn record_round_trip(&self, id: NodeId, took: Duration) {
        self.ctx.identity.traffic().of(id).round_trips.record(took);
        let timing = &self.ctx.config.timing;
        let mut peers = self.tracker.members();
        let peer = peers.entry(id).or_default();
        peer.slow_pings = if took.as_millis() < timing.rpc_timeout_ms().into() { 0 } else { peer.slow_pings + 1 };
        if peer.slow_pings == SLOW_PINGS_MAX {
            drop(peers);
            let (took, wanted) = (took.as_millis(), took.as_millis() * 4);
            tracing::warn!(
                "{} is far away: its answers take {took} ms, but a leader waits only {} ms for one; give every \
                 node election timeouts of at least {wanted} ms",
                self.ctx.display_name(id),
                timing.rpc_timeout_ms(),
            );
        }
    }

    /// Notes what a peer answered to a ping.
    fn record_ping(&self, id: NodeId, target: &PeerTarget, response: &Result<Response, CallError>) {
        let name = self.ctx.display_name(id);
        let mut peers = self.tracker.members();
        let peer = peers.entry(id).or_default();
        let event = match response {
            Ok(_) => {
                peer.record_contact();
                peer.missing.clear()
            }
            Err(error) => {
                peer.record_missed_ping();
                let level = if error.is_rejection() { Level::WARN } else { Level::INFO };
                let missing = MissingPeer { name, peer_addrs: target.addrs.clone(), why: call_reason(error) };
                peer.missing.record_failure(self.tracker.uptime(), missing, Some(level))
            }
        };
        let differed = peer.diverged_at.is_some();
        peer.reachable = response.is_ok();
        peer.leader_unreachable = false;
        peer.handshake_error = response.as_ref().err().and_then(CallError::handshake_error).cloned();
        if let Ok(Response::Bootstrap(bytes)) = response
            && let Ok(announcement) = Announcement::decode(bytes.clone())
        {
            self.ctx.identity.known().record_promise(id, announcement.promises());
            peer.has_responded = true;
            peer.disk_full = announcement.disk_full;
            peer.leader_unreachable = announcement.misses_leader;
            peer.api_addrs = announcement.api_addrs;
            let of_leader = LeaderAnnouncement::decode(bytes.clone()).unwrap_or_default();
            peer.too_slow = of_leader.too_slow.into_iter().map(NodeId).collect();
            if let Some((at, differs)) = self.compare_digests(&announcement.digests) {
                peer.diverged_at = differs.then_some(at);
            }
        }
        let has_diverged = !differed && peer.diverged_at.is_some();
        // Every write takes this lock, and a line of the log may have to wait for its reader.
        drop(peers);
        event.log();
        if has_diverged {
            tracing::error!(
                "the state of this node differs from that of {}: their state machines got different results from the \
                 same commands. Either `apply` depends on more than its arguments, or the two nodes run different programs \
                 that have the same version",
                self.ctx.display_name(id)
            );
        }
    }

    /// Whether a replica with these digests has another state than this one, and the entry at which they were compared; `None` if
    /// they have no entry in common.
    fn compare_digests(&self, digests: &[DigestAt]) -> Option<(DigestAt, bool)> {
        let both = digests.iter().map(|at| (*at, self.ctx.store.digest_at(at.index), Digest::from_number(at.digest)));
        let mut known = both.filter(|(_, here, there)| *here != Digest::UNKNOWN && *there != Digest::UNKNOWN);
        known.next_back().map(|(at, here, there)| (at, here != there))
    }
}

/// Whether a peer still has to check this node's disk, or says that it is a copy or an older state.
fn is_disk_unverified(response: &Result<Response, CallError>) -> bool {
    let error = response.as_ref().err().and_then(CallError::handshake_error);
    error.is_some_and(|error| error.code == RejectCode::Busy || error.is_stale_disk())
}
