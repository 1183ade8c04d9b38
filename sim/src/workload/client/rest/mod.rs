//! A client of the REST API.

mod auth;
mod cluster;
mod errors;
mod kv;
mod lease;
mod lock;
mod settings;
mod transport;
mod watch;

use model::api::{Request, Response};
use model::call::Outcome;

pub(crate) use self::transport::{health_report, probe};
use super::exchange::Exchange;

/// Whether the protocol can express the request.
pub(super) fn supports(request: &Request) -> bool {
    match request {
        Request::Kv(request) => kv::supports(request),
        Request::Watch(request) => watch::supports(request),
        Request::Lease(request) => lease::supports(request),
        Request::Lock(request) => lock::supports(request),
        Request::Auth(request) => auth::supports(request),
        Request::Settings(_) => true,
        Request::Cluster(request) => cluster::supports(request),
    }
}

pub(super) async fn send(exchange: &Exchange) -> Result<Response, Outcome> {
    match &exchange.request {
        Request::Kv(request) => kv::send(exchange, request).await.map(Response::Kv),
        Request::Watch(request) => watch::send(exchange, request).await.map(Response::Watch),
        Request::Lease(request) => lease::send(exchange, request).await.map(Response::Lease),
        Request::Lock(request) => lock::send(exchange, request).await.map(Response::Lock),
        Request::Auth(request) => auth::send(exchange, request).await.map(Response::Auth),
        Request::Settings(request) => settings::send(exchange, request).await.map(Response::Settings),
        Request::Cluster(request) => cluster::send(exchange, request).await.map(Response::Cluster),
    }
}
