//! The servers of all addresses of the API. They answer before the node has started, and until every client has its answer.

use std::sync::Arc;

use axum::Router;
use tokio::sync::{SetOnce, watch};
use tokio::task::JoinSet;

use super::listener::Listener;
use super::offer::Offer;
use super::starting::{Door, starting};
use crate::address::Address;
use crate::http::Clients;
use crate::url::Url;

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Servers {
    all: Vec<Server>,
    tasks: JoinSet<()>,
    stop: watch::Sender<bool>,
}

/// The server of one [`Listener`]. Its task has the socket.
#[derive(Debug)]
struct Server {
    address: Address,
    offer: Offer,
    has_tls: bool,
    door: Door,
}

impl Servers {
    /// Serves clients at these sockets.
    pub(super) fn start(clients: &Arc<Clients>, listeners: Vec<Listener>) -> Self {
        let mut servers = Self { all: Vec::new(), tasks: JoinSet::new(), stop: watch::Sender::new(false) };
        for Listener { socket, address, offer, tls } in listeners {
            let has_tls = tls.is_some();
            let door = Door::new(SetOnce::new());
            let (opened, closed) = (door.clone(), starting(door.clone(), !matches!(offer, Offer::Dialect(_))));
            let routes = move || opened.get().and_then(Option::as_ref).unwrap_or(&closed).clone();
            let is_monitoring = offer == Offer::Metrics;
            servers.tasks.spawn(clients.clone().serve(socket, tls, is_monitoring, routes, servers.stopping()));
            servers.all.push(Server { address, offer, has_tls, door });
        }
        servers
    }

    /// Where the REST API is served.
    pub(super) fn api_addresses(&self) -> Vec<Address> {
        self.all.iter().filter(|server| server.offer == Offer::Api).map(|server| server.address.clone()).collect()
    }

    /// The same, and whether each has TLS.
    pub(super) fn api_urls(&self) -> Vec<Url> {
        let api = self.all.iter().filter(|server| server.offer == Offer::Api);
        api.map(|server| Url { address: server.address.clone(), is_tls: Some(server.has_tls) }).collect()
    }

    /// The node has started: the clients of each address are served by the app for its offer.
    pub(super) fn open(&self, app_for: impl Fn(Offer) -> Router) {
        for Server { address, offer, has_tls, door } in &self.all {
            let scheme = if *has_tls { "https" } else { "http" };
            let app = app_for(*offer);
            let ui = matches!(offer, Offer::Api | Offer::Http).then(|| format!("{scheme}://{}/ui", address.dialled()));
            tracing::info!(%address, dialect = offer.name(), tls = has_tls, ui, "serving the API");
            door.set(Some(app)).expect("a node starts once");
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
        self.all.iter().for_each(|server| drop(server.door.set(None)));
    }

    /// Waits until every client has its answer, but not for longer than [`DRAIN`](crate::http::DRAIN).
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
