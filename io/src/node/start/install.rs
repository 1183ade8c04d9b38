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
use crate::sync::{Arc, Mutex, lock};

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

fn read_ahead(jobs: Jobs, pieces: BackupPieces) -> impl Stream<Item = io::Result<Bytes>> {
    let reader = PieceReader { jobs, pieces: Arc::new(Mutex::new(Some(pieces))) };
    stream::unfold((reader.start_read(), reader), |(next, reader)| async move {
        let piece = next.await?;
        Some((piece, (reader.start_read(), reader)))
    })
}

/// Leaves the pieces to a worker. They may own a file, and closing it blocks, also when the installation has failed.
struct PieceReader {
    jobs: Jobs,
    pieces: Arc<Mutex<Option<BackupPieces>>>,
}

impl PieceReader {
    /// Queues the read of the next piece at once. If the worker has stopped, the backup lacks its trailer.
    fn start_read(&self) -> BoxFuture<'static, Option<io::Result<Bytes>>> {
        let jobs = self.jobs.clone();
        let pieces = self.pieces.clone();
        let read = async move { jobs.run(move |_| lock(&pieces).as_mut()?.next()).await };
        let mut next = Box::pin(maybe_done(read));
        // The first poll queues the job.
        let _ = next.as_mut().now_or_never();
        Box::pin(async move {
            next.as_mut().await;
            next.as_mut().take_output()?.ok()?
        })
    }
}

impl Drop for PieceReader {
    fn drop(&mut self) {
        let pieces = self.pieces.clone();
        self.jobs.post(move |_| drop(lock(&pieces).take()));
    }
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

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread::{self, ThreadId};

    use super::*;
    use crate::platform::{AsyncRuntime, Runtime};
    use crate::tokio::RealDisk;

    /// Endless pieces that report the thread that drops them.
    struct Pieces(mpsc::Sender<ThreadId>);

    impl Iterator for Pieces {
        type Item = io::Result<Bytes>;

        fn next(&mut self) -> Option<Self::Item> {
            Some(Ok(Bytes::new()))
        }
    }

    impl Drop for Pieces {
        fn drop(&mut self) {
            self.0.send(thread::current().id()).unwrap();
        }
    }

    #[test]
    fn the_worker_drops_the_pieces_of_an_abandoned_installation() {
        Runtime::run(async {
            let jobs = Jobs::start(&DynDisk::new(RealDisk), "initial data");
            let (sender, dropped_on) = mpsc::channel();
            let pieces = read_ahead(jobs.clone(), Box::new(Pieces(sender)));
            // This job follows the read of the first piece.
            let worker = jobs.run(|_| thread::current().id()).await.unwrap();
            drop(pieces);
            jobs.finish().await;
            assert_eq!(dropped_on.try_recv(), Ok(worker));
        });
    }
}
