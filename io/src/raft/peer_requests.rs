//! Raft RPCs from other members: votes, appends, snapshots and leadership transfers. openraft panics on requests that a
//! correct peer never sends, so the caller must have authorized the sender.

use std::fmt;
use std::future::ready;

use futures_util::stream::{BoxStream, StreamExt};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest,
    VoteRequest as RaftVoteRequest,
};
use quorate_core::Vote;
use quorate_core::wire::{
    AppendRequest, AppendResponse, Reason, SnapshotMeta, TransferError, TransferLeader, VoteRequest, VoteResponse,
    WriteError,
};

use super::consensus::Consensus;
use super::types::{Types, entry_to, log_id_from, log_id_to, raft, stored_membership_to, vote_from, vote_to};
use crate::snapshot::SnapshotData;

impl Consensus {
    /// Handles a vote or pre-vote request. openraft's lease does not count while this node's vote is `released`.
    pub(crate) async fn vote(
        &self,
        request: VoteRequest,
        pre: bool,
        released: Option<Vote>,
    ) -> Result<VoteResponse, WriteError> {
        let rpc = RaftVoteRequest {
            vote: vote_to(&request.vote),
            last_log_id: request.last_log_id.map(log_id_to),
            // openraft overrides a lease only for a transfer by the leader that holds it.
            leadership_transfer_from: released.as_ref().map(vote_to),
        };
        let response = if pre { self.raft().pre_vote(rpc).await } else { self.raft().vote(rpc).await };
        let response = response.map_err(stopped_error)?;
        let vote = vote_from(&response.vote);
        let last_log_id = response.last_log_id.as_ref().map(log_id_from);
        // openraft never overrides it for a pre-vote. That is only a forecast, so the vote's other conditions suffice.
        let would_grant = released == Some(vote) && request.vote.term > vote.term && request.last_log_id >= last_log_id;
        Ok(VoteResponse { vote, granted: response.vote_granted || (pre && would_grant), last_log_id })
    }

    /// Handles an append or a heartbeat.
    pub(crate) async fn append(&self, request: AppendRequest) -> Result<AppendResponse, WriteError> {
        let request = append_to(request).map_err(|why| WriteError::NotApplied(Reason::Invalid(why)))?;
        self.raft().append_entries(request).await.map(append_response).map_err(stopped_error)
    }

    /// Handles a stream of appends. An invalid request ends the stream.
    pub(crate) fn append_all(&self, requests: BoxStream<'static, AppendRequest>) -> BoxStream<'static, AppendResponse> {
        let requests = requests.map(|request| append_to(request).ok()).take_while(|request| ready(request.is_some()));
        let results = self.raft().stream_append(requests.filter_map(ready));
        // An error ends the stream, because there is no response to send.
        let results = results.take_while(|result| ready(result.is_ok())).filter_map(|result| ready(result.ok()));
        results.map(append_response).boxed()
    }

    /// Installs the leader's snapshot, and returns this node's vote.
    pub(crate) async fn install(
        &self,
        vote: &Vote,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> Result<Vote, WriteError> {
        let last_membership = stored_membership_to(&meta.last_membership);
        let last_membership = last_membership.map_err(|why| WriteError::NotApplied(Reason::Invalid(why)))?;
        let meta = raft::SnapshotMeta { last_log_id: meta.last_log_id.map(log_id_to), last_membership };
        let snapshot = openraft::Snapshot { meta, snapshot };
        let installed = self.raft().install_full_snapshot(vote_to(vote), snapshot).await;
        Ok(vote_from(&installed.map_err(stopped_error)?.vote))
    }

    /// Handles a leadership transfer to this node or another.
    pub(crate) async fn transfer(&self, request: TransferLeader) -> Result<Result<(), TransferError>, WriteError> {
        let last_log_id = request.last_log_id.map(log_id_to);
        let request = TransferLeaderRequest::new(vote_to(&request.from), request.to, last_log_id);
        let result = self.raft().handle_transfer_leader(request).await.map_err(stopped_error)?;
        Ok(result.map_err(|error| match error {
            TransferLeaderError::VoteChanged { expected, actual } => {
                TransferError::VoteChanged { expected: vote_from(&expected), actual: vote_from(&actual) }
            }
            TransferLeaderError::LogNotFlushed { expected, actual } => TransferError::LogNotFlushed {
                expected: expected.as_ref().map(log_id_from),
                actual: actual.as_ref().map(log_id_from),
            },
        }))
    }
}

fn stopped_error(error: impl fmt::Display) -> WriteError {
    WriteError::Unknown(Reason::Failed(format!("raft has stopped: {error}")))
}

/// Converts a request to openraft's type. Copies no command bytes.
fn append_to(request: AppendRequest) -> Result<AppendEntriesRequest<Types>, String> {
    let entries: Result<Vec<_>, _> = request.entries.into_iter().map(entry_to).collect();
    Ok(AppendEntriesRequest {
        vote: vote_to(&request.vote),
        prev_log_id: request.prev.map(log_id_to),
        entries: entries?,
        leader_commit: request.leader_commit.map(log_id_to),
    })
}

fn append_response(result: AppendResult<Types>) -> AppendResponse {
    match result {
        Ok(matching) => AppendResponse::Success(matching.as_ref().map(log_id_from)),
        // The wire format has no field for the hint, so the leader searches for the last common entry.
        Err(AppendError::Conflict { log_id, hint: _ }) => AppendResponse::Conflict(log_id_from(&log_id)),
        Err(AppendError::HigherVote(vote)) => AppendResponse::HigherVote(vote_from(&vote)),
    }
}
