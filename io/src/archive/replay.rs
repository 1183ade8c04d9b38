//! Replays an archive up to a target.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use futures_util::TryStreamExt;
use futures_util::future::BoxFuture;
use quorate_core::archive::{Plan, PlanError, Point, Target, TimeSearch, TimelineId, Timestamp};
use quorate_core::snapshot::Manifest;
use quorate_core::{StateMachine, StateRef};

use super::scratch::{Checkpoint, LogCursor, ScratchStore};
use super::{Archive, ArchiveError};
use crate::snapshot::ChunkReader;
use crate::store::StoreView;
use crate::sync::lock;

/// A verified state from an archive. Its files are removed when it is dropped.
pub struct Replayed {
    pub(super) archive: Archive,
    pub(super) located: Located,
    pub(super) point: Point,
    pub(super) state: PinnedState,
    pub(super) scratch: ScratchStore,
}

/// Where the target is, and what else the listing has shown.
pub(super) struct Located {
    pub(super) timeline: TimelineId,
    plan: Plan,
    /// `None` for a revision that only the replay can find.
    point: Option<Point>,
    target: Target,
    pub(super) restores_max: u16,
    pub(super) revision_max: u64,
}

/// A durable state, which stays readable while the replay continues.
pub(super) struct PinnedState {
    pub(super) manifest: Manifest,
    pub(super) chunks: ChunkReader,
    pub(super) view: StoreView,
}

impl Archive {
    /// The revision that the store had at a time. It usually downloads only the start of one object.
    ///
    /// # Errors
    /// The archive cannot restore that time, or cannot be read.
    pub async fn point_at(&self, time: Timestamp) -> Result<(TimelineId, Point), ArchiveError> {
        let located = self.locate(Target::Time(time)).await?;
        Ok((located.timeline, located.point.expect("the marks determine the state at a time")))
    }

    /// Builds the target state in `scratch`, which must be an empty or missing directory with room for that state.
    ///
    /// # Errors
    /// See [`ArchiveError`]. An earlier state is never returned instead of the target.
    pub async fn replay(
        &self,
        machine: impl StateMachine,
        target: Target,
        scratch: &Path,
    ) -> Result<Replayed, ArchiveError> {
        self.replay_boxed(Arc::new(machine), target, scratch).await
    }

    fn replay_boxed<'a>(
        &'a self,
        machine: Arc<dyn StateMachine>,
        target: Target,
        scratch: &'a Path,
    ) -> BoxFuture<'a, Result<Replayed, ArchiveError>> {
        Box::pin(async move {
            let located = self.locate(target).await?;
            self.replay_in(ScratchStore::in_empty_dir(self, machine, scratch).await?, located).await
        })
    }

    pub(super) async fn locate(&self, target: Target) -> Result<Located, ArchiveError> {
        let catalog = self.catalog().await?;
        let timeline = catalog.choose(self.timeline, target).map_err(|error| self.unavailable(error))?;
        let mut plan = timeline.plan(target).map_err(|error| self.unavailable(error))?;
        let point = match target {
            Target::Time(time) => {
                let point = self.find_time(timeline.id, &plan, time).await?;
                plan.end_at(point.index);
                Some(point)
            }
            Target::Revision(_) if !plan.logs.is_empty() => None,
            _ => Some(plan.end()),
        };
        let mut progress = lock(&self.progress);
        progress.read_bytes = 0;
        progress.total_bytes = plan.bytes();
        let restores_max = catalog.restores_max();
        Ok(Located { timeline: timeline.id, plan, point, target, restores_max, revision_max: catalog.revision_max() })
    }

    async fn find_time(&self, timeline: TimelineId, plan: &Plan, time: Timestamp) -> Result<Point, ArchiveError> {
        let mut search = TimeSearch::new(time, plan.base.name.point);
        for log in &plan.logs {
            if search.advance_to(log.name.last) {
                continue;
            }
            let reader = self.read_logs(timeline, vec![*log]).try_next().await?.expect("one object was requested");
            search.add_marks(&reader.marks);
            if search.is_finished() {
                break;
            }
        }
        search.result().map_err(|error| self.unavailable(error))
    }

    pub(super) async fn replay_in(&self, scratch: ScratchStore, located: Located) -> Result<Replayed, ArchiveError> {
        scratch.load(located.timeline, located.plan.base.name).await?;
        let (point, state) = self.replay_log(&scratch, &located).await?;
        Ok(Replayed { archive: self.clone(), located, point, state, scratch })
    }

    async fn replay_log(
        &self,
        scratch: &ScratchStore,
        located: &Located,
    ) -> Result<(Point, PinnedState), ArchiveError> {
        let reached = || located.point.filter(|point| point.index == scratch.applied());
        let mut readers = self.read_logs(located.timeline, located.plan.logs.clone());
        while reached().is_none() {
            let Some(reader) = readers.try_next().await? else {
                // Only a replay that ignores the digests can miss a revision that the archive has.
                let newest = Point { revision: scratch.revision()?, ..located.plan.end() };
                return Err(self.unavailable(PlanError::TooNew { target: located.target, newest }));
            };
            let mut log = LogCursor::new(reader);
            for checkpoint in log.checkpoints_after(scratch.applied()) {
                if let Target::Revision(revision) = located.target
                    && checkpoint.point.revision >= revision
                {
                    return self.replay_to_revision(scratch, log, revision, checkpoint).await;
                }
                scratch.apply_up_to(&mut log, checkpoint.point.index).await?;
                scratch.check(checkpoint)?;
                if reached().is_some() {
                    break;
                }
            }
            log.finish().await?;
        }
        Ok((reached().expect("the loop has ended"), pin(scratch).await?))
    }

    /// Applies one entry at a time until the revision is reached. That state has no digest of its own, so the replay
    /// then continues to the next checkpoint.
    async fn replay_to_revision(
        &self,
        scratch: &ScratchStore,
        mut log: LogCursor,
        revision: u64,
        checkpoint: Checkpoint,
    ) -> Result<(Point, PinnedState), ArchiveError> {
        let mut before = scratch.revision()?;
        let mut after = before;
        while after < revision && scratch.applied() < checkpoint.point.index {
            scratch.apply_up_to(&mut log, scratch.applied() + 1).await?;
            before = after;
            after = scratch.revision()?;
        }
        let point = Point { index: scratch.applied(), revision, time: checkpoint.point.time };
        let state = pin(scratch).await?;
        scratch.apply_up_to(&mut log, checkpoint.point.index).await?;
        scratch.check(checkpoint)?;
        log.finish().await?;
        if after != revision {
            return Err(self.unavailable(PlanError::SkippedRevision { revision, before, after }));
        }
        Ok((point, state))
    }
}

async fn pin(scratch: &ScratchStore) -> Result<PinnedState, ArchiveError> {
    scratch.store.commit_replayed().await?;
    let (manifest, chunks) = scratch.store.durable_state();
    Ok(PinnedState { manifest, chunks, view: scratch.store.view() })
}

impl Replayed {
    /// The timeline that it is from.
    pub fn timeline(&self) -> TimelineId {
        self.located.timeline
    }

    /// Its revision and time.
    pub fn point(&self) -> Point {
        self.point
    }

    /// Reads the state. This blocks on the disk.
    ///
    /// # Errors
    /// The temporary files cannot be read.
    pub fn query<T>(&self, read: impl FnOnce(&dyn StateRef) -> T) -> Result<T, ArchiveError> {
        Ok(self.state.view.query(|state| read(state))?)
    }
}

impl fmt::Debug for Replayed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replayed").field("timeline", &self.timeline()).field("point", &self.point).finish()
    }
}
