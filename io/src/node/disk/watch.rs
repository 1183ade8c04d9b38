//! Notices a disk that hangs, a directory that is gone, and a store that has failed.

use std::io;
use std::time::Duration;

use quorate_core::disk::Disk;

use crate::jobs::lock;
use crate::node::{Node, StopError};
use crate::platform::{AsyncRuntime, Platform};

/// Between two looks.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A disk that has not written an entry after this many looks hangs.
const HANGS_AFTER: u32 = 3;

impl<P: Platform> Node<P> {
    /// Hands leadership over while the disk hangs. A leader needs no disk to send heartbeats, nor to commit what the others write:
    /// it would lead permanently, and take no more writes once too many wait for its disk.
    pub(crate) async fn watch_hanging_disk(&self) {
        let (mut first, mut looks) = (None, 0);
        loop {
            P::Runtime::sleep(LOOK_EVERY).await;
            let before = std::mem::replace(&mut first, self.inner.log.first_unflushed());
            looks = if first.is_some() && first == before { looks + 1 } else { 0 };
            if looks >= HANGS_AFTER && !self.is_stopping() {
                tracing::warn!(seconds = looks, "the disk of this node hangs: an entry of the log waits to be written");
                self.step_aside().await;
            }
        }
    }

    /// Stops the node when its directory was deleted or replaced. Its open files can still be written and synced then, but a
    /// restart would not find them: nothing in them may be acknowledged. And when another process has taken the lock of the
    /// directory: then nothing more may be written there.
    pub(crate) async fn watch_directory(&self) {
        let (Some(dir), Some(jobs)) = (self.inner.config.storage.dir(), &self.inner.dir.jobs) else { return };
        loop {
            P::Runtime::sleep(LOOK_EVERY).await;
            let (held, path) = (self.inner.dir.lock.clone(), dir.to_owned());
            let look = move |disk: &P::Disk| match &*lock(&held) {
                Some(held) if !disk.holds(&path, held)? => Ok(Some(StopError::DirectoryGone(path))),
                Some(held) if disk.is_taken(&path, held)? => Ok(Some(StopError::LockLost(path))),
                _ => Ok::<_, io::Error>(None),
            };
            match jobs.run(look).await {
                Ok(Ok(Some(error))) if !self.is_stopping() => {
                    let is_taken = matches!(error, StopError::LockLost(_));
                    self.fail(error);
                    if is_taken {
                        self.inner.log.give_up("another process has locked the data directory");
                        self.inner.store.close().await;
                    }
                    self.inner.consensus.shutdown().await;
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
        let error = self.inner.store.failed().await;
        self.inner.store.mark_damaged().await;
        self.fail(StopError::from(&error));
        // It neither leads nor votes from here on.
        self.inner.consensus.shutdown().await;
    }
}
