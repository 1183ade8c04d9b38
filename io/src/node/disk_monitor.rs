//! Background tasks that detect a stalled or full disk, a deleted data directory, a lost lock, and failed storage.

use std::io;
use std::time::Duration;

use futures_util::future::join;
use quorate_core::disk::Disk;

use super::inner::NodeInner;
use super::lifecycle::log_failure;
use super::tracker::PeerState;
use crate::node::StopError;
use crate::platform::{AsyncRuntime, DynDisk, Runtime};
use crate::sync::lock;
use crate::tuning::node::LEADERSHIP;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl NodeInner {
    /// Probes an idle disk, and transfers leadership while another voter could commit much faster. Heartbeats need no
    /// disk, so a leader would otherwise lead forever: with a hung disk of its own, until too many writes wait for it,
    /// or with a hung disk in the only quorum that it reaches.
    pub(crate) async fn watch_disk_stall(&self) {
        let mut was_stalled = false;
        let mut polls = 0;
        loop {
            Runtime::sleep(POLL_INTERVAL).await;
            self.ctx.log.probe_if_idle(POLL_INTERVAL);
            was_stalled = self.log_stall(was_stalled);
            // On a hung disk, consensus never reports that the term has ended.
            let is_current = |term: &u64| self.ctx.log.vote().is_some_and(|vote| vote.term == *term);
            let latency = self.ctx.leader_term().filter(is_current).and_then(|_| self.tracker.leading_latency());
            let Some(latency) = latency.filter(|it| LEADERSHIP.sync_latency_max.is_exceeded_by(*it)) else {
                polls = 0;
                continue;
            };
            polls += 1;
            if LEADERSHIP.stall_polls.is_reached_by(polls) && !self.life.is_stopping() {
                // The margin keeps voters with similar disks from passing the leadership around. If shared storage
                // hangs, an idle voter notices it up to three seconds after the leader.
                let is_faster = |peer: &PeerState| peer.leading_latency < latency / 2;
                self.leaders.step_down(|peer| is_faster(peer) && !peer.disk.is_some_and(|it| it.is_overdue())).await;
            }
        }
    }

    /// Returns whether this node's disk is stalled, and logs a change.
    fn log_stall(&self, was_stalled: bool) -> bool {
        let stalled = self.tracker.own_disk().filter(|disk| disk.is_stalled);
        match stalled {
            Some(disk) if !was_stalled => {
                let seconds = disk.expected().as_secs();
                tracing::warn!(seconds, "the disk of this node hangs: a sync of the log outlasts the request timeout");
            }
            None if was_stalled => tracing::info!("the disk of this node no longer hangs"),
            _ => {}
        }
        stalled.is_some()
    }

    /// Stops the node when its directory is deleted or replaced: the open files can still be written and synced, but a
    /// restart would not find them, so nothing in them may be acknowledged. Also stops the node, and all its writes,
    /// when another process has taken the directory's lock.
    pub(crate) async fn watch_directory(&self) {
        // On the store's worker, the check would wait for commits.
        let (Some(dir), Some(jobs)) = (self.ctx.config.storage.dir(), self.ctx.log.jobs()) else { return };
        loop {
            Runtime::sleep(POLL_INTERVAL).await;
            let held = self.ctx.dir.lock.clone();
            let path = dir.to_owned();
            let check = move |disk: &DynDisk| match &*lock(&held) {
                Some(held) if !disk.holds(&path, held)? => Ok(Some(StopError::DirectoryGone(path))),
                Some(held) if disk.is_taken(&path, held)? => Ok(Some(StopError::LockLost(path))),
                _ => Ok::<_, io::Error>(None),
            };
            match jobs.run(check).await {
                Ok(Ok(Some(error))) if !self.life.is_stopping() => {
                    let is_taken = matches!(error, StopError::LockLost(_));
                    self.life.fail(error);
                    if is_taken {
                        self.ctx.log.fence("another process has locked the data directory");
                        self.ctx.store.close().await;
                    }
                    return self.ctx.consensus.shutdown().await;
                }
                // An error proves nothing: the next round checks again.
                Ok(_) => {}
                Err(_) => return,
            }
        }
    }

    /// Stops the node when its log or its store fails, even on a read.
    pub(crate) async fn watch_storage(&self) {
        join(self.watch_log(), self.watch_store()).await;
    }

    /// Consensus notices a failed log only at its next write, and a follower that needs a snapshot makes none.
    async fn watch_log(&self) {
        let error = self.ctx.log.failed().await;
        self.life.fail(log_failure(&self.ctx.config.storage, &error));
        self.ctx.consensus.shutdown().await;
    }

    async fn watch_store(&self) {
        let error = self.ctx.store.failed().await;
        self.ctx.store.mark_corrupt().await;
        self.life.fail(StopError::from(&error));
        // The node must neither lead nor vote from now on.
        self.ctx.consensus.shutdown().await;
    }

    /// While the disk is full: transfers leadership, and frees space.
    pub(crate) async fn watch_full_disk(&self) {
        let (Some(reserve), Some(jobs)) = (&self.ctx.dir.reserve, self.ctx.log.jobs()) else { return };
        loop {
            Runtime::sleep(POLL_INTERVAL).await;
            if !reserve.is_full() && reserve.is_sparse() {
                let checked = reserve.clone();
                if jobs.run(move |_| checked.check_free_space()).await.is_err() {
                    return;
                }
            }
            if !reserve.is_full() {
                continue;
            }
            if !self.life.is_stopping() {
                // First, because a full disk may also stall.
                self.leaders.step_down(|_| true).await;
            }
            self.compaction.purge_for_space().await;
            self.ctx.log.release_spares();
            let refilled = reserve.clone();
            match jobs.run(move |_| refilled.refill()).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => {
                    self.life.fail(StopError::Storage(format!("cannot refill the reserve for a full disk: {error}")));
                    return self.ctx.consensus.shutdown().await;
                }
                Err(_) => return,
            }
        }
    }
}
