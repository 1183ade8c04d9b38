//! Notices a disk that hangs or is full, a directory that is gone, and a store that has failed.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::disk::Disk;

use super::base::Base;
use super::disk::Compaction;
use super::leadership::Leaders;
use super::lifecycle::Lifecycle;
use crate::jobs::lock;
use crate::node::StopError;
use crate::platform::{AsyncRuntime, Platform};

/// Between two looks.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A disk that has not written an entry after this many looks hangs.
const HANGS_AFTER: u32 = 3;

/// See the [module](self).
pub(crate) struct DiskWatch<P: Platform> {
    pub(super) base: Arc<Base<P>>,
    pub(super) life: Arc<Lifecycle<P>>,
    pub(super) compaction: Arc<Compaction<P>>,
    pub(super) leaders: Arc<Leaders<P>>,
}

impl<P: Platform> DiskWatch<P> {
    /// Hands leadership over while the disk hangs. A leader needs no disk to send heartbeats, nor to commit what the others write:
    /// it would lead permanently, and take no more writes once too many wait for its disk.
    pub(crate) async fn watch_hanging_disk(&self) {
        let (mut first, mut looks) = (None, 0);
        loop {
            P::Runtime::sleep(LOOK_EVERY).await;
            let before = std::mem::replace(&mut first, self.base.log.first_unflushed());
            looks = if first.is_some() && first == before { looks + 1 } else { 0 };
            if looks >= HANGS_AFTER && !self.life.is_stopping() {
                tracing::warn!(seconds = looks, "the disk of this node hangs: an entry of the log waits to be written");
                self.leaders.step_aside().await;
            }
        }
    }

    /// Stops the node when its directory was deleted or replaced. Its open files can still be written and synced then, but a
    /// restart would not find them: nothing in them may be acknowledged. And when another process has taken the lock of the
    /// directory: then nothing more may be written there.
    pub(crate) async fn watch_directory(&self) {
        // On the store's worker, the check would wait for commits.
        let (Some(dir), Some(jobs)) = (self.base.config.storage.dir(), self.base.log.jobs()) else { return };
        loop {
            P::Runtime::sleep(LOOK_EVERY).await;
            let (held, path) = (self.base.dir.lock.clone(), dir.to_owned());
            let look = move |disk: &P::Disk| match &*lock(&held) {
                Some(held) if !disk.holds(&path, held)? => Ok(Some(StopError::DirectoryGone(path))),
                Some(held) if disk.is_taken(&path, held)? => Ok(Some(StopError::LockLost(path))),
                _ => Ok::<_, io::Error>(None),
            };
            match jobs.run(look).await {
                Ok(Ok(Some(error))) if !self.life.is_stopping() => {
                    let is_taken = matches!(error, StopError::LockLost(_));
                    self.life.fail(error);
                    if is_taken {
                        self.base.log.give_up("another process has locked the data directory");
                        self.base.store.close().await;
                    }
                    self.base.consensus.shutdown().await;
                    return;
                }
                // An error proves nothing: the next round checks again.
                Ok(_) => {}
                Err(_) => return,
            }
        }
    }

    /// Stops the node when its store fails, even if only a read has failed.
    pub(crate) async fn watch_store(&self) {
        let error = self.base.store.failed().await;
        self.base.store.mark_damaged().await;
        self.life.fail(StopError::from(&error));
        // It neither leads nor votes from here on.
        self.base.consensus.shutdown().await;
    }

    /// While the disk is full: hands leadership over, and frees space.
    pub(crate) async fn watch_full_disk(&self) {
        let (Some(reserve), Some(jobs)) = (&self.base.dir.reserve, self.base.log.jobs()) else { return };
        loop {
            P::Runtime::sleep(LOOK_EVERY).await;
            if !reserve.is_full() && reserve.is_sparse() {
                let looked = reserve.clone();
                if jobs.run(move |_| looked.look()).await.is_err() {
                    return;
                }
            }
            if !reserve.is_full() {
                continue;
            }
            if !self.life.is_stopping() {
                // First, since a full disk may hang as well.
                self.leaders.step_aside().await;
            }
            self.compaction.cut_log().await;
            self.base.log.make_room();
            let refilled = reserve.clone();
            match jobs.run(move |_| refilled.refill()).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => {
                    self.life.fail(StopError::Storage(format!("cannot refill the reserve for a full disk: {error}")));
                    self.base.consensus.shutdown().await;
                    return;
                }
                Err(_) => return,
            }
        }
    }
}
