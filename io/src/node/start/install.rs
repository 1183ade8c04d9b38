//! Installs the [initial data](crate::node::initial_data) on the member that is its source, before consensus starts.
//!
//! The installation is that of a snapshot, so it is atomic. The next opening of the empty log resets it to the store.

use std::fmt::Display;
use std::io;
use std::path::Path;

use bytes::Bytes;
use futures_util::future::{BoxFuture, maybe_done};
use futures_util::{FutureExt, Stream, stream};
use quorate_core::ClusterId;
use quorate_core::bootstrap::{BootstrapRecord, RESTORED_FILE_NAME};
use quorate_core::disk::Disk;

use super::directory::OpenedStorage;
use crate::disk::jobs::Jobs;
use crate::node::context::NodeContext;
use crate::node::import::{ImportError, import_backup};
use crate::node::initial_data::{BackupPieces, InitialData, RESTORED_BACKUP};
use crate::node::{NodeConfig, StartError};
use crate::platform::DynDisk;

/// The record of the cluster whose data this node still has to install.
pub(super) fn pending(opened: &OpenedStorage) -> Option<&BootstrapRecord> {
    let record = opened.records.bootstrap.as_ref().filter(|record| record.source() == Some(opened.identity.node_id));
    record.filter(|_| opened.store.durable().is_none() && opened.log.last_index().is_none())
}

/// `reader` is a worker of its own: the store's worker writes one piece while the next is read.
pub(super) async fn install(
    config: &NodeConfig,
    opened: &OpenedStorage,
    record: &BootstrapRecord,
    reader: Jobs,
) -> Result<(), StartError> {
    let Some(data) = config.initial_data.clone() else {
        return Err(failed(&"it is no longer in the data directory; put it back, or start over on all members"));
    };
    tracing::info!("this node has the data that the cluster starts with: installing it");
    let cluster = record.cluster_id();
    let membership = record.membership();
    let pieces = reader.run(move |_| data.content.read(cluster, &membership)).await.map_err(|error| failed(&error))?;
    let pieces = pieces.map_err(|error| unusable(&error))?;
    let pieces = read_ahead(reader, pieces);
    let imported = import_backup(record, pieces, |manifest| opened.store.stage(manifest)).await;
    let (received, _) = imported.map_err(|error| match error {
        ImportError::Read(error) => failed(&error),
        ImportError::Corrupt(error) => failed(&error),
        ImportError::Store(error) => error.into(),
    })?;
    Ok(opened.store.install_initial(received).await?)
}

/// Computes the digest of the initial data, if this node is about to bootstrap a cluster with other nodes.
pub(super) async fn add_digest(config: &mut NodeConfig, opened: &OpenedStorage) -> Result<(), StartError> {
    let is_needed =
        |data: &&mut InitialData| data.list.members.len() > 1 && opened.records.cluster() == ClusterId::NONE;
    let (Some(data), Some(jobs)) = (config.initial_data.as_mut().filter(is_needed), &opened.dir.jobs) else {
        return Ok(());
    };
    let content = data.content.clone();
    let digest = jobs.run(move |_| content.digest()).await.map_err(|error| failed(&error))?;
    data.digest = digest.map_err(|error| unusable(&error))?;
    Ok(())
}

/// Frees what the digest has needed, at the end of a start. That closes files, so it takes a worker.
pub(super) async fn release(disk: &DynDisk, data: Option<InitialData>) {
    if let Some(data) = data {
        let _ = Jobs::start(disk, "initial data").run(move |_| data.content.release()).await;
    }
}

fn failed(why: &dyn Display) -> StartError {
    StartError::InitialData(why.to_string())
}

fn unusable(error: &io::Error) -> StartError {
    match error.kind() {
        // The data is intact, and may be the best copy: the operator must not replace it as corrupt.
        io::ErrorKind::Unsupported => StartError::Config(failed(error).to_string()),
        _ => failed(error),
    }
}

fn read_ahead(reader: Jobs, pieces: BackupPieces) -> impl Stream<Item = io::Result<Bytes>> {
    let read = move |mut pieces: BackupPieces| -> BoxFuture<'static, _> {
        let reader = reader.clone();
        let mut next = Box::pin(maybe_done(async move { reader.run(move |_| (pieces.next(), pieces)).await }));
        // The first poll queues the job.
        let _ = next.as_mut().now_or_never();
        Box::pin(async move {
            next.as_mut().await;
            next.as_mut().take_output().and_then(Result::ok)
        })
    };
    // If the worker has stopped, the backup lacks its trailer.
    stream::unfold(read(pieces), move |next| {
        let read = read.clone();
        async move { next.await.and_then(|(piece, pieces)| Some((piece?, read(pieces)))) }
    })
}

/// Removes a restored backup once this node has the cluster's state. A crash may leave it until the next start.
pub(super) async fn remove_restored(ctx: &NodeContext) {
    let (Some(dir), Some(jobs)) = (ctx.config.storage.dir().map(Path::to_owned), &ctx.dir.jobs) else { return };
    if ctx.store.applied_watch().wait_until(Option::is_some).await.is_ok() {
        jobs.post(move |disk| {
            // The record goes last, since it is what makes a start remove the backup.
            let _ = disk.remove(&dir.join(RESTORED_BACKUP));
            let _ = disk.sync_dir(&dir).and_then(|()| disk.remove(&dir.join(RESTORED_FILE_NAME)));
        });
    }
}
