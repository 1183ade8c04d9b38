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

use super::Leaders;
use super::contact::End;
use crate::platform::{AsyncRuntime, Platform};
use crate::transport::Target;

/// How many heartbeats a candidate gets to be elected before the next one campaigns.
const STAGGER_HEARTBEATS: u32 = 2;
/// How often the addresses are dialled: an operating system may close a process's listener after its connections.
const LOOKS: u32 = 5;
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// A leader that this node follows.
struct Followed {
    vote: Vote,
    target: Target,
    /// This node's position among the voters that may take over.
    rank: u32,
}

impl<P: Platform> Leaders<P> {
    /// Called when all connections that a peer had dialled are closed. Campaigns if that peer led and its process has ended.
    pub(crate) async fn miss_leader(&self, peer: NodeId) {
        let Some(Followed { vote, target, rank }) = self.followed(peer) else { return };
        let mut looks = 1;
        while !self.base.transport.is_refused_by(&target).await {
            if looks == LOOKS {
                return;
            }
            looks += 1;
            P::Runtime::sleep(LOOK_EVERY).await;
        }
        self.note_end(End::ProcessEnded);
        let heartbeat = Duration::from_millis(self.base.config.timing.heartbeat_ms());
        P::Runtime::sleep(heartbeat * STAGGER_HEARTBEATS * rank).await;
        if self.followed(peer).is_none_or(|now| now.vote != vote) {
            return;
        }
        tracing::info!("the process of the leader, {}, has ended: this node asks for votes", self.base.named(peer));
        self.base.consensus.take_over(&vote, self.base.node_id()).await;
    }

    /// The leadership of this peer, if it leads and this node could take over.
    fn followed(&self, peer: NodeId) -> Option<Followed> {
        let own = self.base.node_id();
        let roles = self.base.consensus.roles();
        if roles.leader != Some(peer) || peer == own || self.life.is_stopping() || self.space.disk_full() {
            return None;
        }
        let rank = roles.members.voters().filter(|id| *id != peer).position(|id| id == own)?;
        let addrs = roles.members.get(peer)?.peer_addrs.clone();
        let target = Target { node: Some(peer), addrs };
        Some(Followed { vote: roles.vote, target, rank: u32::try_from(rank).ok()? })
    }
}
