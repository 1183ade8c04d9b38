//! `Maintenance.Snapshot`: the store as an etcd snapshot. The last message has its SHA-256.

use futures_util::{Stream, TryStreamExt, stream};
use tonic::Status;

use super::STORAGE_VERSION;
use super::messages::{Empty, SnapshotResponse};
use crate::service::{Service, SnapshotPiece};

pub(super) fn send(store: Service, _: Empty) -> impl Stream<Item = Result<SnapshotResponse, Status>> + Send {
    let responses = async move {
        let view = store.freshest_view().await?;
        let header = Some(store.header_of(&view)?);
        let (pieces, recorder) = store.etcd_snapshot(view).await?;
        let response = move |SnapshotPiece { bytes, remaining_bytes }| SnapshotResponse {
            header,
            remaining_bytes,
            blob: bytes,
            version: STORAGE_VERSION.to_owned(),
        };
        let pieces = recorder.record_after(pieces).map_err(|error| Status::internal(format!("etcdserver: {error}")));
        Ok::<_, Status>(pieces.map_ok(response))
    };
    stream::once(responses).try_flatten()
}
