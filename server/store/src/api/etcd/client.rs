//! Quorate's own gRPC service, for the remote handle: writes with an idempotency key, and the cluster time.

use quorate::Bytes;
use quorate_kv::api::{PutRequest, TxnRequest};

use super::kv::put;
use super::messages::{Empty, Keyed, TimeResponse};
use super::routes::GrpcRoutes;
use crate::messages::IDEMPOTENCY_CACHE_FULL;
use crate::service::{Authz, Error, Idempotency};

pub(super) fn add(routes: GrpcRoutes) -> GrpcRoutes {
    routes
        .service("quoratepb.Client")
        .unary("Put", &[], Authz::Permission, |store, Keyed::<PutRequest> { request, key }| async move {
            let idempotency = idempotency(&key, "Put");
            put(store, request, &idempotency).await.map_err(|error| name_full_cache(error, &idempotency))
        })
        .unary("Txn", &[], Authz::Permission, |store, Keyed::<TxnRequest> { request, key }| async move {
            let idempotency = idempotency(&key, "Txn");
            store.idempotent_txn(request, &idempotency).await.map_err(|error| name_full_cache(error, &idempotency))
        })
        .unary("Time", &[], Authz::Permission, |store, Empty {}| async move {
            let nanos = store.cluster_time().await?.as_nanos();
            Ok(TimeResponse { nanos: nanos.try_into().unwrap_or(u64::MAX) })
        })
}

fn idempotency(key: &Bytes, method: &str) -> Idempotency {
    if key.is_empty() { Idempotency::default() } else { Idempotency::random(key, method) }
}

/// The handle continues without keys after this error, and waits after any other overload.
fn name_full_cache(error: Error, idempotency: &Idempotency) -> Error {
    if idempotency.is_cache_full() { Error::NotReady(IDEMPOTENCY_CACHE_FULL.to_owned()) } else { error }
}
