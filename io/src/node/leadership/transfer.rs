//! Leadership transfer: before a node stops, and when it is unfit to lead. An operator's request is in `members`.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_core::{NodeId, probe};

use super::contact::LeaderChangeCause;
use super::{ChangeOrigin, LeaderState};
use crate::node::tracker::PeerState;
use crate::platform::{AsyncRuntime, Instant, Moment, Runtime};
use crate::raft::consensus::RaftStopped;
use crate::sync::CountGuard;
use crate::transport::PeerTarget;
use crate::tuning::node::LEADERSHIP;

/// How often the leader polls for a follower that has caught up.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

impl LeaderState {
    /// Transfers leadership before this node stops. Then lingers, so that nodes that still forward to this one are told
    /// to retry.
    pub(crate) async fn resign(&self, eligible: impl Fn(&NodeId, &PeerState, bool) -> bool) {
        if self.transfer_to_best(eligible).await {
            Runtime::sleep(2 * self.ctx.heartbeat()).await;
        }
    }

    /// Transfers leadership because this node is unfit to lead, for example with a full disk, to a voter that
    /// `is_better`. The target must keep up with the log: writes stop until it has every entry, and if that takes
    /// too long, an election follows.
    pub(crate) async fn step_down(&self, is_better: impl Fn(&PeerState) -> bool) {
        let is_fit = |peer: &PeerState| peer.reachable && peer.reaches_quorum() && !peer.disk_full && is_better(peer);
        let is_ready = |_: &NodeId, peer: &PeerState, caught_up: bool| is_fit(peer) && caught_up;
        let before = self.ctx.consensus.progress();
        // A voter with the whole log takes over at once, so it is worth a short wait.
        let until = Moment::now() + LEADERSHIP.transfer_timeout.get() / 2;
        while self.pick_transferee(is_ready).is_none() && self.ctx.is_leader() && Moment::now() < until {
            Runtime::sleep(POLL_INTERVAL).await;
        }
        // Under steady load an entry is always in flight, and no voter has the whole log until writes stop.
        let after = self.ctx.consensus.progress();
        let is_under_load = after.last_index() > before.last_index();
        let keeps_up = |id: &NodeId, peer: &PeerState| {
            let may_hang = peer.disk.is_some_and(|disk| disk.is_stalled || disk.is_overdue());
            is_under_load && !may_hang && after.matched(*id) >= before.commit_index()
        };
        self.transfer_to_best(|id, peer, caught_up| is_fit(peer) && (caught_up || keeps_up(id, peer))).await;
    }

    /// The eligible voter with a working disk, the longest log and the highest priority; `None` if there is none, or if
    /// this node does not lead. The last argument of `eligible` says whether the voter has the whole log.
    pub(crate) fn pick_transferee(&self, eligible: impl Fn(&NodeId, &PeerState, bool) -> bool) -> Option<NodeId> {
        let own = self.ctx.node_id();
        let progress = self.ctx.consensus.progress();
        if progress.leader() != Some(own) {
            return None;
        }
        let members = progress.members();
        let last = progress.last_index();
        let peers = self.tracker.members();
        let unknown = PeerState::default();
        let peer = |id: &NodeId| peers.get(id).unwrap_or(&unknown);
        let eligible = |id: &NodeId| eligible(id, peer(id), progress.matched(*id) >= last);
        let voters = members.voters().filter(|id| *id != own && eligible(id));
        let can_write = |peer: &PeerState| {
            !peer.disk_full && peer.disk.is_none_or(|disk| disk.expected() <= LEADERSHIP.sync_latency_max.get())
        };
        voters.max_by_key(|id| (can_write(peer(id)), progress.matched(*id), peer(id).leader_priority))
    }

    /// Retries the transfer to `next`, which may still lack entries, until this node no longer leads. If `next` does
    /// not take over, this leader accepts no more writes, and the cluster holds an election, in which it campaigns too.
    /// Returns whether the timeout expired.
    pub(crate) async fn transfer_to(&self, next: NodeId, timeout: Duration) -> bool {
        let consensus = &self.ctx.consensus;
        let own = self.ctx.node_id();
        tracing::info!("handing leadership over to {}", self.ctx.display_name(next));
        self.record_change_cause(LeaderChangeCause::Transferred);
        let _transferring = CountGuard::new(&self.transfers);
        self.await_leader_tasks().await;
        let transfer = async {
            let mut watch = consensus.watch();
            while self.request_takeover(next).await.is_ok() {
                let gone = watch.wait_until(|state| state.leader != Some(own));
                if Runtime::timeout(LEADERSHIP.transfer_timeout.get() / 5, gone).await.is_ok() {
                    return;
                }
                probe!("leadership: a transfer is retried");
            }
        };
        Runtime::timeout(timeout, transfer).await.is_err()
    }

    /// Whether this node has begun to transfer its leadership of `term`. The next leader may be elected long before
    /// consensus reports here that the term is over, because that report waits for the disk.
    pub(super) fn is_transferring(&self, term: u64) -> bool {
        self.transfers.load(Ordering::Acquire) > 0 || self.has_transferred(term)
    }

    /// Whether this node has ended its tasks of `term`, and has asked another node to take over.
    pub(super) fn has_transferred(&self, term: u64) -> bool {
        term <= self.transferred_term.load(Ordering::Acquire)
    }

    /// Asks `next` to campaign. Voters then no longer wait for this leader's lease.
    async fn request_takeover(&self, next: NodeId) -> Result<(), RaftStopped> {
        let term = self.ctx.leader_term().unwrap_or(0);
        self.record_successor(term, next);
        self.ctx.consensus.transfer_leader(next).await?;
        self.transferred_term.fetch_max(term, Ordering::AcqRel);
        Ok(())
    }

    /// Transfers leadership to the [best voter](Self::pick_transferee), and returns whether there was one. Waits for a
    /// membership change in flight, which might remove that voter.
    pub(super) async fn transfer_to_best(&self, eligible: impl Fn(&NodeId, &PeerState, bool) -> bool) -> bool {
        let timeout = LEADERSHIP.transfer_timeout.get();
        let Some(_permit) = self.change_permit(ChangeOrigin::Node, Moment::now() + timeout).await else {
            return false;
        };
        // A node that has just stopped cannot take over.
        let mut gone = BTreeSet::new();
        loop {
            // The successor of an earlier attempt may be syncing its vote, and a second one would split the votes.
            let awaited = self.awaited_successor().filter(|id| !gone.contains(id));
            let is_open = |id: &NodeId| !gone.contains(id) && awaited.is_none_or(|awaited| awaited == *id);
            let next = self.pick_transferee(|id, peer, caught_up| is_open(id) && eligible(id, peer, caught_up));
            let Some(next) = next else { return false };
            let addrs = self.ctx.member(next).map(|member| member.peer_addrs).unwrap_or_default();
            if !self.ctx.transport.refuses_connections(&PeerTarget { node: Some(next), addrs }).await {
                let has_expired = self.transfer_to(next, timeout).await;
                LEADERSHIP.transfer_timeout.record(has_expired);
                return true;
            }
            gone.insert(next);
            probe!("leadership: the best transferee has just stopped");
        }
    }
}
