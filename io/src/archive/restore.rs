//! Turns a replayed state into the start of a new cluster, whose revisions and fencing tokens exceed all earlier ones.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, stream};
use quorate_core::StateMachine;
use quorate_core::archive::{ObjectName, Point, RestoreName, Target, TimelineId};
use quorate_core::state_keys::{RESTORES, stored};

use super::replay::{PinnedState, Replayed};
use super::scratch::ScratchStore;
use super::{Archive, ArchiveError};
use crate::disk::jobs::Jobs;
use crate::node::{NodeConfig, RestoreError, Restored, in_empty_dir, restore_into};
use crate::platform::{AsyncRuntime, Runtime};
use crate::snapshot::SnapshotParts;
use crate::sync::lock;

/// An ordinary [backup](crate::Node::backup) of a replayed state.
#[non_exhaustive]
pub struct ArchiveBackup {
    /// Its content, which [`restore`](crate::restore) accepts.
    pub pieces: BoxStream<'static, io::Result<Bytes>>,
    /// See [`ArchiveRestored::unrecorded`].
    pub unrecorded: Option<io::Error>,
    /// See [`ArchiveRestored::enabled_authentication`].
    pub enabled_authentication: bool,
}

/// The result of [`Archive::restore`].
#[derive(Debug)]
#[non_exhaustive]
pub struct ArchiveRestored {
    /// The new cluster.
    pub restored: Restored,
    /// The timeline that it is from.
    pub timeline: TimelineId,
    /// The state that it starts with.
    pub point: Point,
    /// Why the archive has no record of this restore, for example because the credentials cannot write. Until the new
    /// cluster has uploaded to the same archive, another restore could then repeat its revisions and fencing tokens.
    pub unrecorded: Option<io::Error>,
    /// Whether the restore has enabled the key-value store's authentication, because the cluster did so after this
    /// state. If the state has no root, the new cluster serves nobody until a node starts with root's password.
    pub enabled_authentication: bool,
}

impl Archive {
    /// Restores the target into the data directory of `config`, as [`restore`](crate::restore) does with a backup.
    /// Meanwhile the directory needs room for the state twice.
    ///
    /// # Errors
    /// See [`ArchiveError`]. An earlier state is never restored instead of the target. After an error the directory
    /// belongs to no node, and the restore can be retried.
    pub async fn restore(
        &self,
        config: &NodeConfig,
        machine: impl StateMachine,
        target: Target,
    ) -> Result<ArchiveRestored, ArchiveError> {
        self.restore_boxed(config, Arc::new(machine), target).await
    }

    fn restore_boxed<'a>(
        &'a self,
        config: &'a NodeConfig,
        machine: Arc<dyn StateMachine>,
        target: Target,
    ) -> BoxFuture<'a, Result<ArchiveRestored, ArchiveError>> {
        Box::pin(async move {
            let config = &config.clone().with_defaults().map_err(RestoreError::from)?;
            let located = self.locate(target).await?;
            let fill = |dir, jobs: Jobs| {
                async move {
                    let layout = machine.layout();
                    // The marker of the restore covers these files, and this worker removes them before the marker.
                    let scratch = ScratchStore::create(self, machine, dir, jobs.clone()).await?;
                    let replayed = self.replay_in(scratch, located).await?;
                    let timeline = replayed.timeline();
                    let point = replayed.point();
                    let ArchiveBackup { pieces, unrecorded, enabled_authentication } = replayed.into_backup().await?;
                    let restored = restore_into(&self.disk, config, Some(layout), dir, &jobs, pieces).await?;
                    Ok(ArchiveRestored { restored, timeline, point, unrecorded, enabled_authentication })
                }
            };
            in_empty_dir(&self.disk, config, fill).await
        })
    }
}

impl Replayed {
    /// The state as a backup, for a restore on every member. Like [`Archive::restore`], this records in the archive
    /// that a new cluster starts. So use each such backup for only one cluster.
    ///
    /// # Errors
    /// The temporary files cannot be read, the archive cannot be listed, or
    /// [`AuthenticationUnknown`](ArchiveError::AuthenticationUnknown).
    pub async fn into_backup(self) -> Result<ArchiveBackup, ArchiveError> {
        let enabling_row = self.enabling_row().await?;
        let enabled_authentication = enabling_row.is_some();
        let Self { archive, located, state: PinnedState { mut manifest, mut chunks, view }, scratch, .. } = self;
        // Another restore may have finished during the replay.
        let records = archive.catalog_of(RestoreName::PREFIX).await?;
        let used = located.revision_max.max(records.revision_max());
        let restores = view.restores().max(located.restores_max.max(records.restores_max()).into());
        let skip = scratch.store.skip_revisions(&view, used, restores + 1)?;
        let rows = skip.rows.into_iter().chain(enabling_row);
        let mut rows: BTreeMap<_, _> = rows.map(|(key, row)| (Bytes::copy_from_slice(&stored(&key)), row)).collect();
        // The new cluster counts its own restore.
        rows.insert(Bytes::from_static(&RESTORES), Bytes::copy_from_slice(&restores.to_le_bytes()));
        chunks.replace_rows(rows);
        // The new cluster starts with this version, and an older one would ignore the skipped revisions.
        for member in manifest.membership.membership.members.values_mut() {
            member.machine_version = scratch.store.machine_version();
        }

        let restores = u16::try_from(restores + 1).unwrap_or(u16::MAX);
        let record = ObjectName::Restore(RestoreName { restores, first_revision: skip.first_revision });
        let unrecorded = archive.bucket.put(&record.to_string(), stream::empty().boxed()).await.err();

        let reading = read_ahead(SnapshotParts::new((manifest, chunks)));
        let pieces = stream::try_unfold((reading, scratch, archive), |(reading, scratch, archive)| async move {
            let (piece, parts) = reading.await?;
            let Some(piece) = piece? else { return Ok(None) };
            lock(&archive.progress).written_bytes += piece.len() as u64;
            Ok(Some((piece, (read_ahead(parts), scratch, archive))))
        });
        Ok(ArchiveBackup { pieces: pieces.boxed(), unrecorded, enabled_authentication })
    }
}

type NextPiece = (io::Result<Option<Bytes>>, SnapshotParts);

/// Reads the next piece while the previous one is written.
fn read_ahead(mut parts: SnapshotParts) -> BoxFuture<'static, io::Result<NextPiece>> {
    let reading = Runtime::spawn(Runtime::spawn_blocking(move || (parts.next_bytes(), parts)));
    Box::pin(async move { reading.await.map_err(|error| io::Error::other(error.to_string()))? })
}

impl fmt::Debug for ArchiveBackup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ArchiveBackup").field("unrecorded", &self.unrecorded).finish_non_exhaustive()
    }
}
