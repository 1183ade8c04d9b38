//! Everything that starts a node: what the builder's methods and the server's flags set.

use std::io;
use std::time::Duration;

use quorate::{NodeConfig, StartError};

#[cfg(feature = "api")]
use super::listeners::{ListenerConfig, ListenerTls};
use crate::migration::Migration;
use crate::service::{Auditor, RootPassword, StoreOptions};
use crate::util::address::Address;

/// The client addresses that a node advertises, given the bound addresses of its API.
pub type Advertise = Box<dyn FnOnce(&[Address]) -> Vec<String> + Send + Sync>;

/// The settings of a node.
pub struct Settings {
    /// The Raft node. Its caches are scaled to the memory limit when it starts.
    pub node: NodeConfig,
    /// The service, and the memory limit.
    pub options: StoreOptions,
    /// The client listeners.
    #[cfg(feature = "api")]
    pub listeners: Vec<ListenerConfig>,
    /// TLS for the listeners that have it.
    #[cfg(feature = "api")]
    pub tls: Option<ListenerTls>,
    /// `None` advertises the node's `api_addrs`, or else the bound addresses.
    pub advertise: Option<Advertise>,
    /// The host names and addresses in the node's own configuration.
    pub own_hosts: Vec<String>,
    /// Further host names, whose pages may write.
    pub allowed_hosts: Vec<String>,
    /// The flag or method that sets `allowed_hosts`, for messages.
    pub allowed_hosts_setting: &'static str,
    /// Whether `/v3/…` is served.
    pub has_gateway: bool,
    /// Whether the data directory gets the file by which scripts recognize an initialized etcd member.
    pub has_etcd_marker: bool,
    /// The conversion of etcd's data directory.
    pub migration: Migration,
    /// Enables authentication, and keeps this node from serving without it.
    pub root_password: Option<RootPassword>,
    /// Receives the audit events.
    pub auditor: Option<Box<dyn Auditor>>,
    /// The threshold of the slow request log; zero disables it.
    pub slow_threshold: Duration,
}

/// Why the listeners were not bound.
#[derive(Debug)]
pub enum BindError {
    /// A TCP address is in use, or does not belong to this host.
    Listen {
        /// The address.
        address: Address,
        /// The operating system's error.
        error: io::Error,
        /// The flag or method that sets the address.
        setting: &'static str,
    },
    /// Any other cause.
    Start(StartError),
}

impl From<StartError> for BindError {
    fn from(error: StartError) -> Self {
        Self::Start(error)
    }
}
