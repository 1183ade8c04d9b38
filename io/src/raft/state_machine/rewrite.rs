//! Driving a rewrite of the store's files, step by step, while commits go on.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::StateMachineStore;
use crate::jobs::{Priority, lock};
use crate::platform::{AsyncRuntime, Instant, Moment, Platform};
use crate::store::{FORMAT_2, Result, RewriteGoal, RewriteResult, RowSizeEstimate, StoreWriter};

/// After each step, a rewrite that nobody waits for pauses so many times as long as the step took.
const PAUSE_FACTOR: u32 = 3;
/// A step also makes up for the commits during the pause before it. Without this limit, steps and pauses would lengthen each other under load,
/// and commits wait for each step.
const PAUSE_MAX: Duration = Duration::from_millis(500);

impl<P: Platform> StateMachineStore<P> {
    /// Whether [`rewrite`](Self::rewrite) has something to do. It waits for no disk.
    pub(crate) fn is_rewrite_due(&self) -> bool {
        self.inner.is_rewriting.load(Ordering::Relaxed) || lock(&self.inner.layers).is_rewrite_due(self.may_convert())
    }

    /// Whether a commit may free a noticeable amount of disk space.
    pub(crate) fn may_free_much(&self, estimate: RowSizeEstimate) -> bool {
        lock(&self.inner.layers).may_free_much(estimate)
    }

    /// Converts the store to format 2, or reclaims its garbage, if that is due. It pauses between its steps.
    ///
    /// # Errors
    /// The disk lacks space, or fails. The store can be used on, unless it has a [`fault`](Self::fault).
    pub async fn rewrite(&self) -> Result<()> {
        self.rewrite_until(None).await
    }

    /// Reclaims nearly all garbage of the durable state, at full speed. Returns when the old files are removed, except those that a view holds.
    ///
    /// # Errors
    /// As [`rewrite`](Self::rewrite).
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
        while let Some(took) = self.rewrite_step(defragment).await? {
            if defragment.is_none() {
                P::Runtime::sleep((took * PAUSE_FACTOR).min(PAUSE_MAX)).await;
            }
        }
        Ok(())
    }

    /// Does one step. If more are needed, returns how long it took. With `defragment`, steps are needed until a thorough rewrite has made that
    /// generation or a later one. Any number of callers can drive the same rewrite; if one is dropped, the next goes on with it.
    ///
    /// # Errors
    /// As [`rewrite`](Self::rewrite).
    pub async fn rewrite_step(&self, defragment: Option<u64>) -> Result<Option<Duration>> {
        let Some(disk) = &self.inner.disk else { return Ok(None) };
        self.check()?;
        self.inner.is_rewriting.store(true, Ordering::Relaxed);
        let goal = RewriteGoal { may_convert: self.may_convert(), defragment };
        let step = move |writer: &mut StoreWriter<_>, disk: &_| Ok((Moment::<P>::now(), writer.rewrite(disk, goal)?));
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
