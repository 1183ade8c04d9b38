//! A node on tokio, from binding its listeners to its graceful shutdown.
//!
//! Sockets are bound before the node starts, so a port in use is reported before anything changes. Startup is slow if
//! the node must fetch its state from peers; probes then find it live but not ready.

mod catch_up;
mod etcd_files;
mod foreign_data;
mod host;
mod listener_kind;
mod servers;
mod settings;
mod startup_router;
mod tls;

use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use axum::Router;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use quorate::inside::tokio::RealDisk;
use quorate::inside::{DynDisk, lock};
use quorate::{Node, NodeConfig, StartError, StopError};
use quorate_kv::Limits;

use self::etcd_files::EtcdLocks;
use self::host::LocalHost;
pub use self::listener_kind::ListenerKind;
use self::servers::{Servers, bind_all};
pub use self::settings::{BindError, Endpoint, ListenerConfig, ListenerTls, Settings};
use crate::api::{dialect, router, with_metrics};
use crate::handle::{Instance, Store};
use crate::http::{AcceptorTls, AuthRequired, HostPolicy, HttpServer, Routes};
use crate::observability::metrics::{CountingKv, MetricsExporter, RouteSet};
use crate::observability::request_log::RequestLog;
use crate::service::memory::{MemoryShares, scale_to_memory};
use crate::service::{EtcdSeal, Service};
use crate::util::address::Address;
use crate::util::url::{Url, with_scheme};

/// The limit of a graceful shutdown. A supervisor may kill the process after 30 seconds.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(19);

/// The routes of the program that embeds the store.
pub(crate) type AppRoutes = Router<Store>;

/// A node whose listeners are bound, and which has not started yet.
pub struct Bound {
    settings: Settings,
    routes: Option<AppRoutes>,
    /// `None` once the node has started.
    servers: Option<Servers>,
    tls: Option<AcceptorTls>,
    authentication: AuthRequired,
    request_log: Arc<RequestLog>,
    etcd_locks: Option<EtcdLocks>,
    seal: Option<EtcdSeal>,
}

/// Checks the data directory, converts that of etcd if the settings say so, and binds the listeners.
pub(crate) async fn bind(mut settings: Settings, routes: Option<AppRoutes>) -> Result<Bound, BindError> {
    let memory_bytes = settings.options.budgets.memory_bytes;
    scale_to_memory(&mut settings.node, memory_bytes);
    foreign_data::check(&settings.node.storage)?;
    let tls = tls::load(&settings)?;
    let etcd_locks = etcd_files::lock(&settings).await?;
    let seal = match etcd_locks {
        Some(_) => settings.migration.prepare(&DynDisk::new(RealDisk), &mut settings.node).await?,
        None => None,
    };
    let sockets = bind_all(&settings.listeners, tls.as_ref()).await?;
    let request_log = RequestLog::new(&settings.node.name, settings.slow_threshold);
    let authentication = AuthRequired::default();
    let hosts = HostPolicy::new(settings.own_hosts.clone(), settings.allowed_hosts.clone(), authentication.clone());
    let http = || HttpServer::new(hosts, request_log.clone(), MemoryShares::of(memory_bytes));
    let servers = Servers::start(http, sockets, settings.migration.is_enabled && seal.is_some());
    settings.node.api_addrs = match settings.advertise.take() {
        Some(advertise) => advertise(&Vec::from_iter(servers.api_urls().into_iter().map(|url| url.address))),
        None => advertised(&settings.node, servers.api_urls()),
    };
    Ok(Bound { settings, routes, servers: Some(servers), tls, authentication, request_log, etcd_locks, seal })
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

impl Bound {
    /// Starts the node, once. If this fails or is cancelled, [`close`](Self::close) responds to the waiting clients.
    ///
    /// # Errors
    /// See [`StartError`].
    // Boxed, so that the future is compiled with this crate and not again with its users.
    pub fn start(&mut self) -> BoxFuture<'_, Result<(Store, Node), StartError>> {
        Box::pin(async move {
            let machine = Arc::new(CountingKv::default());
            let node = Node::start(self.settings.node.clone(), machine.clone()).await?;
            if self.settings.has_etcd_marker {
                etcd_files::write_marker(&self.settings.node.storage).await;
            }
            let service = self.service(node.clone());
            Ok((self.open(service, machine), node))
        })
    }

    /// Stops the listeners of a node that has not started, and waits until their clients are drained.
    pub async fn close(self) {
        let Some(mut servers) = self.servers else { return };
        servers.stop();
        servers.stopped().await;
    }

    fn service(&mut self, node: Node) -> Service {
        let service = Service::with_options(node, self.settings.options);
        service.set_observer(self.request_log.clone());
        if let Some(seal) = self.seal.take() {
            service.set_etcd_seal(seal);
        }
        service.set_host(LocalHost::new(&self.settings.node, self.tls.take()));
        if let Some(auditor) = self.settings.auditor.take() {
            service.set_auditor(auditor);
        }
        let source = service.clone();
        self.authentication.set_source(move || source.requires_authentication());
        service
    }

    /// Starts the background tasks, and switches the listeners from the startup router to the API.
    fn open(&mut self, service: Service, machine: Arc<CountingKv>) -> Store {
        let mut servers = self.servers.take().expect("a node starts once");
        if let Some(root) = self.settings.root_password.take() {
            servers.run(service.bootstrap_root(root));
        }
        servers.run(service.clone().run_leader_tasks());
        servers.run(service.clone().sample_revisions());
        servers.run(catch_up::log_progress(service.node().clone()));
        let waiting = service.clone();
        servers.accept_after(async move { waiting.wait_until_ready().await });
        let metrics = MetricsExporter::new(service.clone(), Some(machine));
        let limits = Limits::default();
        servers.run(metrics.clone().sample_periodically());
        let (api, methods) = router(service.clone(), limits);
        let running = Arc::new(Running {
            service: service.clone(),
            api_urls: servers.api_urls().iter().map(|url| with_scheme(&url.to_string())).collect(),
            metrics: metrics.clone(),
            resources: Mutex::default(),
            shutdown: OnceLock::new(),
        });
        let store = Store::new(&service, running.clone());
        let api = with_metrics(api, &metrics);
        let with_app = match self.routes.take() {
            Some(routes) => routes.with_state(store.clone()).fallback_service(api.clone()),
            None => api.clone(),
        };
        let has_gateway = self.settings.has_gateway;
        // A request may call `stop` as soon as a listener is open.
        let mut resources = lock(&running.resources);
        resources.insert((servers, self.etcd_locks.take())).0.open(|kind| match kind {
            ListenerKind::Dialect(name) => {
                dialect::router(name, service.clone(), limits).layer(metrics.layer(RouteSet::Dialect)).into()
            }
            ListenerKind::Api => {
                let router = kind.restrict(with_app.clone(), has_gateway);
                let counter = metrics.layer(RouteSet::Native);
                Routes::with_grpc(router, methods.clone(), counter)
            }
            ListenerKind::Http => kind.restrict(with_app.clone(), has_gateway).into(),
            ListenerKind::Metrics => kind.restrict(api.clone(), has_gateway).into(),
        });
        store
    }
}

/// A node that has started. Dropping it aborts the listeners and the background tasks.
struct Running {
    service: Service,
    api_urls: Vec<String>,
    metrics: MetricsExporter,
    /// The shutdown takes them.
    resources: Mutex<Option<(Servers, Option<EtcdLocks>)>>,
    shutdown: OnceLock<Shared<BoxFuture<'static, Result<(), StopError>>>>,
}

impl Instance for Running {
    fn api_urls(&self) -> &[String] {
        &self.api_urls
    }

    fn metrics(&self) -> BoxFuture<'_, std::io::Result<String>> {
        self.metrics.scrape().boxed()
    }

    fn tasks_end(&self) -> BoxFuture<'_, ()> {
        self.service.node().stopped().map(drop).boxed()
    }

    fn stop(&self) -> BoxFuture<'_, Result<(), StopError>> {
        let begin = || {
            let (servers, etcd_locks) = lock(&self.resources).take().expect("a node stops once");
            let task = tokio::spawn(shut_down(self.service.clone(), servers, etcd_locks));
            task.map(|ended| ended.unwrap_or(Err(StopError::Stopped))).boxed().shared()
        };
        self.shutdown.get_or_init(begin).clone().boxed()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Also after `stop`: a second signal ends the process before the shutdown has flushed.
        self.service.flush_audit();
    }
}

async fn shut_down(service: Service, mut servers: Servers, _etcd_locks: Option<EtcdLocks>) -> Result<(), StopError> {
    servers.stop();
    let stopped = tokio::time::timeout(SHUTDOWN_TIMEOUT, async {
        // Resign first: a slow client must not prolong a leader that accepts no requests. While the clients drain, this
        // node keeps running and forwards writes to the next leader.
        service.node().resign().await;
        servers.stopped().await;
        service.node().stop().await
    });
    let stopped = stopped.await;
    drop(tokio::task::spawn_blocking(move || service.flush_audit()).await);
    stopped.unwrap_or_else(|_| Err(StopError::Storage("the disk does not respond".to_owned())))
}
