//! Facts that only a real process has: wall-clock time, disk space and certificates. A store without a host omits them.

use quorate_kv::etcd::Scratch;
use serde::{Deserialize, Serialize};

use super::Service;

/// The machine on which a node runs.
pub(crate) trait HostInfo: Send + Sync {
    /// Unix time in seconds.
    fn now_s(&self) -> u64;

    /// `None` without a data directory, or if the system does not report it. Blocks on disk I/O.
    fn disk_space(&self) -> Option<VolumeSpace>;

    /// Space for temporary files.
    fn scratch(&self) -> Scratch;

    /// Empty without TLS. Blocks on disk I/O.
    fn certificates(&self) -> Vec<CertValidity>;

    /// Whether the node connects to its peers over TLS.
    fn has_peer_tls(&self) -> bool;

    /// Makes a migrated node advertise these addresses from its next start on. Blocks on disk I/O.
    fn update_peer_addrs(&self, _addrs: &[String]) -> std::io::Result<()> {
        Ok(())
    }
}

/// The validity period of a certificate, in Unix seconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CertValidity {
    /// `client` or `peer` for the certificate presented to them; suffixed with `-ca` for a trusted CA.
    pub(crate) kind: String,
    pub(crate) subject: String,
    pub(crate) from_s: u64,
    pub(crate) until_s: u64,
    /// The current problem with its files, if any.
    pub(crate) problem: Option<String>,
}

/// The file system of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeSpace {
    pub free_bytes: u64,
    pub total_bytes: u64,
    /// The size of the directory, including its reserve.
    pub data_bytes: u64,
}

impl Service {
    /// Only the first call has an effect.
    pub(crate) fn set_host(&self, host: impl HostInfo + 'static) {
        self.host.get_or_init(|| Box::new(host));
    }

    pub(crate) fn host(&self) -> Option<&dyn HostInfo> {
        self.host.get().map(Box::as_ref)
    }
}
