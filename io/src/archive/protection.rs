//! Keeps a restore from opening a store whose authentication was enabled after the restored state.
//!
//! What follows that state is read, but not applied: a restore often avoids a later entry.

use bytes::Bytes;
use futures_util::TryStreamExt;
use quorate_core::archive::{BaseName, ObjectName, PlanError, Target, Timeline, TimelineId};
use quorate_core::snapshot::BackupVerifier;
use quorate_core::{Authentication, Payload};

use super::replay::Replayed;
use super::{Archive, ArchiveError};
use crate::sync::lock;

impl Replayed {
    /// The row that enables authentication in this state, if its cluster has enabled it later.
    pub(super) async fn enabling_row(&self) -> Result<Option<(Bytes, Bytes)>, ArchiveError> {
        let Some(authentication) = self.scratch.store.authentication() else { return Ok(None) };
        if self.archive.allows_open || self.query(|state| authentication.is_enabled(state))? {
            return Ok(None);
        }
        match self.is_enabled_later(authentication).await {
            Ok(true) => self.query(|state| Some(authentication.enabling_row(state))),
            Ok(false) => Ok(None),
            Err(error) => Err(ArchiveError::AuthenticationUnknown(Box::new(error))),
        }
    }

    /// Searches this timeline and then, unless a timeline was chosen, the others that no later one has replaced.
    async fn is_enabled_later(&self, authentication: &dyn Authentication) -> Result<bool, ArchiveError> {
        let archive = &self.archive;
        let catalog = archive.catalog_of("").await?;
        let timeline = |id| catalog.choose(Some(id), Target::Newest).map_err(|error| archive.unavailable(error));
        if archive.is_enabled_after(timeline(self.timeline())?, Some(self.point.index), authentication).await? {
            return Ok(true);
        }
        let latest = match catalog.choose(archive.timeline, Target::Newest) {
            Ok(latest) => vec![latest.id],
            Err(PlanError::Ambiguous(ids)) => ids,
            Err(error) => return Err(archive.unavailable(error)),
        };
        for id in latest {
            if id != self.timeline() && archive.is_enabled_after(timeline(id)?, None, authentication).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Archive {
    /// Searches the newest base, if it is later than `index`, and then the commands after both. So it reads at most
    /// what a restore of the newest state does.
    async fn is_enabled_after(
        &self,
        timeline: &Timeline,
        index: Option<u64>,
        authentication: &dyn Authentication,
    ) -> Result<bool, ArchiveError> {
        let base = timeline.bases.last().filter(|base| Some(base.name.point.index) > index);
        let index = base.map(|base| base.name.point.index).or(index).unwrap_or(0);
        let logs = timeline.logs_after(index);
        let sizes = logs.iter().map(|log| log.bytes).chain(base.map(|base| base.bytes));
        lock(&self.progress).total_bytes += sizes.sum::<u64>();
        if let Some(base) = base
            && self.is_enabled_in_base(timeline.id, base.name, authentication).await?
        {
            return Ok(true);
        }
        let mut readers = self.read_logs(timeline.id, logs.to_vec());
        while let Some(mut reader) = readers.try_next().await? {
            while let Some(entries) = reader.next_entries().await? {
                for entry in entries.iter().filter(|entry| entry.log_id.index > index) {
                    if let Payload::Command(command) = &entry.payload
                        && authentication.is_enabled_by_command(&command.bytes)
                    {
                        return Ok(true);
                    }
                }
            }
        }
        Ok(false)
    }

    async fn is_enabled_in_base(
        &self,
        timeline: TimelineId,
        base: BaseName,
        authentication: &dyn Authentication,
    ) -> Result<bool, ArchiveError> {
        let (mut object, _) = self.read_object(ObjectName::Base(timeline, base)).await?;
        let mut verifier = BackupVerifier::default();
        let mut is_enabled = false;
        while !is_enabled && let Some(block) = object.next_block().await? {
            let visited = verifier.push_and_visit_pairs(&block, |row, value| {
                is_enabled |= authentication.is_enabled_by_row(row, value);
            });
            visited.map_err(|error| object.invalid(error))?;
        }
        Ok(is_enabled)
    }
}
