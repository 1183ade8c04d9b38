//! etcd's v3 API, over gRPC and the JSON gateway: a thin layer over the [service](crate::service).
//!
//! ```text
//! /etcdserverpb.KV/Put ─► protobuf ─┐
//!                                   ├─► method ─► kv, watch, lease, cluster, maintenance, auth, … ─► Service
//! /v3/kv/put ───────────► gateway ──┘
//! ```

mod auth;
mod client;
mod cluster;
mod election;
mod framing;
#[cfg(test)]
mod fuzz;
pub(crate) mod gateway;
mod grpc_requests;
mod gzip;
mod handler;
mod health;
mod kv;
mod lease;
mod maintenance;
mod method;
mod protobuf;
mod routes;
mod snapshot;
mod status;
#[cfg(test)]
mod tests;
mod watch;

use axum::Router;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use futures_util::future::BoxFuture;
use quorate::Node;
use quorate::inside::Platform;

pub(crate) use self::protobuf::GrpcMethods;
use self::routes::GrpcRoutes;
pub(crate) use self::routes::message_bytes_max;
pub(crate) use self::status::panicked;
pub(crate) use crate::messages;
use crate::service::Service;
use crate::util::version::ETCD_VERSION;

const STORAGE_VERSION: &str = "3.6.0";

/// The services of etcd's v3 API and their JSON gateway, over `node`, whose state machine is [`quorate_kv::Kv`].
/// [`app`](crate::api::app) includes them. Every request is an HTTP POST, so the router can be called without a socket:
///
/// ```
/// use axum::body::Body;
/// use axum::http::Request;
/// use quorate::{Node, NodeConfig};
/// use quorate_kv::Kv;
/// use tower::ServiceExt;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let etcd = quorate_store::api::etcd(Node::start(NodeConfig::in_memory("n1"), Kv).await?);
/// // A gRPC frame is a compression flag, a length and the message, which is empty here.
/// let status = Request::post("/etcdserverpb.Maintenance/Status").header("content-type", "application/grpc");
/// let response = etcd.oneshot(status.body(Body::from(vec![0; 5]))?).await?;
/// assert_eq!(response.headers()["content-type"], "application/grpc");
/// # Ok(())
/// # }
/// ```
pub fn etcd<P: Platform>(node: Node<P>) -> Router {
    let store = Service::new(node.erase());
    store.register_cutover();
    routes(store).0
}

/// While `node` is the leader, admits the nodes for which etcd's `MemberAdd` has reserved an id. Runs until `node`
/// stops. A program that serves [`etcd`] or [`app`](crate::api::app) itself must run this on every node.
pub async fn admit_reserved<P: Platform>(node: Node<P>) {
    leader_tasks(node.erase()).await;
}

/// Boxed, so that the tasks are compiled with this crate and not again with its users.
fn leader_tasks(node: Node) -> BoxFuture<'static, ()> {
    Box::pin(Service::new(node).run_leader_tasks())
}

/// The router, and its gRPC methods for a server that calls them directly.
pub(crate) fn routes(store: Service) -> (Router, GrpcMethods) {
    let services = [
        kv::add,
        watch::add,
        lease::add,
        cluster::add,
        maintenance::add,
        election::add,
        auth::add,
        health::add,
        client::add,
    ];
    let (router, methods) =
        services.into_iter().fold(GrpcRoutes::new(store.clone()), |routes, add| add(routes)).finish();
    // Without `with_state`, axum would rebuild each handler's route for every request.
    let health = get(health::get).options(options).with_state(store);
    (router.route("/health", health).route("/version", get(version).options(options)).with_state(()), methods)
}

/// HAProxy's `option httpchk /health` sends `OPTIONS`, to which etcd responds with 200 without checking anything.
async fn options() -> StatusCode {
    StatusCode::OK
}

/// Clients such as kubeadm request the version before they use the other APIs.
async fn version() -> Response {
    let versions =
        format!(r#"{{"etcdserver":"{ETCD_VERSION}","etcdcluster":"{STORAGE_VERSION}","storage":"{STORAGE_VERSION}"}}"#);
    gateway::json(StatusCode::OK, versions.into())
}
