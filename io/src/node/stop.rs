//! How a node stops.
//!
//! | step | takes at most |
//! |---|---|
//! | writes under way end | `DRAIN_TIMEOUT` in [`writes`](super::writes) |
//! | a leader hands over | [`TRANSFER_TIMEOUT`] for its turn, and again for the next leader |
//! | a node that a peer has refused sends its last ping | [`SHUTDOWN_TIMEOUT`] |
//! | tasks and connections end | |
//! | consensus ends, then the log, then the store | [`SHUTDOWN_TIMEOUT`] each |
//! | the directory is released, if nothing writes there | |

use std::time::Duration;

use super::inner::NodeInner;
use super::leadership::TRANSFER_TIMEOUT;
use super::lifecycle::log_failure;
use super::{Node, StopError};
use crate::jobs::{Jobs, lock};
use crate::platform::{AsyncRuntime, Platform, Select2};
use crate::raft::log_store::LogStore;
use crate::raft::state_machine::StateMachineStore;

/// Longest wait for each of consensus, the log and the store to end.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

impl<P: Platform> Node<P> {
    /// Hands leadership over, if this node leads and another voter can take it, and goes on as a follower: for a
    /// process that will stop, but has requests to finish first. Writes under way get a moment to be committed before.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// node.resign().await;
    /// // Answer the clients that are still connected. Then:
    /// node.stop().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn resign(&self) {
        if self.inner.life.failure().is_none() && self.inner.ctx.is_leader() {
            let _ = P::Runtime::timeout(TRANSFER_TIMEOUT / 4, self.inner.writes.idle()).await;
            self.inner.leaders.resign(|_, peer, _| peer.reachable).await;
        }
    }

    /// Waits until the node has stopped: because [`stop`](Self::stop) was called, or by itself.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// if let Err(error) = node.stopped().await {
    ///     eprintln!("{error}");
    ///     std::process::exit(error.exit_code().into());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Why it has stopped by itself.
    pub async fn stopped(&self) -> Result<(), StopError> {
        self.inner.life.stopped().await
    }

    /// Stops: refuses new writes, finishes those under way, hands leadership over, stops consensus, makes the log
    /// durable, and releases the directory. Bounded in time: what a hung disk does not finish is left to recovery. May
    /// be called more than once; every call returns when the node has stopped.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// node.stop().await?;
    /// assert!(node.write("too late".into()).await.is_err());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Why the node had stopped by itself, or why its log, store or state machine failed meanwhile. It has stopped all the same.
    pub async fn stop(&self) -> Result<(), StopError> {
        let NodeInner { ctx, life, .. } = &*self.inner;
        if life.mark_stopping() {
            // In a task of its own: a caller that gives up does not leave a half-stopped node.
            let node = self.clone();
            ctx.platform.spawn(async move { node.inner.life.end(node.shut_down().await) });
        }
        let ended = P::Runtime::select2(life.ended(), ctx.platform.ended()).await;
        if let Select2::Second(()) = ended
            && !life.has_ended()
        {
            // That task has ended with the runtime, or runs in another one and does the same.
            life.end(self.shut_down().await);
        }
        life.ended().await
    }

    async fn shut_down(&self) -> Result<(), StopError> {
        let NodeInner { ctx, life, writes, leaders, .. } = &*self.inner;
        let failed = life.failure();
        if failed.is_none() {
            writes.drain().await;
            leaders.resign(|_, _, _| true).await;
        }
        // A peer may also have refused this node during the drain.
        let _ = P::Runtime::timeout(SHUTDOWN_TIMEOUT, life.wait_for_last_ping()).await;
        life.end_tasks();
        if let Some(server) = lock(&ctx.server).take() {
            server.shutdown();
        }
        ctx.transport.shutdown();
        let _ = P::Runtime::timeout(SHUTDOWN_TIMEOUT, ctx.consensus.shutdown()).await;
        let closed = P::Runtime::timeout(SHUTDOWN_TIMEOUT, ctx.log.close()).await;
        let idle =
            P::Runtime::timeout(SHUTDOWN_TIMEOUT, close_storage(&ctx.log, &ctx.store, ctx.dir.jobs.as_ref())).await;
        if idle.is_ok() {
            // Otherwise something may still write there: the directory is not free.
            drop(lock(&ctx.dir.lock).take());
        }
        match (failed, closed) {
            (Some(error), _) => Err(error),
            (None, Ok(Ok(()))) => ctx.store.fault().map_or(Ok(()), |error| Err(StopError::from(&error))),
            (None, Ok(Err(error))) => Err(log_failure(&ctx.config.storage, &error)),
            (None, Err(_)) => Err(StopError::Storage("the disk does not answer".to_owned())),
        }
    }
}

/// Waits until nothing writes in a node's directory any more, even if parts of the node still exist: a snapshot that is being
/// built or received holds the store. The log is closed already.
pub(crate) async fn close_storage<P: Platform>(
    log: &LogStore<P>,
    store: &StateMachineStore<P>,
    jobs: Option<&Jobs<P::Disk>>,
) {
    store.close().await;
    for jobs in jobs.into_iter().chain(log.jobs()) {
        jobs.finish().await;
    }
}
