//! The client listeners and their server tasks. They serve from before the node starts until all clients are drained.

use std::sync::Arc;

use axum::Router;
use tokio::net::TcpListener;
use tokio::sync::{SetOnce, watch};
use tokio::task::JoinSet;

use super::ServeError;
use super::listener_kind::ListenerKind;
use super::startup_router::{RouterCell, startup_router};
use crate::config::ServerConfig;
use crate::http::{AcceptorTls, HttpServer};
use crate::util::address::Address;
use crate::util::url::Url;

/// The listeners, and the background tasks that stop with them.
#[derive(Debug)]
pub(super) struct Servers {
    all: Vec<ClientListener>,
    tasks: JoinSet<()>,
    stop: watch::Sender<bool>,
}

/// A bound client address and what is served there. The server task owns the socket.
#[derive(Debug)]
pub(super) struct ClientListener {
    /// Has the assigned port if port 0 was configured.
    address: Address,
    kind: ListenerKind,
    tls: Option<AcceptorTls>,
    router: RouterCell,
}

type BoundSockets = Vec<(TcpListener, ClientListener)>;

/// Binds every client address.
pub(super) async fn bind_all(config: &ServerConfig, tls: Option<&AcceptorTls>) -> Result<BoundSockets, ServeError> {
    let mut sockets = Vec::new();
    for (address, kind, has_tls) in ListenerKind::all(config) {
        let failed = |error| ServeError::Bind { address: address.clone(), error, setting: kind.setting(config) };
        let socket = quorate::inside::tokio::listen(&address.to_string()).await.map_err(failed)?;
        let bound = socket.local_addr().map_err(failed)?;
        // Keep the configured host: a name may resolve to another address on other hosts.
        let address = if address.port() == 0 { Address::from_socket(bound) } else { address.clone() };
        let (tls, router) = (tls.filter(|_| has_tls).cloned(), RouterCell::new(SetOnce::new()));
        sockets.push((socket, ClientListener { address, kind, tls, router }));
    }
    Ok(sockets)
}

impl Servers {
    /// Serves clients at these sockets.
    pub(super) fn start(http: &Arc<HttpServer>, sockets: BoundSockets) -> Self {
        let mut servers = Self { all: Vec::new(), tasks: JoinSet::new(), stop: watch::Sender::new(false) };
        for (socket, listener) in sockets {
            let (router, tls) = (listener.router.clone(), listener.tls.clone());
            let starting = startup_router(router.clone(), !matches!(listener.kind, ListenerKind::Dialect(_)));
            let routes = move || router.get().and_then(Option::as_ref).unwrap_or(&starting).clone();
            let is_monitoring = listener.kind == ListenerKind::Metrics;
            servers.tasks.spawn(http.clone().serve(socket, tls, is_monitoring, routes, servers.stopping()));
            servers.all.push(listener);
        }
        servers
    }

    /// The bound addresses of the REST API.
    pub(super) fn api_addresses(&self) -> Vec<Address> {
        self.all.iter().filter(|server| server.kind == ListenerKind::Api).map(|server| server.address.clone()).collect()
    }

    /// The same addresses with their schemes.
    pub(super) fn api_urls(&self) -> Vec<Url> {
        let api = self.all.iter().filter(|server| server.kind == ListenerKind::Api);
        api.map(|server| Url { address: server.address.clone(), is_tls: Some(server.tls.is_some()) }).collect()
    }

    /// Installs the router for each listener, once the node has started.
    pub(super) fn open(&self, app_for: impl Fn(ListenerKind) -> Router) {
        for ClientListener { address, kind, tls, router } in &self.all {
            let scheme = if tls.is_some() { "https" } else { "http" };
            let app = app_for(*kind);
            let ui = matches!(kind, ListenerKind::Api | ListenerKind::Http)
                .then(|| format!("{scheme}://{}/ui", address.dialled()));
            tracing::info!(%address, dialect = kind.name(), tls = tls.is_some(), ui, "serving the API");
            router.set(Some(app)).expect("a node starts once");
        }
    }

    /// Runs a task until the servers stop.
    pub(super) fn run(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        let stopping = self.stopping();
        self.tasks.spawn(async move {
            tokio::select! {
                biased;
                () = stopping => {}
                () = task => {}
            }
        });
    }

    /// Stops accepting connections. Connected clients still get their responses.
    pub(super) fn stop(&self) {
        self.stop.send_replace(true);
        // Rejects the requests that wait for startup. A router that is already installed stays.
        self.all.iter().for_each(|server| drop(server.router.set(None)));
    }

    /// Waits until all clients are drained, for at most [`DRAIN_TIMEOUT`](crate::http::DRAIN_TIMEOUT).
    pub(super) async fn stopped(mut self) {
        while self.tasks.join_next().await.is_some() {}
    }

    fn stopping(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut stop = self.stop.subscribe();
        async move {
            // The sender outlives this future. If it were dropped, stopping would be correct too.
            let _ = stop.wait_for(|stop| *stop).await;
        }
    }
}
