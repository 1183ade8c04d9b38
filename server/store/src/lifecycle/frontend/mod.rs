//! The side of a node that faces clients: its listeners, and the APIs behind them.
//!
//! A build without the feature `api` has `without_api.rs` instead, so nothing that other members rely on belongs here.

mod servers;
mod startup_router;
mod tls;

use std::sync::Arc;

use axum::Router;
use quorate::{NodeConfig, StartError};
use quorate_kv::Limits;

use self::servers::{Servers, bind_all};
use super::certificates::validities;
use super::host::CertSource;
use super::listeners::ListenerKind;
use super::settings::{BindError, Settings};
use crate::api::etcd::message_bytes_max;
use crate::api::{dialect, router, with_metrics};
use crate::handle::Store;
use crate::http::{AcceptorTls, AuthRequired, HostPolicy, HttpServer, Routes};
use crate::observability::metrics::{MetricsExporter, RouteSet};
use crate::observability::request_log::RequestLog;
use crate::service::RequestObserver;
use crate::service::memory::MemoryPool;
use crate::util::address::{Address, machine_name};
use crate::util::url::{Url, with_scheme};

/// The routes of the program that embeds the store.
pub(crate) type AppRoutes = Router<Store>;

/// Dropping it aborts the listeners.
pub(super) struct Frontend {
    routes: Option<AppRoutes>,
    has_gateway: bool,
    servers: Servers,
    tls: Option<AcceptorTls>,
    authentication: AuthRequired,
    request_log: Arc<RequestLog>,
}

impl Frontend {
    /// Checks the settings, and loads the certificate.
    pub(super) fn new(settings: &Settings, routes: Option<AppRoutes>) -> Result<Self, StartError> {
        if routes.is_some() && settings.listeners.iter().all(|listener| listener.kind == ListenerKind::Metrics) {
            return Err(StartError::Config("Builder::routes needs an address: call Builder::serve".to_owned()));
        }
        Ok(Self {
            routes,
            has_gateway: settings.has_gateway,
            servers: Servers::default(),
            tls: tls::load(settings)?,
            authentication: AuthRequired::default(),
            request_log: RequestLog::new(&settings.node.name, settings.slow_threshold),
        })
    }

    /// Binds the listeners, which then serve the startup router, and sets the addresses that the node advertises.
    pub(super) async fn bind(
        &mut self,
        settings: &mut Settings,
        memory: &MemoryPool,
        is_migrating: bool,
    ) -> Result<(), BindError> {
        let sockets = bind_all(&settings.listeners, self.tls.as_ref()).await?;
        let allowed = settings.allowed_hosts.clone();
        let hosts =
            HostPolicy::new(&own_hosts(settings), allowed, settings.allowed_hosts_setting, self.authentication.clone());
        let bytes_max = message_bytes_max(&settings.options);
        let http = || HttpServer::new(hosts, self.request_log.clone(), memory.clone(), bytes_max);
        self.servers = Servers::start(http, sockets, is_migrating);
        let bound = self.servers.api_urls();
        settings.node.api_addrs = match settings.advertise.take() {
            Some(advertise) => advertise(&Vec::from_iter(bound.into_iter().map(|url| url.address))),
            None => advertised(&settings.node, bound),
        };
        Ok(())
    }

    pub(super) fn api_urls(&self) -> Vec<String> {
        self.servers.api_urls().iter().map(|url| with_scheme(&url.to_string())).collect()
    }

    pub(super) fn observer(&self) -> Arc<dyn RequestObserver> {
        self.request_log.clone()
    }

    pub(super) fn certificates(&self) -> Option<CertSource> {
        let files = self.tls.as_ref()?.files.clone();
        Some(Box::new(move || validities("client", files.loaded())))
    }

    /// Switches the listeners from the startup router to the API.
    pub(super) fn open(&mut self, store: &Store, metrics: &MetricsExporter) {
        let service = metrics.store();
        let source = service.clone();
        self.authentication.set_source(move || source.is_known_to_be_protected());
        let waiting = service.clone();
        self.servers.accept_after(async move { waiting.wait_until_ready().await });
        let limits = Limits::default();
        let (api, methods) = router(service.clone(), limits);
        let api = with_metrics(api, metrics);
        let with_app = match self.routes.take() {
            Some(routes) => routes.with_state(store.clone()).fallback_service(api.clone()),
            None => api.clone(),
        };
        self.servers.open(|kind| match kind {
            ListenerKind::Dialect(name) => {
                dialect::router(name, service.clone(), limits).layer(metrics.layer(RouteSet::Dialect)).into()
            }
            ListenerKind::Api => {
                let router = kind.restrict(with_app.clone(), self.has_gateway);
                Routes::with_grpc(router, methods.clone(), metrics.layer(RouteSet::Native))
            }
            ListenerKind::Http => kind.restrict(with_app.clone(), self.has_gateway).into(),
            ListenerKind::Metrics => kind.restrict(api.clone(), self.has_gateway).into(),
        });
    }

    /// Stops accepting connections.
    pub(super) fn stop(&self) {
        self.servers.stop();
    }

    /// Waits until the clients are drained.
    pub(super) async fn stopped(&mut self) {
        self.servers.stopped().await;
    }
}

/// The hosts in the node's configuration, its name, and that of its machine.
fn own_hosts(settings: &Settings) -> Vec<String> {
    let advertised = settings.node.api_addrs.iter().filter_map(|url| url.parse::<Url>().ok());
    let mut hosts = settings.own_hosts.clone();
    hosts.extend(advertised.map(|url| url.address.host().to_owned()));
    hosts.push(settings.node.name.clone());
    hosts.extend(machine_name());
    hosts
}

/// The node's own `api_addrs`, or else the bound addresses. A wildcard gets the host that peers dial.
fn advertised(node: &NodeConfig, bound: Vec<Url>) -> Vec<String> {
    if !node.api_addrs.is_empty() {
        return node.api_addrs.clone();
    }
    let listed = node.initial_cluster.members.get(&node.name).into_iter().flatten();
    let peer = node.peer_addrs.iter().chain(listed).chain(&node.peer_listen).find_map(|at| at.parse::<Address>().ok());
    let dialable = |url: Url| match &peer {
        Some(peer) if url.address.is_wildcard() => Url { address: url.address.at_host_of(peer), ..url },
        _ => Url { address: url.address.dialled(), ..url },
    };
    bound.into_iter().map(|url| dialable(url).to_string()).collect()
}
