//! A client of etcd's API, by gRPC or through the JSON gateway.

mod auth;
mod cluster;
mod errors;
mod kv;
mod lease;
mod lock;
mod message;
mod transport;
mod watch;

use model::api::{Request, Response};
use model::call::{Outcome, Protocol};

use super::exchange::Exchange;

/// Whether the protocol can express the request.
pub(super) fn supports(request: &Request, protocol: Protocol) -> bool {
    match request {
        Request::Kv(request) => kv::supports(request, protocol),
        Request::Watch(request) => watch::supports(request, protocol),
        Request::Lease(request) => lease::supports(request, protocol),
        Request::Lock(request) => lock::supports(request, protocol),
        Request::Auth(request) => auth::supports(request, protocol),
        Request::Settings(_) => false,
        Request::Cluster(request) => cluster::supports(request, protocol),
    }
}

pub(super) async fn send(exchange: &Exchange) -> Result<Response, Outcome> {
    match &exchange.request {
        Request::Kv(request) => kv::send(exchange, request).await.map(Response::Kv),
        Request::Watch(request) => watch::send(exchange, request).await.map(Response::Watch),
        Request::Lease(request) => lease::send(exchange, request).await.map(Response::Lease),
        Request::Lock(request) => lock::send(exchange, request).await.map(Response::Lock),
        Request::Auth(request) => auth::send(exchange, request).await.map(Response::Auth),
        Request::Settings(_) => unreachable!("etcd's API has no settings"),
        Request::Cluster(request) => cluster::send(exchange, request).await.map(Response::Cluster),
    }
}
