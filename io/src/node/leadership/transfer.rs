//! Handing leadership over: before a node stops, and when it cannot lead well.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_core::NodeId;

use super::contact::LeaderChangeCause;
use super::{ChangeOrigin, LeaderState};
use crate::node::tracker::PeerState;
use crate::platform::{AsyncRuntime, Instant, Moment, Platform};
use crate::transport::PeerTarget;

/// Longest wait for another node to take leadership over when a leader stops.
pub(crate) const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);
/// Between two looks for a follower that has the whole log.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

impl<P: Platform> LeaderState<P> {
    /// Hands leadership over before this node stops. A node that has not heard of the new leader yet forwards to this one, which
    /// answers it to try again.
    pub(crate) async fn resign(&self, eligible: impl Fn(&NodeId, &PeerState, bool) -> bool) {
        if self.transfer_to_best(eligible).await {
            P::Runtime::sleep(2 * self.ctx.heartbeat()).await;
        }
    }

    /// Hands leadership over because this node cannot lead well, say because its disk is full. Only to a voter that has the
    /// whole log: any other would refuse, and leave the cluster without a leader until it elects one.
    pub(crate) async fn step_down(&self) {
        let eligible = |_: &NodeId, peer: &PeerState, caught_up: bool| peer.reachable && !peer.disk_full && caught_up;
        // While there are writes, a follower has the whole log only now and then.
        let until = Moment::<P>::now() + TRANSFER_TIMEOUT / 2;
        while self.pick_transferee(eligible).is_none() && self.ctx.is_leader() && Moment::<P>::now() < until {
            P::Runtime::sleep(POLL_INTERVAL).await;
        }
        self.transfer_to_best(eligible).await;
    }

    /// The voter with the longest log, of those that are `fit` by what is known of them and by whether they have the whole
    /// log; `None` if there is none, or if this node does not lead.
    pub(crate) fn pick_transferee(&self, eligible: impl Fn(&NodeId, &PeerState, bool) -> bool) -> Option<NodeId> {
        let own = self.ctx.node_id();
        let progress = self.ctx.consensus.progress();
        if progress.leader() != Some(own) {
            return None;
        }
        let (members, last) = (progress.members(), progress.last_index());
        let (peers, unknown) = (self.tracker.members(), PeerState::default());
        let peer = |id: &NodeId| peers.get(id).unwrap_or(&unknown);
        let eligible = |id: &NodeId| eligible(id, peer(id), progress.matched(*id) >= last);
        let voters = members.voters().filter(|id| *id != own && eligible(id));
        voters.max_by_key(|id| (!peer(id).disk_full, progress.matched(*id)))
    }

    /// Asks a follower to lead until this node no longer leads: repeatedly, since the follower may still lack an entry. If
    /// it does not take over, consensus sends no more heartbeats (its transfer ends only when there is another
    /// leader), and the cluster elects a leader by itself.
    pub(crate) async fn transfer_to(&self, next: NodeId, timeout: Duration) {
        let (consensus, own) = (&self.ctx.consensus, self.ctx.node_id());
        tracing::info!("handing leadership over to {}", self.ctx.display_name(next));
        self.record_change_cause(LeaderChangeCause::Transferred);
        self.await_leader_tasks().await;
        let transfer = async {
            let mut watch = consensus.watch();
            while consensus.transfer_leader(next).await.is_ok() {
                let gone = watch.wait_until(|state| state.leader != Some(own));
                if P::Runtime::timeout(TRANSFER_TIMEOUT / 5, gone).await.is_ok() {
                    return;
                }
            }
        };
        let _ = P::Runtime::timeout(timeout, transfer).await;
    }

    /// Hands leadership to the [best voter](Self::pick_transferee), and returns whether there is one. Not while the membership is being changed:
    /// that may remove that voter.
    async fn transfer_to_best(&self, eligible: impl Fn(&NodeId, &PeerState, bool) -> bool) -> bool {
        let Some(_permit) = self.change_permit(ChangeOrigin::Node, Moment::<P>::now() + TRANSFER_TIMEOUT).await else {
            return false;
        };
        // A node that has just stopped cannot take over.
        let mut gone = BTreeSet::new();
        loop {
            let next = self.pick_transferee(|id, peer, caught_up| !gone.contains(id) && eligible(id, peer, caught_up));
            let Some(next) = next else { return false };
            let addrs = self.ctx.member(next).map(|member| member.peer_addrs).unwrap_or_default();
            if !self.ctx.transport.refuses_connections(&PeerTarget { node: Some(next), addrs }).await {
                self.transfer_to(next, TRANSFER_TIMEOUT).await;
                return true;
            }
            gone.insert(next);
        }
    }
}
