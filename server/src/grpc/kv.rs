//! The service `KV`.

use quorate::inside::Platform;
use quorate_kv::api::RangeRequest;

use super::messages::{CompactionRequest, HeaderOnly};
use super::routes::Routes;
use crate::service::{Check, Right};

pub(super) fn add<P: Platform>(routes: Routes<P>) -> Routes<P> {
    routes
        .service("etcdserverpb.KV")
        .unary("Range", &["kv/range"], Right::Permission, |store, request: RangeRequest| async move {
            if !request.serializable {
                store.check_not_learner().await?;
            }
            store.range(request).await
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
