//! The settings that exist only in the etcd dialect.

use quorate_store::inside::util::address::Address;
use quorate_store::inside::util::socket_url::SocketUrl;

/// The upper bound of `--max-request-bytes`, which is etcd's recommended maximum.
pub(crate) const REQUEST_BYTES_MAX: usize = 10 << 20;

#[derive(Clone, Debug)]
pub(crate) struct EtcdConfig {
    /// The addresses that serve everything except gRPC.
    pub(crate) http_listen: Vec<Address>,
    /// The Unix sockets of `--listen-client-urls`, `--listen-client-http-urls` and `--listen-metrics-urls`.
    pub(crate) api_sockets: Vec<SocketUrl>,
    pub(crate) http_sockets: Vec<SocketUrl>,
    pub(crate) metrics_sockets: Vec<SocketUrl>,
    /// Those of `--advertise-client-urls`.
    pub(crate) advertised_sockets: Vec<SocketUrl>,
    /// Whether `/v3/…` is served.
    pub(crate) has_gateway: bool,
    /// Additional host names that browsers may use for this node.
    pub(crate) hosts: Vec<String>,
}

impl EtcdConfig {
    /// All Unix sockets at which the node listens.
    pub(crate) fn sockets(&self) -> impl Iterator<Item = &SocketUrl> {
        self.api_sockets.iter().chain(&self.http_sockets).chain(&self.metrics_sockets)
    }
}
