//! The service `KV`.

use futures_util::{TryStreamExt, stream};
use quorate::inside::Platform;
use quorate_kv::api::RangeRequest;
use tonic::Status;

use super::messages::{CompactionRequest, HeaderOnly, RangeStreamResponse};
use super::method::{Format, Unary};
use super::routes::{Respond, Routes};
use crate::memory::Reserved;
use crate::service::{Check, Ranged, Right};

impl Respond for Ranged {
    async fn respond<P: Platform>(self, format: Format) -> Result<Unary, Status> {
        match self {
            Self::Whole(response) => response.respond::<P>(format).await,
            Self::InParts { head, chunks_bytes, chunks, demand } => {
                Unary::in_parts(&head, chunks_bytes, chunks, demand)
            }
        }
    }
}

pub(super) fn add<P: Platform>(routes: Routes<P>) -> Routes<P> {
    routes
        .service("etcdserverpb.KV")
        .unary_by_format("Range", &["kv/range"], Right::Permission, |store, request: RangeRequest, format| async move {
            if !request.serializable {
                store.check_not_learner().await?;
            }
            match format {
                Format::Protobuf => store.range_in_parts(request).await,
                Format::Json | Format::JsonLine => store.range(request).await.map(Ranged::Whole),
            }
        })
        .answers("RangeStream", &[], Right::Permission, |store, request: RangeRequest| {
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
        .unary("Put", &["kv/put"], Right::Permission, |store, request| async move { store.put(request).await })
        .unary("DeleteRange", &["kv/deleterange"], Right::Permission, |store, request| async move {
            store.delete_range(request).await
        })
        .unary("Txn", &["kv/txn"], Right::Permission, |store, request| async move { store.txn_reserved(request).await })
        .unary(
            "Compact",
            &["kv/compaction"],
            Right::Root(Check::Service),
            |store, CompactionRequest { revision, physical }| async move {
                let header = Some(store.compact(revision).await?);
                if physical {
                    store.wait_until_compacted().await;
                }
                Ok(HeaderOnly { header })
            },
        )
}
