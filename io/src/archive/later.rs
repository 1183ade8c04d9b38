//! Reads what an archive has after a replayed state, without applying it: a restore often avoids a later entry.

use std::ops::ControlFlow;

use bytes::Bytes;
use futures_util::TryStreamExt;
use quorate_core::Payload;
use quorate_core::archive::{BaseName, ObjectName, Target, Timeline, TimelineId};
use quorate_core::snapshot::BackupVerifier;

use super::replay::Replayed;
use super::{Archive, ArchiveError};
use crate::sync::lock;

/// A part of what followed a state.
#[derive(Clone, Copy, Debug)]
pub enum Later<'a> {
    /// A row of a later state, and its value.
    Row(&'a [u8], &'a Bytes),
    /// A later command.
    Command(&'a Bytes),
}

type Visitor<'a> = dyn FnMut(Later<'_>) -> ControlFlow<()> + Send + 'a;

impl Replayed {
    /// Visits the newest base, if it is later than this state, and then the commands after both. Does the same for the
    /// archive's latest timeline, if that is another one, and no timeline was chosen.
    ///
    /// # Errors
    /// One of these objects cannot be read.
    #[doc(hidden)]
    pub async fn visit_later(
        &self,
        mut visit: impl FnMut(Later<'_>) -> ControlFlow<()> + Send,
    ) -> Result<ControlFlow<()>, ArchiveError> {
        let archive = &self.archive;
        let catalog = archive.catalog_of("").await?;
        let own = catalog.choose(Some(self.timeline()), Target::Newest).map_err(|error| archive.unavailable(error))?;
        if archive.visit_after(own, Some(self.point.index), &mut visit).await?.is_break() {
            return Ok(ControlFlow::Break(()));
        }
        match catalog.choose(archive.timeline, Target::Newest) {
            Ok(latest) if latest.id != own.id => archive.visit_after(latest, None, &mut visit).await,
            _ => Ok(ControlFlow::Continue(())),
        }
    }
}

impl Archive {
    async fn visit_after(
        &self,
        timeline: &Timeline,
        index: Option<u64>,
        visit: &mut Visitor<'_>,
    ) -> Result<ControlFlow<()>, ArchiveError> {
        let base = timeline.bases.last().filter(|base| Some(base.name.point.index) > index);
        let index = base.map(|base| base.name.point.index).or(index).unwrap_or(0);
        let logs = timeline.logs_after(index);
        let sizes = logs.iter().map(|log| log.bytes).chain(base.map(|base| base.bytes));
        lock(&self.progress).total_bytes += sizes.sum::<u64>();
        if let Some(base) = base
            && self.visit_base(timeline.id, base.name, visit).await?.is_break()
        {
            return Ok(ControlFlow::Break(()));
        }
        let mut readers = self.read_logs(timeline.id, logs.to_vec());
        while let Some(mut reader) = readers.try_next().await? {
            while let Some(entries) = reader.next_entries().await? {
                for entry in entries.iter().filter(|entry| entry.log_id.index > index) {
                    if let Payload::Command(command) = &entry.payload
                        && visit(Later::Command(&command.bytes)).is_break()
                    {
                        return Ok(ControlFlow::Break(()));
                    }
                }
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    async fn visit_base(
        &self,
        timeline: TimelineId,
        base: BaseName,
        visit: &mut Visitor<'_>,
    ) -> Result<ControlFlow<()>, ArchiveError> {
        let (mut object, _) = self.read_object(ObjectName::Base(timeline, base)).await?;
        let mut verifier = BackupVerifier::default();
        let mut flow = ControlFlow::Continue(());
        while flow.is_continue()
            && let Some(block) = object.next_block().await?
        {
            let visited = verifier.push_and_visit_pairs(&block, |row, value| {
                if flow.is_continue() {
                    flow = visit(Later::Row(row, value));
                }
            });
            visited.map_err(|error| object.invalid(error))?;
        }
        Ok(flow)
    }
}
