//! The node's only interface to openraft: leader, term, membership, proposals and read indexes. Requests from other
//! members are handled in [`peer_requests`](super::peer_requests).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use openraft::ChangeMembers::{self, AddVoterIds, Batch, RemoveNodes, SetNodes};
use openraft::errors::ChangeMembershipError::{InProgress, UncommittedLeaderLog};
use openraft::errors::LinearizableReadError::{self, QuorumNotEnough};
use openraft::errors::PreconditionFailed::LastMembershipLogIdMismatch;
use openraft::errors::{ClientWriteError, Fatal, ForwardReason, ForwardToLeader, RaftError};
use openraft::impls::OneshotResponder;
use openraft::metrics::{RaftMetrics, RaftServerMetrics};
use openraft::raft::{ClientWriteResponse, ClientWriteResult, Precondition, TransferLeaderRequest};
use openraft::type_config::alias::{OneshotReceiverOf, WatchReceiverOf, WriteResponderOf};
use openraft::vote::leader_id_std::CommittedLeaderId;
use openraft::{Config, ReadPolicy, ServerState};
use quorate_core::membership::Proposal;
use quorate_core::wire::{Reason, WriteError};
use quorate_core::{Command, LogId, Member, Membership, NodeId, Vote};

use super::log_store::LogStore;
use super::network::NetworkFactory;
use super::state_machine::StateMachineStore;
use super::types::{
    SharedMember, Types, log_id_from, log_id_to, membership_from, membership_to, nodes_to, raft, vote_from, vote_to,
};
use crate::platform::{AsyncRuntime, Moment, OrderedWatch, Runtime, SenderOf, Watch, WatchReceiver, WatchSender};

/// openraft's handle with our types.
pub type Raft = openraft::Raft<Types, StateMachineStore>;

/// The outcome of one attempt at a request.
#[derive(Clone)]
pub(crate) enum AttemptResult<T, E = WriteError> {
    Done(T),
    /// Definitely not applied; may be retried.
    Retry(Reason),
    Failed(E),
}

/// The log id and the response of an applied command; no response if it was a duplicate.
pub(crate) type AppliedCommand = (LogId, Option<Bytes>);

/// A command that is ready to be submitted.
pub(crate) struct PreparedProposal {
    term: u64,
    command: Command,
    responder: WriteResponderOf<Types>,
}

/// Receives the outcome of a [`PreparedProposal`].
pub(crate) struct PendingProposal(OneshotReceiverOf<Types, ClientWriteResult<Types>>);

/// The outcome of a proposed membership change.
pub(crate) enum ConfChangeResult {
    Committed(LogId),
    /// Not applied: the membership changed meanwhile, or the previous change or the leader's first entry is not
    /// committed.
    Outdated,
    Retry(Reason),
    Failed(WriteError),
}

/// Consensus has stopped, and the node is stopping.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RaftStopped;

/// A node's Raft instance.
pub(crate) struct Consensus {
    raft: Raft,
    metrics: WatchReceiverOf<Types, RaftMetrics<Types>>,
    server_metrics: ServerMetricsWatch,
    soft_states: WatchReceiverOf<Types, SoftState>,
}

type ServerMetricsWatch = WatchReceiverOf<Types, RaftServerMetrics<Types>>;

impl Consensus {
    /// Replays the log and starts Raft.
    ///
    /// # Errors
    /// openraft's error text. If the storage has failed, its own error is clearer.
    pub(crate) async fn start(
        id: NodeId,
        config: Config,
        network: NetworkFactory,
        log: LogStore,
        store: StateMachineStore,
    ) -> Result<Self, String> {
        let raft = Raft::new(id, Arc::new(config), network, log, store).await;
        let raft = raft.map_err(|error| error.to_string())?;
        let metrics = raft.metrics();
        let server_metrics = raft.server_metrics();
        let (sender, soft_states) = OrderedWatch::channel(SoftState::new(&server_metrics.borrow_watched()));
        drop(Runtime::spawn(publish_soft_states(server_metrics.clone(), sender)));
        Ok(Self { raft, metrics, server_metrics, soft_states })
    }

    /// The raw handle, for peer requests, tests and the simulator.
    pub(crate) fn raft(&self) -> &Raft {
        &self.raft
    }

    pub(crate) async fn shutdown(&self) {
        // Raft may have stopped already.
        let _ = self.raft.shutdown().await;
    }

    /// Why Raft stopped by itself.
    pub(crate) fn stop_cause(&self) -> String {
        let state = self.metrics.borrow_watched().running_state.clone();
        state.err().map_or_else(|| "it panicked".to_owned(), |error| error.to_string())
    }

    /// Watches the leader and the membership. The watch may lag [`soft_state`](Self::soft_state) by a moment.
    pub(crate) fn watch(&self) -> SoftStateWatch {
        SoftStateWatch(self.soft_states.clone())
    }

    /// Reads the newest term together with its leader.
    pub(crate) fn terms(&self) -> TermReader {
        TermReader(self.metrics.clone())
    }

    /// The current leader and membership.
    pub(crate) fn soft_state(&self) -> SoftState {
        SoftState::new(&self.server_metrics.borrow_watched())
    }

    /// The leader, as far as this node knows.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.server_metrics.borrow_watched().current_leader
    }

    /// Reads what a [watch](Self::watch) would see, without subscribing.
    pub(crate) fn watched<T>(&self, read: impl FnOnce(&SoftState) -> T) -> T {
        read(&self.soft_states.borrow_watched())
    }

    /// The term in which this node leads, as far as it knows.
    pub(crate) fn leader_term(&self) -> Option<u64> {
        let metrics = self.server_metrics.borrow_watched();
        (metrics.current_leader == Some(metrics.id)).then_some(metrics.vote.leader_id.term)
    }

    /// Whether `vote` is this node's current vote, so that it follows that leader.
    pub(crate) fn has_vote(&self, vote: &Vote) -> bool {
        self.server_metrics.borrow_watched().vote == vote_to(vote)
    }

    /// The newest known membership.
    pub(crate) fn members(&self) -> MemberConfig {
        MemberConfig(self.server_metrics.borrow_watched().membership_config.clone())
    }

    pub(crate) fn progress(&self) -> RaftProgress {
        RaftProgress(self.metrics.borrow_watched().clone())
    }

    /// Sets the initial membership of a new cluster, on each of its members. No-op if there is a membership.
    pub(crate) async fn initialize(&self, members: &BTreeMap<NodeId, Member>) {
        if let Err(error) = self.raft.initialize(nodes_to(members)).await {
            tracing::debug!(%error, "consensus is already initialized");
        }
    }

    /// Starts an election now, with a pre-vote. Does nothing within openraft's lease for the current leader.
    pub(crate) async fn campaign(&self) {
        if let Err(error) = self.raft.trigger().elect(true).await {
            tracing::debug!(%error, "no election");
        }
    }

    /// Ends openraft's lease for the leader of `vote`, for the rest of its term.
    pub(crate) async fn release_lease(&self, vote: &Vote) {
        // A transfer to the same leader has no other effect.
        let request = TransferLeaderRequest::new(vote_to(vote), vote.node, None);
        if let Err(error) = self.raft.handle_transfer_leader(request).await {
            tracing::debug!(%error, "the lease stays");
        }
    }

    /// Sets whether openraft campaigns by its own timer.
    pub(crate) fn enable_elections(&self, enabled: bool) {
        self.raft.runtime_config().elect(enabled);
    }

    /// Campaigns as if the leader of `from` had transferred leadership to this node.
    pub(crate) async fn force_election(&self, from: &Vote, local_id: NodeId) {
        let request = TransferLeaderRequest::new(vote_to(from), local_id, None);
        if let Err(error) = self.raft.handle_transfer_leader(request).await {
            tracing::debug!(%error, "no election");
        }
    }

    /// Transfers leadership to a follower.
    pub(crate) async fn transfer_leader(&self, follower: NodeId) -> Result<(), RaftStopped> {
        self.raft.trigger().transfer_leader(follower).await.map_err(|_| RaftStopped)
    }

    pub(crate) async fn send_heartbeat(&self) -> Result<(), RaftStopped> {
        self.raft.trigger().heartbeat().await.map_err(|_| RaftStopped)
    }

    /// Makes the applied state durable as a snapshot.
    pub(crate) async fn trigger_snapshot(&self) -> Result<(), RaftStopped> {
        self.raft.trigger().snapshot().await.map_err(|_| RaftStopped)
    }

    /// Watches the last index of the newest snapshot.
    pub(crate) fn snapshots(&self) -> SnapshotWatch {
        SnapshotWatch(self.metrics.clone())
    }

    /// Removes log entries that a snapshot covers.
    pub(crate) async fn purge(&self, up_to: u64) -> Result<(), RaftStopped> {
        self.raft.trigger().purge_log(up_to).await.map_err(|_| RaftStopped)
    }

    /// Prepares a command for [`submit`](Self::submit). It is committed only if this node leads in `term`.
    pub(crate) fn prepare(term: u64, command: Command) -> (PreparedProposal, PendingProposal) {
        let (responder, response) = OneshotResponder::new_pair();
        (PreparedProposal { term, command, responder }, PendingProposal(response))
    }

    pub(crate) async fn submit(&self, batch: Vec<PreparedProposal>) {
        let mut batch = batch.into_iter().peekable();
        while let Some(term) = batch.peek().map(|first| first.term) {
            let of_term = std::iter::from_fn(|| batch.next_if(|proposal| proposal.term == term));
            let writes = self.raft.write_many(of_term.map(|proposal| (proposal.command, Some(proposal.responder))));
            // If consensus has stopped, the responders are dropped.
            drop(writes.with_leader(CommittedLeaderId { term }).await);
        }
    }

    /// Waits for the outcome of a proposal.
    pub(crate) async fn outcome(&self, PendingProposal(response): PendingProposal) -> AttemptResult<AppliedCommand> {
        let unknown = |reason| AttemptResult::Failed(WriteError::Unknown(reason));
        match response.await {
            Err(_) => unknown(self.stop_reason()),
            Ok(Ok(written)) => AttemptResult::Done((log_id_from(&written.log_id), written.data.0)),
            Ok(Err(ClientWriteError::ForwardToLeader(to))) => AttemptResult::Retry(forward_reason(&to)),
            Ok(Err(ClientWriteError::PreconditionFailed(e))) => {
                AttemptResult::Failed(WriteError::NotApplied(Reason::Invalid(e.to_string())))
            }
            Ok(Err(_)) => unknown(Reason::LeaderChanged),
        }
    }

    fn stop_reason(&self) -> Reason {
        let state = self.metrics.borrow_watched().running_state.clone();
        fatal_reason(&state.err().unwrap_or(Fatal::Stopped))
    }

    /// Confirms leadership with a quorum, and returns the read index, which covers all earlier commits.
    pub(crate) async fn read_index(&self) -> AttemptResult<LogId> {
        match self.raft.get_read_log_id(ReadPolicy::ReadIndex).await {
            Ok((index, _)) => AttemptResult::Done(log_id_from(index.log_id())),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(to))) => {
                AttemptResult::Retry(forward_reason(&to))
            }
            Err(RaftError::APIError(QuorumNotEnough(_))) => AttemptResult::Retry(Reason::NoLeader),
            Err(RaftError::Fatal(fatal)) => AttemptResult::Failed(WriteError::NotApplied(fatal_reason(&fatal))),
        }
    }

    /// Changes the membership, provided that the one at entry `at` is still the newest.
    pub(crate) async fn change_members(&self, proposal: &Proposal, at: Option<LogId>) -> ConfChangeResult {
        let changes = match proposal {
            Proposal::Members { set, drop } => Batch(vec![SetNodes(nodes_to(set)), RemoveNodes(drop.clone())]),
            Proposal::Voters { add, remove } => {
                let goal = |voters: &BTreeSet<NodeId>| {
                    voters.iter().chain(add).copied().filter(|id| Some(*id) != *remove).collect()
                };
                return self.change_voters(goal, at).await;
            }
            Proposal::Finish => AddVoterIds(BTreeSet::new()),
        };
        self.edit_members(changes, at).await
    }

    /// Changes the voters through joint consensus. openraft would skip the joint configuration if the old and new
    /// majorities intersect, but replicas take such a step for a forced new cluster: see [`Membership::leads_to`].
    async fn change_voters(
        &self,
        goal: impl FnOnce(&BTreeSet<NodeId>) -> BTreeSet<NodeId>,
        at: Option<LogId>,
    ) -> ConfChangeResult {
        use ConfChangeResult::{Committed, Failed, Outdated, Retry};
        let current = self.members();
        let mut joint = current.membership();
        let Some(voters) = joint.configs.pop().filter(|_| current.log_id() == at) else { return Outdated };
        let goal = goal(&voters);
        joint.configs = vec![voters, goal];
        let joint = match membership_to(&joint) {
            Ok(joint) => joint,
            Err(why) => return Failed(WriteError::NotApplied(Reason::Invalid(why))),
        };
        let appended = self.raft.append_membership(joint, raft::Payload::Blank, membership_is_at(at)).await;
        let joint_at = match self.change_result(appended, at) {
            Committed(joint_at) => joint_at,
            other => return other,
        };
        match self.edit_members(AddVoterIds(BTreeSet::new()), Some(joint_at)).await {
            finished @ (Committed(_) | Failed(WriteError::Unknown(_))) => finished,
            // The joint configuration is committed, so the next leader finishes the change.
            Outdated | Retry(_) | Failed(_) => Failed(WriteError::Unknown(Reason::LeaderChanged)),
        }
    }

    /// Makes a change that needs no new joint configuration.
    async fn edit_members(&self, changes: ChangeMembers<NodeId, SharedMember>, at: Option<LogId>) -> ConfChangeResult {
        // `false`: a removed voter is not retained as a learner.
        self.change_result(self.raft.change_membership_if(changes, false, membership_is_at(at)).await, at)
    }

    /// The outcome of one membership entry that was proposed after the one at `at`.
    fn change_result(&self, result: MembershipResult, at: Option<LogId>) -> ConfChangeResult {
        use ConfChangeResult::{Committed, Failed, Outdated, Retry};
        let seen = at.map(log_id_to);
        let unknown = |reason| Failed(WriteError::Unknown(reason));
        let error = match result {
            Ok(written) => return Committed(log_id_from(&written.log_id)),
            Err(RaftError::Fatal(fatal)) => return unknown(fatal_reason(&fatal)),
            Err(RaftError::APIError(error)) => error,
        };
        match error {
            ClientWriteError::ForwardToLeader(to) if self.members().log_id() == at => Retry(forward_reason(&to)),
            ClientWriteError::PreconditionFailed(LastMembershipLogIdMismatch { expected, .. }) if expected == seen => {
                Outdated
            }
            ClientWriteError::ChangeMembershipError(InProgress(_) | UncommittedLeaderLog(_)) => Outdated,
            ClientWriteError::ChangeMembershipError(e) => {
                Failed(WriteError::NotApplied(Reason::Invalid(e.to_string())))
            }
            ClientWriteError::ForwardToLeader(_)
            | ClientWriteError::LogEntryDiscarded(_)
            | ClientWriteError::PreconditionFailed(_) => unknown(Reason::LeaderChanged),
        }
    }
}

type MembershipResult = Result<ClientWriteResponse<Types>, RaftError<Types, ClientWriteError<Types>>>;

/// The precondition that the newest membership is the one at entry `at`.
fn membership_is_at(at: Option<LogId>) -> [Precondition<Types>; 1] {
    [Precondition::LastMembershipLogId { last_membership_log_id: at.map(log_id_to) }]
}

fn forward_reason(to: &ForwardToLeader<Types>) -> Reason {
    match to.reason {
        // A leader that has lost its quorum counts as no leader.
        ForwardReason::NotLeader | ForwardReason::LeaseExpired => Reason::NoLeader,
        ForwardReason::LeadershipTransfer => Reason::LeaderChanged,
    }
}

fn fatal_reason(fatal: &Fatal<Types>) -> Reason {
    match fatal {
        Fatal::StorageError(e) => Reason::Storage(e.to_string()),
        Fatal::Stopped | Fatal::Panicked => Reason::Stopping,
    }
}

/// The membership that one log entry defines. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberConfig(Arc<raft::StoredMembership>);

impl MemberConfig {
    /// The entry that defines this membership.
    pub(crate) fn log_id(&self) -> Option<LogId> {
        self.0.log_id().as_ref().map(log_id_from)
    }

    pub(crate) fn get(&self, id: NodeId) -> Option<&SharedMember> {
        self.0.get_node(&id)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = (NodeId, &SharedMember)> {
        self.0.nodes().map(|(id, member)| (*id, member))
    }

    pub(crate) fn voters(&self) -> impl Iterator<Item = NodeId> {
        self.0.voter_ids()
    }

    /// Whether the node votes, and not only in the new half of a joint configuration.
    pub(crate) fn is_old_voter(&self, id: NodeId) -> bool {
        self.0.membership().get_joint_config().first().is_some_and(|voters| voters.contains(&id))
    }

    pub(crate) fn membership(&self) -> Membership {
        membership_from(self.0.membership())
    }
}

/// A snapshot of the leader and the membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SoftState {
    local_id: NodeId,
    /// This node's last durable vote. Until a newer one is synced, `leader` may be that of a later term.
    pub(crate) vote: Vote,
    /// The leader, as far as this node knows.
    pub(crate) leader: Option<NodeId>,
    /// Whether this node acts as the leader, which requires an election win since its start.
    pub(crate) is_leader: bool,
    pub(crate) members: MemberConfig,
    /// The last committed membership.
    pub(crate) committed: MemberConfig,
}

impl SoftState {
    fn new(metrics: &RaftServerMetrics<Types>) -> Self {
        Self {
            local_id: metrics.id,
            vote: vote_from(&metrics.vote),
            leader: metrics.current_leader,
            is_leader: metrics.state == ServerState::Leader,
            members: MemberConfig(metrics.membership_config.clone()),
            committed: MemberConfig(metrics.committed_membership_config.clone()),
        }
    }

    /// The leader, if that is another node.
    pub(crate) fn other_leader(&self) -> Option<NodeId> {
        self.leader.filter(|id| *id != self.local_id)
    }

    /// The members other than this node.
    pub(crate) fn others(&self) -> impl Iterator<Item = (NodeId, &SharedMember)> {
        self.members.all().filter(|(id, _)| *id != self.local_id)
    }
}

/// Publishes each change of the [`SoftState`], until consensus stops. A follower's server metrics also change with
/// every append, which must not wake all watchers.
async fn publish_soft_states(mut metrics: ServerMetricsWatch, sender: SenderOf<SoftState>) {
    loop {
        let state = SoftState::new(&metrics.borrow_and_update());
        sender.send_if_different(state);
        if metrics.changed().await.is_err() {
            return;
        }
    }
}

/// Reads the newest term that the node has seen, and its leader.
pub(crate) struct TermReader(WatchReceiverOf<Types, RaftMetrics<Types>>);

/// A term, and its leader if the node knows one.
pub(crate) struct CurrentTerm {
    pub(crate) term: u64,
    pub(crate) leader: Option<NodeId>,
    pub(crate) is_local: bool,
}

impl TermReader {
    pub(crate) fn current(&self) -> CurrentTerm {
        let metrics = self.0.borrow_watched();
        let leader = metrics.current_leader;
        CurrentTerm { term: metrics.current_term, leader, is_local: leader == Some(metrics.id) }
    }
}

/// Watches the [`SoftState`].
pub(crate) struct SoftStateWatch(WatchReceiverOf<Types, SoftState>);

impl SoftStateWatch {
    pub(crate) fn current(&self) -> SoftState {
        self.0.borrow_watched().clone()
    }

    /// Returns the current state and marks it as seen for [`changed`](Self::changed).
    pub(crate) fn newest(&mut self) -> SoftState {
        self.0.borrow_and_update().clone()
    }

    pub(crate) async fn changed(&mut self) -> Result<(), RaftStopped> {
        self.0.changed().await.map_err(|_| RaftStopped)
    }

    pub(crate) async fn wait_until(&mut self, check: impl Fn(&SoftState) -> bool + Send) -> Result<(), RaftStopped> {
        self.0.wait_until(check).await.map(drop).map_err(|_| RaftStopped)
    }

    /// Waits until consensus has stopped.
    pub(crate) async fn stopped(mut self) {
        while self.0.changed().await.is_ok() {}
    }
}

/// Watches the last index of the newest snapshot.
pub(crate) struct SnapshotWatch(WatchReceiverOf<Types, RaftMetrics<Types>>);

impl SnapshotWatch {
    /// Waits until a snapshot covers `index`.
    pub(crate) async fn wait_for(&mut self, index: Option<u64>) -> Result<(), RaftStopped> {
        let reached = self.0.wait_until(|metrics| metrics.snapshot.as_ref().map(|id| id.index) >= index);
        reached.await.map(drop).map_err(|_| RaftStopped)
    }
}

/// A snapshot of Raft's progress, including the followers' on a leader.
pub(crate) struct RaftProgress(RaftMetrics<Types>);

impl RaftProgress {
    /// The highest term that this node has seen.
    pub(crate) fn term(&self) -> u64 {
        self.0.current_term
    }

    /// The leader, as far as this node knows.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.0.current_leader
    }

    pub(crate) fn is_candidate(&self) -> bool {
        self.0.state == ServerState::Candidate
    }

    pub(crate) fn members(&self) -> MemberConfig {
        MemberConfig(self.0.membership_config.clone())
    }

    /// Whether the newest membership is committed.
    pub(crate) fn is_config_committed(&self) -> bool {
        self.0.membership_config == self.0.committed_membership_config
    }

    pub(crate) fn last_index(&self) -> Option<u64> {
        self.0.last_log_index
    }

    pub(crate) fn commit_index(&self) -> Option<u64> {
        self.0.local_committed.as_ref().map(|id| id.index)
    }

    /// The last index of the newest snapshot.
    pub(crate) fn snapshot(&self) -> Option<u64> {
        self.0.snapshot.as_ref().map(|id| id.index)
    }

    /// The last purged index.
    pub(crate) fn purged(&self) -> Option<u64> {
        self.0.purged.as_ref().map(|id| id.index)
    }

    /// Whether this node replicates its log to others.
    pub(crate) fn replicates(&self) -> bool {
        self.0.current_leader == Some(self.0.id) && self.0.replication.is_some() && self.0.heartbeat.is_some()
    }

    /// A follower's match index.
    pub(crate) fn matched(&self, follower: NodeId) -> Option<u64> {
        self.0.replication.as_ref()?.get(&follower)?.as_ref().map(|id| id.index)
    }

    /// How many committed entries a follower lacks. Under load, even the fastest one lacks those that are in flight.
    pub(crate) fn committed_lag(&self, follower: NodeId) -> Option<u64> {
        let matched = self.matched(follower)?;
        Some(self.commit_index().unwrap_or(0).saturating_sub(matched))
    }

    /// When the last request that a follower acknowledged was sent.
    pub(crate) fn last_acked(&self, follower: NodeId) -> Option<Moment> {
        self.0.heartbeat.as_ref()?.get(&follower)?.as_deref().copied()
    }

    /// The term in which this node leads, and when a quorum last confirmed that.
    pub(crate) fn quorum_acked(&self) -> Option<(u64, Moment)> {
        if self.0.state != ServerState::Leader {
            return None;
        }
        let is_single_node = self.0.membership_config.voter_ids().eq([self.0.id]);
        let now = <Moment as crate::platform::Instant>::now();
        Some((self.0.current_term, if is_single_node { now } else { self.0.last_quorum_acked?.into_inner() }))
    }
}
