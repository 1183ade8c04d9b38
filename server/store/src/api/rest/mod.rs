//! The REST API as an [`axum::Router`]. Handlers translate HTTP and JSON to calls of the [service](crate::service).
//!
//! | route | does |
//! |---|---|
//! | `GET /` | name, version, links |
//! | `GET /ui` | the web UI; `/` redirects browsers there |
//! | `GET /openapi.json` | the OpenAPI description |
//! | `GET /healthz`, `GET /livez` | `ok` while the node is alive |
//! | `GET /readyz` | `ok` while the node can serve |
//! | `GET /metrics` | Prometheus metrics |
//! | `GET /cluster/health` | the cluster's health report |
//! | `GET /cluster/nodes` | the members and their status |
//! | `POST /cluster/nodes` | adds a member |
//! | `DELETE /cluster/nodes/{name}?force=` | removes a member |
//! | `POST /cluster/nodes/{name}/promote` | promotes a learner |
//! | `POST /cluster/leader` | transfers the leadership |
//! | `POST /cluster/scrub` | starts a pass of the scrubber on all members |
//! | `GET`, `PUT /cluster/history` | the retention of the MVCC history |
//! | `GET`, `PUT /cluster/limits` | the quota, and the limits of a transaction |
//! | `GET /cluster/snapshot?consistency=` | a backup |
//! | `GET /cluster/slow`, `/cluster/clients` | recent slow requests and the busiest clients, of all members |
//! | `GET /cluster/metrics` | the recent values of a few metrics, of all members |
//! | `GET /cluster/usage?prefix=&consistency=` | size and growth by prefix |
//! | `GET /cluster/writers?key=&revisions=&consistency=` | which client made a change |
//! | `GET`, `PUT /cluster/log-level` | this node's log level |
//! | `GET /history/{key}?limit=&before=&consistency=` | the changes of a key |
//! | `GET /kv?prefix=&limit=&after=&revision=&keys_only=&delimiter=&consistency=` | a page of keys, or all |
//! | `DELETE /kv?prefix=&all=` | removes keys |
//! | `GET /kv/{key}?revision=&consistency=` | one value |
//! | `PUT /kv/{key}?ttl=&lease=` | writes a value, if `If-Match` or `If-None-Match` holds |
//! | `DELETE /kv/{key}` | removes a key, under the same conditions |
//! | `POST /txn` | a transaction |
//! | `GET /watch?key=&prefix=&from_revision=&prev=` | a stream of changes |
//! | `GET`, `POST /leases`; `GET`, `DELETE /leases/{id}`; `POST /leases/{id}/renew` | leases |
//! | `GET`, `POST /locks/{name}`; `DELETE /locks/{name}?token=` | locks |
//! | `/auth`, `/auth/…` | authentication, users and roles: see [`auth`] |
//!
//! Every error is a [`Problem`], and no response may be cached. The router is a `tower::Service` that needs no runtime
//! or socket.

mod api;
pub(crate) mod auth;
mod authorize;
pub(crate) mod body;
pub(crate) mod cluster;
pub(crate) mod diagnostics;
pub mod dialect;
mod error;
mod handler;
pub(crate) mod health;
mod history;
pub(crate) mod item;
mod key_history;
pub(crate) mod kv;
mod leases;
mod limits;
mod listing;
mod locks;
mod metrics;
mod openapi;
mod precondition;
mod query;
pub(crate) mod response;
mod snapshot;
mod store;
mod txn;
mod watch;
mod write;

use axum::Router;
use axum::extract::Request;
use axum::http::{Method, Uri};
use axum::middleware::from_fn;
use axum::response::Response;
use axum::routing::{delete, get, post, put};
use quorate_kv::Limits;
use serde_json::json;
use tower::util::MapResponseLayer;

use self::api::RestApi;
use self::response::uncached;
use super::problem::{Problem, ProblemType};
use super::ui;
use crate::observability::metrics::{MetricsExporter, RouteSet};
use crate::service::{Authz, RootCheck, Service};

/// Adds `/metrics` and `/cluster/metrics` to a router, and counts the requests to all of its existing routes.
pub(crate) fn with_metrics(router: Router, metrics: &MetricsExporter) -> Router {
    let api = RestApi { store: metrics.store().clone(), limits: Limits::default() };
    let scraped = metrics.clone();
    let page = get(api.auth(Authz::User, move |_| metrics::get(scraped)));
    let page = page.fallback(method_not_allowed).layer(MapResponseLayer::new(uncached));
    let sampled = metrics.clone();
    let recent = get(api.auth(Authz::User, move |_, uri: Uri| metrics::recent(sampled, uri)));
    let recent = recent.fallback(method_not_allowed).layer(MapResponseLayer::new(uncached));
    router
        .route("/metrics", page)
        .route("/cluster/metrics", recent)
        .layer(metrics.layer(RouteSet::Native))
        .with_state(())
}

/// The routes of the REST API and of the UI.
pub(super) fn routes(store: Service, limits: Limits) -> Router {
    let api = RestApi { store, limits };
    public_routes(&api)
        .merge(cluster_routes(&api))
        .merge(auth::routes(&api))
        .route_layer(from_fn(precondition::reject_any))
        .merge(key_routes(&api))
        .fallback(not_found)
        .method_not_allowed_fallback(method_not_allowed)
        .layer(MapResponseLayer::new(uncached))
        .with_state(())
}

fn public_routes(api: &RestApi) -> Router {
    let live = api.auth(Authz::Public, health::live);
    let ready = api.auth(Authz::Public, health::ready);
    Router::new()
        // Load balancers send OPTIONS / by default.
        .route("/", get(index).options(index))
        .route("/ui", get(ui::page))
        .route("/ui/", get(ui::file))
        .route("/ui/{file}", get(ui::file))
        .route("/openapi.json", get(openapi::get))
        .route("/healthz", get(api.auth(Authz::Public, health::alive)))
        // HAProxy's `option httpchk PATH` sends OPTIONS too, which etcd accepts.
        .route("/livez", get(live.clone()).options(live.clone()))
        .route("/livez/{check}", get(live))
        .route("/readyz", get(ready.clone()).options(ready.clone()))
        .route("/readyz/{check}", get(ready))
}

fn cluster_routes(api: &RestApi) -> Router {
    let user = Authz::User;
    let [root, root_local, root_quorum] = [RootCheck::Service, RootCheck::Node, RootCheck::Quorum].map(Authz::Root);
    Router::new()
        .route("/cluster/health", get(api.auth(user, health::cluster)))
        .route("/cluster/nodes", get(api.auth(user, cluster::nodes)))
        .route("/cluster/nodes", post(api.auth(root_quorum, cluster::add)))
        .route("/cluster/nodes/{name}", delete(api.auth(root_quorum, cluster::remove)))
        .route("/cluster/nodes/{name}/promote", post(api.auth(root_quorum, cluster::promote)))
        .route("/cluster/leader", post(api.auth(root_quorum, cluster::transfer)))
        .route("/cluster/scrub", post(api.auth(root_local, health::scrub)))
        .route("/cluster/history", get(api.auth(user, history::get)).put(api.auth(root, history::put)))
        .route("/cluster/limits", get(api.auth(user, limits::get)).put(api.auth(root, limits::put)))
        .route("/cluster/snapshot", get(api.auth(root, snapshot::get)))
        .route("/cluster/slow", get(api.auth(root_local, diagnostics::slow)))
        .route("/cluster/clients", get(api.auth(root_local, diagnostics::clients)))
        .route("/cluster/usage", get(api.auth(root, diagnostics::usage)))
        .route("/cluster/writers", get(api.auth(root_local, diagnostics::writers)))
        .route("/cluster/log-level", get(api.auth(root_local, diagnostics::log_level)))
        .route("/cluster/log-level", put(api.auth(root_local, diagnostics::set_level)))
}

fn key_routes(api: &RestApi) -> Router {
    let authz = Authz::Permission;
    let one_key = get(api.auth(authz, kv::get)).put(api.auth(authz, kv::put)).delete(api.auth(authz, kv::delete));
    let one_lock =
        get(api.auth(authz, locks::get)).post(api.auth(authz, locks::acquire)).delete(api.auth(authz, locks::release));
    let versions = get(api.auth(authz, key_history::get));
    Router::new()
        .route("/txn", post(api.auth(authz, txn::post)))
        .route("/watch", get(api.auth(authz, watch::get)))
        .route("/leases", get(api.auth(authz, leases::list)).post(api.auth(authz, leases::grant)))
        .route("/leases/{id}", get(api.auth(authz, leases::get)).delete(api.auth(authz, leases::revoke)))
        .route("/leases/{id}/renew", post(api.auth(authz, leases::renew)))
        .route("/locks/", one_lock.clone())
        .route("/locks/{*name}", one_lock)
        .route("/history/", versions.clone())
        .route("/history/{*key}", versions)
        .route("/kv", get(api.auth(authz, listing::get)).delete(api.auth(authz, kv::delete_all)))
        // The wildcard does not match an empty key, which deserves a better error than "no such path".
        .route("/kv/", one_key.clone())
        .route("/kv/{*key}", one_key)
}

async fn index(request: Request) -> Response {
    if let Some(to_page) = ui::redirect_browser(&request) {
        return to_page;
    }
    response::json(&json!({
        "name": "quorate",
        "version": env!("CARGO_PKG_VERSION"),
        "links": { "nodes": "/cluster/nodes", "keys": "/kv", "live": "/livez", "ready": "/readyz",
                   "openapi": "/openapi.json", "ui": "/ui" },
    }))
}

async fn not_found(uri: Uri) -> Problem {
    ProblemType::NotFound.problem(format!("there is nothing at {}", uri.path()))
}

pub(super) async fn method_not_allowed(method: Method, uri: Uri) -> Problem {
    ProblemType::MethodNotAllowed.problem(format!("{} does not have {method}", uri.path()))
}
