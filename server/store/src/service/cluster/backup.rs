//! Backups, and the replicated record of the last one.

use std::io;
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::inside::raft::state_machine::BackgroundJob;
use quorate::{Consistency, SnapshotParts, View};
use quorate_kv::{KvCommand, LastBackup};

use crate::service::{Idempotency, Result, Service, require_data};

/// How long the end of a backup waits for its record, so that the client's next command sees it.
const RECORD_TIMEOUT: Duration = Duration::from_secs(1);

/// Records a backup once it has been sent.
pub(crate) struct BackupRecorder {
    store: Service,
    /// `None` if the wall-clock time is unknown.
    backup: Option<LastBackup>,
}

impl Service {
    /// See [`Node::backup`](quorate::Node::backup).
    pub(crate) async fn backup(&self, consistency: Consistency) -> Result<(SnapshotParts, BackupRecorder)> {
        if consistency == Consistency::Stale {
            require_data(&self.node.read(consistency).await?)?;
        }
        self.bind_before_backup().await;
        let recorder = match self.host() {
            Some(_) => self.backup_recorder(&self.node.read(consistency).await?)?,
            None => BackupRecorder { store: self.as_node(), backup: None },
        };
        let parts = self.node.backup(consistency).await?;
        // Checked afterwards, so that the permissions are no older than the backup.
        self.read_as_root(Consistency::Stale).await?;
        Ok((parts, recorder))
    }

    /// Makes the revision of a restored store jump before it is backed up. Otherwise a restore of that backup would
    /// jump to the same revision, and repeat this cluster's fencing tokens. A backup must also work if no write does.
    pub(crate) async fn bind_before_backup(&self) {
        if self.is_initialized() || !self.node.has_leader() {
            return;
        }
        let bind = async { if self.has_unbound_history().await? { self.initialize().await } else { Ok(()) } };
        if let Err(error) = Box::pin(bind).await {
            tracing::warn!(
                "a backup begins before the store is bound to this cluster; repeat it after a write: {error}"
            );
        }
    }

    /// The recorder of a backup that has all writes of `view`.
    pub(super) fn backup_recorder(&self, view: &View) -> Result<BackupRecorder> {
        let revision = view.query(|state| quorate_kv::revision(state))?;
        let node = self.node.name().to_owned();
        let backup = self.host().map(|host| LastBackup { time_s: host.now_s(), revision, node });
        Ok(BackupRecorder { store: self.as_node(), backup })
    }
}

impl BackupRecorder {
    /// Streams `parts` up to the first error, and records the backup if all were sent. Producing a part reads the
    /// disk, so it is a step of a background job. It runs while the previous part is sent. After an error for a corrupt
    /// value, `parts` must retry that part.
    pub(crate) fn record_after<T: Send + 'static>(
        self,
        parts: impl Iterator<Item = io::Result<T>> + Send + 'static,
    ) -> impl Stream<Item = io::Result<T>> {
        let reader = PartReader { parts, job: self.store.node.backup_job() };
        let parts = stream::unfold(Some((self, Runtime::spawn(reader.next()))), |sending| async move {
            let (recorder, reading) = sending?;
            // If this fails, the backup lacks its trailer.
            let (part, reader) = reading.await.ok()??;
            let Some(part) = part else {
                // The parts pin pages of the store.
                drop(reader);
                recorder.record().await;
                return None;
            };
            let rest = part.is_ok().then(|| (recorder, Runtime::spawn(reader.next())));
            Some((part, rest))
        });
        parts.fuse()
    }

    /// Best effort: a backup must also work without a quorum, on a full disk, and alongside older versions.
    async fn record(self) {
        let Self { store, backup: Some(backup) } = self else { return };
        // In a task, because a client that has all bytes may disconnect.
        let recording = Runtime::spawn(async move {
            if let Err(error) = store.propose(&KvCommand::RecordBackup(backup), Idempotency::NONE).await {
                tracing::info!("a backup was sent completely, but `quorate status` may not show it: {error}");
            }
        });
        let _ = Runtime::timeout(RECORD_TIMEOUT, recording).await;
    }
}

/// Reads the parts of a backup.
struct PartReader<I> {
    parts: I,
    job: BackgroundJob,
}

impl<T: Send + 'static, I: Iterator<Item = io::Result<T>> + Send + 'static> PartReader<I> {
    /// `None` if reading has panicked.
    async fn next(self) -> Option<(Option<I::Item>, Self)> {
        let Self { parts, mut job } = self;
        let (part, parts) = job.read(parts, |parts| parts.next().transpose()).await.ok()?;
        Some((part.transpose(), Self { parts, job }))
    }
}
