//! The builder's methods for serving clients.

use axum::Router;
use quorate::TlsFiles;
use quorate::inside::tls::ClientCerts;

use super::Builder;
use crate::handle::Store;
use crate::lifecycle::listeners::{Endpoint, ListenerConfig, ListenerKind, ListenerTls};
use crate::util::address::Address;

/// These methods need the Cargo feature `api`.
impl Builder {
    /// Serves the REST API, etcd's API, `/metrics` and the web UI at `host:port`, with the limits of the `quorate`
    /// binary. Port 0 is any free port: see [`Store::api_urls`]. Each call adds an address.
    ///
    /// Until authentication is enabled, whoever reaches the address can read and change every key. A node that serves
    /// clients raises the process's soft limit of open files to 10,512, if the hard limit allows that.
    pub fn serve(self, address: impl AsRef<str>) -> Self {
        self.listen(address.as_ref(), ListenerKind::Api, "Builder::serve")
    }

    /// Serves only `/metrics` and the health probes at `host:port`, without TLS or authentication.
    pub fn serve_metrics(self, address: impl AsRef<str>) -> Self {
        self.listen(address.as_ref(), ListenerKind::Metrics, "Builder::serve_metrics")
    }

    /// Adds the application's routes to the addresses of [`serve`](Self::serve). Their state is the [`Store`].
    ///
    /// They take precedence over the store's routes, which replace the router's fallback. They share the store's limits
    /// on connections and its checks of `Host` and `Origin`, but **not its authentication**. Since they hold a handle,
    /// the node runs until [`Store::stop`] is called. A later call replaces the routes.
    ///
    /// They are for short requests: there are no WebSockets and no `ConnectInfo`, and a handler is not cancelled when
    /// its HTTP/1 client disconnects. For more, run your own server, with the [`Store`] as its state.
    ///
    /// ```
    /// use axum::{Router, extract::State, routing::get};
    /// use quorate_store::{NodeConfig, Store};
    ///
    /// async fn members(State(store): State<Store>) -> String {
    ///     store.status().nodes.len().to_string()
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let store = Store::builder(NodeConfig::in_memory("n1"))
    ///     .serve("127.0.0.1:0")
    ///     .routes(Router::new().route("/members", get(members)))
    ///     .start()
    ///     .await?;
    /// println!("the web UI is at {}/ui", store.api_urls()[0]);
    /// store.stop().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn routes(mut self, routes: Router<Store>) -> Self {
        self.routes = Some(routes);
        self
    }

    /// Uses TLS at the addresses of [`serve`](Self::serve). If the files [name a CA](TlsFiles::trust), clients need a
    /// certificate from it. The files are read again when they change. For peers, see
    /// [`NodeConfig::peer_tls`](crate::NodeConfig::peer_tls).
    pub fn tls(mut self, files: TlsFiles) -> Self {
        self.settings.tls = Some(ListenerTls {
            certificates: if files.trusted_ca.is_some() { ClientCerts::Required } else { ClientCerts::None },
            files,
            is_self_signed: false,
            cn_is_user: true,
            allowed_hosts: Vec::new(),
            policy: Default::default(),
        });
        self
    }

    fn listen(mut self, address: &str, kind: ListenerKind, setting: &'static str) -> Self {
        match address.parse::<Address>() {
            Ok(address) => {
                self.settings.own_hosts.push(address.host().to_owned());
                let endpoint = Endpoint::Tcp(address);
                let has_tls = kind == ListenerKind::Api;
                self.settings.listeners.push(ListenerConfig { endpoint, kind, has_tls, setting });
            }
            Err(why) => _ = self.error.get_or_insert(format!("{setting}({address:?}): {why}")),
        }
        self
    }
}
