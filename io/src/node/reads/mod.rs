//! Reads, on any node: a quorum confirms the leader, and this node reads once it has applied what was committed by then.

mod applied;
mod single_flight;

use std::time::Duration;

use futures_channel::oneshot;
use quorate_core::wire::{Answer, Reason, Request, Response, WriteError};
use quorate_core::{LogId, StateRef};

pub use applied::Applied;

use super::Node;
use crate::error::{Consistency, ReadError};
use crate::platform::{AsyncRuntime, Platform, Select2, WatchReceiver};
use crate::raft::consensus::Attempt;
use crate::view::View;
use single_flight::SingleFlight;

/// Reads that wait for a read index.
#[derive(Default)]
pub(crate) struct Reads {
    /// From this node, which leads.
    here: SingleFlight<Attempt<LogId>>,
    /// From the leader.
    there: SingleFlight<Attempt<LogId>>,
}

/// The read index that several requests wait for together.
async fn found_within<P: Platform>(found: oneshot::Receiver<Attempt<LogId>>, timeout: Duration) -> Attempt<LogId> {
    match P::Runtime::timeout(timeout, found).await {
        Err(_) => Attempt::Again(Reason::Timeout),
        // The task that asked for it was stopped with the node.
        Ok(found) => found.unwrap_or(Attempt::Again(Reason::Stopping)),
    }
}

impl<P: Platform> Node<P> {
    /// Runs a query that may take long, such as one over many keys, on a thread for such work. [`View::query`] would run it on the caller's
    /// thread, where other requests and the heartbeats of this node may wait for it.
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
    /// # Errors
    /// See [`ReadError`]. A read changes nothing: trying again is always safe.
    pub async fn read(&self, consistency: Consistency) -> Result<View, ReadError> {
        if let Some(reason) = self.refusal() {
            return Err(ReadError(reason));
        }
        if consistency == Consistency::Stale {
            return Ok(View::new(self.inner.store.view()));
        }
        let error = |e: WriteError| ReadError(self.why_stopping(e.reason().clone()));
        let mut retry = self.retry().map_err(error)?;
        loop {
            let attempt = match self.leads() {
                true => self.read_index(retry.left()).await,
                false => self.read_index_there(retry.left()).await,
            };
            match attempt {
                Attempt::Done(index) => {
                    let applied = self.wait_applied(index, retry.left()).await;
                    applied.map_err(|reason| ReadError(self.why_stopping(reason)))?;
                    return Ok(self.with_time(index.term, self.inner.store.view()));
                }
                Attempt::Failed(failed) => return Err(error(failed)),
                Attempt::Again(reason) => retry.pause(reason).await.map_err(error)?,
            }
        }
    }

    /// Answers another node that asks for a read index.
    pub(crate) async fn handle_read_index(&self) -> Answer {
        match self.read_index(self.inner.config.request_timeout).await {
            Attempt::Done(index) => Answer { response: Response::ReadIndex(index), led_ns: self.has_led(index.term) },
            Attempt::Again(_) => Response::NotLeader(self.leader_hint()).into(),
            Attempt::Failed(e) => Response::Failed(e).into(),
        }
    }

    /// The read index, from this node if it leads.
    pub(crate) async fn read_index(&self, timeout: Duration) -> Attempt<LogId> {
        let (found, begins) = self.inner.reads.here.join();
        if begins {
            let node = self.clone();
            self.spawn(async move { node.inner.reads.here.work(|| node.ask_quorum()).await });
        }
        found_within::<P>(found, timeout).await
    }

    async fn ask_quorum(&self) -> Attempt<LogId> {
        let asked = self.inner.consensus.read_index();
        P::Runtime::timeout(self.together_within(), asked).await.unwrap_or(Attempt::Again(Reason::Timeout))
    }

    /// The read index, from another node that leads.
    async fn read_index_there(&self, timeout: Duration) -> Attempt<LogId> {
        let (found, begins) = self.inner.reads.there.join();
        if begins {
            let node = self.clone();
            self.spawn(async move { node.inner.reads.there.work(|| node.forward_read_index()).await });
        }
        found_within::<P>(found, timeout).await
    }

    async fn forward_read_index(&self) -> Attempt<LogId> {
        let Some((_, target)) = self.other_leader() else { return Attempt::Again(Reason::NoLeader) };
        let answer = self.inner.peers.ask(&target, &Request::ReadIndex, self.together_within()).await;
        match answer.map(|answer| self.hear(answer)) {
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
        Duration::from_millis(self.inner.config.timing.election_timeout_max_ms())
    }

    /// Waits until this node has applied `index`.
    pub(crate) async fn wait_applied(&self, index: LogId, timeout: Duration) -> Result<(), Reason> {
        if self.inner.store.applied() >= Some(index) {
            return Ok(());
        }
        let mut applied = self.inner.store.applied_watch();
        let reached = applied.wait_until(|applied| *applied >= Some(index));
        // Then nothing is applied any more.
        let ended = self.inner.consensus.watch().ended();
        match P::Runtime::timeout(timeout, P::Runtime::select2(reached, ended)).await {
            Ok(Select2::First(_)) => Ok(()),
            Ok(Select2::Second(())) => Err(Reason::Stopping),
            Err(_) => Err(Reason::Timeout),
        }
    }
}
