//! Leader stickiness (Ongaro 2014, §4.2.3): with each request that a voter accepts from its leader, it promises to vote
//! for no other node, nor for itself, for an election timeout. So a node that merely misses a working leader cannot
//! depose it, and the leader has a [lease](super::task).
//!
//! openraft's own lease is far longer, and is overridden when this promise has ended. Checking the promise and voting
//! are two steps, so no request of an older leader is accepted between them.

use std::sync::Mutex;
use std::time::Duration;

use quorate_core::wire::{VoteRequest, VoteResponse, WriteError};
use quorate_core::{NodeId, Vote, probe};

use super::LeaderState;
use crate::platform::{Instant, Moment};
use crate::sync::lock;

/// Twice the slowest sync with which a quorum must make progress.
const VOTES_WAIT_MAX: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct VoterState {
    /// The leader of the last promise, and when that promise ends.
    promise: Option<(NodeId, Moment)>,
    /// The terms of the votes that are on their way through consensus.
    voting: Vec<u64>,
}

/// While it exists, the requests of leaders before its term are rejected.
pub(super) struct VotingGuard<'a> {
    state: &'a Mutex<VoterState>,
    term: u64,
}

impl Drop for VotingGuard<'_> {
    fn drop(&mut self) {
        let voting = &mut lock(self.state).voting;
        let at = voting.iter().position(|term| *term == self.term);
        voting.swap_remove(at.expect("each guard has an entry"));
    }
}

impl LeaderState {
    /// Makes the promise for a request of the leader of `vote`. If this returns `false`, consensus must not get it.
    pub(crate) fn promise_to(&self, vote: &Vote) -> bool {
        let is_deposed = self.ctx.log.vote().is_some_and(|own| own.term > vote.term);
        if is_deposed {
            // Consensus rejects the request, and so tells its sender.
            return true;
        }
        let ends = Moment::now() + self.ctx.election_timeout();
        let mut state = lock(&self.voter);
        if state.voting.iter().any(|term| vote.term < *term) {
            return false;
        }
        state.promise = Some((vote.node, ends));
        // A transfer of this node's leadership is over, if there was one.
        self.ctx.consensus.enable_elections(false);
        true
    }

    /// When the last promise ends or has ended.
    pub(super) fn promised_until(&self) -> Option<Moment> {
        lock(&self.voter).promise.map(|(_, ends)| ends)
    }

    /// Ends the promise to a leader whose process has exited, or that hands over.
    pub(crate) fn end_promise(&self, leader: NodeId) {
        if let Some((_, ends)) = lock(&self.voter).promise.as_mut().filter(|(to, _)| *to == leader) {
            *ends = Moment::now().min(*ends);
        }
    }

    /// When a quorum has probably synced its votes in this node's last election; `None` while this node syncs its own.
    /// Disks of equal speed can differ by two syncs: a flush may be in flight, or a segment may be full.
    pub(super) fn votes_synced_at(&self) -> Option<Moment> {
        let saved_at = self.ctx.log.vote_saved_at()?;
        let is_open = self.ctx.log.vote().is_some_and(|vote| !vote.committed);
        let latency = is_open.then(|| self.tracker.leading_latency()).flatten().unwrap_or_default();
        Some(saved_at + (2 * latency).min(VOTES_WAIT_MAX))
    }

    /// Prepares a vote in `term`. `None` if this node has promised not to, to a leader that has not `given_up`.
    pub(super) fn begin_voting(&self, term: u64, given_up: impl Fn(NodeId) -> bool) -> Option<VotingGuard<'_>> {
        let mut state = lock(&self.voter);
        if state.promise.is_some_and(|(leader, ends)| Moment::now() < ends && !given_up(leader)) {
            return None;
        }
        state.voting.push(term);
        Some(VotingGuard { state: &self.voter, term })
    }

    /// Handles a vote or pre-vote request.
    pub(crate) async fn vote(&self, request: VoteRequest, pre: bool) -> Result<VoteResponse, WriteError> {
        let own_id = self.ctx.node_id();
        let own = self.ctx.log.vote().unwrap_or_default();
        let rejection =
            || VoteResponse { vote: self.ctx.consensus.soft_state().vote, granted: false, last_log_id: None };
        // That election is not over. The pre-vote would start the next one, whose candidate would depose the winner.
        if pre && own.node != own_id && self.votes_synced_at().is_none_or(|at| Moment::now() < at) {
            probe!("leadership: a pre-vote is rejected while votes are being synced");
            return Ok(rejection());
        }
        // The request does not name the leader that has handed over, but its term does.
        let is_successor = request.leadership_transfer && own.term.checked_add(1) == Some(request.vote.term);
        // A pre-vote binds nobody, so it need not keep any leader out.
        let term = if pre { 0 } else { request.vote.term };
        let Some(_voting) = self.begin_voting(term, |leader| is_successor || leader == request.vote.node) else {
            probe!("leadership: a voter keeps its promise to a leader");
            return Ok(rejection());
        };
        if !pre {
            // openraft's timer would not wait for the sync of this vote.
            self.ctx.consensus.enable_elections(false);
        }
        // A leader's own vote is part of its lease, and only openraft can check that in the same step. So a leader that
        // has lost its quorum votes for no other node until openraft's lease has ended.
        let is_released = own.node != own_id || is_successor || self.has_transferred(own.term);
        self.ctx.consensus.vote(request, pre, is_released.then_some(own)).await
    }
}
