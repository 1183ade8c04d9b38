//! Failure detection: pings the peers, and records their responses in the [tracker](super::tracker).

mod copied_disk;
mod other_clusters;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use prost::Message;
use quorate_core::bootstrap::{Announcement, DigestAt, LeaderAnnouncement, MemberAnnouncement};
use quorate_core::wire::{RejectCode, Request, Response};
use quorate_core::{Digest, NodeId, probe};
use tracing::Level;

use super::cluster::ClusterFormation;
use super::context::{ArchivePosition, NodeContext};
use super::leadership::LeaderState;
use super::lifecycle::Lifecycle;
use super::tracker::missing::call_reason;
use super::tracker::{MissingPeer, PING_INTERVAL, PING_TIMEOUT, PeerTracker};
use crate::platform::{AsyncRuntime, Instant, Moment, Runtime};
use crate::sync::lock;
use crate::transport::{CallError, PeerTarget};
use crate::tuning::node::LEADERSHIP;

/// The shortest pause between two rounds of pings.
const PING_PAUSE_MIN: Duration = Duration::from_millis(100);

/// Pings the members, and the other nodes that the configuration names.
pub(crate) struct PeerProber {
    pub(super) ctx: Arc<NodeContext>,
    pub(super) life: Arc<Lifecycle>,
    pub(super) tracker: Arc<PeerTracker>,
    pub(super) cluster: Arc<ClusterFormation>,
    pub(super) leaders: Arc<LeaderState>,
}

impl PeerProber {
    pub(crate) async fn ping_peers(&self) {
        let mut watch = self.ctx.consensus.watch();
        let mut missed = 0;
        loop {
            let state = watch.current();
            let others = state.others().map(|(id, m)| (id, PeerTarget { node: Some(id), addrs: m.peer_addrs.clone() }));
            let peers: Vec<(NodeId, PeerTarget)> = others.collect();
            // There are no members until consensus has loaded them.
            let is_member = state.members.all().next().is_some();
            self.cluster.update_wanted_peers();
            // Every node responds with its announcement. The request announces this node's current addresses.
            let ping = Request::Bootstrap(self.cluster.own_announcement());
            let pings = peers.iter().map(|(id, target)| async {
                let sent = Moment::now();
                let response = self.ctx.transport.call(target, &ping, PING_TIMEOUT).await;
                let took = sent.elapsed();
                probe!("peers: a ping times out", response.as_ref().is_err_and(CallError::is_timeout));
                // Recorded at once, because another peer may delay the end of this round.
                self.record_ping(*id, target, &response);
                self.record_round_trip(*id, response.is_ok().then_some(took));
                response
            });
            let responses = join_all(pings).await;
            if responses.iter().any(|response| response.as_ref().is_err_and(CallError::is_removal)) {
                probe!("members: a node learns of its removal from a rejected ping");
                return self.life.leave().await;
            }
            // A busy peer has yet to check whether another process has this node's identity.
            let was_admitted = self.ctx.identity.get().membership.is_some();
            let knows_peers = is_member || (self.ctx.log.last_index().is_none() && !was_admitted);
            if knows_peers && !responses.iter().any(is_disk_unverified) {
                self.tracker.mark_disk_accepted();
            }
            missed = if self.lacks_inbound_quorum() { missed + 1 } else { 0 };
            if LEADERSHIP.unreachable_rounds.is_reached_by(missed) {
                tracing::warn!(
                    "most voters cannot connect to this leader, so they cannot forward requests to it: it hands over"
                );
                self.leaders.step_down(|_| true).await;
                missed = 0;
            }
            let is_peer = |id: &NodeId| peers.iter().any(|(peer, _)| peer == id);
            self.tracker.members().retain(|id, _| is_peer(id));
            self.ctx.identity.traffic().retain(is_peer);
            Runtime::sleep(PING_PAUSE_MIN).await;
            // Ping a new member or leader early: this node is not ready until the leader has responded.
            let is_missed = watch.wait_until(|state| {
                state.others().any(|(id, _)| !is_peer(&id))
                    || state.other_leader().is_some_and(|id| is_peer(&id) && !self.tracker.has_responded(id))
            });
            if let Ok(Err(_)) = Runtime::timeout(PING_INTERVAL - PING_PAUSE_MIN, is_missed).await {
                // Consensus has stopped.
                return;
            }
        }
    }

    /// The members that respond to a ping now, including this node.
    pub(crate) async fn reachable_members(&self) -> BTreeSet<NodeId> {
        self.ping_members(|_| true).await.into_iter().chain([self.ctx.node_id()]).collect()
    }

    /// Pings the other members that `select` accepts, and returns those that respond.
    pub(crate) async fn ping_members(&self, select: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
        let state = self.ctx.consensus.soft_state();
        let ping = &Request::Bootstrap(self.cluster.own_announcement());
        let sent = state.others().filter(|(id, _)| select(*id)).map(|(id, member)| async move {
            let target = PeerTarget { node: Some(id), addrs: member.peer_addrs.clone() };
            self.ctx.transport.call(&target, ping, PING_TIMEOUT).await.is_ok().then_some(id)
        });
        join_all(sent).await.into_iter().flatten().collect()
    }

    /// Whether this node leads, but the voters that can connect to it are not a quorum. Behind a firewall, its
    /// heartbeats may still arrive over outbound connections.
    fn lacks_inbound_quorum(&self) -> bool {
        self.ctx.is_leader() && self.tracker.no_quorum_without(|peer| peer.leader_unreachable)
    }

    /// Records how long a ping took, if it succeeded, and adapts the node's timeouts.
    fn record_round_trip(&self, id: NodeId, took: Option<Duration>) {
        if let Some(took) = took {
            self.ctx.identity.traffic().of(id).round_trips.record(took);
        }
        // A ping succeeds after its timeout only if this process was paused. The cap limits how far a pause extends the
        // timeouts, which also determine how much of an outage counts as cluster time.
        self.tracker.members().entry(id).or_default().round_trip = took.map(|took| took.min(PING_TIMEOUT));
        self.tracker.adapt_round_trip();
    }

    /// Records the result of a ping.
    fn record_ping(&self, id: NodeId, target: &PeerTarget, response: &Result<Response, CallError>) {
        let name = self.ctx.display_name(id);
        let is_leader = self.ctx.consensus.soft_state().leader == Some(id);
        let mut peers = self.tracker.members();
        let peer = peers.entry(id).or_default();
        let event = match response {
            Ok(_) => {
                peer.record_contact();
                peer.responded_at = self.tracker.uptime();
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
        let mut token = None;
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
            token = Some((announcement.token, announcement.record.is_some()));
            let of_leader = LeaderAnnouncement::decode(bytes.clone()).unwrap_or_default();
            peer.too_slow = of_leader.too_slow.into_iter().map(NodeId).collect();
            let of_member = MemberAnnouncement::decode(bytes.clone()).unwrap_or_default();
            peer.record_announcement(&of_member);
            self.tracker.learn_chosen_term(of_member.chosen_term);
            if is_leader && of_member.archive_next_upload.is_some() {
                let position =
                    ArchivePosition { next_upload: of_member.archive_next_upload, archived: of_member.archived };
                *lock(&self.ctx.archive_position) = position;
            }
            if let Some((at, differs)) = self.compare_digests(&announcement.digests) {
                peer.diverged_at = differs.then_some(at);
            }
        }
        let has_diverged = !differed && peer.diverged_at.is_some();
        // Every write takes this lock, and logging may block.
        drop(peers);
        event.log();
        if let Some((token, is_of_initial_member)) = token {
            self.cluster.learn_token(token, is_of_initial_member);
        }
        if has_diverged {
            tracing::error!(
                "the state of this node differs from that of {}: their state machines got different results from the \
                 same commands. Either `apply` depends on more than its arguments, or the two nodes run different \
                 binaries that have the same version",
                self.ctx.display_name(id)
            );
        }
    }

    /// The latest entry at which both replicas have a digest, and whether the digests differ; `None` if there is none.
    fn compare_digests(&self, digests: &[DigestAt]) -> Option<(DigestAt, bool)> {
        let both = digests.iter().map(|at| (*at, self.ctx.store.digest_at(at.index), Digest::from_number(at.digest)));
        let mut known = both.filter(|(_, here, there)| *here != Digest::UNKNOWN && *there != Digest::UNKNOWN);
        known.next_back().map(|(at, here, there)| (at, here != there))
    }
}

/// Whether a peer has yet to verify this node's disk, or reports it as a copy or a rollback.
fn is_disk_unverified(response: &Result<Response, CallError>) -> bool {
    let error = response.as_ref().err().and_then(CallError::handshake_error);
    error.is_some_and(|error| error.code == RejectCode::Busy || error.is_stale_disk())
}
