//! The read path. A linearizable read uses a read index: a quorum confirms the leader, and this node waits until it has
//! applied everything that was committed by then.

mod applied;
mod single_flight;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use quorate_core::wire::{Reason, Request, Response, ResponseEnvelope, WriteError};
use quorate_core::{LogId, StateRef, probe};

pub use applied::Applied;

use super::Node;
use super::context::{NodeContext, UNEXPECTED_RESPONSE};
use super::leadership::LeaderState;
use super::lifecycle::Lifecycle;
use super::requests::RequestContext;
use super::siblings::wait_for_siblings;
use crate::platform::{AsyncRuntime, Instant, Moment, Platform, Runtime};
use crate::raft::consensus::AttemptResult;
use crate::request::view::View;
use crate::request::{Consistency, ReadError};
use crate::tuning::node::ROUNDS;
use single_flight::{Callers, SingleFlight};

type ReadRounds = SingleFlight<AttemptResult<LogId>>;

#[derive(Clone, Copy)]
enum RoundKind {
    /// This node leads, and confirms that with a quorum.
    Local,
    /// This node asks the leader.
    Forwarded,
}

/// Batches concurrent reads into shared read index rounds.
pub(crate) struct ReadPath {
    local: ReadRounds,
    forwarded: ReadRounds,
    ctx: Arc<NodeContext>,
    life: Arc<Lifecycle>,
    leaders: Arc<LeaderState>,
    requests: Arc<RequestContext>,
}

impl<P: Platform> Node<P> {
    /// Runs a slow query, such as a large scan, on a blocking thread. [`View::query`] runs on the caller's thread, and
    /// would delay other tasks.
    ///
    /// ```
    /// # use quorate::{Bytes, Consistency, Context, Node, NodeConfig, StateMachine, StateMut};
    /// # struct Log;
    /// # impl StateMachine for Log {
    /// #     fn apply(&self, context: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
    /// #         state.put(Bytes::copy_from_slice(&context.log_id.index.to_be_bytes()), command.clone());
    /// #         Bytes::new()
    /// #     }
    /// # }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::ops::Bound::Unbounded;
    ///
    /// let node = Node::start(NodeConfig::in_memory("n1"), Log).await?;
    /// node.write("hello".into()).await?;
    /// let view = node.read(Consistency::Linearizable).await?;
    /// let bytes = node.query(&view, |state| {
    ///     let mut bytes = 0;
    ///     state.range(Unbounded, Unbounded, &mut |_, value| {
    ///         bytes += value.len();
    ///         true
    ///     });
    ///     bytes
    /// });
    /// assert_eq!(bytes.await?, 5);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`View::query`].
    pub async fn query<T: Send + 'static>(
        &self,
        view: &View,
        query: impl FnOnce(&dyn StateRef) -> T + Send + 'static,
    ) -> Result<T, ReadError> {
        let view = view.clone();
        let found = Runtime::spawn_blocking(move || view.query(query)).await;
        found.map_err(|error| ReadError(Reason::Failed(format!("the query did not complete: {error}"))))?
    }

    /// A consistent, immutable view of the state.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// use quorate::Consistency;
    ///
    /// let view = node.read(Consistency::Linearizable).await?;
    /// // Both values are from the same state.
    /// let from = view.get(b"from")?;
    /// let to = view.get(b"to")?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`ReadError`]. A read changes nothing, so a retry is always safe.
    pub async fn read(&self, consistency: Consistency) -> Result<View, ReadError> {
        self.inner.reads.read(consistency).await
    }
}

impl ReadPath {
    pub(crate) fn new(leaders: Arc<LeaderState>, requests: Arc<RequestContext>) -> Self {
        Self {
            local: SingleFlight::default(),
            forwarded: SingleFlight::default(),
            ctx: requests.ctx.clone(),
            life: requests.life.clone(),
            leaders,
            requests,
        }
    }

    /// See [`Node::read`].
    pub(crate) fn read(self: &Arc<Self>, consistency: Consistency) -> BoxFuture<'_, Result<View, ReadError>> {
        Box::pin(async move {
            if let Some(reason) = self.requests.unavailable_reason() {
                return Err(ReadError(reason));
            }
            self.ctx.store.signal_demand();
            if consistency == Consistency::Stale {
                return Ok(View::new(self.ctx.store.view()));
            }
            let error = |e: WriteError| ReadError(self.requests.stop_reason(e.reason().clone()));
            let mut retry = self.requests.retry().map_err(error)?;
            loop {
                let kind = if self.ctx.is_leader() { RoundKind::Local } else { RoundKind::Forwarded };
                match self.join_round(kind, retry.left()).await {
                    AttemptResult::Done(index) => {
                        let applied = self.ctx.wait_applied(index, retry.left()).await;
                        probe!(
                            "reads: a node does not apply the read index in time",
                            matches!(applied, Err(Reason::Timeout))
                        );
                        applied.map_err(|reason| ReadError(self.requests.stop_reason(reason)))?;
                        return Ok(self.leaders.with_time(index.term, self.ctx.store.view()));
                    }
                    AttemptResult::Failed(failed) => return Err(error(failed)),
                    AttemptResult::Retry(reason) => retry.pause(reason).await.map_err(error)?,
                }
            }
        })
    }

    /// Handles a peer's read index request.
    pub(crate) async fn handle_read_index(self: &Arc<Self>) -> ResponseEnvelope {
        match self.read_index(self.ctx.config.request_timeout).await {
            AttemptResult::Done(index) => ResponseEnvelope {
                response: Response::ReadIndex(index),
                led_ns: self.leaders.leader_elapsed_ns(index.term),
            },
            AttemptResult::Retry(_) => Response::NotLeader(self.ctx.leader_hint()).into(),
            AttemptResult::Failed(e) => Response::Failed(e).into(),
        }
    }

    /// The read index, if this node leads.
    pub(crate) async fn read_index(self: &Arc<Self>, timeout: Duration) -> AttemptResult<LogId> {
        self.join_round(RoundKind::Local, timeout).await
    }

    fn rounds(&self, kind: RoundKind) -> &ReadRounds {
        match kind {
            RoundKind::Local => &self.local,
            RoundKind::Forwarded => &self.forwarded,
        }
    }

    /// Waits for the result of the next round.
    async fn join_round(self: &Arc<Self>, kind: RoundKind, timeout: Duration) -> AttemptResult<LogId> {
        let (found, is_first) = self.rounds(kind).join();
        if is_first {
            let this = self.clone();
            self.life.spawn(async move {
                let gather = |previous_len| this.gather(kind, previous_len);
                this.rounds(kind).work(gather, |callers| this.run_round(kind, callers)).await;
            });
        }
        match Runtime::timeout(timeout, found).await {
            Err(_) => AttemptResult::Retry(Reason::Timeout),
            // The round's task was stopped with the node.
            Ok(found) => found.unwrap_or(AttemptResult::Retry(Reason::Stopping)),
        }
    }

    /// Under load, lets more reads join the next round.
    async fn gather(self: &Arc<Self>, kind: RoundKind, previous_len: usize) {
        if ROUNDS.siblings_min.is_reached_by(previous_len) {
            let this = self.clone();
            wait_for_siblings(&self.ctx.platform, move || this.rounds(kind).len()).await;
        }
    }

    /// Returns when the next round may start. A slow round continues in its own task: between distant nodes, waiting
    /// for it would double the latency of a read at the leader, and again at a follower.
    async fn run_round(self: &Arc<Self>, kind: RoundKind, callers: Callers<AttemptResult<LogId>>) {
        let this = self.clone();
        let mut round = Box::pin(async move {
            callers.send(match kind {
                RoundKind::Local => this.confirm_leadership().await,
                RoundKind::Forwarded => this.forward_read_index().await,
            });
        });
        let ended = Runtime::timeout(ROUNDS.reads_overlap_after.get(), &mut round).await;
        if ROUNDS.reads_overlap_after.record(ended.is_err()) {
            self.life.spawn(round);
        }
    }

    async fn confirm_leadership(&self) -> AttemptResult<LogId> {
        let term = self.ctx.leader_term();
        let is_unconfirmed = || term.is_some_and(|term| self.leaders.is_unconfirmed(term));
        if is_unconfirmed() {
            return AttemptResult::Retry(Reason::NoLeader);
        }
        let leads_quorum = || self.ctx.leader_term() == term && !is_unconfirmed();
        let round = self.await_round(self.ctx.consensus.read_index(), leads_quorum);
        round.await.unwrap_or(AttemptResult::Retry(Reason::Timeout))
    }

    async fn forward_read_index(&self) -> AttemptResult<LogId> {
        let Some((leader, target)) = self.ctx.other_leader() else { return AttemptResult::Retry(Reason::NoLeader) };
        let hears_leader = || {
            let is_recent = self.leaders.since_last_contact() < self.ctx.election_timeout();
            is_recent && self.ctx.consensus.leader() == Some(leader)
        };
        let request = self.ctx.transport.request(&target, &Request::ReadIndex, self.round_timeout());
        let Some(response) = self.await_round(request, hears_leader).await else {
            return AttemptResult::Retry(Reason::Unreachable("the leader did not respond in time".to_owned()));
        };
        match response.map(|response| self.leaders.record_leader_time(response)) {
            Ok(Response::ReadIndex(index)) => AttemptResult::Done(index),
            Ok(Response::NotLeader(_)) => AttemptResult::Retry(Reason::NoLeader),
            Ok(Response::Failed(e)) => AttemptResult::Retry(e.reason().clone().of_peer()),
            Ok(_) => AttemptResult::Retry(Reason::Invalid(UNEXPECTED_RESPONSE.into())),
            Err(e) => AttemptResult::Retry(Reason::Unreachable(e.to_string())),
        }
    }

    /// Gives the round up after an election timeout, because there may be a new leader. But it waits while
    /// `leader_works`: a retry with the same leader would be just as slow, and no read would ever complete.
    async fn await_round<T: Send>(
        &self,
        round: impl Future<Output = T> + Send,
        leader_works: impl Fn() -> bool,
    ) -> Option<T> {
        let mut round = pin!(round);
        let started = Moment::now();
        let mut wait = self.ctx.election_timeout();
        loop {
            if let Ok(result) = Runtime::timeout(wait, round.as_mut()).await {
                return Some(result);
            }
            if !leader_works() || started.elapsed() >= self.round_timeout() {
                return None;
            }
            probe!("reads: a round outlasts the election timeout under a working leader");
            wait = self.ctx.heartbeat();
        }
    }

    fn round_timeout(&self) -> Duration {
        self.ctx.config.request_timeout.max(self.ctx.election_timeout())
    }
}
