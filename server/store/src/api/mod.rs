//! The REST API, etcd's API and the web UI as a router, for a program that starts the Raft node and serves HTTP itself.
//!
//! Such a program must also limit connections, time out slow clients and check the origins of browsers.
//! [`Builder::serve`](crate::Builder::serve) does all that.

// A handler parses a request, calls the service, and encodes the response.

mod etag;
#[allow(missing_docs, reason = "its only public items are for the command line")]
pub(crate) mod etcd;
pub mod problem;
#[allow(missing_docs, reason = "its only public items are for the command line")]
pub(crate) mod rest;
mod ui;
pub(crate) mod watch_format;

use axum::Router;
use futures_util::future::BoxFuture;
use quorate::Node;
use quorate::inside::Platform;
use quorate_kv::Limits;

pub use self::etcd::{admit_reserved, etcd};
pub use self::rest::dialect;
pub(crate) use self::rest::with_metrics;
use crate::observability::metrics::MetricsExporter;
use crate::service::{EtcdSeal, Service, StoreOptions};
pub use crate::util::address::{Address, AddressError};

/// The REST API, etcd's API and the web UI over `node`, whose state machine is [`quorate_kv::Kv`]. The router has no
/// socket of its own and can be nested in another router:
///
/// ```
/// use quorate::{Node, NodeConfig};
/// use quorate_kv::{Kv, Limits};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let limits = Limits::default();
/// let node = Node::start(NodeConfig::in_memory("n1"), Kv).await?;
/// let router = axum::Router::new().nest("/store", quorate_store::api::app(node, limits));
/// # drop(router);
/// # Ok(())
/// # }
/// ```
pub fn app<P: Platform>(node: Node<P>, limits: Limits) -> Router {
    app_with_options(node, limits, StoreOptions::default()).0
}

/// Like [`app`], with other options. Also returns the store's background tasks, which run until the node stops.
#[doc(hidden)]
pub fn app_with_options<P: Platform>(
    node: Node<P>,
    limits: Limits,
    options: StoreOptions,
) -> (Router, BoxFuture<'static, ()>) {
    app_with_seal(node.erase(), limits, options, None)
}

/// Like [`app_with_options`], for a node that may have been [migrated](crate::inside::Migration) from etcd.
#[doc(hidden)]
pub fn app_with_seal(
    node: Node,
    limits: Limits,
    options: StoreOptions,
    seal: Option<EtcdSeal>,
) -> (Router, BoxFuture<'static, ()>) {
    let store = Service::with_options(node, options);
    if let Some(seal) = seal {
        store.set_etcd_seal(seal);
    }
    store.register_queries();
    let router = with_metrics(router(store.clone(), limits).0, &MetricsExporter::new(store.clone(), None));
    (router, Box::pin(store.run_leader_tasks()))
}

/// Both APIs over a store that other routers may share. Also returns the gRPC methods among them.
pub(crate) fn router(store: Service, limits: Limits) -> (Router, etcd::GrpcMethods) {
    let (etcd, methods) = etcd::routes(store.clone());
    // Merging inserts each route again, and REST has far fewer.
    (etcd.method_not_allowed_fallback(rest::method_not_allowed).merge(rest::routes(store, limits)), methods)
}
