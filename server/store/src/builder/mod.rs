//! Configures and starts a node.

#[cfg_attr(not(feature = "api"), path = "without_api.rs")]
mod serve;

use std::fmt;
use std::time::Duration;

use futures_util::future::BoxFuture;
use quorate::{NodeConfig, StartError};

use crate::handle::Store;
use crate::lifecycle::{self, AppRoutes, BindError, Bound, Settings};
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
#[must_use = "a builder does nothing until it is started"]
pub struct Builder {
    settings: Settings,
    routes: Option<AppRoutes>,
    /// The first invalid argument.
    error: Option<String>,
}

impl Store {
    /// A builder for a node with this configuration.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use quorate_store::{NodeConfig, Store};
    ///
    /// let store = Store::builder(NodeConfig::in_memory("n1")).start().await?;
    /// # Ok(()) }
    /// ```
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
            #[cfg(feature = "api")]
            listeners: Vec::new(),
            #[cfg(feature = "api")]
            tls: None,
            advertise: None,
            allowed_hosts: Vec::new(),
            allowed_hosts_setting: "Builder::allow_host",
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
    /// Accepts another host name for this node, such as that of a load balancer. Browsers need that, and so do other
    /// HTTP clients while authentication is disabled.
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
    // Boxed, so that the HTTP server is compiled with this crate and not again with its users.
    #[doc(hidden)]
    pub fn bind(self) -> BoxFuture<'static, Result<Bound, BindError>> {
        Box::pin(async move {
            match self.error {
                Some(why) => Err(StartError::Config(why).into()),
                None => lifecycle::bind(self.settings, self.routes).await,
            }
        })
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
        let mut fields = f.debug_struct("Builder");
        fields.field("name", &self.settings.node.name);
        #[cfg(feature = "api")]
        fields.field("listeners", &self.settings.listeners);
        fields.finish_non_exhaustive()
    }
}
