//! Quorate's own gRPC service, for the remote handle: writes with an idempotency key, and the cluster time.

use quorate::Bytes;
use quorate_kv::api::{PutRequest, TxnRequest};

use super::kv::put;
use super::messages::{Empty, Keyed, TimeResponse};
use super::routes::GrpcRoutes;
use crate::service::{Authz, Idempotency};

pub(super) fn add(routes: GrpcRoutes) -> GrpcRoutes {
    routes
        .service("quoratepb.Client")
        .unary("Put", &[], Authz::Permission, |store, Keyed::<PutRequest> { request, key }| async move {
            put(store, request, &idempotency(&key, "Put")).await
        })
        .unary("Txn", &[], Authz::Permission, |store, Keyed::<TxnRequest> { request, key }| async move {
            store.idempotent_txn(request, &idempotency(&key, "Txn")).await
        })
        .unary("Time", &[], Authz::Permission, |store, Empty {}| async move {
            let nanos = store.cluster_time().await?.as_nanos();
            Ok(TimeResponse { nanos: nanos.try_into().unwrap_or(u64::MAX) })
        })
}

/// The handle draws a key for each write, so the fingerprint need not cover the request.
fn idempotency(key: &Bytes, method: &str) -> Idempotency {
    if key.is_empty() { Idempotency::default() } else { Idempotency::new(key, [method.as_bytes()]) }
}
