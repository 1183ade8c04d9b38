//! A node's configuration.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_core::FEATURE_LEVEL;
use quorate_core::bootstrap::{DEFAULT_TOKEN, InitialCluster};
use quorate_core::config::Timing;

use super::StartError;
use super::backup_config::BackupConfig;
use super::initial_data::InitialData;
use super::on_tokio::BoundListener;
use crate::platform::security::{PeerMode, PeerToken, TlsFiles};
use crate::raft::config::CompactionConfig;
use crate::raft::log_store::LogConfig;
use crate::raft::state_machine::StoreConfig;
use crate::store::Thresholds;
use crate::transport::TransportConfig;

/// Any free loopback port.
pub(super) const ANY_PORT: &str = "127.0.0.1:0";
/// Longer durations are clamped to this, so that adding them to an instant cannot overflow.
pub(super) const TIME_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Where a node stores its log, vote and state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Storage {
    /// In this directory, which is created if necessary and must not be shared.
    Dir(PathBuf),
    /// In memory. The node gets a new identity, and so is a new member, at every start.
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
    /// It may, together with the other peers of its initial cluster.
    New,
    /// It may not: it has lost its disk, or has yet to be added.
    Existing,
}

/// Settings of a node.
///
/// ```
/// use quorate::NodeConfig;
///
/// // A single node, which opens no port.
/// NodeConfig::durable("n1", "data/n1");
///
/// // One of three nodes that bootstrap a cluster. Each gets the same list, and they start in any order.
/// let list = [("n1", "10.0.0.1:2380"), ("n2", "10.0.0.2:2380"), ("n3", "10.0.0.3:2380")];
/// NodeConfig::durable("n1", "data/n1").bootstrap(list);
///
/// // A node that joins a cluster through any of its members.
/// NodeConfig::durable("n4", "data/n4").listen("10.0.0.4:2380").join(["10.0.0.1:2380", "10.0.0.2:2380"]);
///
/// // Everything else is a field.
/// let mut config = NodeConfig::in_memory("n1");
/// config.request_timeout = std::time::Duration::from_secs(1);
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NodeConfig {
    /// The node's name in the initial cluster. It is a label, not an identity.
    pub name: String,
    /// Where the node stores its data.
    pub storage: Storage,
    /// The `host:port` on which to listen for peers. Defaults to this node's first address in the initial cluster, or
    /// else a free loopback port. A comma-separated list is allowed, and requires `peer_addrs`.
    ///
    /// A *lone* node opens no port: it has no address, no initial cluster, nothing to join, and no other member. Set
    /// this to let others join it.
    pub peer_listen: Option<String>,
    /// The `host:port` addresses advertised to peers. If empty, they default to this node's addresses in the initial
    /// cluster, or else its listen address.
    pub peer_addrs: Vec<String>,
    /// Mutual TLS between peers. The certificate must be valid for the hosts of `peer_addrs`, for both server and
    /// client authentication, and the files must name the trusted CAs.
    pub peer_tls: Option<TlsFiles>,
    /// The shared secret that authenticates peer connections without TLS. Unrelated to the token of `initial_cluster`,
    /// which is not secret. In any `peer_mode`, a node joins by itself only if it has this token or a certificate.
    pub peer_token: Option<PeerToken>,
    /// How strictly `peer_tls`, or else `peer_token`, is enforced. Has no effect without either.
    pub peer_mode: PeerMode,
    /// The `host:port` addresses of this node's client API, if it has one.
    pub api_addrs: Vec<String>,
    /// The nodes that bootstrap the cluster; if empty, this node alone. Used only until a cluster exists.
    pub initial_cluster: InitialCluster,
    /// Whether this node bootstraps alone, for others to join. Set automatically if `initial_cluster` is empty, or if
    /// it names only this node and `replace_lost_member` is set.
    ///
    /// Such a node cannot know whether it has lost its data. So at its first start it listens on its peer address for
    /// about two seconds, or up to 35 if DNS is slow or down. If a cluster dials it during that time, it rejoins that
    /// cluster. If that happens later, it rejects requests. Other nodes do neither; nor does a node on an ephemeral
    /// port.
    pub begins_alone: bool,
    /// How long the initial members wait for the rest before they bootstrap without them, counted from the last
    /// arrival. A late node joins, but until then two of three nodes tolerate no failure. So this must exceed the time
    /// that it takes to start all initial members. In-memory nodes always wait for all of them.
    pub bootstrap_grace: Duration,
    /// Whether this node may bootstrap a cluster.
    pub initial_state: InitialState,
    /// The `host:port` peer addresses of a cluster to join instead of bootstrapping; one reachable member suffices. A
    /// node that already belongs to a cluster uses them only as additional addresses for its peers.
    pub join: Vec<String>,
    /// Disaster recovery after the permanent loss of a majority: makes this node the only member of a new cluster,
    /// which has this node's data and rejects members of the old cluster. Writes that this node had not received are
    /// lost, even if acknowledged. Requires a member's data directory; the initial cluster and `join` are ignored.
    ///
    /// The setting takes effect once: later starts with it change nothing, even after others have joined. A start
    /// without the setting re-arms it.
    pub force_new_cluster: bool,
    /// Lets a node without data replace the voter that has its name and one of its addresses, as after the loss of its
    /// volume. The node gets a new id, catches up as a learner, and takes that voter's place in one change. This needs
    /// a quorum of the other voters, and the token of the cluster. Default `false`: such a node stops.
    ///
    /// Such a node bootstraps a cluster only together with all other initial members. Otherwise two nodes that have
    /// lost their volumes could form an empty cluster while the third is unreachable.
    pub replace_lost_member: bool,
    /// Heartbeats and elections.
    pub timing: Timing,
    /// A leader hands over to a voter with a higher priority, once that has been healthy and caught up for 10 s. Votes
    /// do not depend on it. After [`transfer_leadership`](crate::Node::transfer_leadership), the new leader ignores
    /// priorities for 10 minutes. Default 0.
    pub leader_priority: i32,
    /// How long a write or a linearizable read may take, including forwarding and elections.
    pub request_timeout: Duration,
    /// The maximum size of a command, in bytes. A larger command is rejected.
    pub command_bytes_max: usize,
    /// The maximum number of writes in flight on this node. Further writes wait, and are rejected after
    /// [`request_timeout`](Self::request_timeout).
    pub writes_in_flight_max: usize,
    /// Writes are rejected as overload while more bytes than this are in flight or not yet flushed to the log. The
    /// reserve also sets a limit: see [`in_flight_bytes_max`](Self::in_flight_bytes_max).
    pub unflushed_bytes_max: usize,
    /// Bytes of disk space reserved in the data directory, so that a full disk stops writes but not the node. The
    /// reserve must hold whatever is in flight when the disk fills up: on a leader the proposed writes, on a follower
    /// one window of appends. So it must be at least the sum of
    /// - one log segment, because a full disk is detected when a segment is created;
    /// - the larger of `command_bytes_max` and a window: `transport.stream_bytes_max` plus one request of
    ///   `transport.append_bytes_max` or one command;
    /// - an eighth of the reserve, for votes, no-op entries and restarts (64 KiB per six votes or one restart).
    ///
    /// With the defaults the minimum is 28 MiB; 64 MiB leave 40 MiB for writes.
    pub reserve_bytes: u64,
    /// The log store.
    pub log: LogConfig,
    /// The state machine's store.
    pub store: StoreConfig,
    /// The rate at which the scrubber reads the log and the store from the disk, to find corruption before a request
    /// does. It yields to writes, and begins at most one pass per hour. Default 2 MiB; 0 disables it.
    pub scrub_bytes_per_second: u64,
    /// [Continuous backup](crate::archive). Default `None`.
    pub backup: Option<BackupConfig>,
    /// Snapshots and purging.
    pub compaction: CompactionConfig,
    /// Connections to peers.
    pub transport: TransportConfig,
    /// The [`FEATURE_LEVEL`] that this binary supports. The simulator lowers it to model older versions.
    #[doc(hidden)]
    pub feature_level: u32,
    /// Whether a node needs a peer credential to join, whatever the state says. The store sets it if it is about to
    /// enable authentication.
    #[doc(hidden)]
    pub requires_credential: bool,
    /// The store's thresholds. The simulator lowers them.
    #[doc(hidden)]
    pub store_thresholds: Thresholds,
    /// This node's copy of the data that its cluster starts with. It replaces the settings for bootstrap and joining.
    #[doc(hidden)]
    pub initial_data: Option<InitialData>,
    /// An invalid argument to a builder method, returned as an error at startup.
    builder_error: Option<String>,
    /// A listener that is already bound.
    pub(crate) listener: Option<BoundListener>,
}

impl NodeConfig {
    /// A node that stores its data in `dir`, which is created if necessary and must not be shared.
    pub fn durable(name: impl Into<String>, dir: impl Into<PathBuf>) -> Self {
        Self::new(name.into(), Storage::Dir(dir.into()))
    }

    /// A node that loses all data when it stops, and restarts with a new identity.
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
            replace_lost_member: false,
            timing: Timing::default(),
            leader_priority: 0,
            request_timeout: Duration::from_secs(5),
            command_bytes_max: 4 << 20,
            writes_in_flight_max: 8192,
            unflushed_bytes_max: 128 << 20,
            reserve_bytes: 64 << 20,
            log: LogConfig::default(),
            store: StoreConfig::default(),
            scrub_bytes_per_second: 2 << 20,
            backup: None,
            compaction: CompactionConfig::default(),
            transport: TransportConfig::default(),
            feature_level: FEATURE_LEVEL,
            requires_credential: false,
            store_thresholds: Thresholds::default(),
            initial_data: None,
            builder_error: None,
            listener: None,
        }
    }

    /// Listens for peers on this `host:port`, which is also the default [advertised](Self::advertise) address.
    #[must_use]
    pub fn listen(self, addr: impl Into<String>) -> Self {
        Self { peer_listen: Some(addr.into()), ..self }
    }

    /// Advertises this `host:port` to peers.
    #[must_use]
    pub fn advertise(self, addr: impl Into<String>) -> Self {
        Self { peer_addrs: vec![addr.into()], ..self }
    }

    /// Bootstraps a cluster of these names and `host:port` addresses, including this node. All get the same list.
    #[must_use]
    pub fn bootstrap<N: Into<String>, A: Into<String>>(mut self, members: impl IntoIterator<Item = (N, A)>) -> Self {
        self.initial_cluster.members.clear();
        for (name, addr) in members {
            let name = name.into();
            let addr = addr.into();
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

    /// Joins the cluster that has members at these `host:port` addresses. One reachable member suffices.
    #[must_use]
    pub fn join<A: Into<String>>(self, addrs: impl IntoIterator<Item = A>) -> Self {
        Self { join: addrs.into_iter().map(Into::into).collect(), ..self }
    }

    /// Enables mutual TLS between peers.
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

    /// Authenticates peers without TLS by this shared secret.
    #[must_use]
    pub fn peer_token(self, token: PeerToken) -> Self {
        Self { peer_token: Some(token), ..self }
    }

    /// Sets how strictly TLS or the token is enforced.
    #[must_use]
    pub fn peer_mode(self, mode: PeerMode) -> Self {
        Self { peer_mode: mode, ..self }
    }

    /// Enables [continuous backup](crate::archive), which needs the Cargo feature `backup`.
    #[must_use]
    pub fn backup_to(self, backup: BackupConfig) -> Self {
        Self { backup: Some(backup), ..self }
    }

    /// Fills in the defaults that depend on other settings.
    pub(crate) fn with_defaults(mut self) -> Result<Self, StartError> {
        if let Some(error) = self.builder_error {
            return Err(StartError::Config(error));
        }
        if let Some(data) = &self.initial_data {
            self.initial_cluster = data.list_with_name(&self.name);
            self.initial_state = InitialState::New;
            self.begins_alone = false;
            self.join = Vec::new();
        }
        for time in [&mut self.request_timeout, &mut self.bootstrap_grace] {
            *time = (*time).min(TIME_MAX);
        }
        if !self.is_lone() {
            let listed = self.initial_cluster.members.get(&self.name).cloned().unwrap_or_default();
            let listen = self.peer_listen.get_or_insert_with(|| listed.first().cloned().unwrap_or(ANY_PORT.to_owned()));
            if self.peer_addrs.is_empty() {
                self.peer_addrs = if listed.is_empty() { vec![listen.clone()] } else { listed };
            }
        }
        // No cluster can claim a node without a fixed port.
        let has_fixed_port = self.peer_listen.as_ref().is_some_and(|listen| !listen.ends_with(":0"));
        let can_be_first = self.join.is_empty() && self.initial_state == InitialState::New && has_fixed_port;
        let members = &self.initial_cluster.members;
        // Such a node expects to lose its data, and has no other initial member to ask whether a cluster exists.
        let replaces_alone = self.replace_lost_member && members.len() == 1 && self.initial_data.is_none();
        self.begins_alone = can_be_first && (self.begins_alone || members.is_empty() || replaces_alone);
        if self.initial_cluster.members.is_empty() {
            self.initial_cluster.members.insert(self.name.clone(), self.peer_addrs.clone());
        }
        Ok(self)
    }

    /// Whether no setting names a peer, or an address for peers. [`Self::with_defaults`] does not change that.
    pub(super) fn is_lone(&self) -> bool {
        let has_address = self.peer_listen.is_some() || !self.peer_addrs.is_empty();
        let has_list = self.initial_cluster.members.iter().any(|(name, addrs)| *name != self.name || !addrs.is_empty());
        let has_cluster = !self.join.is_empty() || self.initial_state == InitialState::Existing;
        !has_address && !has_list && !has_cluster && self.initial_data.is_none()
    }

    /// Replaces the listen address, whose port was 0, with the bound address.
    pub(crate) fn set_bound_addr(&mut self, addr: &str) {
        let Some(requested) = self.peer_listen.replace(addr.to_owned()) else { return };
        let listed = self.initial_cluster.members.get_mut(&self.name).into_iter().flatten();
        for known in listed.chain(&mut self.peer_addrs).filter(|known| **known == requested) {
            addr.clone_into(known);
        }
    }

    /// Checks that peers can dial the advertised addresses.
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

    /// The addresses of each other node in the initial cluster.
    pub(crate) fn listed_peers(&self) -> impl Iterator<Item = Vec<String>> {
        self.initial_cluster.members.iter().filter(|(name, _)| **name != self.name).map(|(_, addrs)| addrs.clone())
    }

    /// The name for these addresses in the initial cluster, or else the addresses.
    pub(crate) fn name_at(&self, addrs: &[String]) -> String {
        let listed = self.initial_cluster.members.iter().find(|(_, listed)| *listed == addrs);
        listed.map_or_else(|| addrs.join(","), |(name, _)| name.clone())
    }

    /// Each address of `join` as a separate peer.
    pub(crate) fn join_peers(&self) -> impl Iterator<Item = Vec<String>> {
        self.join.iter().map(|addr| vec![addr.clone()])
    }

    /// The limit on command bytes in flight, chosen so that they fit into the reserve if the disk fills up.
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

    /// Checks the minimum size that `reserve_bytes` documents.
    pub(crate) fn check_reserve(&self) -> Result<(), StartError> {
        let transport = &self.transport;
        let window = transport.stream_bytes_max.saturating_add(transport.append_bytes_max.max(self.command_bytes_max));
        let needed = self.command_bytes_max.max(window);
        if matches!(self.storage, Storage::Memory) || self.in_flight_bytes_max() >= needed {
            return Ok(());
        }
        Err(StartError::Config(format!(
            "reserve_bytes is {} and unflushed_bytes_max {}: that leaves {} bytes for commands that are in flight when \
             the disk is full, but {needed} may be needed; raise them, or lower the log's segment_bytes ({}), \
             command_bytes_max or the transport's limits",
            self.reserve_bytes,
            self.unflushed_bytes_max,
            self.in_flight_bytes_max(),
            self.log.options.segment_bytes,
        )))
    }
}
