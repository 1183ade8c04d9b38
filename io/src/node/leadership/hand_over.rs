//! Handing leadership over: before a node stops, and when it cannot lead well.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_core::NodeId;

use super::contact::End;
use super::{Leaders, Origin};
use crate::node::tracker::Peer;
use crate::platform::{AsyncRuntime, Instant, Moment, Platform};
use crate::transport::Target;

/// Longest wait for another node to take leadership over when a leader stops.
pub(crate) const HAND_OVER: Duration = Duration::from_secs(1);
/// Between two looks for a follower that has the whole log.
const LOOK_EVERY: Duration = Duration::from_millis(5);

impl<P: Platform> Leaders<P> {
    /// Hands leadership over before this node stops. A node that has not heard of the new leader yet forwards to this one, which
    /// answers it to try again.
    pub(crate) async fn leave_leadership(&self, fit: impl Fn(&NodeId, &Peer<Moment<P>>, bool) -> bool) {
        if self.hand_over(fit).await {
            P::Runtime::sleep(2 * Duration::from_millis(self.base.config.timing.heartbeat_ms())).await;
        }
    }

    /// Hands leadership over because this node cannot lead well, say because its disk is full. Only to a voter that has the
    /// whole log: any other would refuse, and leave the cluster without a leader until it elects one.
    pub(crate) async fn step_aside(&self) {
        let fit = |_: &NodeId, peer: &Peer<Moment<P>>, whole_log: bool| peer.reachable && !peer.disk_full && whole_log;
        // While there are writes, a follower has the whole log only now and then.
        let until = Moment::<P>::now() + HAND_OVER / 2;
        while self.next_leader(fit).is_none() && self.base.leads() && Moment::<P>::now() < until {
            P::Runtime::sleep(LOOK_EVERY).await;
        }
        self.hand_over(fit).await;
    }

    /// The voter with the longest log, of those that are `fit` by what is known of them and by whether they have the whole
    /// log; `None` if there is none, or if this node does not lead.
    pub(crate) fn next_leader(&self, fit: impl Fn(&NodeId, &Peer<Moment<P>>, bool) -> bool) -> Option<NodeId> {
        let own = self.base.node_id();
        let progress = self.base.consensus.progress();
        if progress.leader() != Some(own) {
            return None;
        }
        let (members, last) = (progress.members(), progress.last_index());
        let (peers, unknown) = (self.tracker.members(), Peer::default());
        let peer = |id: &NodeId| peers.get(id).unwrap_or(&unknown);
        let fit = |id: &NodeId| fit(id, peer(id), progress.matched(*id) >= last);
        let voters = members.voters().filter(|id| *id != own && fit(id));
        voters.max_by_key(|id| (!peer(id).disk_full, progress.matched(*id)))
    }

    /// Asks a follower to lead until this node no longer leads: repeatedly, since the follower may still lack an entry. If
    /// it does not take over, consensus sends no more heartbeats (its transfer ends only when there is another
    /// leader), and the cluster elects a leader by itself.
    pub(crate) async fn hand_over_to(&self, next: NodeId, within: Duration) {
        let (consensus, own) = (&self.base.consensus, self.base.node_id());
        tracing::info!("handing leadership over to {}", self.base.named(next));
        self.note_end(End::HandedOver);
        self.end_leader_tasks().await;
        let asking = async {
            let mut roles = consensus.watch();
            while consensus.hand_over_to(next).await.is_ok() {
                let gone = roles.until(|roles| roles.leader != Some(own));
                if P::Runtime::timeout(HAND_OVER / 5, gone).await.is_ok() {
                    return;
                }
            }
        };
        let _ = P::Runtime::timeout(within, asking).await;
    }

    /// Hands leadership to the [best voter](Self::next_leader), and returns whether there is one. Not while the membership is being changed:
    /// that may remove that voter.
    async fn hand_over(&self, fit: impl Fn(&NodeId, &Peer<Moment<P>>, bool) -> bool) -> bool {
        let Some(_turn) = self.turn(Origin::Node, Moment::<P>::now() + HAND_OVER).await else {
            return false;
        };
        // A node that has just stopped cannot take over.
        let mut gone = BTreeSet::new();
        loop {
            let Some(next) = self.next_leader(|id, peer, whole_log| !gone.contains(id) && fit(id, peer, whole_log))
            else {
                return false;
            };
            let addrs = self.base.record_of(next).map(|member| member.peer_addrs).unwrap_or_default();
            if !self.base.transport.is_refused_by(&Target { node: Some(next), addrs }).await {
                self.hand_over_to(next, HAND_OVER).await;
                return true;
            }
            gone.insert(next);
        }
    }
}
