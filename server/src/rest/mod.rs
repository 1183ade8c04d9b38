//! The REST API as an [`axum::Router`].
//!
//! | route | does |
//! |---|---|
//! | `GET /` | name, version, links |
//! | `GET /ui` | the page for people; a browser that asks for `/` is sent there |
//! | `GET /openapi.json` | all of this in OpenAPI |
//! | `GET /healthz`, `GET /livez` | `ok` while the node is alive |
//! | `GET /readyz` | `ok` while the node can serve |
//! | `GET /metrics` | numbers for Prometheus |
//! | `GET /cluster/health` | the verdict on the cluster |
//! | `GET /cluster/nodes` | the members and their status |
//! | `POST /cluster/nodes` | adds a member |
//! | `DELETE /cluster/nodes/{name}?force=` | removes a member |
//! | `POST /cluster/nodes/{name}/promote` | makes a learner a voter |
//! | `POST /cluster/leader` | transfers the leadership |
//! | `GET`, `PUT /cluster/history` | how far the history goes back |
//! | `GET`, `PUT /cluster/limits` | the quota, and the longest transaction |
//! | `GET /cluster/snapshot?consistency=` | a backup |
//! | `GET /cluster/slow`, `/cluster/clients` | the latest slow requests, and the loudest clients, of all members |
//! | `GET /cluster/usage?prefix=&consistency=` | which prefixes are large, and which grow |
//! | `GET /cluster/writers?key=&revisions=&consistency=` | who has made a change |
//! | `GET`, `PUT /cluster/log-level` | the level of this node's log |
//! | `GET /history/{key}?limit=&before=&consistency=` | the changes of a key |
//! | `GET /kv?prefix=&limit=&after=&revision=&keys_only=&delimiter=&consistency=` | a page of keys, or all |
//! | `DELETE /kv?prefix=&all=` | removes keys |
//! | `GET /kv/{key}?revision=&consistency=` | one value |
//! | `PUT /kv/{key}?ttl=&lease=` | writes a value, if `If-Match` or `If-None-Match` holds |
//! | `DELETE /kv/{key}` | removes a key, under the same conditions |
//! | `POST /txn` | a transaction |
//! | `GET /watch?key=&prefix=&from_revision=&prev=` | changes, as they happen |
//! | `GET`, `POST /leases`; `GET`, `DELETE /leases/{id}`; `POST /leases/{id}/renew` | leases |
//! | `GET`, `POST /locks/{name}`; `DELETE /locks/{name}?token=` | locks |
//!
//! Every error is a [`Problem`], and no answer may be cached. The router needs no runtime and no socket: it can be called as a
//! `tower::Service`.

mod api;
pub(crate) mod body;
mod checks;
mod cluster;
pub mod dialect;
mod error;
mod etag;
mod health;
mod history;
mod insight;
mod item;
mod kv;
mod leases;
mod limits;
mod listing;
mod locks;
mod metrics;
mod openapi;
mod precondition;
pub mod problem;
mod query;
mod read;
pub(crate) mod response;
mod snapshot;
mod status;
mod store;
mod txn;
mod ui;
mod versions;
pub(crate) mod watch;
mod write;

use axum::Router;
use axum::extract::Request;
use axum::http::{Method, Uri};
use axum::middleware::from_fn;
use axum::response::Response;
use axum::routing::{delete, get, post};
use quorate::Node;
use quorate::inside::Platform;
use quorate_kv::Limits;
use serde_json::json;
use tower::util::MapResponseLayer;

use self::api::Api;
use self::problem::{Kind, Problem};
use self::response::uncached;
use crate::metrics::{Metrics, Paths};
use crate::service::Store;

/// The REST API over `node`, whose state machine is [`quorate_kv::Kv`]. It has no socket of its own, and can be a part of another router:
///
/// ```
/// use quorate::{Node, NodeConfig};
/// use quorate_kv::{Kv, Limits};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let limits = Limits::default();
/// let node = Node::start(NodeConfig::in_memory("n1"), Kv).await?;
/// let router = axum::Router::new().nest("/store", quorate_server::app(node, limits));
/// # drop(router);
/// # Ok(())
/// # }
/// ```
pub fn app<P: Platform>(node: Node<P>, limits: Limits) -> Router {
    let store = Store::new(node);
    with_metrics(router(store.clone(), limits), &Metrics::new(store, None))
}

/// Adds `/metrics` to a router, and counts the requests of all routes that it has by now.
pub(crate) fn with_metrics<P: Platform>(router: Router, metrics: &Metrics<P>) -> Router {
    let page = get(metrics::get::<P>).fallback(method_not_allowed).layer(MapResponseLayer::new(uncached));
    router.route("/metrics", page.with_state(metrics.clone())).layer(metrics.layer(Paths::Own))
}

/// The REST API and etcd's over a store that other routers may use, too.
pub(crate) fn router<P: Platform>(store: Store<P>, limits: Limits) -> Router {
    store.answer_insight();
    store.report_health();
    let api = Api::new(store, limits);
    let etcd = crate::grpc::routes(api.store.clone());
    let one_key = get(kv::get::<P>).put(kv::put::<P>).delete(kv::delete::<P>);
    let one_lock = get(locks::get::<P>).post(locks::acquire::<P>).delete(locks::release::<P>);
    Router::new()
        // Load balancers send OPTIONS / by default.
        .route("/", get(index).options(index))
        .route("/ui", get(ui::page))
        .route("/ui/", get(ui::file))
        .route("/ui/{file}", get(ui::file))
        .route("/openapi.json", get(openapi::get))
        .route("/healthz", get(health::live::<P>))
        .route("/livez", get(checks::live::<P>))
        .route("/livez/{check}", get(checks::live::<P>))
        .route("/readyz", get(checks::ready::<P>))
        .route("/readyz/{check}", get(checks::ready::<P>))
        .route("/cluster/health", get(status::get::<P>))
        .route("/cluster/nodes", get(cluster::nodes::<P>).post(cluster::add::<P>))
        .route("/cluster/nodes/{name}", delete(cluster::remove::<P>))
        .route("/cluster/nodes/{name}/promote", post(cluster::promote::<P>))
        .route("/cluster/leader", post(cluster::transfer::<P>))
        .route("/cluster/history", get(history::get::<P>).put(history::put::<P>))
        .route("/cluster/limits", get(limits::get::<P>).put(limits::put::<P>))
        .route("/cluster/snapshot", get(snapshot::get::<P>))
        .route("/cluster/slow", get(insight::slow::<P>))
        .route("/cluster/clients", get(insight::clients::<P>))
        .route("/cluster/usage", get(insight::usage::<P>))
        .route("/cluster/writers", get(insight::writers::<P>))
        .route("/cluster/log-level", get(insight::log_level::<P>).put(insight::set_log_level::<P>))
        .route_layer(from_fn(precondition::refuse))
        .route("/txn", post(txn::post::<P>))
        .route("/watch", get(watch::get::<P>))
        .route("/leases", get(leases::list::<P>).post(leases::grant::<P>))
        .route("/leases/{id}", get(leases::get::<P>).delete(leases::revoke::<P>))
        .route("/leases/{id}/renew", post(leases::renew::<P>))
        .route("/locks/", one_lock.clone())
        .route("/locks/{*name}", one_lock)
        .route("/history/", get(versions::get::<P>))
        .route("/history/{*key}", get(versions::get::<P>))
        .route("/kv", get(listing::get::<P>).delete(kv::delete_all::<P>))
        // The wildcard does not match an empty key, which deserves a better answer than "no such path".
        .route("/kv/", one_key.clone())
        .route("/kv/{*key}", one_key)
        .fallback(not_found)
        .method_not_allowed_fallback(method_not_allowed)
        .layer(MapResponseLayer::new(uncached))
        .with_state(api)
        .merge(etcd.method_not_allowed_fallback(method_not_allowed))
}

async fn index(request: Request) -> Response {
    if let Some(to_page) = ui::for_browser(&request) {
        return to_page;
    }
    response::json(&json!({
        "name": "quorate",
        "version": env!("CARGO_PKG_VERSION"),
        "links": { "nodes": "/cluster/nodes", "keys": "/kv", "live": "/livez", "ready": "/readyz", "openapi": "/openapi.json", "ui": "/ui" },
    }))
}

async fn not_found(uri: Uri) -> Problem {
    Problem::new(Kind::NotFound, format!("there is nothing at {}", uri.path()))
}

async fn method_not_allowed(method: Method, uri: Uri) -> Problem {
    Problem::new(Kind::MethodNotAllowed, format!("{} does not have {method}", uri.path()))
}
