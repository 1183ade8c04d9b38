//! The validated configuration of a node, built from its native `flags` or from those of a `dialect`.

pub(crate) mod dialect;
mod etcd;
pub(crate) mod flags;
mod listeners;
mod restore;
mod security;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;
use quorate::{BackupConfig, InitialState, NodeConfig, StartError, Storage};
use quorate_core::bootstrap::InitialCluster;
use quorate_core::config::Timing;
use quorate_store::Builder;
pub(crate) use quorate_store::api::dialect::{Dialect, FlagNames};
use quorate_store::inside::Migration;
use quorate_store::inside::util::address::Address;
use quorate_store::inside::util::socket_url::SocketUrl;
use quorate_store::inside::util::url::Url;
pub(crate) use quorate_store::inside::{ETCD_VERSION, ListenerTls, NAME_RULE, is_name};
use quorate_store::inside::{RootPassword, Settings, StoreOptions, default_memory_limit, scale_to_memory};

pub(crate) use self::etcd::{EtcdConfig, REQUEST_BYTES_MAX};
pub(crate) use self::restore::RestoreOptions;
pub(crate) use self::security::Security;
use crate::audit_log::AuditLog;

/// An upper bound on how much longer a command is than its request.
const COMMAND_OVERHEAD_BYTES: usize = 64 << 10;

/// The least severe level that is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogLevel {
    /// Failures that need an operator.
    Error,
    /// Events that may need an operator.
    Warn,
    /// Lifecycle events, such as startup and a leader change.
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
    /// Human-readable text.
    Text,
}

/// Where log lines go.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LogOutput {
    Stderr,
    Stdout,
    File(PathBuf),
}

/// The dialect of a node, and the address that serves its routes.
#[derive(Clone, Debug)]
pub(crate) struct DialectListener {
    pub(crate) dialect: Dialect,
    pub(crate) listen: Address,
    /// The address and the body of the join request that the node sends once it runs.
    pub(crate) join: Option<(Address, String)>,
}

/// A setting that has no effect, which is logged at startup.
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

/// The configuration of the server. Only [`ServerConfig::parse`] creates it, and guarantees that
/// 1. the name is not empty and has no `=`, `,` or control character;
/// 2. every address that others dial has a port and is not a wildcard;
/// 3. a new cluster's initial members include this node with its advertised address, and no address occurs twice;
/// 4. the timing is valid ([`Timing`]).
#[derive(Clone, Debug)]
pub struct ServerConfig {
    pub(crate) name: String,
    pub(crate) storage: Storage,
    pub(crate) api_listen: Vec<Address>,
    pub(crate) api_advertise: Vec<Url>,
    /// The addresses that serve only `/metrics` and the probes; with TLS only for `https://`.
    pub(crate) metrics_listen: Vec<Url>,
    pub(crate) security: Security,
    pub(crate) root_password: Option<RootPassword>,
    pub(crate) audit_log: Option<PathBuf>,
    pub(crate) allowed_hosts: Vec<String>,
    pub(crate) peer_listen: Vec<Address>,
    pub(crate) peer_advertise: Vec<Address>,
    /// One entry per address of each member.
    pub(crate) initial_cluster: Vec<(String, Address)>,
    /// Whether that list was defaulted to this node alone.
    pub(crate) is_single_node: bool,
    pub(crate) initial_cluster_state: InitialState,
    pub(crate) initial_cluster_token: String,
    pub(crate) join: Vec<Address>,
    pub(crate) force_new_cluster: bool,
    pub(crate) migration: Migration,
    pub(crate) restore: RestoreOptions,
    /// The data directory that an in-memory node does not use.
    pub(crate) unused_dir: Option<PathBuf>,
    pub(crate) reserve_bytes: u64,
    pub(crate) scrub_bytes_per_second: u64,
    pub(crate) backup: Option<BackupConfig>,
    /// `None` derives the limit from the cgroup or the host.
    pub(crate) memory_limit_bytes: Option<u64>,
    pub(crate) timing: Timing,
    pub(crate) leader_priority: i32,
    pub(crate) replace_lost_member: bool,
    pub(crate) log_level: LogLevel,
    pub(crate) log_format: LogFormat,
    pub(crate) log_outputs: BTreeSet<LogOutput>,
    /// The threshold of the slow request log; zero disables it.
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

    /// The advertised peer address, if it is loopback although the node listens on every interface.
    pub(crate) fn advertised_loopback(&self) -> Option<&Address> {
        let is_hidden = self.peer_advertise.iter().all(Address::is_loopback);
        self.peer_advertise.first().filter(|_| is_hidden && self.peer_listen.iter().any(Address::is_wildcard))
    }

    /// The memory limit in bytes.
    pub(crate) fn memory_limit(&self) -> u64 {
        self.memory_limit_bytes.unwrap_or_else(default_memory_limit)
    }

    /// The names that messages use for this node's settings.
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
        let sockets = self.etcd.iter().flat_map(EtcdConfig::sockets).filter_map(SocketUrl::host);
        own.map(Address::host).chain(sockets).map(str::to_owned).chain(listed).collect()
    }

    /// The least severe level that is logged.
    pub fn log_level(&self) -> LogLevel {
        self.log_level
    }

    /// The format of the log lines.
    pub fn log_format(&self) -> LogFormat {
        self.log_format
    }

    /// The configuration of the Raft node. `api_bound` are the API's bound addresses, which the node advertises unless
    /// `--advertise-client-url` is set. A wildcard address gets the host that peers dial, and an address with TLS is
    /// advertised with `https://`.
    pub fn node_config(&self, api_bound: &[Address]) -> NodeConfig {
        let mut config = self.unscaled_node_config(api_bound);
        scale_to_memory(&mut config, self.memory_limit());
        config
    }

    /// A builder that starts the store as the binary does with these flags. It installs no logger, so the flags for the
    /// log have no effect. The join request of hraftd's dialect is not sent.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let port = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
    /// # let args = ["app", "--store=memory", "--api-addr=127.0.0.1:0", "--peer-url", &port];
    /// let store = quorate_server::ServerConfig::parse(args)?.builder()?.start().await?;
    /// store.put("greeting", "hello").await?;
    /// # store.stop().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The audit log cannot be opened.
    pub fn builder(&self) -> Result<Builder, StartError> {
        let audit = self.audit_log.as_deref().map(AuditLog::open).transpose().map_err(StartError::Config)?;
        Ok(Builder::from(Settings { auditor: audit.map(|audit| Box::new(audit) as _), ..self.settings() }))
    }

    /// The settings of the store, without the audit log. Nothing is opened.
    pub(crate) fn settings(&self) -> Settings {
        let config = self.clone();
        let mut options = self.options;
        options.budgets.memory_bytes = self.memory_limit();
        Settings {
            node: self.unscaled_node_config(&[]),
            options,
            listeners: self.listeners(),
            tls: self.security.clients.clone(),
            advertise: Some(Box::new(move |bound| config.unscaled_node_config(bound).api_addrs)),
            own_hosts: self.own_hosts(),
            allowed_hosts: self.allowed_hosts.clone(),
            allowed_hosts_setting: "--allowed-hosts",
            has_gateway: self.etcd.as_ref().is_none_or(|etcd| etcd.has_gateway),
            has_etcd_marker: self.etcd.is_some(),
            migration: self.migration.clone(),
            root_password: self.root_password.clone(),
            auditor: None,
            slow_threshold: self.slow_threshold,
        }
    }

    fn unscaled_node_config(&self, api_bound: &[Address]) -> NodeConfig {
        let advertised = |url: Url| match self.peer_advertise.first() {
            Some(peer) if url.address.is_wildcard() => Url { address: url.address.at_host_of(peer), ..url }.to_string(),
            _ => url.to_string(),
        };
        let texts = |addresses: &[Address]| addresses.iter().map(Address::to_string).collect::<Vec<_>>();
        // Port 0 has been replaced by the assigned port, so addresses are matched by index.
        let has_tls = |index: usize| self.api_listen.get(index).map(|listen| self.security.has_tls_at(listen));
        let bound = |(index, address): (usize, &Address)| Url { address: address.clone(), is_tls: has_tls(index) };
        let explicit = |url: &Url| Url { address: url.address.clone(), is_tls: url.is_tls.or(has_tls(0)) };
        let etcd = self.etcd.as_ref();
        let is_default = self.api_advertise.is_empty() && etcd.is_none_or(|etcd| etcd.advertised_sockets.is_empty());
        let (api, sockets): (Vec<_>, _) = if is_default {
            (api_bound.iter().enumerate().map(bound).collect(), etcd.map(|etcd| &etcd.api_sockets))
        } else {
            (self.api_advertise.iter().map(explicit).collect(), etcd.map(|etcd| &etcd.advertised_sockets))
        };
        let sockets = sockets.into_iter().flatten().map(SocketUrl::to_string);
        let mut members = BTreeMap::<_, Vec<_>>::new();
        for (name, address) in &self.initial_cluster {
            members.entry(name.clone()).or_default().push(address.to_string());
        }
        let mut config = NodeConfig::in_memory(&self.name).listen(texts(&self.peer_listen).join(","));
        config.storage = self.storage.clone();
        config.peer_addrs = texts(&self.peer_advertise);
        config.api_addrs = api.into_iter().map(advertised).chain(sockets).collect();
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
        config.scrub_bytes_per_second = self.scrub_bytes_per_second;
        config.backup.clone_from(&self.backup);
        config.timing = self.timing;
        config.leader_priority = self.leader_priority;
        config.replace_lost_member = self.replace_lost_member;
        config
    }
}

/// Why parsing produced no configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The output of `--help` or `--version`: print it to stdout and exit with 0.
    #[error("{0}")]
    Information(String),
    /// A flag or variable is invalid: one line with its name, the reason and the remedy. Exit with 2.
    #[error("{0}")]
    Usage(String),
}

pub(crate) type ConfigResult<T> = Result<T, ConfigError>;
