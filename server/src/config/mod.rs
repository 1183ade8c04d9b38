//! The configuration of the server.

pub(crate) mod dialect;
mod dialect_settings;
mod etcd;
pub(crate) mod flags;
mod security;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;
use quorate::{InitialState, NodeConfig, Storage};
use quorate_core::bootstrap::InitialCluster;
use quorate_core::config::Timing;

pub(crate) use self::dialect_settings::DialectListener;
pub use self::dialect_settings::{Dialect, FlagNames};
pub(crate) use self::etcd::{ETCD_VERSION, EtcdConfig, REQUEST_BYTES_MAX};
pub(crate) use self::security::{ListenerTls, Security};
use crate::service::{RootPassword, StoreOptions, memory};
use crate::util::address::Address;
use crate::util::url::Url;

/// A command is not this much longer than the request that it is made of.
const COMMAND_OVERHEAD_BYTES: usize = 64 << 10;

/// The least severe level that is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogLevel {
    /// Failures that need a person.
    Error,
    /// Events that may need a person.
    Warn,
    /// Events in the life of the node, such as its start and a new leader.
    Info,
    /// The decisions of the node, and the events of openraft.
    Debug,
    /// Everything.
    Trace,
}

/// The format of the log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// One JSON object on each line.
    Json,
    /// Text for people.
    Text,
}

/// Where log lines go.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LogOutput {
    Stderr,
    Stdout,
    File(PathBuf),
}

/// A setting that was given and has no effect. The log says so.
#[derive(Clone, Debug)]
pub(crate) struct IgnoredSetting {
    /// As the user wrote it.
    pub(crate) setting: String,
    pub(crate) why: String,
}

impl IgnoredSetting {
    pub(crate) fn new(setting: impl Into<String>, why: impl Into<String>) -> Self {
        Self { setting: setting.into(), why: why.into() }
    }
}

/// The configuration of the server. Only [`ServerConfig::parse`] creates it, and makes sure that
/// 1. the name is not empty and has no `=`, `,` or control character;
/// 2. every address that others dial has a port and does not mean every interface;
/// 3. in a new cluster the initial members include this node, with the address it advertises, and no address is repeated;
/// 4. the timing is one that works ([`Timing`]).
#[derive(Clone, Debug)]
pub struct ServerConfig {
    pub(crate) name: String,
    pub(crate) storage: Storage,
    pub(crate) api_listen: Vec<Address>,
    pub(crate) api_advertise: Vec<Url>,
    /// Where only `/metrics` and the probes are served; with TLS only if the URL says so.
    pub(crate) metrics_listen: Vec<Url>,
    pub(crate) security: Security,
    pub(crate) root_password: Option<RootPassword>,
    pub(crate) audit_log: Option<PathBuf>,
    pub(crate) allowed_hosts: Vec<String>,
    pub(crate) peer_listen: Vec<Address>,
    pub(crate) peer_advertise: Vec<Address>,
    /// A member is in it once for each of its addresses.
    pub(crate) initial_cluster: Vec<(String, Address)>,
    /// Whether that list was not given: it names this node alone.
    pub(crate) is_single_node: bool,
    pub(crate) initial_cluster_state: InitialState,
    pub(crate) initial_cluster_token: String,
    pub(crate) join: Vec<Address>,
    pub(crate) force_new_cluster: bool,
    /// The data directory that a node in memory does not use.
    pub(crate) unused_dir: Option<PathBuf>,
    pub(crate) reserve_bytes: u64,
    /// `None`: what the host gives.
    pub(crate) memory_limit_bytes: Option<u64>,
    pub(crate) timing: Timing,
    pub(crate) log_level: LogLevel,
    pub(crate) log_format: LogFormat,
    pub(crate) log_outputs: BTreeSet<LogOutput>,
    /// From this time on a request is slow; zero if none is.
    pub(crate) slow_threshold: Duration,
    pub(crate) dialect: Option<DialectListener>,
    pub(crate) etcd: Option<EtcdConfig>,
    pub(crate) options: StoreOptions,
    pub(crate) ignored: Vec<IgnoredSetting>,
}

impl ServerConfig {
    /// The addresses at which the REST API listens. With a dialect other than etcd, none unless one is set.
    pub fn api_listen(&self) -> &[Address] {
        &self.api_listen
    }

    /// The address that this node reports to its peers, if other hosts cannot dial it although the node listens for them.
    pub(crate) fn advertised_loopback(&self) -> Option<&Address> {
        let is_hidden = self.peer_advertise.iter().all(Address::is_loopback);
        self.peer_advertise.first().filter(|_| is_hidden && self.peer_listen.iter().any(Address::is_wildcard))
    }

    /// The memory that this node may use.
    pub(crate) fn memory_limit(&self) -> u64 {
        self.memory_limit_bytes.unwrap_or_else(memory::default_limit)
    }

    /// What messages call the settings of this node.
    pub(crate) fn flag_names(&self) -> FlagNames {
        match self.etcd {
            Some(_) => FlagNames::ETCD,
            None => FlagNames::of(self.dialect.as_ref().map(|listener| listener.dialect)),
        }
    }

    /// The host names and addresses in this node's own configuration.
    pub(crate) fn own_hosts(&self) -> Vec<String> {
        let own =
            self.api_listen.iter().chain(self.api_advertise.iter().map(|url| &url.address)).chain(&self.peer_advertise);
        let own = own.chain(self.dialect.iter().map(|listener| &listener.listen));
        let own = own.chain(self.metrics_listen.iter().map(|url| &url.address));
        let own = own.chain(self.etcd.iter().flat_map(|etcd| &etcd.http_listen));
        let listed = self.etcd.iter().flat_map(|etcd| etcd.hosts.iter().cloned());
        own.map(|address| address.host().to_owned()).chain(listed).collect()
    }

    /// The least severe level that is logged.
    pub fn log_level(&self) -> LogLevel {
        self.log_level
    }

    /// The format of the log lines.
    pub fn log_format(&self) -> LogFormat {
        self.log_format
    }

    /// The configuration of the node itself. `api_bound` are the addresses that the API is bound to. The node reports them to
    /// others, unless `--advertise-client-url` is set; an address that means every interface gets the host that peers dial.
    /// One with TLS is reported with `https://`.
    pub fn node_config(&self, api_bound: &[Address]) -> NodeConfig {
        let advertised = |url: Url| match self.peer_advertise.first() {
            Some(peer) if url.address.is_wildcard() => Url { address: url.address.at_host_of(peer), ..url }.to_string(),
            _ => url.to_string(),
        };
        let texts = |addresses: &[Address]| addresses.iter().map(Address::to_string).collect::<Vec<_>>();
        // Port 0 has become another one, so the place in the list tells which address it is.
        let has_tls = |index: usize| self.api_listen.get(index).map(|listen| self.security.has_tls_at(listen));
        let bound = |(index, address): (usize, &Address)| Url { address: address.clone(), is_tls: has_tls(index) };
        let explicit = |url: &Url| Url { address: url.address.clone(), is_tls: url.is_tls.or(has_tls(0)) };
        let api: Vec<_> = match self.api_advertise.is_empty() {
            true => api_bound.iter().enumerate().map(bound).collect(),
            false => self.api_advertise.iter().map(explicit).collect(),
        };
        let mut members = BTreeMap::<_, Vec<_>>::new();
        for (name, address) in &self.initial_cluster {
            members.entry(name.clone()).or_default().push(address.to_string());
        }
        let mut config = NodeConfig::in_memory(&self.name).listen(texts(&self.peer_listen).join(","));
        config.storage = self.storage.clone();
        config.peer_addrs = texts(&self.peer_advertise);
        config.api_addrs = api.into_iter().map(advertised).collect();
        config.peer_tls.clone_from(&self.security.peer_tls);
        config.peer_token.clone_from(&self.security.peer_token);
        config.peer_mode = self.security.peer_mode.unwrap_or_default();
        config.initial_cluster = InitialCluster { token: self.initial_cluster_token.clone(), members };
        config.command_bytes_max =
            config.command_bytes_max.max(self.options.request_bytes_max + COMMAND_OVERHEAD_BYTES);
        config.begins_alone = self.is_single_node;
        config.initial_state = self.initial_cluster_state;
        config.join = texts(&self.join);
        config.force_new_cluster = self.force_new_cluster;
        config.reserve_bytes = self.reserve_bytes;
        config.timing = self.timing;
        memory::MemoryShares::of(self.memory_limit()).apply_to(&mut config);
        config
    }
}

/// Why there is no configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The user asked for this text (`--help`, `--version`): print it to stdout and exit with 0.
    #[error("{0}")]
    Information(String),
    /// A flag or a variable is wrong: one line that names it, the reason, and what to do. Exit with 2.
    #[error("{0}")]
    Usage(String),
}

pub(crate) type ConfigResult<T> = Result<T, ConfigError>;

/// The rule that [`is_name`] checks.
pub(crate) const NAME_RULE: &str = "a name must not be empty or have '=', ',' or a control character";

pub(crate) fn is_name(name: &str) -> bool {
    !name.is_empty() && !name.contains(|c: char| matches!(c, '=' | ',') || c.is_control())
}
