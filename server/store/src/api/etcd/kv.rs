//! etcd's `KV` service: range, put, delete, transactions and MVCC compaction.

use futures_util::{TryStreamExt, stream};
use quorate_kv::api::{PutRequest, PutResponse, RangeRequest};
use quorate_kv::{KvOutcome, PutCommand};

use super::handler::UnaryOutput;
use super::messages::{CompactionRequest, HeaderOnly, RangeStreamResponse};
use super::method::{UnaryResponse, WireFormat};
use super::routes::{ADMIN, GrpcRoutes};
use crate::service::memory::Reserved;
use crate::service::{Authz, Error, Executed, Idempotency, RangeOutput, Service};

impl From<RangeOutput> for UnaryOutput {
    fn from(output: RangeOutput) -> Self {
        match output {
            RangeOutput::Whole(response) => response.into(),
            RangeOutput::Chunked { head, chunks_bytes, chunks } => {
                Self::Encoded(UnaryResponse::chunked(&head, chunks_bytes, chunks))
            }
        }
    }
}

pub(super) fn add(routes: GrpcRoutes) -> GrpcRoutes {
    routes
        .service("etcdserverpb.KV")
        .unary_by_format("Range", &["kv/range"], Authz::Permission, |store, request: RangeRequest, format| async move {
            if !request.serializable {
                store.check_not_learner().await?;
            }
            match format {
                WireFormat::Protobuf | WireFormat::GzipProtobuf => store.range_chunked(request).await,
                WireFormat::Json | WireFormat::JsonLine => store.range(request).await.map(RangeOutput::Whole),
            }
        })
        .server_streaming("RangeStream", &[], Authz::Permission, |store, request: RangeRequest| {
            let chunks = async move {
                if !request.serializable {
                    store.check_not_learner().await?;
                }
                store.range_stream(request)
            };
            let wrap = |value| RangeStreamResponse { range_response: Some(value) };
            let chunks = stream::once(chunks).try_flatten().err_into();
            chunks.map_ok(move |Reserved { value, memory }| Reserved { value: wrap(value), memory })
        })
        .unary("Put", &["kv/put"], Authz::Permission, |store, request| put(store, request, Idempotency::NONE))
        .unary("DeleteRange", &["kv/deleterange"], Authz::Permission, |store, request| async move {
            store.delete_range(request, Idempotency::NONE).await
        })
        .unary("Txn", &["kv/txn"], Authz::Permission, |store, request| async move { store.txn_reserved(request).await })
        .unary("Compact", &["kv/compaction"], ADMIN, |store, CompactionRequest { revision, physical }| async move {
            let header = Some(store.compact(revision).await?);
            if physical {
                store.wait_until_compacted().await;
            }
            Ok(HeaderOnly { header })
        })
}

pub(super) async fn put(
    store: Service,
    request: PutRequest,
    idempotency: &Idempotency,
) -> Result<Reserved<PutResponse>, Error> {
    store.record_key(&request.key);
    let Reserved { value: Executed { revision, outcome, .. }, memory } =
        store.put(PutCommand::from(request), idempotency).await?;
    let KvOutcome::Put { prev_kv, .. } = outcome else { return Err(Error::unexpected_response()) };
    Ok(Reserved { value: PutResponse { header: Some(store.header(revision)), prev_kv }, memory })
}
