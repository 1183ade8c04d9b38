//! What only a real process can tell: the date, the space on its disk, and its certificates. A store without a host says nothing of them.

use quorate::inside::Platform;
use serde::{Deserialize, Serialize};

use super::Store;

/// The machine on which a node runs.
pub(crate) trait HostInfo: Send + Sync {
    /// Seconds since 1970.
    fn now_s(&self) -> u64;

    /// `None` without a data directory, or if the system does not tell. It waits for the disk.
    fn disk_space(&self) -> Option<VolumeSpace>;

    /// None without TLS. It waits for the disk.
    fn certificates(&self) -> Vec<CertValidity>;

    /// Whether the node reaches its peers by TLS.
    fn has_peer_tls(&self) -> bool;
}

/// How long a certificate is valid, in seconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CertValidity {
    /// `client` or `peer` for what the node shows to them; with `-ca` for a CA that it trusts.
    pub(crate) kind: String,
    pub(crate) subject: String,
    pub(crate) from_s: u64,
    pub(crate) until_s: u64,
    /// What is wrong with its files now.
    pub(crate) problem: Option<String>,
}

/// The file system of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VolumeSpace {
    pub(crate) free_bytes: u64,
    pub(crate) total_bytes: u64,
    /// What the directory takes, with its reserve.
    pub(crate) data_bytes: u64,
}

impl<P: Platform> Store<P> {
    /// A store keeps its first host.
    pub(crate) fn set_host(&self, host: impl HostInfo + 'static) {
        self.host.get_or_init(|| Box::new(host));
    }

    pub(crate) fn host(&self) -> Option<&dyn HostInfo> {
        self.host.get().map(Box::as_ref)
    }
}
