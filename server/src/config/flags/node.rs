//! The flags of a node: those that every node has, and those of a node without a dialect.
//!
//! Every flag has a default, so plain `quorate` starts a durable single node in `./data`. Every flag can be given as an
//! environment variable instead (`--data-dir` is `QUORATE_DATA_DIR`). If both are set, the flag is used.

use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use quorate::{InitialState, Storage};
use quorate_core::bootstrap::DEFAULT_TOKEN;
use quorate_core::config::{Timing, TimingError};
use quorate_store::inside::StoreOptions;
use quorate_store::inside::util::address::{Address, is_host};
use quorate_store::inside::util::comma_list::{CommaList, items};
use quorate_store::inside::util::url::Url;

use super::auth::UserArgs;
use super::backup::BackupArgs;
use super::security::{SecurityArgs, check_distinct, check_listeners};
use crate::config::{
    ConfigError, ConfigResult, DialectListener, LogFormat, LogLevel, LogOutput, NAME_RULE, ServerConfig, is_name,
};

/// The values of `--dialect`. All except etcd have their own routes, and are a [`Dialect`](crate::dialect::Dialect).
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum DialectName {
    /// etcd 3.4 to 3.7: its flags, variables and configuration file
    Etcd,
    /// raft-starter: settings as variables, `/key` with any JSON
    Raftstarter,
    /// etcd's example: raw values under any path
    Raftexample,
    /// hashicorp/raft's example: `/key`, `/join`, `/status`
    Hraftd,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum StoreKind {
    Redb,
    Memory,
}

/// The flags of a node without a dialect.
#[derive(Debug, clap::Args)]
pub(crate) struct NodeArgs {
    /// Name of this node, for display and for --initial-cluster. Its id is separate, created once per data directory
    #[arg(long, env = "QUORATE_NAME", default_value = "default")]
    name: String,

    /// Directory for all durable data; created if it does not exist
    #[arg(long, env = "QUORATE_DATA_DIR", value_name = "DIR", default_value = "./data")]
    data_dir: PathBuf,

    /// Address at which this node listens for its peers
    #[arg(long, env = "QUORATE_PEER_URL", value_name = "ADDR", default_value = "http://127.0.0.1:2380")]
    peer_url: Url,

    /// Address that peers dial [default: this node's entry in --initial-cluster, else --peer-url]
    #[arg(long, env = "QUORATE_ADVERTISE_PEER_URL", value_name = "ADDR")]
    advertise_peer_url: Option<Url>,

    /// The nodes that bootstrap the cluster, the same list on each: n1=http://10.0.0.1:2380,n2=… If one of three stays
    /// absent, the others bootstrap the cluster, and it joins later [default: only this node]
    #[arg(long, env = "QUORATE_INITIAL_CLUSTER", value_name = "NAME=ADDR,…")]
    initial_cluster: Option<String>,

    /// `new` may bootstrap a cluster; `existing` only joins one, or restarts in one
    #[arg(long, env = "QUORATE_INITIAL_CLUSTER_STATE", value_name = "STATE", default_value = "new")]
    #[arg(value_parser = PossibleValuesParser::new(["new", "existing"]).try_map(|state| parse_state(&state)))]
    initial_cluster_state: InitialState,

    /// Join the cluster that has a member at one of these peer addresses, instead of bootstrapping one
    #[arg(long, env = "QUORATE_JOIN", value_name = "ADDR,…", conflicts_with = "initial_cluster")]
    join: Vec<CommaList<Url>>,

    /// After the permanent loss of a majority: continue as the only member of a new cluster, with this node's data.
    /// Writes that only the lost nodes had are lost. Takes effect once: remove the flag afterwards
    #[arg(long, env = "QUORATE_FORCE_NEW_CLUSTER")]
    force_new_cluster: bool,

    /// Where the state is kept: `redb` on disk, `memory` only in memory (a restart loses it)
    #[arg(long, env = "QUORATE_STORE", default_value = "redb")]
    store: StoreKind,

    #[command(flatten)]
    common: CommonArgs,
}

/// The flags that every node has, in any dialect.
#[derive(Debug, clap::Args)]
pub(crate) struct CommonArgs {
    /// Accept the flags of another system and serve its API; add --help to list them
    #[arg(long, env = "QUORATE_DIALECT")]
    dialect: Option<DialectName>,

    /// Convert the data directory of a stopped etcd member in place, instead of bootstrapping a cluster
    #[arg(long, env = "QUORATE_MIGRATE_FROM_ETCD")]
    migrate_from_etcd: bool,

    /// Address at which the REST API listens [default: 127.0.0.1:8080; with --dialect: none]
    #[arg(long, env = "QUORATE_API_ADDR", value_name = "ADDR")]
    api_addr: Option<Url>,

    /// A second address at which the same REST API listens
    #[arg(long, env = "QUORATE_CLIENT_URL", value_name = "ADDR")]
    client_url: Option<Url>,

    /// REST API address that this node advertises to clients and peers [default: its listen addresses]
    #[arg(long, env = "QUORATE_ADVERTISE_CLIENT_URL", value_name = "ADDR")]
    advertise_client_url: Option<Url>,

    /// Address that serves only /metrics and the probes, without TLS or authentication
    #[arg(long, env = "QUORATE_METRICS_ADDR", value_name = "ADDR")]
    metrics_addr: Option<Address>,

    /// Additional host names of this node, for browsers and for HTTP without authentication. Pages from these hosts
    /// may also write
    #[arg(long, env = "QUORATE_ALLOWED_HOSTS", value_name = "HOST,…")]
    allowed_hosts: Vec<CommaList<String>>,

    /// Distinguishes clusters that are bootstrapped from the same list of nodes
    #[arg(long, env = "QUORATE_INITIAL_CLUSTER_TOKEN", value_name = "TOKEN", default_value = DEFAULT_TOKEN)]
    initial_cluster_token: String,

    /// Disk space to reserve in the data directory, in MiB, so that a node with a full disk keeps running and rejects
    /// writes
    #[arg(long, env = "QUORATE_RESERVE_MIB", value_name = "MIB", default_value_t = 64,
          value_parser = clap::value_parser!(u64).range(32..=1_048_576))]
    reserve_mib: u64,

    /// Rate at which the WAL and the store are read from disk to find corruption, in MiB/s; 0 disables the scrubber
    #[arg(long, env = "QUORATE_SCRUB_MIB_PER_SECOND", value_name = "MIB", default_value_t = 2,
          value_parser = clap::value_parser!(u64).range(0..=16_384))]
    scrub_mib_per_second: u64,

    /// Memory limit in MiB, for caches, requests, responses, watchers and connections
    /// [default: the cgroup's limit, or else half of the host's memory]
    #[arg(long, env = "QUORATE_MEMORY_LIMIT_MIB", value_name = "MIB",
          value_parser = clap::value_parser!(u64).range(quorate_store::inside::LIMIT_MIB_MIN..=16_777_216))]
    memory_limit_mib: Option<u64>,

    /// Interval of the leader's heartbeats, in milliseconds
    #[arg(long, env = "QUORATE_HEARTBEAT_MS", value_name = "MS", default_value_t = 40,
          value_parser = clap::value_parser!(u64).range(1..=60_000))]
    heartbeat_ms: u64,

    /// Shortest election timeout, in milliseconds; at least 3 times --heartbeat-ms
    #[arg(long, env = "QUORATE_ELECTION_TIMEOUT_MIN_MS", value_name = "MS", default_value_t = 200,
          value_parser = clap::value_parser!(u64).range(1..=600_000))]
    election_timeout_min_ms: u64,

    /// Longest election timeout, in milliseconds; at least 1.5 times --election-timeout-min-ms. A node whose leader
    /// falls silent waits this long before its election timer starts
    #[arg(long, env = "QUORATE_ELECTION_TIMEOUT_MAX_MS", value_name = "MS", default_value_t = 400,
          value_parser = clap::value_parser!(u64).range(1..=600_000))]
    election_timeout_max_ms: u64,

    /// Without data, replace the silent member that has this node's name and address
    #[arg(long, env = "QUORATE_REPLACE_LOST_MEMBER")]
    replace_lost_member: bool,

    /// A leader hands over to a healthy voter with a higher priority; may be negative
    #[arg(long, env = "QUORATE_LEADER_PRIORITY", value_name = "N", default_value_t = 0, allow_negative_numbers = true)]
    leader_priority: i32,

    /// Least severe level that is logged; the log goes to stderr
    #[arg(long, env = "QUORATE_LOG_LEVEL", value_name = "LEVEL", ignore_case = true, default_value = "info")]
    log_level: LogLevel,

    /// Format of a log line
    #[arg(long, env = "QUORATE_LOG_FORMAT", value_name = "FORMAT", ignore_case = true, default_value = "json")]
    log_format: LogFormat,

    /// Threshold of the slow request log and of `quorate slow`, in milliseconds; 0 disables it
    #[arg(long, env = "QUORATE_SLOW_REQUEST_MS", value_name = "MS", default_value_t = 300,
          value_parser = clap::value_parser!(u64).range(0..=600_000))]
    slow_request_ms: u64,

    #[command(flatten)]
    pub(crate) security: SecurityArgs,

    #[command(flatten)]
    users: UserArgs,

    #[command(flatten)]
    backup: BackupArgs,
}

/// The settings that differ between dialects. The creator validates names and addresses as [`ServerConfig`] requires.
pub(crate) struct NodeSettings {
    pub(crate) name: String,
    pub(crate) storage: Storage,
    pub(crate) peer_listen: Vec<Address>,
    pub(crate) peer_advertise: Vec<Address>,
    /// Empty for a single node.
    pub(crate) initial_cluster: Vec<(String, Address)>,
    pub(crate) initial_state: InitialState,
    pub(crate) join: Vec<Address>,
    pub(crate) force_new_cluster: bool,
    pub(crate) dialect: Option<DialectListener>,
}

impl CommonArgs {
    /// The configuration of a node with these settings.
    pub(crate) fn into_config(self, node: NodeSettings) -> ConfigResult<ServerConfig> {
        let config = self.base_config(node)?;
        check_listeners(&config)?;
        Ok(config)
    }

    /// [`Self::into_config`] without the listener checks, for a dialect that adds and checks its own client addresses.
    pub(crate) fn base_config(self, node: NodeSettings) -> ConfigResult<ServerConfig> {
        self.advertise_client_url.iter().try_for_each(|url| check_dialable("--advertise-client-url", &url.address))?;
        let timing = timing(&self)?;
        let allowed_hosts = items(self.allowed_hosts);
        if let Some(host) = allowed_hosts.iter().find(|host| !is_host(host)) {
            let why = "this is not a host; write a name such as kv.example.com, without a port";
            return Err(invalid_flag("--allowed-hosts", host, why));
        }
        let mut security = self.security.security(&node.name)?;
        check_distinct(self.api_addr.iter().chain(&self.client_url))?;
        let mut api_listen = Vec::new();
        for (flag, url) in [("--api-addr", self.api_addr), ("--client-url", self.client_url)] {
            api_listen.extend(url.map(|url| security.listen_at(flag, url)).transpose()?);
        }
        api_listen.dedup();
        let joins = node.initial_state == InitialState::Existing || !node.join.is_empty();
        let is_single_node = node.initial_cluster.is_empty() && !joins;
        let initial_cluster = match node.initial_cluster {
            list if list.is_empty() => node.peer_advertise.iter().map(|own| (node.name.clone(), own.clone())).collect(),
            list => list,
        };
        let root_password = self.users.root_password(&node.storage)?;
        Ok(ServerConfig {
            name: node.name,
            storage: node.storage,
            api_listen,
            api_advertise: self.advertise_client_url.into_iter().collect(),
            metrics_listen: self.metrics_addr.into_iter().map(|address| Url { address, is_tls: None }).collect(),
            security,
            root_password,
            audit_log: self.users.audit_log,
            allowed_hosts,
            peer_listen: node.peer_listen,
            peer_advertise: node.peer_advertise,
            initial_cluster,
            is_single_node,
            initial_cluster_state: node.initial_state,
            initial_cluster_token: self.initial_cluster_token,
            join: node.join,
            force_new_cluster: node.force_new_cluster,
            migration: quorate_store::inside::Migration { is_enabled: self.migrate_from_etcd, wal_dir: None },
            restore: Default::default(),
            unused_dir: None,
            reserve_bytes: self.reserve_mib << 20,
            scrub_bytes_per_second: self.scrub_mib_per_second << 20,
            backup: self.backup.config()?,
            memory_limit_bytes: self.memory_limit_mib.map(|mib| mib << 20),
            timing,
            leader_priority: self.leader_priority,
            replace_lost_member: self.replace_lost_member,
            log_level: self.log_level,
            log_format: self.log_format,
            log_outputs: [LogOutput::Stderr].into(),
            slow_threshold: Duration::from_millis(self.slow_request_ms),
            dialect: node.dialect,
            etcd: None,
            options: StoreOptions::default(),
            ignored: Vec::new(),
        })
    }
}

impl NodeArgs {
    /// For a command that archives nothing, so that the variables of a node or of `revert` cannot make it fail.
    pub(crate) fn without_backup(mut self) -> Self {
        self.common.backup = BackupArgs::default();
        self
    }

    pub(crate) fn config(mut self) -> ConfigResult<ServerConfig> {
        if !is_name(&self.name) {
            return Err(invalid_flag("--name", &self.name, NAME_RULE));
        }
        let join = items(self.join);
        let text = |urls: &[Url]| urls.iter().map(Url::to_string).collect::<String>();
        let for_peers = [
            ("--peer-url", self.peer_url.to_string()),
            ("--advertise-peer-url", text(self.advertise_peer_url.as_slice())),
            ("--initial-cluster", self.initial_cluster.clone().unwrap_or_default()),
            ("--join", text(&join)),
        ];
        let peer_url = self.peer_url.address;
        let advertise_peer_url = self.advertise_peer_url.map(|url| url.address);
        let members = |list| initial_members("--initial-cluster", list, '=');
        let initial_cluster = self.initial_cluster.as_deref().map_or(Ok(Vec::new()), members)?;
        let own_entry = initial_cluster.iter().find(|(name, _)| *name == self.name).map(|(_, address)| address);
        if peer_url.port() == 0 {
            let why = "peers need a port that is known in advance; write one other than 0";
            return Err(invalid_flag("--peer-url", &peer_url, why));
        }
        advertise_peer_url.as_ref().map_or(Ok(()), |address| check_dialable("--advertise-peer-url", address))?;
        let join: Vec<_> = join.into_iter().map(|url| url.address).collect();
        join.iter().try_for_each(|address| check_dialable("--join", address))?;
        let new = self.initial_cluster_state == InitialState::New && join.is_empty();
        if new && !initial_cluster.is_empty() && own_entry.is_none() {
            let list = self.initial_cluster.as_deref().unwrap_or_default();
            let why = format!("this node, {:?}, is not in the list; add it, or set --name", self.name);
            return Err(invalid_flag("--initial-cluster", list, &why));
        }
        let peer_advertise = match (&advertise_peer_url, own_entry) {
            (Some(explicit), Some(listed)) if new && explicit != listed => {
                let why = format!("--initial-cluster lists {} at {listed}; write the same address in both", self.name);
                return Err(invalid_flag("--advertise-peer-url", explicit, &why));
            }
            (Some(explicit), _) => explicit.clone(),
            (None, Some(listed)) => listed.clone(),
            (None, None) if !peer_url.is_wildcard() => peer_url.clone(),
            (None, None) if new => Address::of_this_host(peer_url.port()).unwrap_or_else(|| peer_url.at_loopback()),
            (None, None) => {
                let why = format!(
                    "this means every interface, and peers need one address; set --advertise-peer-url to one that they \
                     can reach{}",
                    address_hint(peer_url.port())
                );
                return Err(invalid_flag("--peer-url", &peer_url, &why));
            }
        };
        if let Some(member) = join.iter().find(|member| member.is_ip() && !member.is_loopback())
            && peer_advertise.is_loopback()
        {
            let why = format!(
                "the member at {member} could not dial this node, which has a loopback address for peers; set \
                 --peer-url to an address that other hosts can reach{}",
                address_hint(peer_advertise.port())
            );
            return Err(invalid_flag("--join", member, &why));
        }
        let unused_dir = matches!(self.store, StoreKind::Memory).then(|| self.data_dir.clone());
        self.common.api_addr.get_or_insert_with(|| Url { address: Address::loopback(8080), is_tls: None });
        let config = self.common.into_config(NodeSettings {
            name: self.name,
            storage: match self.store {
                StoreKind::Redb => Storage::Dir(self.data_dir),
                StoreKind::Memory => Storage::Memory,
            },
            peer_listen: vec![peer_url],
            peer_advertise: vec![peer_advertise],
            initial_cluster,
            initial_state: self.initial_cluster_state,
            join,
            force_new_cluster: self.force_new_cluster,
            dialect: None,
        })?;
        for_peers.iter().try_for_each(|(flag, value)| config.security.check_peers(flag, value))?;
        Ok(ServerConfig { unused_dir, ..config })
    }
}

/// Suggests this host's address, if known, in place of one that others cannot dial.
fn address_hint(port: u16) -> String {
    Address::of_this_host(port).map_or_else(String::new, |here| format!(", perhaps {here}"))
}

pub(crate) fn parse_state(text: &str) -> Result<InitialState, &'static str> {
    match text {
        "new" => Ok(InitialState::New),
        "existing" => Ok(InitialState::Existing),
        _ => Err("write new or existing"),
    }
}

pub(crate) fn invalid_flag(flag: &str, value: &(impl ToString + ?Sized), why: &str) -> ConfigError {
    ConfigError::Usage(format!("{flag} {:?}: {why}", value.to_string()))
}

pub(crate) fn check_dialable(flag: &str, address: &Address) -> ConfigResult<()> {
    let why = "others cannot dial this address; write a host and a port that they can reach";
    if address.is_dialable() { Ok(()) } else { Err(invalid_flag(flag, address, why)) }
}

/// Parses a list of `name=address` entries, with `sep` between name and address.
pub(crate) fn initial_members(flag: &str, list: &str, sep: char) -> ConfigResult<Vec<(String, Address)>> {
    let mut members: Vec<(String, Address)> = Vec::new();
    let CommaList::<String>(entries) = list.parse().map_err(|why: String| invalid_flag(flag, list, &why))?;
    for entry in &entries {
        let Some((name, address)) = entry.split_once(sep).filter(|(name, _)| is_name(name.trim())) else {
            let why = format!("an entry must be name{sep}address; write n1{sep}10.0.0.1:2380,n2{sep}10.0.0.2:2380,…");
            return Err(invalid_flag(flag, entry, &why));
        };
        let name = name.trim();
        let Url { address, .. } = address.parse().map_err(|error| invalid_flag(flag, entry, &format!("{error}")))?;
        check_dialable(flag, &address)?;
        if members.iter().any(|(n, a)| n == name || *a == address) {
            return Err(invalid_flag(flag, entry, "the name or the address is in the list twice; remove one of them"));
        }
        members.push((name.to_owned(), address));
    }
    Ok(members)
}

fn timing(args: &CommonArgs) -> ConfigResult<Timing> {
    let heartbeat = args.heartbeat_ms;
    let min = args.election_timeout_min_ms;
    let max = args.election_timeout_max_ms;
    Timing::new(heartbeat, min, max).map_err(|error| {
        let (flag, value) = match error {
            TimingError::NoHeartbeat => ("--heartbeat-ms", heartbeat),
            TimingError::ElectionTooShort { .. } => ("--election-timeout-min-ms", min),
            TimingError::NoSpread { .. } | TimingError::TooLong => ("--election-timeout-max-ms", max),
        };
        invalid_flag(flag, &value, &format!("{error}; change it or --heartbeat-ms and the other timeout"))
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use quorate::NodeConfig;

    use super::*;

    fn parse(args: &str) -> Result<ServerConfig, ConfigError> {
        ServerConfig::parse(std::iter::once("quorate").chain(args.split_whitespace()))
    }

    fn node(args: &str) -> NodeConfig {
        let config = parse(args).expect(args);
        config.node_config(config.api_listen())
    }

    #[test]
    fn default_is_a_durable_single_node_on_loopback() {
        let config = node("");
        assert_eq!(config.name, "default");
        assert_eq!(config.peer_listen.as_deref(), Some("127.0.0.1:2380"));
        assert_eq!(config.peer_addrs, ["127.0.0.1:2380"]);
        assert_eq!(config.api_addrs, ["127.0.0.1:8080"]);
        assert_eq!(config.initial_cluster.members, [("default".to_owned(), vec!["127.0.0.1:2380".to_owned()])].into());
        assert_eq!(config.initial_state, InitialState::New);
        assert_eq!(config.storage, Storage::Dir("./data".into()));
    }

    #[test]
    fn single_dash_flags_configure_a_cluster() {
        let config = node(
            "-name n2 -data-dir ./data/n2 -client-url http://127.0.0.1:2381 -peer-url=http://127.0.0.1:2382 \
             -api-addr :8081 -initial-cluster n1=http://127.0.0.1:2380,n2=http://127.0.0.1:2382 \
             -initial-cluster-token raftbase-demo",
        );
        assert_eq!(config.name, "n2");
        assert_eq!(config.peer_addrs, ["127.0.0.1:2382"]);
        assert_eq!(config.api_addrs, ["127.0.0.1:8081", "127.0.0.1:2381"]);
        assert_eq!(config.initial_cluster.members.len(), 2);
        assert_eq!(config.initial_cluster.token, "raftbase-demo");
    }

    #[test]
    fn advertised_addresses_are_derived_from_flags() {
        let listed =
            node("--name a --peer-url :2380 --api-addr :80 --initial-cluster a=a.example:2380,b=b.example:2380");
        assert_eq!(listed.peer_addrs, ["a.example:2380"]);
        assert_eq!(listed.api_addrs, ["a.example:80"]);
        let alone = node("--peer-url :2380").peer_addrs;
        let here = Address::of_this_host(2380).unwrap_or_else(|| Address::loopback(2380));
        assert_eq!(alone, [here.to_string()]);
        let explicit = node("--advertise-peer-url p:1 --advertise-client-url c:2");
        assert_eq!((explicit.peer_addrs, explicit.api_addrs), (vec!["p:1".to_owned()], vec!["c:2".to_owned()]));
        let joining = "--initial-cluster-state existing --initial-cluster a=a:1 --name b --peer-url b:2";
        assert_eq!(node(joining).peer_addrs, ["b:2"]);
        assert_eq!(node(joining).initial_cluster.members.len(), 1);
        assert_eq!(parse("--client-url 127.0.0.1:8080").expect("valid").api_listen().len(), 1);
    }

    #[test]
    fn a_bad_flag_is_one_line_that_names_it() {
        for (args, parts) in [
            ("--nme x", &["--nme", "--name"][..]),
            ("-nme x", &["--nme", "--name"]),
            ("stray", &["stray"]),
            ("--name", &["--name", "value"]),
            ("--name a=b", &["--name \"a=b\"", "="]),
            ("--api-addr localhost", &["--api-addr", "localhost", "port"]),
            ("--api-addr https://a:1", &["--api-addr", "https"]),
            ("--peer-url 127.0.0.1:0", &["--peer-url", "0"]),
            ("--advertise-peer-url :2380", &["--advertise-peer-url", "0.0.0.0:2380"]),
            ("--advertise-client-url a:0", &["--advertise-client-url", "a:0"]),
            ("--advertise-peer-url b:1 --initial-cluster default=a:1", &["--advertise-peer-url", "a:1", "b:1"]),
            ("--initial-cluster a=a:1", &["--initial-cluster", "\"default\"", "--name"]),
            ("--initial-cluster a=a:1 --advertise-peer-url b:1", &["--initial-cluster", "\"default\"", "--name"]),
            ("--initial-cluster a", &["--initial-cluster \"a\"", "name=address"]),
            ("--initial-cluster default=a:1,,b=b:1", &["--initial-cluster", "item 2", "empty"]),
            ("--join ,", &["--join", "item 1", "empty"]),
            ("--initial-cluster default=a:1,default=b:1", &["default=b:1", "twice"]),
            ("--initial-cluster default=a:1,b=a:1", &["b=a:1", "twice"]),
            ("--initial-cluster default=:1", &["--initial-cluster", "0.0.0.0:1"]),
            ("--initial-cluster-state maybe", &["--initial-cluster-state", "maybe", "new, existing"]),
            ("--initial-cluster-state existing --peer-url :1", &["--peer-url", "--advertise-peer-url"]),
            ("--join n1:2380 --initial-cluster default=a:1", &["--join", "--initial-cluster"]),
            ("--join :2380", &["--join", "0.0.0.0:2380"]),
            ("--join n1", &["--join", "n1", "port"]),
            ("--join n1:1 --peer-url :1", &["--peer-url", "--advertise-peer-url"]),
            ("--join 10.0.0.1:1", &["--join", "10.0.0.1:1", "--peer-url"]),
            ("--allowed-hosts kv.example.com,b:80", &["--allowed-hosts \"b:80\"", "without a port"]),
            ("--store boltdb", &["--store", "boltdb", "redb, memory"]),
            ("--heartbeat-ms 0", &["--heartbeat-ms", "0"]),
            ("--heartbeat-ms -1", &["--heartbeat-ms", "-1"]),
            ("--heartbeat-ms soon", &["--heartbeat-ms", "soon"]),
            ("--heartbeat-ms 150", &["--election-timeout-min-ms \"200\"", "150 ms", "--heartbeat-ms"]),
            ("--election-timeout-max-ms 250", &["--election-timeout-max-ms \"250\"", "200 ms"]),
            ("--reserve-mib 16", &["--reserve-mib", "16", "32"]),
            ("--log-level loud", &["--log-level", "loud", "error, warn, info, debug, trace"]),
            ("--log-format xml", &["--log-format", "xml", "json, text"]),
        ] {
            let Err(ConfigError::Usage(line)) = parse(args) else { panic!("{args} was taken") };
            assert_eq!(line.lines().count(), 1, "{line}");
            for part in parts {
                assert!(line.contains(part), "{args}: {part:?} is not in {line:?}");
            }
        }
    }

    #[test]
    fn help_and_version_are_no_errors() {
        for args in ["--help", "-h", "-help", "--version", "-V", "-version"] {
            assert_matches!(parse(args), Err(ConfigError::Information(_)), "{args}");
        }
    }

    #[test]
    fn equivalent_lists_are_normalized() {
        let list = |list: &str| {
            let config =
                ServerConfig::parse(["quorate", "--name", "n2", "--peer-url", "n2:2", "--initial-cluster", list]);
            config.expect(list).node_config(&[]).initial_cluster
        };
        let plain = list("n1=n1.example:1,n2=n2:2");
        assert_eq!(plain, list("n1=http://N1.Example.:1, n2=N2:2"));
        assert_eq!(plain, list("n2 = n2:2 ,\n n1=n1.example:1"));
        assert_eq!(plain, list("n1=n1.example:1, n2=n2:2, "));
        let config =
            ServerConfig::parse(["quorate", "--allowed-hosts", "a, b,", "--join", "a:1, b:1,", "--join", "c:1"]);
        let config = config.expect("valid");
        assert_eq!((config.allowed_hosts, config.join.len()), (vec!["a".to_owned(), "b".to_owned()], 3));
    }

    #[test]
    fn join_flag_sets_seed_addresses() {
        let config = node("--name n4 --join n1:2380,http://n2:2380 --peer-url n4:2380");
        assert_eq!(config.join, ["n1:2380", "n2:2380"]);
        assert_eq!(config.peer_addrs, ["n4:2380"]);
    }
}
