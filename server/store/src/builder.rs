//! Configures and starts a node.

use std::fmt;
use std::time::Duration;

use axum::Router;
use quorate::inside::tls::ClientCerts;
use quorate::{NodeConfig, StartError, TlsFiles};

use crate::handle::Store;
use crate::lifecycle::{
    self, AppRoutes, BindError, Bound, Endpoint, ListenerConfig, ListenerKind, ListenerTls, Settings,
};
use crate::service::StoreOptions;
use crate::service::memory::{LIMIT_MIB_MIN, default_limit};
use crate::util::address::Address;
use crate::util::name::{NAME_RULE, is_name};

const SLOW_THRESHOLD: Duration = Duration::from_millis(300);

/// Configures and starts a node of the store.
///
/// The [`NodeConfig`] says where the node keeps its data and how it finds its peers. The builder adds what the node
/// serves to clients, which by default is nothing. To take both from the flags of the `quorate` binary, use
/// `quorate_server::ServerConfig::builder`.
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
#[must_use = "a builder does nothing until it is started"]
pub struct Builder {
    settings: Settings,
    routes: Option<AppRoutes>,
    /// The first invalid argument.
    error: Option<String>,
}

impl Store {
    /// A builder for a node with this configuration.
    pub fn builder(node: NodeConfig) -> Builder {
        let mut options = StoreOptions::default();
        options.budgets.memory_bytes = default_limit();
        let error = (!is_name(&node.name)).then(|| format!("the node's name is {:?}: {NAME_RULE}", node.name));
        let listed = node.initial_cluster.members.get(&node.name).into_iter().flatten();
        let own = node.peer_addrs.iter().chain(listed).filter_map(|address| address.parse::<Address>().ok());
        let settings = Settings {
            own_hosts: own.map(|address| address.host().to_owned()).collect(),
            node,
            options,
            listeners: Vec::new(),
            tls: None,
            advertise: None,
            allowed_hosts: Vec::new(),
            has_gateway: true,
            has_etcd_marker: false,
            migration: Default::default(),
            root_password: None,
            auditor: None,
            slow_threshold: SLOW_THRESHOLD,
        };
        Builder { settings, routes: None, error }
    }
}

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
    pub fn routes(mut self, routes: Router<Store>) -> Self {
        self.routes = Some(routes);
        self
    }

    /// Uses TLS at the addresses of [`serve`](Self::serve). If the files [name a CA](TlsFiles::trust), clients need a
    /// certificate from it. The files are read again when they change. For peers, see [`NodeConfig::peer_tls`].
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

    /// Accepts another host name for this node from browsers, such as that of a load balancer.
    pub fn allow_host(mut self, host: impl Into<String>) -> Self {
        self.settings.allowed_hosts.push(host.into());
        self
    }

    /// Limits the memory of the store's caches, requests, responses and watches; at least 256 MiB. The default is the
    /// cgroup's limit, or else half of the host's memory, which leaves nothing aside for the application.
    ///
    /// What the application's own listings, [scans](crate::Scan) and [watches](crate::Watch) have read does not count
    /// towards the limit, so a slow consumer holds no memory that clients wait for.
    pub fn memory_limit_mib(mut self, mib: u64) -> Self {
        if mib < LIMIT_MIB_MIN {
            self.error.get_or_insert(format!("Builder::memory_limit_mib({mib}): set at least {LIMIT_MIB_MIN}"));
        }
        self.settings.options.budgets.memory_bytes = mib.saturating_mul(1 << 20);
        self
    }

    /// Binds the addresses, opens the data directory and starts the node in the current tokio runtime. It does not wait
    /// for peers or a leader: see [`Store::ready`].
    ///
    /// # Errors
    /// See [`StartError`]. Nothing is left running.
    pub async fn start(self) -> Result<Store, StartError> {
        let mut bound = self.bind().await.map_err(|error| match error {
            BindError::Start(error) => error,
            BindError::Listen { address, error, setting } => StartError::Config(format!(
                "cannot listen for clients at {address}: {error}; give {setting} a free address of this host"
            )),
        })?;
        let started = bound.start().await;
        if started.is_err() {
            bound.close().await;
        }
        Ok(started?.0)
    }

    /// The first half of [`start`](Self::start). The binary installs its signal handlers between the two.
    #[doc(hidden)]
    pub async fn bind(self) -> Result<Bound, BindError> {
        let serves = self.settings.listeners.iter().any(|listener| listener.kind != ListenerKind::Metrics);
        let unserved = || "Builder::routes needs an address: call Builder::serve".to_owned();
        match self.error.or_else(|| (self.routes.is_some() && !serves).then(unserved)) {
            Some(why) => Err(StartError::Config(why).into()),
            None => lifecycle::bind(self.settings, self.routes).await,
        }
    }

    fn listen(mut self, address: &str, kind: ListenerKind, setting: &'static str) -> Self {
        match address.parse::<Address>() {
            Ok(address) => {
                self.settings.own_hosts.push(address.host().to_owned());
                let has_tls = kind == ListenerKind::Api;
                self.settings.listeners.push(ListenerConfig {
                    endpoint: Endpoint::Tcp(address),
                    kind,
                    has_tls,
                    setting,
                });
            }
            Err(why) => _ = self.error.get_or_insert(format!("{setting}({address:?}): {why}")),
        }
        self
    }
}

#[doc(hidden)]
impl From<Settings> for Builder {
    fn from(settings: Settings) -> Self {
        Self { settings, routes: None, error: None }
    }
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Settings { node, listeners, .. } = &self.settings;
        f.debug_struct("Builder").field("name", &node.name).field("listeners", listeners).finish_non_exhaustive()
    }
}
