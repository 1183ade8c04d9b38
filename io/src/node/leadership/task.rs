//! Leader-only tasks, guarded by a leader lease and a fencing token.
//!
//! A partitioned leader believes that it leads until it learns of another leader. So a task depends on when a quorum
//! last confirmed the leader. Voters [promise](super::promise) to elect no other node for a while after leader contact,
//! and a confirmation dates from the request that it acknowledges (Raft §6.4.1, leases). The lease is this node's
//! minimum election timeout, or the shortest promise that a voter announces. It does not grow with the round trip as
//! promises do, because a restarted voter remembers only the configured part. Within that time, allowing for a clock
//! drift of [`CLOCK_DRIFT_PER_MILLE`], there is no other leader, with two exceptions. A leader that transfers
//! leadership ends its tasks first. And voters do not wait for a leader whose machine refuses their connections, as
//! after a process exit: if a firewall is the real cause, the old leader continues for up to one heartbeat interval. A
//! voter whose clock jumps ahead breaks the assumption about the drift.

use std::sync::atomic::{self, Ordering};
use std::time::Duration;

use futures_util::future::FutureExt;
use quorate_core::config::CLOCK_DRIFT_PER_MILLE;
use quorate_core::fenced;

use super::LeaderState;
use crate::node::{Node, StopError};
use crate::platform::{AsyncRuntime, Instant, Moment, Platform, Runtime, Select2};
use crate::sync::CountGuard;

/// A fencing token, which identifies a leadership to external systems.
///
/// A task on a paused machine may briefly continue after another node has become leader. So a system that the task
/// modifies must reject a token that is lower than one it has seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Fence {
    /// Increases with every leadership, even after a [restore](quorate_core::Context::restores) resets the term.
    /// Two restores of the same backup repeat their tokens.
    pub token: u64,
}

impl<P: Platform> Node<P> {
    /// Runs `task` while this node holds the leader lease, that is, while a quorum has recently confirmed it, and drops
    /// the task when the lease ends. Calls `task` again when the node leads again. Returns the task's result.
    ///
    /// All nodes may call this; one runs the task. The task is dropped only at an `.await`, so the work between two of
    /// them must take much less than an election timeout. The lease is the shortest [election timeout](crate::Timing),
    /// which must exceed two round trips to a quorum and a heartbeat interval.
    ///
    /// ```
    /// use quorate::typed::{Node, State, StateMachine};
    /// use quorate::{Context, NodeConfig};
    ///
    /// # struct Nothing;
    /// # impl StateMachine for Nothing {
    /// #     type Command = ();
    /// #     type Response = ();
    /// #     fn apply(&self, _: &Context, (): (), _: &mut State<'_>) {}
    /// # }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let node = Node::start(NodeConfig::in_memory("n1"), Nothing).await?;
    /// let token = node.while_leader(|fence| async move { fence.token }).await?;
    /// assert!(token > 0);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The node has stopped or failed.
    pub async fn while_leader<T: Send, F>(&self, mut task: impl FnMut(Fence) -> F) -> Result<T, StopError>
    where
        F: Future<Output = T> + Send,
    {
        loop {
            let fence = self.inner.leaders.wait_for_lease().await?;
            let _running = CountGuard::new(&self.inner.leaders.tasks);
            // A transfer that began on another thread before the task was counted does not wait for it.
            atomic::fence(Ordering::SeqCst);
            if self.inner.leaders.leader_lease().is_none_or(|(current, _)| current != fence) {
                continue;
            }
            if let Select2::First(done) = Runtime::select2(task(fence), self.inner.leaders.lease_lost(fence)).await {
                return Ok(done);
            }
        }
    }
}

impl LeaderState {
    /// Waits up to two heartbeat intervals for the [`while_leader`](Node::while_leader) tasks to end.
    pub(crate) async fn await_leader_tasks(&self) {
        // With the fence in `while_leader`: either a new task sees the transfer, or the transfer sees the task.
        atomic::fence(Ordering::SeqCst);
        for _ in 0..8 {
            if self.tasks.load(Ordering::Acquire) == 0 {
                return;
            }
            Runtime::sleep(self.ctx.heartbeat() / 4).await;
        }
    }

    /// Returns when the lease for `fence` has ended.
    async fn lease_lost(&self, fence: Fence) {
        while let Some((now, left)) = self.leader_lease()
            && now == fence
            && !left.is_zero()
        {
            Runtime::sleep(left.min(self.ctx.heartbeat())).await;
        }
    }

    /// The fence of this leadership, and the remaining lease time. `None` if this node does not lead, is no longer a
    /// voter, is about to transfer leadership, or leads a cluster that it should not have bootstrapped.
    fn leader_lease(&self) -> Option<(Fence, Duration)> {
        if self.life.is_stopping() || self.cluster.fenced_reason().is_some() {
            return None;
        }
        let (term, confirmed) = self.ctx.consensus.progress().quorum_acked()?;
        if self.is_transferring(term) {
            return None;
        }
        let state = self.ctx.store.view();
        // Until an entry of this term is applied, earlier changes, such as a restore, may be unapplied.
        state.applied().filter(|applied| applied.term == term)?;
        // Soon after a leader has removed itself, consensus transfers the leadership, and waits for no task.
        let is_voter = self.ctx.consensus.members().voters().any(|voter| voter == self.ctx.node_id());
        if !is_voter {
            return None;
        }
        let token = fenced(state.restores(), term);
        let until = confirmed + self.lease_length();
        Some((Fence { token }, until.saturating_duration_since(Moment::now())))
    }

    /// How long a confirmation lasts. A voter that announces no promise must have the same minimum timeout.
    fn lease_length(&self) -> Duration {
        let own = Duration::from_millis(self.ctx.config.timing.election_timeout_min_ms());
        let members = self.ctx.consensus.members();
        let peers = self.tracker.members();
        let shortest = members.voters().filter_map(|id| peers.get(&id)?.promise).fold(own, Duration::min);
        shortest * (1000 - CLOCK_DRIFT_PER_MILLE as u32) / 1000
    }

    /// Waits until this node holds the leader lease.
    async fn wait_for_lease(&self) -> Result<Fence, StopError> {
        let mut stopped = self.life.stopped().boxed();
        let mut has_warned = false;
        loop {
            if let Some((fence, left)) = self.leader_lease()
                && !left.is_zero()
            {
                return Ok(fence);
            }
            let round_trip = self.ctx.round_trip();
            if !has_warned && self.ctx.is_leader() && 2 * round_trip + self.ctx.heartbeat() > self.lease_length() {
                has_warned = true;
                tracing::warn!(
                    "a task on the leader waits for its lease, which is too short for round trips or pauses of {} ms: \
                     give every node a minimum election timeout of at least {} ms",
                    round_trip.as_millis(),
                    (3 * (round_trip + self.ctx.heartbeat())).as_millis(),
                );
            }
            let pause = Runtime::sleep(self.ctx.heartbeat());
            if let Select2::Second(ended) = Runtime::select2(pause, stopped.as_mut()).await {
                return ended.and(Err(StopError::Stopped));
            }
        }
    }
}
