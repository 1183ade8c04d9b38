//! Followers notice at once when the process of their leader has ended, not only after an election timeout.
//!
//! When a process ends, its operating system closes its connections. A follower that sees all connections of its leader close
//! dials the leader's addresses. If each of them refuses the connection, the machine is up and no process listens: the leader
//! is gone. Then the follower with the lowest id campaigns, like one that was asked to take over (Ongaro 2014, §3.10), since
//! otherwise voters would refuse so soon after they heard of a leader. The other followers campaign in turn if it does not get
//! elected. Votes are given and counted as always. If the leader still runs, it is deposed by an election like any other.
//!
//! A follower that cannot find out, because the machine is down or the network is cut, waits for the election timeout.

use std::time::Duration;

use quorate_core::{NodeId, Vote};

use super::LeaderState;
use super::contact::LeaderChangeCause;
use crate::platform::{AsyncRuntime, Platform};
use crate::transport::PeerTarget;

/// How many heartbeats a candidate gets to be elected before the next one campaigns.
const STAGGER_HEARTBEATS: u32 = 2;
/// How often the addresses are dialled: an operating system may close a process's listener after its connections.
const PROBES_MAX: u32 = 5;
const PROBE_INTERVAL: Duration = Duration::from_millis(10);

/// A leader that this node follows.
struct FollowedLeader {
    vote: Vote,
    target: PeerTarget,
    /// This node's position among the voters that may take over.
    rank: u32,
}

impl<P: Platform> LeaderState<P> {
    /// Called when all connections that a peer had dialled are closed. Campaigns if that peer led and its process has ended.
    pub(crate) async fn on_peer_disconnect(&self, peer: NodeId) {
        let Some(FollowedLeader { vote, target, rank }) = self.followed_leader(peer) else { return };
        let mut probes = 1;
        while !self.ctx.transport.refuses_connections(&target).await {
            if probes == PROBES_MAX {
                return;
            }
            probes += 1;
            P::Runtime::sleep(PROBE_INTERVAL).await;
        }
        self.record_change_cause(LeaderChangeCause::ProcessEnded);
        P::Runtime::sleep(self.ctx.heartbeat() * STAGGER_HEARTBEATS * rank).await;
        if self.followed_leader(peer).is_none_or(|now| now.vote != vote) {
            return;
        }
        let name = self.ctx.display_name(peer);
        tracing::info!("the process of the leader, {name}, has ended: this node asks for votes");
        self.ctx.consensus.force_election(&vote, self.ctx.node_id()).await;
    }

    /// The leadership of this peer, if it leads and this node could take over.
    fn followed_leader(&self, peer: NodeId) -> Option<FollowedLeader> {
        let own = self.ctx.node_id();
        let state = self.ctx.consensus.soft_state();
        if state.leader != Some(peer) || peer == own || self.life.is_stopping() || self.space.disk_full() {
            return None;
        }
        let rank = state.members.voters().filter(|id| *id != peer).position(|id| id == own)?;
        let addrs = state.members.get(peer)?.peer_addrs.clone();
        let target = PeerTarget { node: Some(peer), addrs };
        Some(FollowedLeader { vote: state.vote, target, rank: u32::try_from(rank).ok()? })
    }
}
