//! Drives a rewrite (defragmentation) of the store's files in steps, while commits continue.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{BackgroundKind, StateMachineStore};
use crate::disk::jobs::Priority;
use crate::platform::{Instant, Moment};
use crate::store::{FORMAT_2, Result, RewriteGoal, RewriteResult, RowSizeEstimate, StoreWriter};
use crate::sync::lock;

impl StateMachineStore {
    /// Whether [`rewrite`](Self::rewrite) has work to do. Never waits for the disk.
    pub(crate) fn is_rewrite_due(&self) -> bool {
        self.inner.is_rewriting.load(Ordering::Relaxed) || lock(&self.inner.layers).is_rewrite_due(self.may_convert())
    }

    /// Whether a commit may free a significant amount of disk space.
    pub(crate) fn may_free_much(&self, estimate: RowSizeEstimate) -> bool {
        lock(&self.inner.layers).may_free_much(estimate)
    }

    /// Converts the store to format 2 or collects its garbage, if either is due. Pauses between steps.
    ///
    /// # Errors
    /// The disk is full or fails. The store remains usable unless it has a [`fault`](Self::fault).
    pub async fn rewrite(&self) -> Result<()> {
        self.rewrite_until(None).await
    }

    /// Reclaims nearly all garbage, copying at full speed. Returns once the old files that no view holds are removed.
    ///
    /// # Errors
    /// See [`rewrite`](Self::rewrite).
    pub async fn defragment(&self) -> Result<()> {
        self.rewrite_until(Some(self.inner.next_generation.load(Ordering::Relaxed))).await?;
        if let Some(disk) = &self.inner.disk {
            disk.write(Priority::Low, |_, _| Ok(())).await?;
        }
        Ok(())
    }

    /// Whether all members can read format 2.
    pub(crate) fn may_convert(&self) -> bool {
        self.feature_level() >= FORMAT_2
    }

    async fn rewrite_until(&self, defragment: Option<u64>) -> Result<()> {
        let mut job = self.background_job(BackgroundKind::Rewrite);
        while let Some(took) = self.rewrite_step(defragment).await? {
            if defragment.is_none() {
                job.pause_after(took).await;
            }
        }
        Ok(())
    }

    /// Runs one step, and returns its duration if more are needed. With `defragment`, steps are needed until a thorough
    /// rewrite has produced at least that generation. Several callers may drive the same rewrite, and may be cancelled.
    ///
    /// # Errors
    /// See [`rewrite`](Self::rewrite).
    pub async fn rewrite_step(&self, defragment: Option<u64>) -> Result<Option<Duration>> {
        let Some(disk) = &self.inner.disk else { return Ok(None) };
        self.check()?;
        self.inner.is_rewriting.store(true, Ordering::Relaxed);
        let goal = RewriteGoal { may_convert: self.may_convert(), defragment };
        let step = move |writer: &mut StoreWriter, disk: &_| Ok((Moment::now(), writer.rewrite(disk, goal)?));
        let (started, rewritten) = self.change_files(disk, Priority::Low, step).await?;
        let continues = matches!(rewritten, RewriteResult::Stepped { is_done: false, .. });
        self.inner.is_rewriting.store(continues, Ordering::Relaxed);
        match rewritten {
            RewriteResult::Stepped { is_done, epoch, durable } => {
                lock(&self.inner.layers).rewritten(epoch, durable);
                Ok((!is_done).then(|| started.elapsed()))
            }
            RewriteResult::Abandoned(error) => Err(error),
        }
    }
}
