//! The servers of all addresses of the API. They answer before the node has started, and until every client has its answer.

use std::sync::Arc;

use axum::Router;
use tokio::sync::{SetOnce, watch};
use tokio::task::JoinSet;

use super::listener::ClientListener;
use super::listener_kind::ListenerKind;
use super::startup_router::{RouterCell, startup_router};
use crate::http::HttpServer;
use crate::util::address::Address;
use crate::util::url::Url;

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Servers {
    all: Vec<ListenerHandle>,
    tasks: JoinSet<()>,
    stop: watch::Sender<bool>,
}

/// The server of one [`ClientListener`]. Its task has the socket.
#[derive(Debug)]
struct ListenerHandle {
    address: Address,
    kind: ListenerKind,
    has_tls: bool,
    router: RouterCell,
}

impl Servers {
    /// Serves clients at these sockets.
    pub(super) fn start(http: &Arc<HttpServer>, listeners: Vec<ClientListener>) -> Self {
        let mut servers = Self { all: Vec::new(), tasks: JoinSet::new(), stop: watch::Sender::new(false) };
        for ClientListener { socket, address, kind, tls } in listeners {
            let has_tls = tls.is_some();
            let router = RouterCell::new(SetOnce::new());
            let (opened, closed) =
                (router.clone(), startup_router(router.clone(), !matches!(kind, ListenerKind::Dialect(_))));
            let routes = move || opened.get().and_then(Option::as_ref).unwrap_or(&closed).clone();
            let is_monitoring = kind == ListenerKind::Metrics;
            servers.tasks.spawn(http.clone().serve(socket, tls, is_monitoring, routes, servers.stopping()));
            servers.all.push(ListenerHandle { address, kind, has_tls, router });
        }
        servers
    }

    /// Where the REST API is served.
    pub(super) fn api_addresses(&self) -> Vec<Address> {
        self.all.iter().filter(|server| server.kind == ListenerKind::Api).map(|server| server.address.clone()).collect()
    }

    /// The same, and whether each has TLS.
    pub(super) fn api_urls(&self) -> Vec<Url> {
        let api = self.all.iter().filter(|server| server.kind == ListenerKind::Api);
        api.map(|server| Url { address: server.address.clone(), is_tls: Some(server.has_tls) }).collect()
    }

    /// The node has started: the clients of each address are served by the app for its offer.
    pub(super) fn open(&self, app_for: impl Fn(ListenerKind) -> Router) {
        for ListenerHandle { address, kind, has_tls, router } in &self.all {
            let scheme = if *has_tls { "https" } else { "http" };
            let app = app_for(*kind);
            let ui = matches!(kind, ListenerKind::Api | ListenerKind::Http)
                .then(|| format!("{scheme}://{}/ui", address.dialled()));
            tracing::info!(%address, dialect = kind.name(), tls = has_tls, ui, "serving the API");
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

    /// No more clients are accepted. Those that are connected get their answers.
    pub(super) fn stop(&self) {
        self.stop.send_replace(true);
        // Requests that wait for a node that does not start are refused at once. All other doors are open.
        self.all.iter().for_each(|server| drop(server.router.set(None)));
    }

    /// Waits until every client has its answer, but not for longer than [`DRAIN_TIMEOUT`](crate::http::DRAIN_TIMEOUT).
    pub(super) async fn stopped(mut self) {
        while self.tasks.join_next().await.is_some() {}
    }

    fn stopping(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut stop = self.stop.subscribe();
        async move {
            // The sender lives longer than this. If it were dropped, it would be right to stop, too.
            let _ = stop.wait_for(|stop| *stop).await;
        }
    }
}
