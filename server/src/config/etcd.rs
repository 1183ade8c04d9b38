//! What only a node with etcd's flags has.

use crate::util::address::Address;

/// The release of etcd whose behaviour is matched. Clients and scripts test it.
pub(crate) const ETCD_VERSION: &str = "3.6.16";

/// The most that `--max-request-bytes` can allow: what etcd recommends at most.
pub(crate) const REQUEST_BYTES_MAX: usize = 10 << 20;

/// See the [module](self).
#[derive(Clone, Debug)]
pub(crate) struct EtcdConfig {
    /// Where all but gRPC is served.
    pub(crate) http_listen: Vec<Address>,
    /// Whether `/v3/…` is served.
    pub(crate) has_gateway: bool,
    /// More names that browsers may use for this node.
    pub(crate) hosts: Vec<String>,
}
