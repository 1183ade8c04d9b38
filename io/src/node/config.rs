//! What a node is started with.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_core::FEATURE_LEVEL;
use quorate_core::bootstrap::{DEFAULT_TOKEN, InitialCluster};
use quorate_core::config::Timing;

use super::StartError;
use super::on_tokio::BoundListener;
use crate::raft::config::CompactionConfig;
use crate::raft::log_store::LogConfig;
use crate::raft::state_machine::StoreConfig;
use crate::security::{PeerMode, PeerToken, TlsFiles};
use crate::store::Thresholds;
use crate::transport::TransportConfig;

/// Any free port, for peers on the same machine.
const ANY_PORT: &str = "127.0.0.1:0";
/// Longer settings are cut to this: a clock cannot add them.
const TIME_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Where a node keeps its log, its vote and its state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Storage {
    /// In this directory, which is created if need be and belongs to this node alone.
    Dir(PathBuf),
    /// In memory. The node gets a new identity at every start: it is not the member that it was before.
    Memory,
}

impl Storage {
    /// The directory; `None` in memory.
    pub(crate) fn dir(&self) -> Option<&Path> {
        match self {
            Self::Dir(dir) => Some(dir),
            Self::Memory => None,
        }
    }
}

/// Whether a node without history may bootstrap a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InitialState {
    /// It may, together with the peers on its list.
    New,
    /// It may not: it has lost its disk, or was never added.
    Existing,
}

/// Settings of a node.
///
/// ```
/// use quorate::NodeConfig;
///
/// // IsolatedContainer. Its data is in this directory.
/// NodeConfig::durable("n1", "data/n1");
///
/// // One of three that bootstrap a cluster. Each gets the same list, and they start in any order.
/// let list = [("n1", "10.0.0.1:2380"), ("n2", "10.0.0.2:2380"), ("n3", "10.0.0.3:2380")];
/// NodeConfig::durable("n1", "data/n1").bootstrap(list);
///
/// // One that joins a cluster, by way of any of its members.
/// NodeConfig::durable("n4", "data/n4").listen("10.0.0.4:2380").join(["10.0.0.1:2380", "10.0.0.2:2380"]);
///
/// // Everything else is a field.
/// let mut config = NodeConfig::in_memory("n1");
/// config.request_timeout = std::time::Duration::from_secs(1);
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NodeConfig {
    /// The node's name on the list of the initial cluster; for people, not an identity.
    pub name: String,
    /// Where its data is.
    pub storage: Storage,
    /// `host:port` to listen at for peers. If `None`, it is this node's first address on the list of the initial cluster, or
    /// else a free port of the loopback interface. Several have commas between them, and need `peer_addrs`.
    pub peer_listen: Option<String>,
    /// `host:port` addresses where peers reach this node. If empty, they are this node's addresses on the list of the initial
    /// cluster, or else the address where it listens.
    pub peer_addrs: Vec<String>,
    /// Mutual TLS with peers. The certificate must be valid for the hosts of `peer_addrs`, for servers and for clients, and the
    /// files must name the CAs to trust.
    pub peer_tls: Option<TlsFiles>,
    /// The secret that a connection between peers proves if it has no TLS. Not the token of `initial_cluster`, which is no secret.
    pub peer_token: Option<PeerToken>,
    /// How strictly `peer_tls` is demanded or, without it, `peer_token`. Without both it has no effect.
    pub peer_mode: PeerMode,
    /// `host:port` addresses where clients reach this node's REST API, if it has one.
    pub api_addrs: Vec<String>,
    /// The nodes that bootstrap the cluster; if empty, this node alone. Only used while there is no cluster yet.
    pub initial_cluster: InitialCluster,
    /// Whether this node begins its cluster alone, and others are to join it. Set by itself if `initial_cluster` names nobody.
    ///
    /// Such a node may have lost its data, and cannot know. So at its first start it listens for about two seconds at its peer address, and
    /// up to 35 if DNS is slow or down. If a cluster looks for it there, it asks that one for its place. If that happens later, it refuses
    /// requests. A node with a list, even one that names only itself, does neither; nor does one at a port that is chosen at the start.
    pub begins_alone: bool,
    /// How long the nodes of the list wait for the rest of it before only some of them bootstrap the cluster, counted from when
    /// they last heard of one more. A node that comes later joins; but a cluster of two of three tolerates no failure until then.
    /// So this must be longer than it takes to start all nodes of the list. Nodes in memory always wait for the whole list.
    pub bootstrap_grace: Duration,
    /// Whether this node may bootstrap a cluster.
    pub initial_state: InitialState,
    /// `host:port` peer addresses of members of a cluster to join instead of bootstrapping one; one that answers is enough.
    /// A node that belongs to a cluster already only uses them as further addresses to look for its peers.
    pub join: Vec<String>,
    /// For the survivor of a majority that is lost permanently: makes it the only member of a new cluster, which has the data
    /// that this node has, and refuses members of the old one. Writes that others had acknowledged without this node are
    /// lost. The node must have the data directory of a member; its initial cluster and `join` do not matter.
    ///
    /// It is done once: later starts with this setting change nothing, even when others have joined since. After a start
    /// without the setting it works again.
    pub force_new_cluster: bool,
    /// Heartbeats and elections.
    pub timing: Timing,
    /// How long a write or a linearizable read may take, including forwarding and elections.
    pub request_timeout: Duration,
    /// Longest command, in bytes. A longer one is refused.
    pub command_bytes_max: usize,
    /// At most this many writes are under way at this node at once. Others wait for them, and are refused after
    /// [`request_timeout`](Self::request_timeout).
    pub writes_in_flight_max: usize,
    /// While more bytes than this are under way or wait for the log's disk, writes are refused as overload. The reserve
    /// sets a limit too: see [`in_flight_bytes_max`](Self::in_flight_bytes_max).
    pub unflushed_bytes_max: usize,
    /// Disk space that is reserved in the data directory, in bytes, so that a full disk stops writes and not the node.
    /// What is under way when the disk turns out to be full must fit into it: on a leader the writes that consensus has been
    /// given, on a follower a window of appends. So it must be at least the sum of
    /// - a log segment: the disk is found full when one is made;
    /// - the larger of `command_bytes_max` and a window: `transport.stream_bytes_max` and one request more, of
    ///   `transport.append_bytes_max` or one command;
    /// - an eighth of it, which stays for votes, blank entries and restarts, at 64 KiB for six votes or one restart.
    ///
    /// With the defaults that is 28 MiB at least; 64 MiB have room for writes of 40 MiB.
    pub reserve_bytes: u64,
    /// The log store.
    pub log: LogConfig,
    /// The state machine's store.
    pub store: StoreConfig,
    /// Snapshots and purging.
    pub compaction: CompactionConfig,
    /// Connections to peers.
    pub transport: TransportConfig,
    /// What this program is taken to know: see [`FEATURE_LEVEL`]. The simulator has nodes that know less.
    #[doc(hidden)]
    pub feature_level: u32,
    /// The simulator has smaller ones.
    #[doc(hidden)]
    pub store_thresholds: Thresholds,
    /// An invalid value that a method of this type was given: the start returns it as an error.
    builder_error: Option<String>,
    /// A listener that is open already.
    pub(crate) listener: Option<BoundListener>,
}

impl NodeConfig {
    /// A node that keeps its data in `dir`, which is created if need be and belongs to this node alone.
    pub fn durable(name: impl Into<String>, dir: impl Into<PathBuf>) -> Self {
        Self::new(name.into(), Storage::Dir(dir.into()))
    }

    /// A node that loses everything when it stops. When it starts again it has a new identity.
    pub fn in_memory(name: impl Into<String>) -> Self {
        Self::new(name.into(), Storage::Memory)
    }

    fn new(name: String, storage: Storage) -> Self {
        Self {
            name,
            storage,
            peer_listen: None,
            peer_addrs: Vec::new(),
            peer_tls: None,
            peer_token: None,
            peer_mode: PeerMode::Require,
            api_addrs: Vec::new(),
            initial_cluster: InitialCluster { token: DEFAULT_TOKEN.to_owned(), members: BTreeMap::new() },
            begins_alone: false,
            bootstrap_grace: Duration::from_secs(10),
            initial_state: InitialState::New,
            join: Vec::new(),
            force_new_cluster: false,
            timing: Timing::default(),
            request_timeout: Duration::from_secs(5),
            command_bytes_max: 4 << 20,
            writes_in_flight_max: 8192,
            unflushed_bytes_max: 128 << 20,
            reserve_bytes: 64 << 20,
            log: LogConfig::default(),
            store: StoreConfig::default(),
            compaction: CompactionConfig::default(),
            transport: TransportConfig::default(),
            feature_level: FEATURE_LEVEL,
            store_thresholds: Thresholds::default(),
            builder_error: None,
            listener: None,
        }
    }

    /// Listens at this `host:port` for peers, which reach it there if nothing else is [advertised](Self::advertise).
    #[must_use]
    pub fn listen(self, addr: impl Into<String>) -> Self {
        Self { peer_listen: Some(addr.into()), ..self }
    }

    /// Tells peers that they reach this node at this `host:port`.
    #[must_use]
    pub fn advertise(self, addr: impl Into<String>) -> Self {
        Self { peer_addrs: vec![addr.into()], ..self }
    }

    /// Bootstraps a cluster with these nodes, by name and `host:port`; this node is one of them. All get the same list.
    #[must_use]
    pub fn bootstrap<N: Into<String>, A: Into<String>>(mut self, members: impl IntoIterator<Item = (N, A)>) -> Self {
        self.initial_cluster.members.clear();
        for (name, addr) in members {
            let (name, addr) = (name.into(), addr.into());
            if self.initial_cluster.members.values().flatten().any(|listed| *listed == addr) {
                self.builder_error =
                    Some(format!("bootstrap: {addr} is listed twice, but each node has an address of its own"));
            }
            if self.initial_cluster.members.insert(name.clone(), vec![addr]).is_some() {
                self.builder_error =
                    Some(format!("bootstrap: {name:?} is listed twice, but each node has a name of its own"));
            }
        }
        self
    }

    /// Joins the cluster of which these are members, by `host:port`. One that answers is enough.
    #[must_use]
    pub fn join<A: Into<String>>(self, addrs: impl IntoIterator<Item = A>) -> Self {
        Self { join: addrs.into_iter().map(Into::into).collect(), ..self }
    }

    /// Speaks mutual TLS with its peers.
    ///
    /// ```
    /// use quorate::{NodeConfig, TlsFiles};
    ///
    /// let files = TlsFiles::new("tls/n1.pem", "tls/n1-key.pem").trust("tls/ca.pem");
    /// NodeConfig::durable("n1", "data/n1").listen("10.0.0.1:2380").peer_tls(files);
    /// ```
    #[must_use]
    pub fn peer_tls(self, files: TlsFiles) -> Self {
        Self { peer_tls: Some(files), ..self }
    }

    /// Without TLS, talks only to peers that know this secret.
    #[must_use]
    pub fn peer_token(self, token: PeerToken) -> Self {
        Self { peer_token: Some(token), ..self }
    }

    /// Demands TLS, or the token, this strictly.
    #[must_use]
    pub fn peer_mode(self, mode: PeerMode) -> Self {
        Self { peer_mode: mode, ..self }
    }

    /// With the defaults that depend on other settings filled in.
    pub(crate) fn with_defaults(mut self) -> Result<Self, StartError> {
        if let Some(error) = self.builder_error {
            return Err(StartError::Config(error));
        }
        for time in [&mut self.request_timeout, &mut self.bootstrap_grace] {
            *time = (*time).min(TIME_MAX);
        }
        let listed = self.initial_cluster.members.get(&self.name).cloned().unwrap_or_default();
        let listen = self.peer_listen.get_or_insert_with(|| listed.first().cloned().unwrap_or(ANY_PORT.to_owned()));
        if self.peer_addrs.is_empty() {
            self.peer_addrs = if listed.is_empty() { vec![listen.clone()] } else { listed };
        }
        // Nobody can look for it at a port that is not known yet.
        let can_be_first = self.join.is_empty() && self.initial_state == InitialState::New && !listen.ends_with(":0");
        self.begins_alone = can_be_first && (self.begins_alone || self.initial_cluster.members.is_empty());
        if self.initial_cluster.members.is_empty() {
            self.initial_cluster.members.insert(self.name.clone(), self.peer_addrs.clone());
        }
        Ok(self)
    }

    /// Replaces the address to listen at, whose port was 0, by the one that was bound.
    pub(crate) fn set_bound_addr(&mut self, addr: &str) {
        let Some(requested) = self.peer_listen.replace(addr.to_owned()) else { return };
        let listed = self.initial_cluster.members.get_mut(&self.name).into_iter().flatten();
        for known in listed.chain(&mut self.peer_addrs).filter(|known| **known == requested) {
            addr.clone_into(known);
        }
    }

    /// Whether peers can dial the addresses that this node advertises.
    pub(crate) fn check_addresses(&self) -> Result<(), StartError> {
        let is_undialable = |addr: &&String| {
            let (host, port) = addr.rsplit_once(':').unwrap_or((addr, ""));
            matches!(host, "" | "0.0.0.0" | "[::]") || matches!(port, "" | "0")
        };
        match self.peer_addrs.iter().find(is_undialable) {
            None => Ok(()),
            Some(addr) => Err(StartError::Config(format!(
                "peers cannot dial {addr}: set the address where they reach this node, with advertise(\"host:port\")"
            ))),
        }
    }

    /// The addresses of each other node on the list of the initial cluster.
    pub(crate) fn listed_peers(&self) -> impl Iterator<Item = Vec<String>> {
        self.initial_cluster.members.iter().filter(|(name, _)| **name != self.name).map(|(_, addrs)| addrs.clone())
    }

    /// The name that the list of the initial cluster has for these addresses, or else the addresses.
    pub(crate) fn name_at(&self, addrs: &[String]) -> String {
        let listed = self.initial_cluster.members.iter().find(|(_, listed)| *listed == addrs);
        listed.map_or_else(|| addrs.join(","), |(name, _)| name.clone())
    }

    /// The addresses of `join`, one by one.
    pub(crate) fn join_peers(&self) -> impl Iterator<Item = Vec<String>> {
        self.join.iter().map(|addr| vec![addr.clone()])
    }

    /// How many bytes of commands may be under way: all of them fit into the reserve if the disk is full.
    pub fn in_flight_bytes_max(&self) -> usize {
        match self.storage {
            Storage::Memory => self.unflushed_bytes_max,
            Storage::Dir(_) => {
                let overhead = self.log.options.segment_bytes.saturating_add(self.reserve_bytes / 8);
                let available = self.reserve_bytes.saturating_sub(overhead);
                self.unflushed_bytes_max.min(usize::try_from(available).unwrap_or(usize::MAX))
            }
        }
    }

    /// Whether the reserve is large enough for what `reserve_bytes` names.
    pub(crate) fn check_reserve(&self) -> Result<(), StartError> {
        let transport = &self.transport;
        let window = transport.stream_bytes_max.saturating_add(transport.append_bytes_max.max(self.command_bytes_max));
        let needed = self.command_bytes_max.max(window);
        if matches!(self.storage, Storage::Memory) || self.in_flight_bytes_max() >= needed {
            return Ok(());
        }
        Err(StartError::Config(format!(
            "reserve_bytes is {} and unflushed_bytes_max {}: that leaves {} bytes for commands that are under way when \
             the disk is full, but {needed} may be needed; raise them, or lower the log's segment_bytes ({}), \
             command_bytes_max or the transport's limits",
            self.reserve_bytes,
            self.unflushed_bytes_max,
            self.in_flight_bytes_max(),
            self.log.options.segment_bytes,
        )))
    }
}
