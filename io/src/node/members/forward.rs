//! Forwards a membership change to the leader, and retries at the next leader if that one fails or stalls.
//! [`quorate_core::membership::retry`] decides which requests are safe to retry.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::BoxFuture;
use quorate_core::membership::{find, retry};
use quorate_core::wire::{
    MemberAction, MemberDone, MemberErrorKind, MemberRequest, Reason, Request, Response, WriteError,
};
use quorate_core::{NodeId, probe};

use super::{ChangeAttempt, MemberChangeError, MemberChanges, MemberError};
use crate::node::context::UNEXPECTED_RESPONSE;
use crate::node::requests::RequestRetry;
use crate::platform::{AsyncRuntime, Runtime};
use crate::raft::consensus::AttemptResult;
use crate::request::Consistency;
use crate::store::StoreView;
use crate::transport::CallError;

impl MemberChanges {
    pub(crate) fn change(&self, action: MemberAction) -> BoxFuture<'_, Result<NodeId, MemberError>> {
        Box::pin(async move { Ok(self.submit_change(action).await?.node) })
    }

    /// Submits a change to the leader, which may be this node.
    pub(crate) async fn submit_change(&self, action: MemberAction) -> Result<MemberDone, MemberChangeError> {
        if let Some(reason) = self.requests.unavailable_reason() {
            return Err(WriteError::NotApplied(reason).into());
        }
        let mut retry = self.requests.retry()?;
        let (action, is_retryable) = self.resolve_member_id(action, retry.left() / 2).await;
        loop {
            match self.attempt_change(&action, is_retryable, retry.left()).await {
                AttemptResult::Done(done) => return Ok(done),
                AttemptResult::Failed(MemberChangeError::Failed(WriteError::Unknown(reason))) if is_retryable => {
                    return self.retry_unknown(&action, retry, reason).await;
                }
                AttemptResult::Failed(error) => return Err(error),
                AttemptResult::Retry(reason) => retry.pause(reason).await?,
            }
        }
    }

    /// Replaces a member's name in the request with its id, and returns whether the request is retryable. If this node
    /// cannot read the latest membership in time, for example with a full disk, the name is sent, without retries.
    async fn resolve_member_id(&self, action: MemberAction, timeout: Duration) -> (MemberAction, bool) {
        // A name may look like an id.
        let is_id = |who: &str| retry::id_of(who).is_some_and(|id| self.ctx.member(id).is_some());
        let Some(who) = retry::names(&action).filter(|who| !is_id(who)) else {
            let is_retryable = retry::is_retryable(&action);
            return (action, is_retryable);
        };
        let members = self.newest_state(timeout).await;
        match members.and_then(|state| find(&state.membership().membership, who).ok()) {
            Some(id) => (retry::by_id(action, id), true),
            // The leader reports what is wrong with the name.
            None => (action, false),
        }
    }

    /// A view that includes every membership change committed before this call.
    async fn newest_state(&self, timeout: Duration) -> Option<StoreView> {
        let read = self.reads.read(Consistency::Linearizable);
        Runtime::timeout(timeout, read).await.ok()?.ok()?;
        Some(self.ctx.store.view())
    }

    /// After an attempt with an unknown outcome: retries until the membership shows the change.
    async fn retry_unknown(
        &self,
        action: &MemberAction,
        mut retry: RequestRetry<'_>,
        uncertain: Reason,
    ) -> Result<MemberDone, MemberChangeError> {
        probe!("members: a change with an unknown outcome is retried");
        let mut reason = uncertain.clone();
        while retry.pause(reason).await.is_ok() {
            if let Some(done) = self.check_applied(action, retry.left() / 2).await {
                return Ok(done);
            }
            reason = match self.attempt_change(action, true, retry.left()).await {
                AttemptResult::Done(done) => return Ok(done),
                // The earlier attempt may still be in flight, or may have succeeded.
                AttemptResult::Failed(MemberChangeError::Rejected(error)) => {
                    if error.kind != MemberErrorKind::Conflict {
                        return self.check_applied(action, retry.left()).await.ok_or(error.into());
                    }
                    Reason::NotReady(error.text)
                }
                AttemptResult::Failed(MemberChangeError::Failed(error)) => error.reason().clone(),
                AttemptResult::Retry(reason) => reason,
            };
        }
        Err(WriteError::Unknown(uncertain).into())
    }

    async fn check_applied(&self, action: &MemberAction, timeout: Duration) -> Option<MemberDone> {
        let state = self.newest_state(timeout).await?;
        let members = state.membership();
        let node = retry::done(action, &members.membership)?;
        probe!("members: a change with an unknown outcome turns out to be applied");
        Some(MemberDone { cluster: self.ctx.identity.cluster(), node, at: members.log_id? })
    }

    /// One attempt: local if this node leads, else forwarded.
    async fn attempt_change(&self, action: &MemberAction, is_retryable: bool, left: Duration) -> ChangeAttempt {
        let Some((leader, target)) = self.ctx.leader() else { return AttemptResult::Retry(Reason::NoLeader) };
        if leader == self.ctx.node_id() {
            return self.lead_change(action, left).await;
        }
        // The leader gets a shorter deadline, so that its response arrives in time.
        let deadline_ms = u64::try_from((left * 9 / 10).as_millis()).unwrap_or(u64::MAX);
        let request = Request::Member(MemberRequest { deadline_ms, action: action.clone() });
        let unknown = |reason| AttemptResult::Failed(WriteError::Unknown(reason).into());
        let call = pin!(self.ctx.transport.call(&target, &request, left));
        match self.requests.await_response(leader, is_retryable, left, call).await {
            Err(reason) => unknown(reason),
            Ok(Ok(Response::Member(Ok(done)))) => AttemptResult::Done(done),
            Ok(Ok(Response::Member(Err(error)))) => AttemptResult::Failed(error.into()),
            Ok(Ok(Response::NotLeader(_))) => AttemptResult::Retry(Reason::NoLeader),
            Ok(Ok(Response::Failed(WriteError::Unknown(reason)))) => unknown(reason),
            Ok(Ok(Response::Failed(WriteError::NotApplied(reason)))) => AttemptResult::Retry(reason.of_peer()),
            Ok(Ok(_)) => unknown(Reason::Invalid(UNEXPECTED_RESPONSE.into())),
            Ok(Err(CallError::NotSent(e))) => AttemptResult::Retry(Reason::Unreachable(e.to_string())),
            Ok(Err(CallError::Unknown(e))) => unknown(Reason::Unreachable(e.to_string())),
        }
    }
}
