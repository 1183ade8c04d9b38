//! Proves that a timeline can be restored: reads every object, replays the log, and compares every digest.

use std::path::Path;
use std::sync::Arc;

use futures_util::TryStreamExt;
use futures_util::future::BoxFuture;
use quorate_core::StateMachine;
use quorate_core::archive::{BaseName, ObjectName, PlanError, Target, Timeline, TimelineId, Window};
use quorate_core::snapshot::BackupVerifier;

use super::scratch::{Checkpoint, LogCursor, ScratchStore};
use super::{Archive, ArchiveError};
use crate::sync::lock;

/// How much of a timeline to [verify](Archive::verify).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum VerifyScope {
    /// Everything from the oldest base on.
    All,
    /// What a restore of the newest state reads.
    Newest,
}

/// What [`Archive::verify`] has found intact.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Verified {
    /// The timeline.
    pub timeline: TimelineId,
    /// The states that can be restored.
    pub window: Window,
    /// The number of objects that were read.
    pub objects: usize,
    /// Their size.
    pub bytes: u64,
}

impl Archive {
    /// Verifies the newest [timeline](Self::timeline). `scratch` must be an empty or missing directory with room for
    /// the state. Nothing is written to the archive.
    ///
    /// # Errors
    /// The first object that is not intact. A gap is an error, too, but only after all objects have been verified.
    pub async fn verify(
        &self,
        machine: impl StateMachine,
        scope: VerifyScope,
        scratch: &Path,
    ) -> Result<Verified, ArchiveError> {
        self.verify_boxed(Arc::new(machine), scope, scratch).await
    }

    fn verify_boxed<'a>(
        &'a self,
        machine: Arc<dyn StateMachine>,
        scope: VerifyScope,
        scratch: &'a Path,
    ) -> BoxFuture<'a, Result<Verified, ArchiveError>> {
        Box::pin(async move {
            let timeline = self.objects_within(scope).await?;
            lock(&self.progress).total_bytes = timeline.bytes();
            let scratch = ScratchStore::in_empty_dir(self, machine, scratch).await?;
            let windows = timeline.windows();
            for window in &windows {
                self.verify_window(&scratch, &timeline, *window).await?;
            }
            if let Some(name) = &timeline.unknown_object {
                return Err(self.unavailable(PlanError::UnknownObject(name.clone())));
            }
            if let Some(gap) = windows.iter().find_map(|window| timeline.gap_after(*window)) {
                return Err(self.unavailable(PlanError::Missing(gap)));
            }
            let objects = timeline.bases.len() + timeline.logs.len();
            Ok(Verified { timeline: timeline.id, window: windows[0], objects, bytes: timeline.bytes() })
        })
    }

    /// The timeline from the first base in the scope on.
    async fn objects_within(&self, scope: VerifyScope) -> Result<Timeline, ArchiveError> {
        let catalog = self.catalog().await?;
        let mut timeline =
            catalog.choose(self.timeline, Target::Newest).map_err(|error| self.unavailable(error))?.clone();
        if scope == VerifyScope::Newest {
            timeline.bases.drain(..timeline.bases.len().saturating_sub(1));
        }
        let first = timeline.bases.first().ok_or_else(|| self.unavailable(PlanError::NoBase(timeline.id)))?;
        timeline.logs = timeline.logs_after(first.name.point.index).to_vec();
        Ok(timeline)
    }

    /// Replays a window from its first base. The replay must pass through the states of its other bases.
    async fn verify_window(
        &self,
        scratch: &ScratchStore,
        timeline: &Timeline,
        window: Window,
    ) -> Result<(), ArchiveError> {
        let indexes = window.start.index..=window.end.index;
        let mut bases = timeline.bases.iter().map(|base| base.name).filter(|base| indexes.contains(&base.point.index));
        scratch.load(timeline.id, bases.next().expect("a window starts with a base")).await?;
        let mut base_checkpoints = Vec::new();
        for base in bases {
            base_checkpoints.push(self.verify_base(timeline.id, base).await?);
        }
        let logs = timeline.logs_after(window.start.index).iter().filter(|log| log.name.last.index <= window.end.index);
        let mut readers = self.read_logs(timeline.id, logs.copied().collect());
        while let Some(reader) = readers.try_next().await? {
            let applied = scratch.applied();
            let entries = reader.name.first..=reader.name.last.index;
            let mut log = LogCursor::new(reader);
            // Otherwise it only repeats what overlapping objects have.
            if entries.contains(&(applied + 1)) {
                let mut checkpoints = log.checkpoints_after(applied);
                checkpoints.extend(base_checkpoints.extract_if(.., |base| base.point.index <= *entries.end()));
                checkpoints.sort_by_key(|checkpoint| checkpoint.point.index);
                for checkpoint in checkpoints {
                    scratch.apply_up_to(&mut log, checkpoint.point.index).await?;
                    scratch.check(checkpoint)?;
                }
            }
            log.finish().await?;
        }
        Ok(())
    }

    /// Verifies the checksums of a base, and returns its digest.
    async fn verify_base(&self, timeline: TimelineId, base: BaseName) -> Result<Checkpoint, ArchiveError> {
        let source = ObjectName::Base(timeline, base);
        let (mut object, _) = self.read_object(source).await?;
        let mut verifier = BackupVerifier::default();
        while let Some(block) = object.next_block().await? {
            verifier.push(&block).map_err(|error| object.invalid(error))?;
        }
        verifier.finish().map_err(|error| object.invalid(error))?;
        let digest = verifier.manifest().expect("a complete backup has a manifest").digest;
        Ok(Checkpoint { point: base.point, digest, source })
    }
}
