//! Reads a backup into a store, as the state of a new cluster. The state gets a log id in term 0, so that every entry
//! of that cluster is newer.

use std::io;
use std::pin::pin;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use quorate_core::bootstrap::BootstrapRecord;
use quorate_core::snapshot::{Manifest, Part, PartReader, SnapshotError};
use quorate_core::{Digest, FEATURE_LEVEL, LogId, StoredMembership};

use crate::snapshot::{ReceivedSnapshot, SnapshotReceiver};
use crate::store::StoreError;

pub(crate) enum ImportError {
    Read(io::Error),
    Corrupt(SnapshotError),
    Store(StoreError),
}

impl From<StoreError> for ImportError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Snapshot(error) => Self::Corrupt(error),
            error => Self::Store(error),
        }
    }
}

/// Writes a backup to the receiver that `stage` returns, for the cluster that `record` bootstraps. Also returns the
/// number of pairs.
pub(crate) async fn import_backup(
    record: &BootstrapRecord,
    backup: impl Stream<Item = io::Result<Bytes>>,
    stage: impl Fn(Manifest) -> SnapshotReceiver,
) -> Result<(ReceivedSnapshot, u64), ImportError> {
    receive_backup(backup, |manifest| stage(restored_manifest(&manifest, record))).await
}

/// As [`import_backup`], but with the backup's own manifest.
pub(crate) async fn receive_backup(
    backup: impl Stream<Item = io::Result<Bytes>>,
    stage: impl Fn(Manifest) -> SnapshotReceiver,
) -> Result<(ReceivedSnapshot, u64), ImportError> {
    let mut backup = pin!(backup);
    let mut reader = PartReader::default();
    let mut receiver = None;
    let mut received = None;
    let mut pairs = 0;
    while let Some(bytes) = backup.next().await {
        reader.push(&bytes.map_err(ImportError::Read)?);
        while let Some(part) = reader.next_part().map_err(ImportError::Corrupt)? {
            match (part, receiver.take()) {
                (Part::Manifest(manifest), _) => receiver = Some(stage(manifest)),
                (Part::Chunk(chunk), Some(mut active)) => {
                    pairs += active.write_chunk(chunk).await?;
                    receiver = Some(active);
                }
                (Part::Trailer(trailer), Some(mut active)) => received = Some(active.complete(trailer).await?),
                // The reader returns the manifest first, and nothing after the trailer.
                (Part::Chunk(_) | Part::Trailer(_), None) => {}
            }
        }
    }
    reader.finish().map_err(ImportError::Corrupt)?;
    Ok((received.ok_or(StoreError::Stopped)?, pairs))
}

/// The manifest for the new cluster: the bootstrap membership, and an applied entry that precedes all new entries.
fn restored_manifest(manifest: &Manifest, record: &BootstrapRecord) -> Manifest {
    // Index 0 is the first entry of every cluster.
    let applied = Some(LogId::new(0, manifest.applied.map_or(1, |id| id.index.max(1))));
    // The cluster continues with at least the state machine version that produced this state.
    let made_by = &manifest.membership.membership;
    let record = record.clone().with_versions(made_by.machine_version(), made_by.feature_level().max(FEATURE_LEVEL));
    let membership = StoredMembership { log_id: applied, membership: record.membership() };
    // A state from etcd has no digest. All members start with this state, so they can start one.
    let digest = if manifest.digest == Digest::UNKNOWN { Digest::NOTHING } else { manifest.digest };
    Manifest { applied, membership, digest }
}
