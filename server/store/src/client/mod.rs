//! The remote handle: a client of etcd's protocol.
//!
//! ```text
//! Store ─► remote ─► channel ─► connection ─► dial (TCP, TLS)
//!          requests   failover    HTTP/2, gRPC
//! ```
//!
//! Only `dial` and `tls` touch the operating system, so the rest runs in the simulator too.

mod call;
mod channel;
mod connection;
mod dial;
mod failure;
mod remote;
mod scan;
#[cfg_attr(not(feature = "tls"), path = "without_tls.rs")]
mod tls;
mod watch;
mod write;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use self::channel::{Channel, ChannelSettings};
use self::dial::TcpDialer;
pub use self::dial::{ClientStream, Dialer};
use self::remote::Remote;
use self::tls::{Tls, TlsPaths};
use crate::handle::{Error, Store};
use crate::messages::NameAndPassword;
use crate::util::url::Url;

/// Enough for a node to give up on a request, and for a second attempt at another.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(3);
/// No connection can be made in less time.
const TIMEOUT_MIN: Duration = Duration::from_millis(10);

/// The settings of a remote handle. Await it to connect.
#[must_use = "it connects only when it is awaited"]
pub struct Connect {
    endpoints: Vec<String>,
    name: String,
    user: Option<NameAndPassword>,
    tls: TlsPaths,
    request_timeout: Duration,
    failover_timeout: Duration,
    is_lazy: bool,
    dialer: Arc<dyn Dialer>,
}

impl Store {
    /// Connects to a cluster of Quorate, or of etcd 3.5.18 or later. An endpoint is `http://host:port` or
    /// `https://host:port`. List all members: the handle uses one at a time, and turns to the next if it fails or loses
    /// its leader.
    ///
    /// Reads and watches continue by themselves after a failover. So do writes to Quorate, which have an idempotency
    /// key. A write to etcd is retried only if it certainly was not applied, and otherwise fails with
    /// [`Error::Unknown`].
    ///
    /// ```
    #[doc = include_str!("../doctest/served.txt")]
    /// let store = Store::connect(endpoints).await?;
    /// store.put("greeting", "hello").await?;
    /// assert!(node.get("greeting").await?.is_some());
    /// # Ok(()) }
    /// ```
    pub fn connect(endpoints: impl IntoIterator<Item = impl Into<String>>) -> Connect {
        Connect {
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            name: "client".to_owned(),
            user: None,
            tls: TlsPaths::default(),
            request_timeout: REQUEST_TIMEOUT,
            failover_timeout: FAILOVER_TIMEOUT,
            is_lazy: false,
            dialer: Arc::new(TcpDialer),
        }
    }
}

impl Connect {
    /// The [name](Store::name) of this client, which others see as the holder of its locks. The default is `client`.
    ///
    /// ```
    #[doc = include_str!("../doctest/served.txt")]
    /// assert_eq!(Store::connect(endpoints).name("worker-7").await?.name(), "worker-7");
    /// # Ok(()) }
    /// ```
    pub fn name(self, name: impl Into<String>) -> Self {
        Self { name: name.into(), ..self }
    }

    /// Authenticates as this user, if the cluster requires it, and again whenever the token has expired.
    ///
    /// ```
    #[doc = include_str!("../doctest/served.txt")]
    /// # let password = "secret";
    /// let store = Store::connect(endpoints).user("worker", password).await?;
    /// # Ok(()) }
    /// ```
    pub fn user(self, name: impl Into<String>, password: impl Into<String>) -> Self {
        Self { user: Some(NameAndPassword { name: name.into(), password: password.into() }), ..self }
    }

    /// Trusts the CAs in this PEM file. The default is `SSL_CERT_FILE`, or else the system's CAs.
    ///
    /// ```no_run
    #[doc = include_str!("../doctest/store.txt")]
    /// let store = Store::connect(["https://store.example.org:2379"]).ca_file("ca.crt").await?;
    /// # Ok(()) }
    /// ```
    pub fn ca_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.tls.ca = Some(path.into());
        self
    }

    /// Presents the certificate and the key in these PEM files. Like the CAs, they are read for each new connection, so
    /// they can be renewed without a restart.
    ///
    /// ```no_run
    #[doc = include_str!("../doctest/store.txt")]
    /// let connect = Store::connect(["https://store.example.org:2379"]).ca_file("ca.crt");
    /// let store = connect.certificate_files("worker.crt", "worker.key").await?;
    /// # Ok(()) }
    /// ```
    pub fn certificate_files(mut self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.tls.own = Some((certificate.into(), key.into()));
        self
    }

    /// How long a request waits and is retried, at all endpoints together. The default is 15 seconds.
    ///
    /// ```
    #[doc = include_str!("../doctest/served.txt")]
    /// let store = Store::connect(endpoints).request_timeout(Duration::from_secs(60)).await?;
    /// # Ok(()) }
    /// ```
    pub fn request_timeout(self, timeout: Duration) -> Self {
        Self { request_timeout: timeout.max(TIMEOUT_MIN), ..self }
    }

    /// How long an endpoint may send nothing, not even the response to a health check, before the handle turns to the
    /// next. The default is 3 seconds. Keep it below a third of the TTLs of leases, and above five round trips.
    ///
    /// ```
    #[doc = include_str!("../doctest/served.txt")]
    /// let store = Store::connect(endpoints).failover_timeout(Duration::from_secs(10)).await?;
    /// # Ok(()) }
    /// ```
    pub fn failover_timeout(self, timeout: Duration) -> Self {
        Self { failover_timeout: timeout.max(TIMEOUT_MIN), ..self }
    }

    /// Returns the handle at once, and connects at its first request: for a program that may start before the cluster.
    ///
    /// ```
    #[doc = include_str!("../doctest/served.txt")]
    /// let store = Store::connect(endpoints).lazy().await?;
    /// store.ready().await?;
    /// # Ok(()) }
    /// ```
    pub fn lazy(self) -> Self {
        Self { is_lazy: true, ..self }
    }

    /// Replaces TCP, for the simulator.
    #[doc(hidden)]
    pub fn dialer(self, dialer: Arc<dyn Dialer>) -> Self {
        Self { dialer, ..self }
    }

    async fn connect(self) -> Result<Store, Error> {
        let endpoints = parse_endpoints(&self.endpoints, self.tls != TlsPaths::default()).map_err(Error::Rejected)?;
        let uses_tls = endpoints.iter().any(Url::is_https);
        let tls = uses_tls.then(|| Tls::new(self.tls)).transpose().map_err(Error::Rejected)?;
        let channel = Channel::new(ChannelSettings {
            endpoints,
            dialer: self.dialer,
            tls,
            user: self.user,
            request_timeout: self.request_timeout,
            failover_timeout: self.failover_timeout,
        });
        if !self.is_lazy {
            channel.read(|_| async { Ok(()) }).await?;
        }
        Ok(Store::with_backend(Arc::new(Remote::new(self.name, channel))))
    }
}

impl IntoFuture for Connect {
    type Output = Result<Store, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    /// Fails with [`Error::Rejected`] if a setting or the password is wrong, and with [`Error::NotApplied`] if no
    /// endpoint can be reached within the request timeout.
    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.connect())
    }
}

impl fmt::Debug for Connect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The endpoints are not checked yet, and may contain a password.
        f.debug_struct("Connect").field("name", &self.name).finish_non_exhaustive()
    }
}

/// An endpoint without a scheme uses TLS if there are settings for it.
fn parse_endpoints(endpoints: &[String], has_tls_files: bool) -> Result<Vec<Url>, String> {
    let mut urls = Vec::new();
    for text in endpoints.iter().flat_map(|list| list.split(',')) {
        if text.contains('@') {
            return Err("an endpoint has a user; remove it, and call Connect::user".to_owned());
        }
        let url: Url = text.parse().map_err(|error| format!("the endpoint {text:?}: {error}"))?;
        if has_tls_files && url.is_tls == Some(false) {
            return Err(format!("the endpoint {text:?} has no TLS, but certificates are set; write https://"));
        }
        urls.push(url);
    }
    // Otherwise a forgotten scheme would send the password without TLS.
    let lacks_scheme = urls.iter().any(|url| url.is_tls.is_none());
    if lacks_scheme && !has_tls_files && urls.iter().any(Url::is_https) {
        return Err("one endpoint has TLS, and another has no scheme; write https:// or http:// for each".to_owned());
    }
    if urls.is_empty() {
        return Err("there is no endpoint; give Store::connect one such as http://127.0.0.1:2379".to_owned());
    }
    let resolve = |url: Url| Url { address: url.address.dialled(), is_tls: Some(url.is_tls.unwrap_or(has_tls_files)) };
    Ok(urls.into_iter().map(resolve).collect())
}
