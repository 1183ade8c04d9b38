//! Reads, on any node: a quorum confirms the leader, and this node reads once it has applied what was committed by then.

mod applied;
mod single_flight;

use std::sync::Arc;
use std::time::Duration;

use futures_channel::oneshot;
use quorate_core::wire::{Answer, Reason, Request, Response, WriteError};
use quorate_core::{LogId, StateRef};

pub use applied::Applied;

use super::Node;
use super::base::Base;
use super::leadership::Leaders;
use super::lifecycle::Lifecycle;
use super::requests::Requests;
use crate::error::{Consistency, ReadError};
use crate::platform::{AsyncRuntime, Platform};
use crate::raft::consensus::Attempt;
use crate::view::View;
use single_flight::SingleFlight;

/// Reads that wait for a read index.
pub(crate) struct Reads<P: Platform> {
    /// From this node, which leads.
    here: SingleFlight<Attempt<LogId>>,
    /// From the leader.
    there: SingleFlight<Attempt<LogId>>,
    base: Arc<Base<P>>,
    life: Arc<Lifecycle<P>>,
    leaders: Arc<Leaders<P>>,
    requests: Arc<Requests<P>>,
}

impl<P: Platform> Node<P> {
    /// Runs a query that may take long, such as one over many keys, on a thread for such work. [`View::query`] would run it on the caller's
    /// thread, where other tasks wait for it.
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
        let found = P::Runtime::spawn_blocking(move || view.query(query)).await;
        found.map_err(|error| ReadError(Reason::Failed(format!("the query ended by itself: {error}"))))?
    }

    /// A consistent, immutable view of the state.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// use quorate::Consistency;
    ///
    /// let view = node.read(Consistency::Linearizable).await?;
    /// // Both are of the same moment.
    /// let (from, to) = (view.get(b"from")?, view.get(b"to")?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`ReadError`]. A read changes nothing: trying again is always safe.
    pub async fn read(&self, consistency: Consistency) -> Result<View, ReadError> {
        self.inner.reads.read(consistency).await
    }
}

impl<P: Platform> Reads<P> {
    pub(crate) fn new(
        base: &Arc<Base<P>>,
        life: &Arc<Lifecycle<P>>,
        leaders: &Arc<Leaders<P>>,
        requests: &Arc<Requests<P>>,
    ) -> Self {
        Self {
            here: SingleFlight::default(),
            there: SingleFlight::default(),
            base: base.clone(),
            life: life.clone(),
            leaders: leaders.clone(),
            requests: requests.clone(),
        }
    }

    /// See [`Node::read`].
    pub(crate) async fn read(self: &Arc<Self>, consistency: Consistency) -> Result<View, ReadError> {
        if let Some(reason) = self.requests.refusal() {
            return Err(ReadError(reason));
        }
        if consistency == Consistency::Stale {
            return Ok(View::new(self.base.store.view()));
        }
        let error = |e: WriteError| ReadError(self.requests.why_stopping(e.reason().clone()));
        let mut retry = self.requests.retry().map_err(error)?;
        loop {
            let attempt = match self.base.leads() {
                true => self.read_index(retry.left()).await,
                false => self.read_index_there(retry.left()).await,
            };
            match attempt {
                Attempt::Done(index) => {
                    let applied = self.base.wait_applied(index, retry.left()).await;
                    applied.map_err(|reason| ReadError(self.requests.why_stopping(reason)))?;
                    return Ok(self.leaders.with_time(index.term, self.base.store.view()));
                }
                Attempt::Failed(failed) => return Err(error(failed)),
                Attempt::Again(reason) => retry.pause(reason).await.map_err(error)?,
            }
        }
    }

    /// Answers another node that asks for a read index.
    pub(crate) async fn handle_read_index(self: &Arc<Self>) -> Answer {
        match self.read_index(self.base.config.request_timeout).await {
            Attempt::Done(index) => {
                Answer { response: Response::ReadIndex(index), led_ns: self.leaders.has_led(index.term) }
            }
            Attempt::Again(_) => Response::NotLeader(self.base.leader_hint()).into(),
            Attempt::Failed(e) => Response::Failed(e).into(),
        }
    }

    /// The read index, from this node if it leads.
    pub(crate) async fn read_index(self: &Arc<Self>, timeout: Duration) -> Attempt<LogId> {
        let (found, begins) = self.here.join();
        if begins {
            let this = self.clone();
            self.life.spawn(async move { this.here.work(|| this.ask_quorum()).await });
        }
        found_within::<P>(found, timeout).await
    }

    async fn ask_quorum(&self) -> Attempt<LogId> {
        let asked = self.base.consensus.read_index();
        P::Runtime::timeout(self.together_within(), asked).await.unwrap_or(Attempt::Again(Reason::Timeout))
    }

    /// The read index, from another node that leads.
    async fn read_index_there(self: &Arc<Self>, timeout: Duration) -> Attempt<LogId> {
        let (found, begins) = self.there.join();
        if begins {
            let this = self.clone();
            self.life.spawn(async move { this.there.work(|| this.forward_read_index()).await });
        }
        found_within::<P>(found, timeout).await
    }

    async fn forward_read_index(&self) -> Attempt<LogId> {
        let Some((_, target)) = self.base.other_leader() else { return Attempt::Again(Reason::NoLeader) };
        let answer = self.base.transport.ask(&target, &Request::ReadIndex, self.together_within()).await;
        match answer.map(|answer| self.leaders.hear(answer)) {
            Ok(Response::ReadIndex(index)) => Attempt::Done(index),
            Ok(Response::NotLeader(_)) => Attempt::Again(Reason::NoLeader),
            Ok(Response::Failed(e)) => Attempt::Again(e.reason().clone().of_peer()),
            Ok(_) => Attempt::Again(Reason::Invalid("an answer to another question".into())),
            Err(e) => Attempt::Again(Reason::Unreachable(e.to_string())),
        }
    }

    /// Longest time for one round, since requests that arrive meanwhile wait for the next one. Without an answer for this long
    /// there is a new leader.
    fn together_within(&self) -> Duration {
        Duration::from_millis(self.base.config.timing.election_timeout_max_ms())
    }
}

/// The read index that several requests wait for together.
async fn found_within<P: Platform>(found: oneshot::Receiver<Attempt<LogId>>, timeout: Duration) -> Attempt<LogId> {
    match P::Runtime::timeout(timeout, found).await {
        Err(_) => Attempt::Again(Reason::Timeout),
        // The task that asked for it was stopped with the node.
        Ok(found) => found.unwrap_or(Attempt::Again(Reason::Stopping)),
    }
}
