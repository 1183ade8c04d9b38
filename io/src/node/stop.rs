//! Graceful shutdown.
//!
//! | step | takes at most |
//! |---|---|
//! | writes in flight drain | `STOP.drain_timeout` |
//! | a leader transfers leadership | `LEADERSHIP.transfer_timeout` for the permit, and again for the transfer |
//! | a node that still leads archives its last writes | `ARCHIVER.flush_timeout` |
//! | a node that a peer has rejected sends its last ping | `STOP.step_timeout` |
//! | tasks and connections end | |
//! | the store commits what is applied | `STOP.step_timeout` |
//! | consensus stops, then the log, then the store and the log's mark | `STOP.step_timeout` each |
//! | the directory is unlocked, if no write is pending | |

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join};
use quorate_core::probe;

use super::disk::durable_state;
use super::inner::NodeInner;
use super::lifecycle::log_failure;
use super::{Node, StopError};
use crate::disk::jobs::Jobs;
use crate::platform::{AsyncRuntime, Platform, Runtime, Select2};
use crate::raft::log_store::LogStore;
use crate::raft::state_machine::StateMachineStore;
use crate::sync::lock;
use crate::transport::{PeerClient, PeerTarget};
use crate::tuning::node::{LEADERSHIP, STOP};

impl<P: Platform> Node<P> {
    /// Transfers leadership, if this node leads and another voter is available, and continues as a follower. For a
    /// process that must finish requests before it stops. Writes in flight get a moment to commit first.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// node.resign().await;
    /// // Finish the requests of connected clients. Then:
    /// node.stop().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn resign(&self) {
        if self.inner.life.failure().is_none() && self.inner.ctx.is_leader() {
            let _ = Runtime::timeout(LEADERSHIP.transfer_timeout.get() / 4, self.inner.writes.idle()).await;
            self.inner.leaders.resign(|_, peer, _| peer.reachable).await;
        }
    }

    /// Waits until the node has stopped, after [`stop`](Self::stop) or a failure.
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
    /// The failure that stopped the node.
    pub async fn stopped(&self) -> Result<(), StopError> {
        self.inner.life.stopped().await
    }

    /// Stops gracefully: rejects new writes, drains those in flight, transfers leadership, commits the store, stops
    /// consensus, syncs the log, and unlocks the directory. Takes bounded time: what a stalled disk does not finish is
    /// left to recovery. Idempotent; every call returns when the node has stopped.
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
    /// The node had already failed, or its log, store or state machine failed meanwhile. It has stopped regardless.
    pub async fn stop(&self) -> Result<(), StopError> {
        let NodeInner { ctx, life, .. } = &*self.inner;
        if life.mark_stopping() {
            // Spawned, so that a cancelled caller does not leave a half-stopped node.
            ctx.platform.spawn(self.inner.clone().stop());
        }
        let ended = Runtime::select2(life.ended(), ctx.platform.ended()).await;
        if let Select2::Second(()) = ended
            && !life.has_ended()
        {
            // That task died with the runtime, or runs in another runtime and does the same.
            self.inner.clone().stop().await;
        }
        life.ended().await
    }
}

/// Whether a node that is about to stop was removed. It may not have learned that yet, so it asks its peers, and waits
/// at most `timeout` for them.
pub fn is_removed(node: &Node, timeout: Duration) -> BoxFuture<'_, bool> {
    Box::pin(async move {
        let NodeInner { ctx, life, .. } = &*node.inner;
        if life.is_leaving() || matches!(life.failure(), Some(StopError::Removed(_))) {
            return true;
        }
        let state = ctx.consensus.soft_state();
        let others = state.others().map(|(id, member)| PeerTarget { node: Some(id), addrs: member.peer_addrs.clone() });
        let with_hints = |peer: PeerTarget| PeerTarget { addrs: ctx.transport.addrs(&peer), ..peer };
        let peers: Vec<_> = others.map(with_hints).collect();
        let client = PeerClient::new(ctx.platform.clone(), ctx.identity.clone(), ctx.config.transport.clone());
        client.is_reported_removed(&peers, timeout).await
    })
}

impl NodeInner {
    /// Shuts the node down, and records the outcome.
    fn stop(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move { self.life.end(self.shut_down().await) })
    }

    async fn shut_down(&self) -> Result<(), StopError> {
        let Self { ctx, life, writes, leaders, .. } = self;
        let failed = life.failure();
        if failed.is_none() {
            writes.drain().await;
            leaders.resign(|_, _, _| true).await;
            if let Some(archiver) = &self.archiver {
                archiver.flush().await;
            }
        }
        let timeout = STOP.step_timeout.get();
        // A peer may also have rejected this node during the drain.
        let _ = Runtime::timeout(timeout, life.wait_for_last_ping()).await;
        life.end_tasks();
        if let Some(server) = lock(&ctx.server).take() {
            server.shutdown();
        }
        ctx.transport.shutdown();
        let _ = Runtime::timeout(timeout, self.commit_store()).await;
        ctx.store.set_awaits_repairs(false);
        let _ = Runtime::timeout(timeout, ctx.consensus.shutdown()).await;
        let closed = Runtime::timeout(timeout, ctx.log.close()).await;
        let idle = Runtime::timeout(timeout, close_storage(&ctx.log, &ctx.store, ctx.dir.jobs.as_ref())).await;
        STOP.step_timeout.record(closed.is_err() || idle.is_err());
        if idle.is_ok() {
            // Otherwise a write may still be pending, and the directory must stay locked.
            drop(lock(&ctx.dir.lock).take());
        }
        let closed = closed.map(|closed| closed.and(idle.unwrap_or(Ok(()))));
        match (failed, closed) {
            (Some(error), _) => Err(error),
            (None, Ok(Ok(()))) => ctx.store.fault().map_or(Ok(()), |error| Err(StopError::from(&error))),
            (None, Ok(Err(error))) => Err(log_failure(&ctx.config.storage, &error)),
            (None, Err(_)) => Err(StopError::Storage("the disk does not respond".to_owned())),
        }
    }

    /// Commits the applied entries, so that the log is not their only copy, and the next start need not replay them.
    async fn commit_store(&self) {
        let store = &self.ctx.store;
        let is_writable = self.ctx.config.storage.dir().is_some() && !self.space.disk_full();
        // A commit would queue behind an entry that waits for a corrupt value.
        let is_working = self.life.failure().is_none() && store.awaited_value().is_none();
        if is_writable && is_working && store.applied() > store.durable() {
            probe!("stop: the store is committed");
            // The log has the entries in any case. If the store fails, the stop reports that.
            let _ = durable_state(&self.ctx, &self.space, store.applied()).await;
        }
    }
}

/// Waits until nothing writes to the directory, even if parts of the node still exist: a snapshot that is being built
/// or received holds the store. The log must already be closed.
///
/// # Errors
/// The I/O error that failed the log.
pub(crate) async fn close_storage(log: &LogStore, store: &StateMachineStore, jobs: Option<&Jobs>) -> io::Result<()> {
    let (marked, ()) = join(log.close_mark(), store.close()).await;
    for jobs in jobs.into_iter().chain(log.jobs()) {
        jobs.finish().await;
    }
    marked
}
