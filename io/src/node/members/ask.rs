//! How a node asks the leader to change the members, and asks the next leader if that one dies or hangs meanwhile.
//! [`quorate_core::membership::repeat`] decides which requests can be sent again.

use std::pin::pin;
use std::time::Duration;

use quorate_core::NodeId;
use quorate_core::membership::{find, repeat};
use quorate_core::wire::{MemberAction, MemberDone, MemberRequest, Reason, RefusalKind, Request, Response, WriteError};

use super::{ChangeAttempt, ChangeError, MemberChanges, MemberError};
use crate::error::Consistency;
use crate::node::requests::Retry;
use crate::platform::{AsyncRuntime, Platform};
use crate::raft::consensus::Attempt;
use crate::store;
use crate::transport::{CallError, Target};

impl<P: Platform> MemberChanges<P> {
    pub(crate) async fn change(&self, action: MemberAction) -> Result<NodeId, MemberError> {
        Ok(self.change_somewhere(action).await?.node)
    }

    /// Lets the leader make a change, on this node or another.
    pub(crate) async fn change_somewhere(&self, action: MemberAction) -> Result<MemberDone, ChangeError> {
        if let Some(reason) = self.requests.refusal() {
            return Err(WriteError::NotApplied(reason).into());
        }
        let mut retry = self.requests.retry()?;
        let (action, is_repeatable) = self.identified(action, retry.left() / 2).await;
        loop {
            match self.ask_leader(&action, is_repeatable, retry.left()).await {
                Attempt::Done(done) => return Ok(done),
                Attempt::Failed(ChangeError::Failed(WriteError::Unknown(reason))) if is_repeatable => {
                    return self.settle_change(&action, retry, reason).await;
                }
                Attempt::Failed(error) => return Err(error),
                Attempt::Again(reason) => retry.pause(reason).await?,
            }
        }
    }

    /// The same request with the id of the member that it names, and whether it can be sent again. If this node does not learn the
    /// newest members in time, say because its disk is full, the leader gets the name, and only once.
    async fn identified(&self, action: MemberAction, within: Duration) -> (MemberAction, bool) {
        // A name may look like an id.
        let is_id = |who: &str| repeat::id_of(who).is_some_and(|id| self.base.record_of(id).is_some());
        let Some(who) = repeat::names(&action).filter(|who| !is_id(who)) else {
            let is_repeatable = repeat::is_repeatable(&action);
            return (action, is_repeatable);
        };
        let members = self.newest_state(within).await;
        match members.and_then(|state| find(&state.membership().membership, who).ok()) {
            Some(id) => (repeat::by_id(action, id), true),
            // The leader says what is wrong with the name.
            None => (action, false),
        }
    }

    /// A state that has every change of the members that was made before this call.
    async fn newest_state(&self, within: Duration) -> Option<store::StoreView> {
        let read = self.reads.read(Consistency::Linearizable);
        P::Runtime::timeout(within, read).await.ok()?.ok()?;
        Some(self.base.store.view())
    }

    /// After an attempt whose outcome is uncertain: asks again, until the members show that it is done.
    async fn settle_change(
        &self,
        action: &MemberAction,
        mut retry: Retry<'_, P>,
        uncertain: Reason,
    ) -> Result<MemberDone, ChangeError> {
        let mut reason = uncertain.clone();
        while retry.pause(reason).await.is_ok() {
            if let Some(done) = self.found_done(action, retry.left() / 2).await {
                return Ok(done);
            }
            reason = match self.ask_leader(action, true, retry.left()).await {
                Attempt::Done(done) => return Ok(done),
                // The earlier attempt may still be under way, or may have succeeded.
                Attempt::Failed(ChangeError::Refused(refusal)) if refusal.kind == RefusalKind::Conflict => {
                    Reason::NotReady(refusal.text)
                }
                Attempt::Failed(ChangeError::Refused(refusal)) => {
                    let done = self.found_done(action, retry.left()).await;
                    return done.ok_or(ChangeError::Refused(refusal));
                }
                Attempt::Failed(ChangeError::Failed(error)) => error.reason().clone(),
                Attempt::Again(reason) => reason,
            };
        }
        Err(WriteError::Unknown(uncertain).into())
    }

    async fn found_done(&self, action: &MemberAction, within: Duration) -> Option<MemberDone> {
        let state = self.newest_state(within).await?;
        let members = state.membership();
        let node = repeat::done(action, &members.membership)?;
        Some(MemberDone { cluster: self.base.identity.cluster(), node, at: members.log_id? })
    }

    /// One attempt: here, if this node leads, else at the leader.
    async fn ask_leader(&self, action: &MemberAction, is_repeatable: bool, left: Duration) -> ChangeAttempt {
        let Some((leader, target)) = self.base.leader() else { return Attempt::Again(Reason::NoLeader) };
        if leader == self.base.node_id() {
            return self.lead_change(action, left).await;
        }
        self.forward_change(leader, &target, action, is_repeatable, left).await
    }

    async fn forward_change(
        &self,
        leader: NodeId,
        target: &Target,
        action: &MemberAction,
        is_repeatable: bool,
        left: Duration,
    ) -> ChangeAttempt {
        // The leader gets less time than this node has left, so that its answer arrives in time.
        let deadline_ms = u64::try_from((left * 9 / 10).as_millis()).unwrap_or(u64::MAX);
        let request = Request::Member(MemberRequest { deadline_ms, action: action.clone() });
        let unknown = |reason| Attempt::Failed(WriteError::Unknown(reason).into());
        let call = pin!(self.base.transport.call(target, &request, left));
        match self.requests.answer(leader, is_repeatable, left, call).await {
            Err(reason) => unknown(reason),
            Ok(Ok(Response::Member(Ok(done)))) => Attempt::Done(done),
            Ok(Ok(Response::Member(Err(refusal)))) => Attempt::Failed(refusal.into()),
            Ok(Ok(Response::NotLeader(_))) => Attempt::Again(Reason::NoLeader),
            Ok(Ok(Response::Failed(WriteError::Unknown(reason)))) => unknown(reason),
            Ok(Ok(Response::Failed(WriteError::NotApplied(reason)))) => Attempt::Again(reason.of_peer()),
            Ok(Ok(_)) => unknown(Reason::Invalid("an answer to another question".into())),
            Ok(Err(CallError::NotSent(e))) => Attempt::Again(Reason::Unreachable(e.to_string())),
            Ok(Err(CallError::Unknown(e))) => unknown(Reason::Unreachable(e.to_string())),
        }
    }
}
