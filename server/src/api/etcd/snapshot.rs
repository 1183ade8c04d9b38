//! `Maintenance.Snapshot`: a backup, zero padding to a whole block, and the SHA-256 of both. `etcdctl` detects the
//! checksum by the total length.

use futures_util::{Stream, TryStreamExt, stream};
use quorate::inside::Platform;
use quorate::{Bytes, Consistency, SnapshotParts};
use sha2::{Digest, Sha256};
use tonic::Status;

use super::STORAGE_VERSION;
use super::messages::{Empty, SnapshotResponse};
use crate::service::Store;

const BLOCK_BYTES: usize = 512;
const BLOB_BYTES_MAX: usize = 256 << 10;

pub(super) fn send<P: Platform>(
    store: Store<P>,
    _: Empty,
) -> impl Stream<Item = Result<SnapshotResponse, Status>> + Send {
    let responses = async move {
        let header = Some(store.header_of(&store.freshest_view().await?)?);
        let (parts, recorder) = store.backup(Consistency::Stale).await?;
        let mut blobs =
            SnapshotBlobs { parts: Some(parts), ready: Bytes::new(), sent_bytes: 0, hash: Some(Sha256::new()) };
        let responses = std::iter::from_fn(move || {
            let blob = blobs.next().map_err(|error| Status::internal(format!("etcdserver: {error}"))).transpose()?;
            let (remaining_bytes, version) = (blobs.remaining_at_least() as u64, STORAGE_VERSION.to_owned());
            Some(blob.map(|blob| SnapshotResponse { header, remaining_bytes, blob, version }))
        });
        Ok::<_, Status>(recorder.record_after(responses))
    };
    stream::once(responses).try_flatten()
}

struct SnapshotBlobs {
    /// `None` once exhausted.
    parts: Option<SnapshotParts>,
    ready: Bytes,
    sent_bytes: usize,
    /// `None` once sent.
    hash: Option<Sha256>,
}

impl SnapshotBlobs {
    fn next(&mut self) -> std::io::Result<Option<Bytes>> {
        while self.ready.is_empty() {
            let Some(parts) = &mut self.parts else {
                return Ok(self.hash.take().map(|hash| hash.finalize().to_vec().into()));
            };
            self.ready = parts.next_bytes()?.unwrap_or_else(|| {
                self.parts = None;
                vec![0; self.sent_bytes.next_multiple_of(BLOCK_BYTES) - self.sent_bytes].into()
            });
        }
        let blob = self.ready.split_to(self.ready.len().min(BLOB_BYTES_MAX));
        self.sent_bytes += blob.len();
        self.hash.iter_mut().for_each(|hash| hash.update(&blob));
        Ok(Some(blob))
    }

    /// A backup's length is known only at its end. Clients read until this is 0.
    fn remaining_at_least(&self) -> usize {
        self.ready.len() + self.hash.as_ref().map_or(0, |_| Sha256::output_size())
    }
}
