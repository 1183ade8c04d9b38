//! Work that only the leader of the cluster does.
//!
//! A leader that is cut off believes that it leads until it hears of another leader. So what counts is when a quorum has last
//! confirmed it. Voters elect no other node for the shortest election timeout after they have heard from a leader, and the time
//! of a confirmation is that of the request that it answers (Raft §6.4.1, leases): within that time, by clocks that may drift
//! apart by [`CLOCK_DRIFT_PER_MILLE`], there is no other leader. There are two exceptions. A leader that hands leadership over ends
//! its tasks first. And voters do not wait for a leader whose machine refuses their connections, as after the end of its process:
//! if in fact a firewall refuses them, the old leader goes on for up to a heartbeat.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::FutureExt;
use quorate_core::config::CLOCK_DRIFT_PER_MILLE;
use quorate_core::fenced;

use super::LeaderState;
use crate::node::{Node, StopError};
use crate::platform::{AsyncRuntime, Instant, Moment, Platform, Select2};
use crate::sync::CountGuard;

/// A fencing token: proves a leadership to systems outside of the cluster.
///
/// A task whose whole machine was paused may go on for a moment after another node has begun to lead. So a system that the task
/// changes must refuse a token that is less than one that it has seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Fence {
    /// Greater with every leadership, also after the cluster was [restored](quorate_core::Context::restores): then the terms begin again.
    pub token: u64,
}

impl<P: Platform> Node<P> {
    /// Runs `task` while this node leads and a quorum has recently confirmed it, and drops it when that ends. When the node leads
    /// again, `task` is called again. Once the task completes, its result is returned.
    ///
    /// All nodes may call it: one of them runs the task. The task is dropped at an `.await`: what it does between two of them is not
    /// interrupted, and must take much less than an election timeout.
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
    /// The node has stopped, by itself or not.
    pub async fn while_leader<T: Send, F>(&self, mut task: impl FnMut(Fence) -> F) -> Result<T, StopError>
    where
        F: Future<Output = T> + Send,
    {
        loop {
            let fence = self.inner.leaders.wait_for_lease().await?;
            let _running = CountGuard::new(&self.inner.leaders.tasks);
            if let Select2::First(done) = P::Runtime::select2(task(fence), self.inner.leaders.lease_lost(fence)).await {
                return Ok(done);
            }
        }
    }
}

impl<P: Platform> LeaderState<P> {
    /// Waits until no task of [`while_leader`](Node::while_leader) runs here, but not for long.
    pub(crate) async fn await_leader_tasks(&self) {
        for _ in 0..8 {
            if self.tasks.load(Ordering::Acquire) == 0 {
                return;
            }
            P::Runtime::sleep(self.ctx.heartbeat() / 4).await;
        }
    }

    /// Returns when it is no longer certain that this node leads in that term.
    async fn lease_lost(&self, fence: Fence) {
        while let Some((now, left)) = self.leader_lease()
            && now == fence
            && !left.is_zero()
        {
            P::Runtime::sleep(left.min(self.ctx.heartbeat())).await;
        }
    }

    /// The term in which this node leads, and for how long no other node can; `None` if it does not lead, is about to hand over, or
    /// leads a cluster that it should not have bootstrapped.
    fn leader_lease(&self) -> Option<(Fence, Duration)> {
        if self.life.is_stopping() || self.is_transferring() || self.cluster.fenced_reason().is_some() {
            return None;
        }
        let timing = &self.ctx.config.timing;
        let lease = timing.election_timeout_min_ms() * (1000 - CLOCK_DRIFT_PER_MILLE) / 1000;
        let (term, confirmed) = self.ctx.consensus.progress().quorum_acked()?;
        let state = self.ctx.store.view();
        // Before that, what was done last may not be applied, such as a restore.
        state.applied().filter(|applied| applied.term == term)?;
        let token = fenced(state.restores(), term);
        let until = confirmed + Duration::from_millis(lease);
        Some((Fence { token }, until.saturating_duration_since(Moment::<P>::now())))
    }

    /// Waits until this node leads, and a quorum has recently confirmed it.
    async fn wait_for_lease(&self) -> Result<Fence, StopError> {
        let mut stopped = self.life.stopped().boxed();
        loop {
            if let Some((fence, left)) = self.leader_lease()
                && !left.is_zero()
            {
                return Ok(fence);
            }
            let pause = P::Runtime::sleep(self.ctx.heartbeat());
            if let Select2::Second(ended) = P::Runtime::select2(pause, stopped.as_mut()).await {
                return ended.and(Err(StopError::Stopped));
            }
        }
    }
}
