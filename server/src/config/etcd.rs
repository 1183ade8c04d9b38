//! The settings that exist only in the etcd dialect.

use crate::util::address::Address;

/// The etcd release whose behaviour is matched. Clients and scripts check it.
pub(crate) const ETCD_VERSION: &str = "3.6.16";

/// The upper bound of `--max-request-bytes`, which is etcd's recommended maximum.
pub(crate) const REQUEST_BYTES_MAX: usize = 10 << 20;

#[derive(Clone, Debug)]
pub(crate) struct EtcdConfig {
    /// The addresses that serve everything except gRPC.
    pub(crate) http_listen: Vec<Address>,
    /// Whether `/v3/…` is served.
    pub(crate) has_gateway: bool,
    /// Additional host names that browsers may use for this node.
    pub(crate) hosts: Vec<String>,
}
